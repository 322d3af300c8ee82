"""Converts the results of `timestamp=` functions, and checks the timestamps of input records against the clock."""

from __future__ import annotations

import math
from datetime import UTC, datetime, timedelta
from operator import index
from typing import Any, Final, final

from odradek.streams.context import TaskContext
from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.node import NodeContext, TaskEnvironment

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_WARNING_AHEAD_MS: Final = 600_000
# The default of the topic setting `message.timestamp.after.max.ms`.
BROKER_MAX_AHEAD_MS: Final = 3_600_000
# The years 2001 to 2096 in other units. As milliseconds, these numbers are in early 1970 or after the year 30,000.
_UNITS: Final = {unit: range(10**digits, 4 * 10**digits) for unit, digits in (("seconds", 9), ("microseconds", 15), ("nanoseconds", 18))}


def to_timestamp(time: Any) -> int:
    """Milliseconds since the epoch. A datetime without a time zone is in UTC, so that all instances agree."""
    if isinstance(time, datetime):
        return ((time.replace(tzinfo=UTC) if time.utcoffset() is None else time) - _EPOCH) // _MILLISECOND
    if isinstance(time, float):
        if math.floor(time) in _UNITS["seconds"]:
            raise ValueError(f"the timestamp {time} appears to be in seconds; return milliseconds or a datetime")
        return math.floor(time)
    try:
        return index(time)
    except TypeError:
        raise TypeError(f"a timestamp must be a datetime or milliseconds since the epoch, not {time!r:.60}") from None


@final
class TimestampCheck:
    """Timestamps up to a source's `unchecked_max` need no check, so a task rarely reads the clock."""

    def __init__(self, context: TaskContext, environment: TaskEnvironment) -> None:
        self.unchecked_max: dict[str, int] = {}
        self._context, self._environment = context, environment

    def check(self, source: NodeContext, timestamp: int, *, is_extracted: bool) -> int:
        """Raise ValueError if the record must not advance time. Return the source's new `unchecked_max`."""
        if timestamp > TIME_MAX:
            raise ValueError(f"the timestamp {timestamp} does not fit in 64 bits")
        now_ms, limit_ms = self._context.now_ms(), self._environment.max_ahead_ms
        unit = next((unit for unit, numbers in _UNITS.items() if is_extracted and timestamp in numbers), None)
        if unit is not None:
            source.warn_once(f"timestamp= appears to return {unit}; return milliseconds or a datetime")
        if 0 <= limit_ms < timestamp - now_ms and (is_extracted or self._context.metadata().topic not in self._environment.checked_topics):
            raise ValueError(
                f"the timestamp {timestamp} is {timestamp - now_ms} ms ahead of the clock, and the limit is {limit_ms} ms "
                "(timestamp.max.ahead.ms); to skip such records, set processing.exception.handler=continue"
            )
        if limit_ms < 0 and self._environment.warns_of_future and timestamp - now_ms > _WARNING_AHEAD_MS:
            source.warn_once(
                "a timestamp is far ahead of the clock and can close windows early; timestamp.max.ahead.ms rejects such records"
            )
        if limit_ms >= 0:
            unchecked_max = now_ms + limit_ms
        elif timestamp - now_ms > BROKER_MAX_AHEAD_MS:
            self._environment.on_future_input(self._topic_with(timestamp))
            unchecked_max = timestamp + _WARNING_AHEAD_MS
        else:
            unchecked_max = min(max(now_ms, timestamp) + _WARNING_AHEAD_MS, now_ms + BROKER_MAX_AHEAD_MS)
        self.unchecked_max[source.name] = unchecked_max
        return unchecked_max

    def _topic_with(self, timestamp: int) -> str | None:
        """The topic of the current record, unless `timestamp` is clearly later than the record's own."""
        record = self._context.record
        return record.topic if record is not None and timestamp - record.timestamp_ms <= _WARNING_AHEAD_MS else None
