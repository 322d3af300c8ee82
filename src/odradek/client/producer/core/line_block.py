"""Iterates over the lines of a block of text, to append them to record batches.

The caller splits short lines in one step. Long lines are found and copied on demand, so that they are still in the CPU cache when they are
appended. mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

# No greater byte is whitespace.
_SPACE: Final[i64] = 32


@final
class LineBlock:
    """Yields `lines`, then the lines of `block` from `begin` to `end`, which must be the end of a line.

    `has_returns` strips a carriage return before each line feed, and `is_blank_kept` includes blank lines. `count` is the number of lines
    returned, and `passed` also counts the skipped ones.
    """

    __slots__ = ("_ahead", "_block", "_end", "_has_returns", "_index", "_is_blank_kept", "_lines", "_position", "count", "passed")

    def __init__(self, lines: list[bytes], block: bytes, begin: int, end: int, *, has_returns: bool, is_blank_kept: bool) -> None:
        self._lines = lines
        self._index: i64 = 0
        self._block = block
        self._position: i64 = begin
        self._end: i64 = end
        self._has_returns = has_returns
        self._is_blank_kept = is_blank_kept
        self._ahead: bytes | None = None
        self.count: i64 = 0
        self.passed: i64 = 0

    def __iter__(self) -> LineBlock:
        return self

    def __next__(self) -> bytes:
        line = self.take()
        if line is None:
            raise StopIteration
        return line

    def take(self) -> bytes | None:
        """Return the next line, or None at the end."""
        line = self._ahead
        if line is not None:
            self._ahead = None
            self.count += 1
            return line
        while True:
            if self._index < len(self._lines):
                line = self._lines[self._index]
                self._index += 1
            elif self._position < self._end:
                begin = self._position
                line_end: i64 = self._block.find(b"\n", begin)
                self._position = line_end + 1
                line = self._block[begin:line_end]
            else:
                return None
            self.passed += 1
            if self._has_returns and line.endswith(b"\r"):
                line = line[:-1]
            if self._is_blank_kept or (line and (line[0] > _SPACE or not line.isspace())):
                self.count += 1
                return line

    @property
    def is_ahead(self) -> bool:
        """Whether a line was put back."""
        return self._ahead is not None

    def put_back(self, line: bytes) -> None:
        """Make the line that was just taken the next one again."""
        self._ahead = line
        self.count -= 1
