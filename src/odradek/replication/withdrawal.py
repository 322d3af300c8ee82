"""Decides whether a replica that cannot write, is corrupt or is unreachable leaves its partition to the other replicas."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

# An unreachable broker can still follow, which is better than leaving a partition with one copy.
UNREACHABLE_SUCCESSORS_MIN: Final = 2


def can_others_continue(replica: int, in_sync: Iterable[int], full_brokers: Collection[int], min_in_sync: int) -> bool:
    """Whether the partition accepts writes with `acks=all` without `replica`.

    If not, the replica stays or returns: it still serves reads, and counts as a copy of the committed records.
    """
    capable = [broker for broker in in_sync if broker != replica and broker not in full_brokers]
    return len(capable) >= min_in_sync


def can_others_take_over(replica: int, in_sync: Iterable[int], live_replicas: Iterable[int], min_in_sync: int) -> bool:
    """Whether a corrupt replica may leave. Followers that are stuck at its corrupt batch count, because the next leader unblocks them."""
    has_successor = any(broker != replica for broker in in_sync)
    return has_successor and sum(broker != replica for broker in live_replicas) >= min_in_sync


def should_unreachable_withdraw(replica: int, leader: int, in_sync: Iterable[int], incapable: Collection[int], min_in_sync: int) -> bool:
    """A leader needs only one successor, because it returns as a follower if it is needed. Otherwise it stays out, and is not elected."""
    if replica == leader:
        return can_others_continue(replica, in_sync, incapable, 1)
    return can_others_continue(replica, in_sync, incapable, max(min_in_sync, UNREACHABLE_SUCCESSORS_MIN))
