"""The lines of a block of text on their way into record batches.

Short lines are split by whoever reads the block, all at once; long ones are found and copied when they are asked for, so that they are
still near the processor when they are written. Compiled by mypyc; it also runs as it stands.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

# No byte above it is white space.
_SPACE: Final[i64] = 32


@final
class LineBlock:
    """An iterator over `lines`, and behind them what lies between `begin` and `end` of `block`, where a line ends.

    `has_returns` takes the \\r before a line end away, and `is_blank_kept` tells whether blank lines are among them. `count` is how many
    came, and `passed` how many lines these were with the blank ones.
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
        """The next line; None where there is no more."""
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
        """The line that was taken last is the next one again."""
        self._ahead = line
        self.count -= 1
