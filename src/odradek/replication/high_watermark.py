"""The high watermark: the offset below which every in-sync replica has every record.

It is the smallest log end offset in the ISR (the maximal ISR while a change is pending), and never decreases. It does not advance while the
ISR is smaller than `min.insync.replicas`, so records written with `acks=1` in that time stay invisible until the ISR recovers
(`Partition.scala`; since Kafka 4.0, regardless of feature levels). By the same rule, a leader that is the only ISR member uses its own log
end offset.
"""

from __future__ import annotations


def next_high_watermark(current: int, log_end_offsets_in_sync: list[int], *, in_sync_count: int, replicas_min_in_sync: int) -> int:
    """Return the high watermark after a log end offset has moved.

    `log_end_offsets_in_sync` includes the leader and every follower that counts. `replicas_min_in_sync` is the effective value, capped at
    the replication factor.
    """
    if in_sync_count < replicas_min_in_sync:
        return current
    lowest: int | None = None
    for log_end_offset in log_end_offsets_in_sync:
        if lowest is None or log_end_offset < lowest:
            lowest = log_end_offset
    return current if lowest is None else max(current, lowest)


def effective_min_in_sync(replicas_min_in_sync: int, replicas_count: int) -> int:
    """Return `min.insync.replicas` capped at the replication factor."""
    return min(replicas_min_in_sync, replicas_count)
