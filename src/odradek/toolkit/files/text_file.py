"""Reads a user's text file, accepting the encodings and line endings that editors write."""

from __future__ import annotations

from pathlib import Path

from odradek.base.errors import ExplainedError, UsageError
from odradek.config.properties_file import decoded_text


def read_text(path: Path, bytes_max: int, expected: str) -> str:
    """Decode the file by its byte-order mark, or as UTF-8, and normalize line endings. `expected` names the file type in errors.

    Raises:
        ExplainedError: the file cannot be read.
    """
    try:
        with path.open("rb") as file:
            data = file.read(bytes_max + 1)
        if len(data) > bytes_max:
            raise ExplainedError(f"{path} is larger than {bytes_max >> 20} MiB", help_line=f"is it a {expected}?")
        return decoded_text(data)[0].replace("\r\n", "\n")
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error
    except ValueError as error:
        raise ExplainedError(f"{path} cannot be read: {error}") from error
