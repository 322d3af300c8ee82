"""Decides whether a replica that cannot write leaves its partition to the other replicas."""

from __future__ import annotations

from collections.abc import Collection, Iterable


def can_others_continue(replica: int, in_sync: Iterable[int], full_brokers: Collection[int], min_in_sync: int) -> bool:
    """Whether the partition accepts writes with `acks=all` without `replica`.

    If not, the replica stays or returns: it still serves reads, and counts as a copy of the committed records.
    """
    capable = [broker for broker in in_sync if broker != replica and broker not in full_brokers]
    return len(capable) >= min_in_sync
