"""Decides when a reader must replace its `CommitOrder` with one that starts at another horizon. This module is pure."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.changes.commits.commit_order import TRANSACTIONS_MAX, CommitOrder, Offsets
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.changes.readability import SourceReport

# With more unread records, a later horizon is considered.
BACKLOG_OFFSETS: Final = 10_000
# An order that has made no progress for this long may be waiting for records that will never come.
STALL_MS: Final = 1_000


class _Stall(NamedTuple):
    """The order's `waiting_since`, when it got that value, and the order's newest timestamp then."""

    waiting_since: int
    noticed_ms: int
    newest_ms: int


@final
class Restarts:
    """Watches one order at a time. Call `note` after each read, and `reset` for a new order."""

    def __init__(self) -> None:
        self._stall: _Stall | None = None
        self._highest_horizon_ms = 0

    def reset(self) -> None:
        self._stall, self._highest_horizon_ms = None, 0

    def has_clock_stepped_back(self, order: CommitOrder, horizon_ms: int, latest_ms: int | None) -> bool:
        """The order would take new events for old ones, and pass them on without their transactions. See `Mark` for `latest_ms`."""
        self._highest_horizon_ms = max(self._highest_horizon_ms, order.horizon_ms, horizon_ms)
        return horizon_ms < self._highest_horizon_ms - CLOCK_SKEW_MS or (latest_ms is not None and order.newest_ms > latest_ms)

    def note(self, order: CommitOrder, now_ms: int) -> None:
        if (waiting_since := order.waiting_since) is None:
            self._stall = None
        elif self._stall is None or self._stall.waiting_since != waiting_since:
            self._stall = _Stall(waiting_since, now_ms, order.newest_ms)

    def has_waited(self, now_ms: int, wait_ms: int) -> bool:
        return self._stall is not None and now_ms - self._stall.noticed_ms >= wait_ms

    def is_stalled(self, now_ms: int) -> bool:
        return self.has_waited(now_ms, STALL_MS)

    def is_due(self, order: CommitOrder, ends: Offsets, horizon_ms: int, now_ms: int, *, has_more: bool) -> bool:
        """`has_more` is whether the reader can make progress without a new record."""
        if order.transaction_count > TRANSACTIONS_MAX or (order.gap_ms is not None and horizon_ms >= order.gap_ms):
            return True
        if any(ends.get(partition, 0) < offset for partition, offset in order.offsets.items()):
            return True
        if self._stall is None or has_more or order.needs_listing:
            return False
        # Kafka has all that the source will write of the transactions before the horizon.
        return horizon_ms > self._stall.newest_ms and self.is_stalled(now_ms)


def latest_timestamp_ms(report: SourceReport | None, now_ms: int) -> int | None:
    """The `latest_ms` of a `Mark`. It is None until the source has reported that it is complete on its present clock."""
    if report is None or report.complete_ms is None:
        return None
    latest_ms = max(report.polled_ms, now_ms) + CLOCK_DIFFERENCE_MS_MAX
    return latest_ms if report.complete_ms <= latest_ms else None


def unread_count(offsets: Offsets, ends: Offsets) -> int:
    return sum(max(ends.get(partition, 0) - offset, 0) for partition, offset in offsets.items())


def skips_backlog(offsets: Offsets, later_starts: Offsets, ends: Offsets) -> bool:
    """Whether an order with the later starts would have so much less to read that it should replace the one at these offsets."""
    return unread_count(offsets, ends) - unread_count(later_starts, ends) > BACKLOG_OFFSETS // 2
