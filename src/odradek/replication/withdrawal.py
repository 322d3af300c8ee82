"""Decides whether a replica that cannot write, or is corrupt, leaves its partition to the other replicas."""

from __future__ import annotations

from collections.abc import Collection, Iterable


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
