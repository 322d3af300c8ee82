"""Reads a user's file, up to a size limit."""

from __future__ import annotations

from pathlib import Path

from odradek.base.errors import ExplainedError, UsageError
from odradek.base.utf8 import NotUtf8, decoded_text, with_line_feeds


def read_bytes(path: Path, bytes_max: int, expected: str) -> bytes:
    """`expected` names the file type in errors. Raises ExplainedError if the file cannot be read."""
    try:
        with path.open("rb") as file:
            data = file.read(bytes_max + 1)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error
    except ValueError as error:  # the path has a zero byte
        raise ExplainedError(f"{path} cannot be read: {error}") from error
    if len(data) > bytes_max:
        raise ExplainedError(f"{path} is larger than {bytes_max >> 20} MiB", help_line=f"is it a {expected}?")
    return data


def read_text(path: Path, bytes_max: int, expected: str) -> str:
    """Like `read_bytes`, for UTF-8 text. Each line ending becomes a line feed."""
    try:
        return with_line_feeds(decoded_text(read_bytes(path, bytes_max, expected)))
    except NotUtf8 as error:
        raise ExplainedError(f"{path} cannot be read: {error}") from error
