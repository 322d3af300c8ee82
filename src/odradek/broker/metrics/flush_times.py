"""The number and duration of log flushes, which show a slow disk."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final, final

from odradek.base.prometheus import Family, Metric
from odradek.broker.metrics.request_times import TIMES_MAX, percentiles

TIME: Final = Metric(
    "kafka_log_logflushstats_logflushrateandtimems",
    ("quantile",),
    f"Time of the last {TIMES_MAX} log flushes in milliseconds, including the wait for a thread.",
)
COUNT: Final = Metric("kafka_log_logflushstats_logflushrateandtimems_count", (), "Log flushes since the start.")


@final
class FlushTimes:
    def __init__(self) -> None:
        self._times_ms: deque[int] = deque(maxlen=TIMES_MAX)
        self._count = 0

    def record(self, time_ms: int) -> None:
        self._times_ms.append(time_ms)
        self._count += 1

    def families(self) -> Iterator[Family]:
        yield TIME, [((label,), time_ms) for label, time_ms in percentiles(self._times_ms or [0])]
        yield COUNT, [((), self._count)]
