"""Estimates how much of an input file has been read and how long the rest will take. A pipe has no known size."""

from __future__ import annotations

import os
import stat
from typing import BinaryIO, final


@final
class InputProgress:
    """Tracks the position in the current input file."""

    def __init__(self) -> None:
        self._file: BinaryIO | None = None
        self._size = 0
        self._began_s = 0.0

    def begin(self, file: BinaryIO, now_s: float) -> None:
        """Start tracking `file`."""
        self._file, self._size, self._began_s = None, 0, now_s
        try:
            found = os.fstat(file.fileno())
        except OSError, ValueError:
            return
        if stat.S_ISREG(found.st_mode):
            self._file, self._size = file, found.st_size

    def left_text(self, now_s: float) -> str:
        """Return the suffix for a progress line, or an empty string if the progress is unknown."""
        if self._file is None or self._file.closed or not self._size:
            return ""
        try:
            share = min(1.0, self._file.tell() / self._size)
        except ValueError:  # The reader thread has just closed the file.
            return ""
        left = f", {(now_s - self._began_s) * (1 - share) / share:,.0f} s left" if share else ""
        return f", {share:.0%} of the file{left}"
