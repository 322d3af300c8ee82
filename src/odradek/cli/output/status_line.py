"""A progress line that is overwritten in place on a terminal. Elsewhere, a plain line is printed every ten seconds."""

from __future__ import annotations

import sys
import time
from typing import Final, TextIO, final

from odradek.cli.output.terminal import terminal_columns

# Carriage return, and the control sequence that clears from there to the end of the line.
_BEGIN_AGAIN: Final = "\r\x1b[K"
PLAIN_EVERY_S: Final = 10.0


@final
class StatusLine:
    """Writes to `stream`, a terminal `columns` wide."""

    def __init__(self, stream: TextIO, columns: int) -> None:
        self._stream = stream
        self._columns = columns
        self._is_shown = False

    def show(self, text: str) -> None:
        self._is_shown = True
        self._stream.write(_BEGIN_AGAIN + text[: self._columns - 1])
        self._stream.flush()

    def clear(self) -> None:
        """Remove the line."""
        if self._is_shown:
            self._is_shown = False
            self._stream.write(_BEGIN_AGAIN)
            self._stream.flush()


@final
class PlainLines:
    """Prints progress to `stream` as plain lines, at most one every `PLAIN_EVERY_S` seconds."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._last_s = time.monotonic()

    def show(self, text: str) -> None:
        now_s = time.monotonic()
        if now_s - self._last_s >= PLAIN_EVERY_S:
            self._last_s = now_s
            print(text, file=self._stream, flush=True)

    def clear(self) -> None:
        """Do nothing: printed lines cannot be removed."""


def status_line() -> StatusLine | PlainLines:
    """Return a progress display for stderr."""
    return StatusLine(sys.stderr, terminal_columns()) if sys.stderr.isatty() else PlainLines(sys.stderr)
