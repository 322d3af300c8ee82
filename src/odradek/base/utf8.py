"""Decodes the text that users provide. It must be UTF-8, and may start with a byte-order mark.

A zero byte is rejected too, because UTF-16 without a byte-order mark and some binary formats are valid UTF-8.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import final


@final
class NotUtf8(UnicodeError):
    """The caller adds the file's name. The message has no content of the file, which may be a password."""

    def __init__(self, line: int) -> None:
        super().__init__(line)
        self.line = line

    def __str__(self) -> str:
        return f"line {self.line} is not UTF-8 text; save the file as UTF-8"


def decoded_pieces(chunks: Iterable[bytes], errors: str = "strict") -> Iterator[str]:
    """Decode a stream as it arrives, without its byte-order mark. Raises NotUtf8."""
    line = 1
    mark = "\ufeff"
    try:
        for text in codecs.iterdecode(chunks, "utf-8", errors):
            if "\0" in text:
                raise NotUtf8(line + _line_break_count(text.partition("\0")[0]))
            yield text.removeprefix(mark)
            mark = ""
            line += text.count("\n")
    except UnicodeDecodeError as error:
        valid_start = error.object[: error.start].decode()
        raise NotUtf8(line + _line_break_count(valid_start.partition("\0")[0])) from None


def decoded_text(data: bytes, errors: str = "strict") -> str:
    """Raises NotUtf8."""
    return "".join(decoded_pieces([data], errors))


def read_utf8(path: Path) -> str:
    """Read a file, with a line feed for each line ending. Raises OSError and NotUtf8."""
    return with_line_feeds(decoded_text(path.read_bytes()))


def with_line_feeds(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _line_break_count(text: str) -> int:
    # Excel's "CSV (Macintosh)" ends lines with a carriage return.
    return text.count("\n") or text.count("\r")
