"""How much of a command's input is read, and how long the rest will take; a pipe does not say how long it is."""

from __future__ import annotations

import os
import stat
from typing import BinaryIO, final


@final
class InputProgress:
    """Follows the file that is being read."""

    def __init__(self) -> None:
        self._file: BinaryIO | None = None
        self._size = 0
        self._began_s = 0.0

    def begin(self, file: BinaryIO, now_s: float) -> None:
        """From now on `file` is read."""
        self._file, self._size, self._began_s = None, 0, now_s
        try:
            found = os.fstat(file.fileno())
        except (OSError, ValueError):
            return
        if stat.S_ISREG(found.st_mode):
            self._file, self._size = file, found.st_size

    def left_text(self, now_s: float) -> str:
        """For the end of a line of progress; empty where nobody knows."""
        if self._file is None or self._file.closed or not self._size:
            return ""
        try:
            share = min(1.0, self._file.tell() / self._size)
        except ValueError:  # closed meanwhile, by the thread that reads
            return ""
        left = f", {(now_s - self._began_s) * (1 - share) / share:,.0f} s left" if share else ""
        return f", {share:.0%} of the file{left}"
