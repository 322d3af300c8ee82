"""The high watermark: the offset below which every in-sync replica has every record.

It is the smallest log end offset in the ISR (the maximal ISR while a change is pending), and never decreases. It does not advance while the
ISR is smaller than `min.insync.replicas`, so records written with `acks=1` in that time stay invisible until the ISR recovers
(`Partition.scala`; since Kafka 4.0, regardless of feature levels). By the same rule, a leader that is the only ISR member uses its own log
end offset.
"""

from __future__ import annotations


def next_high_watermark(current: int, lowest_end_offset: int, *, in_sync_count: int, replicas_min_in_sync: int) -> int:
    """Return the high watermark after a log end offset has moved.

    `lowest_end_offset` covers the leader and every follower that counts. `replicas_min_in_sync` is the effective value, capped at the
    replication factor.
    """
    return current if in_sync_count < replicas_min_in_sync else max(current, lowest_end_offset)


def effective_min_in_sync(replicas_min_in_sync: int, replicas_count: int) -> int:
    """Return `min.insync.replicas` capped at the replication factor."""
    return min(replicas_min_in_sync, replicas_count)
