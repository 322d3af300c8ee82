"""Decides when a reader must replace its `CommitOrder` with one that starts at a later horizon. This module is pure."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from odradek.changes.commits.commit_order import TRANSACTIONS_MAX, CommitOrder, Offsets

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

    def reset(self) -> None:
        self._stall = None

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


def unread_count(offsets: Offsets, ends: Offsets) -> int:
    return sum(max(ends.get(partition, 0) - offset, 0) for partition, offset in offsets.items())


def skips_backlog(offsets: Offsets, later_starts: Offsets, ends: Offsets) -> bool:
    """Whether an order with the later starts would have so much less to read that it should replace the one at these offsets."""
    return unread_count(offsets, ends) - unread_count(later_starts, ends) > BACKLOG_OFFSETS // 2
