"""Limits the objects that decoding a request may create, so that a small frame cannot fill the node's memory.

mypyc cannot compile a subclass of `bytes`, so this class is not in `wire.reading`, which checks the limit.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.base.errors import ProtocolViolation


class LimitedFrame(bytes):
    """A frame with a limit on the objects that decoding it may create. It can be decoded once.

    Array elements and tagged fields count. The limit is checked when a count is read, before anything is allocated.
    """

    array_max: int
    entries_left: int
    # Called with each count, so that a decoding thread can release the GIL regularly.
    on_count: Callable[[int], None] | None = None

    def spend(self, count: int) -> None:
        """Raises TooManyEntries if `count` more entries exceed a limit."""
        self.entries_left -= count
        if count > self.array_max or self.entries_left < 0:
            raise TooManyEntries("it has too many entries")
        if self.on_count is not None:
            self.on_count(count)


class TooManyEntries(ProtocolViolation):
    """A `LimitedFrame` exceeds its limit."""
