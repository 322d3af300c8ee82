"""The time of an operator that closes windows or holds records back."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, final

from odradek.streams.context import TaskContext
from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord


class Timing(NamedTuple):
    """Declares that an operator depends on time. Operators with the same `group`, such as the sides of a join, share their time."""

    group: str
    # For an operator that emits when time passes: maps its time to the oldest timestamp that it can still emit.
    oldest_held: Callable[[int], int] | None = None


def time_key(operator: str) -> str:
    """The name of an operator's time in the offset metadata."""
    return f"{operator}:time"


@final
class OperatorTime:
    """`now` decides whether a record is late. It follows `seen`, the highest timestamp received, up to `limit`, the watermark.

    Java forgets this time when a task restarts, and then accepts records for windows that were closed. Here it is committed in the
    offset metadata, so that a restart does not change the results. Java preserves the extra entry and ignores it.
    """

    __slots__ = ("_context", "_key", "_newest", "limit", "now", "on_advance", "seen")

    def __init__(self, operator: str, context: TaskContext) -> None:
        self._key, self._context = time_key(operator), context
        self._newest: RawRecord | None = None
        self.now = self.seen = context.offset_metadata.get(self._key, -1)
        self.limit = TIME_MAX
        # Emits what is due after a watermark has advanced `now`.
        self.on_advance: Callable[[], object] | None = None

    def advance(self, timestamp: int) -> int:
        """Note the timestamp of the record in process, and return the time."""
        if timestamp > self.seen:
            self.seen, self._newest = timestamp, self._context.record
            reached = timestamp if timestamp < self.limit else self.limit
            if reached > self.now:
                self.now = reached
        return self.now

    def save(self) -> None:
        if self.now >= 0:
            self._context.offset_metadata[self._key] = self.now

    def explanation(self) -> str:
        """What advanced the time, for the warning about a late record."""
        if self.now > self.seen:
            cause = "other partitions or window.idle.timeout.ms"
        elif (record := self._newest) is None:
            cause = "a punctuator or a record from before the task started"
        else:
            cause = f"records up to offset {record.offset} of {record.topic}-{record.partition} (timestamp {self.seen})"
        ahead_s = (self.now - self._context.now_ms()) // 1_000
        return f"time was advanced to {self.now} by {cause}" + (f", and is {ahead_s} s ahead of the clock" if ahead_s > 0 else "")
