"""Decides when the active controller checks broker sessions, and when it writes a NoOpRecord to an idle log."""

from __future__ import annotations

from collections.abc import Callable

from odradek.base.quick_dataclass import dataclass
from odradek.controller.brokers import look_interval_ms

# Periodic work fences one broker or elects 1,000 leaders at a time. As in Kafka, it continues after this pause while it finds work.
MORE_WORK_PAUSE_MS = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerTimes:
    """The intervals of periodic work in milliseconds; 0 means never."""

    idle_interval_ms_max: int = 500
    broker_session_timeout_ms: int = 9_000


class ControllerSchedule:
    """All times are monotonic. `is_followed` returns whether another node fetches the log at the given time."""

    def __init__(self, times: ControllerTimes, is_followed: Callable[[int], bool], now_ms: int) -> None:
        self._idle_ms_max = times.idle_interval_ms_max
        self._check_interval_ms = look_interval_ms(times.broker_session_timeout_ms)
        self._is_followed = is_followed
        self._check_ms = now_ms + self._check_interval_ms
        self._last_append_ms = now_ms

    def delay_ms(self, now_ms: int) -> int:
        """The time until the next work is due."""
        no_op_ms = self._no_op_ms(now_ms)
        return max((self._check_ms if no_op_ms is None else min(self._check_ms, no_op_ms)) - now_ms, 0)

    def take_session_check(self, now_ms: int) -> bool:
        """Return whether a session check is due. If it is, the next one is scheduled."""
        if now_ms < self._check_ms:
            return False
        self._check_ms = now_ms + self._check_interval_ms
        return True

    def check_sessions_by(self, deadline_ms: int) -> None:
        self._check_ms = min(self._check_ms, deadline_ms)

    def on_append(self, now_ms: int) -> None:
        self._last_append_ms = now_ms

    def is_no_op_due(self, now_ms: int) -> bool:
        no_op_ms = self._no_op_ms(now_ms)
        return no_op_ms is not None and no_op_ms <= now_ms

    def _no_op_ms(self, now_ms: int) -> int | None:
        # Followers and observers measure their lag with NoOpRecords (KIP-835). A single node has neither, so its disk can stay idle.
        return self._last_append_ms + self._idle_ms_max if self._idle_ms_max > 0 and self._is_followed(now_ms) else None
