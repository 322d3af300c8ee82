"""Explains why a replica is not in the ISR, as text or JSON."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.units import bytes_text
from odradek.cli.common.durations import iso_text, local_text
from odradek.client.admin.core.missing_replicas import Cause, MissingReplica
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription

_SENTENCES: Final[Mapping[Cause, str]] = {
    Cause.BROKER_GONE: "its broker is down",
    Cause.STALE_METADATA: "its broker is running, but its metadata is stale",
    Cause.DIRECTORY_FAILED: "its log directory has failed",
    Cause.WITHDRAWN: "its broker has withdrawn it because of a full or slow disk, corruption or too many open files",
    Cause.NO_LEADER: "the partition has no leader",
    Cause.FIRST_COPY: "it was just added",
    Cause.BEHIND: "it does not keep up with the leader",
    Cause.CAUGHT_UP: "it has just caught up",
    Cause.SILENT: "its broker does not respond",
}


def why_lines(topic: TopicDescription, missing: Sequence[MissingReplica], min_in_sync: int | None) -> list[str]:
    """Return one sentence per out-of-sync replica, and one per partition that rejects writes."""
    lines = []
    for index, partition in topic.partitions.items():
        name = f"{topic.name}-{index}"
        if partition.leader_id == NO_LEADER:
            last = " or ".join(map(str, partition.in_sync_ids))
            awaited = f"broker {last} is back" if last else "a replica with all committed records, or every replica, is back"
            lines.append(f"{name} has no leader: it is unavailable until {awaited}")
        # The effective min.insync.replicas is capped at the replication factor.
        elif min_in_sync is not None and len(partition.in_sync_ids) < min(min_in_sync, len(partition.replica_ids)):
            lines.append(f"{name} rejects acks=all: {len(partition.in_sync_ids)} in sync, and min.insync.replicas is {min_in_sync}")
        lines += [why_line(one) for one in missing if one.partition.partition == index]
    return lines or ["every replica is in sync"]


def why_line(missing: MissingReplica) -> str:
    """Describe one replica: the cause, the start time, its lag and what it is waiting for."""
    where = f"replica {missing.replica_id}" + ("" if missing.address is None else f" ({missing.address})")
    said = [_SENTENCES[missing.cause]]
    if missing.since_ms is not None:
        is_gone = missing.cause is Cause.BROKER_GONE
        said.append(f"last seen {local_text(missing.since_ms)}" if is_gone else f"lagging since {local_text(missing.since_ms)}")
    behind = _behind(missing)
    return f"{missing.partition} lacks {where}: {', '.join([*said, *behind])}; waits for {missing.waits_for}"


def why_data(missing: MissingReplica) -> dict[str, object]:
    return {
        "partition": missing.partition.partition,
        "replica": missing.replica_id,
        "cause": missing.cause.value,
        "since": None if missing.since_ms is None else iso_text(missing.since_ms),
        "records_behind": missing.records_behind,
        "bytes_behind": missing.bytes_behind,
        "waits_for": missing.waits_for,
    }


def _behind(missing: MissingReplica) -> list[str]:
    parts = []
    if missing.records_behind is not None:
        parts.append(f"{missing.records_behind:,} record{'' if missing.records_behind == 1 else 's'}")
    if missing.bytes_behind:
        parts.append(bytes_text(missing.bytes_behind))
    return [f"lagging by {' or '.join(parts)}"] if parts else []
