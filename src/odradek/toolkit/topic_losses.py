"""Works out which existing records a change to a topic's settings would remove, for `apply`, `topic alter` and the console."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Collection, Mapping
from typing import Final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.base.units import bytes_text
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import BrokerError, ClientError
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse

# A count must not delay a change for long while a partition is offline.
COUNT_TIMEOUT_S: Final = 5
_COMPACTION_DELAYS: Final = ("min.compaction.lag.ms", "delete.retention.ms")
_REMOTE: Final = "remote.storage.enable"
_CLEANUP_SETTINGS: Final = ("cleanup.policy", "retention.ms", "retention.bytes", _REMOTE, *_COMPACTION_DELAYS)


async def alteration_losses(
    admin: AdminClient, topic: TopicDescription, changes: Mapping[str, str | None], *, timeout_s: float
) -> list[str]:
    """What these valid changes would delete. Each phrase has the change as its subject."""
    try:
        settings = (await admin.topic_settings([topic.name])).single()
        old = {name: setting.value or "" for name, setting in settings.items()}
        count = (await record_counts(admin, [topic], timeout_s=timeout_s))[topic.name]
        return await setting_losses(admin, topic, old, changes, count, timeout_s=timeout_s)
    except ClientError as error:
        return [f"may delete records, which cannot be counted: {error}"]


async def record_counts(
    admin: AdminClient, topics: Collection[TopicDescription], before_ms: int | None = None, *, timeout_s: float
) -> dict[str, int]:
    """Upper bounds by topic, because compaction and transactions leave gaps in the offsets."""
    partitions = [TopicPartition(topic.name, index) for topic in topics for index in topic.partitions]

    async def offsets(timestamp_ms: int) -> dict[TopicPartition, int]:
        return (await admin.offsets_at(partitions, timestamp_ms, timeout_s=timeout_s)).all()

    starts, ends = await offsets(EARLIEST_TIMESTAMP), await offsets(LATEST_TIMESTAMP)
    if before_ms is not None:
        ends |= {partition: offset for partition, offset in (await offsets(max(before_ms, 0))).items() if offset != UNKNOWN_OFFSET}
    counts = {topic.name: 0 for topic in topics}
    for partition in partitions:
        counts[partition.topic] += max(ends[partition] - starts[partition], 0)
    return counts


def affects_cleanup(changes: Collection[str]) -> bool:
    return any(name in changes for name in _CLEANUP_SETTINGS)


async def setting_losses(
    admin: AdminClient, topic: TopicDescription, old: Mapping[str, str], changes: Mapping[str, str | None], count: int, *, timeout_s: float
) -> list[str]:
    """`count` is the topic's number of records, and `old` has its effective settings. None in `changes` restores the cluster's default."""
    return [loss async for loss in _losses(admin, topic, old, changes, count, timeout_s=timeout_s)]


async def _losses(
    admin: AdminClient, topic: TopicDescription, old: Mapping[str, str], changes: Mapping[str, str | None], count: int, *, timeout_s: float
) -> AsyncIterator[str]:
    changes = {name: value for name, value in changes.items() if name in _CLEANUP_SETTINGS}
    if not changes or not count:
        return
    defaults = await _defaults(admin, topic.name, timeout_s) if None in changes.values() else {}
    if unknown := [name for name, value in changes.items() if value is None and name not in defaults]:
        yield f"may delete up to {count:,} records, because the cluster's default of {', '.join(unknown)} cannot be read"
        return
    new = {**old, **{name: defaults[name] if value is None else value for name, value in changes.items()}}
    retention_ms, retention_bytes = _limit(new, "retention.ms"), _limit(new, "retention.bytes")
    if retention_ms < _limit(old, "retention.ms"):
        expired = (await record_counts(admin, [topic], wall_clock_ms() - int(retention_ms), timeout_s=timeout_s))[topic.name]
        if expired:
            yield f"deletes up to {expired:,} of {count:,} records, which are older than the new retention"
    is_limited = min(retention_ms, retention_bytes) < math.inf
    if is_limited and "delete" not in old["cleanup.policy"]:
        yield f"the latest record of each key is no longer kept: retention will delete up to {count:,} records"
    if retention_bytes < _limit(old, "retention.bytes"):
        sizes = None if _is_tiered(old) else await _partition_sizes(admin, topic, timeout_s)
        if sizes is None:
            yield f"may delete up to {count:,} records, because the topic's size is not known"
        elif excess := sum(max(size - int(retention_bytes), 0) for size in sizes):
            yield f"deletes up to {bytes_text(excess)} of the oldest records"
    compacts_sooner = any(int(new[name]) < int(old[name]) for name in _COMPACTION_DELAYS if name in changes)
    if "compact" in new["cleanup.policy"] and (compacts_sooner or "compact" not in old["cleanup.policy"]):
        yield f"compaction deletes the earlier records of each key, among {count:,} records"
    if _is_tiered(old) and not _is_tiered(new):
        yield "deletes the records that are only in remote storage"


def _limit(settings: Mapping[str, str], name: str) -> float:
    return int(settings[name]) if "delete" in settings["cleanup.policy"] and int(settings[name]) >= 0 else math.inf


def _is_tiered(settings: Mapping[str, str]) -> bool:
    return settings.get(_REMOTE, "").strip().lower() == "true"


async def _defaults(admin: AdminClient, topic: str, timeout_s: float) -> dict[str, str]:
    """Validating a new topic returns its settings, and needs only the ACLs of the team's prefix. Empty if that is denied."""
    probe = CreatableTopic(name=f"{topic[:200]}-apply-defaults", num_partitions=1, replication_factor=-1)
    connection = await admin.requester.pool.to_any(timeout_s)
    (found,) = (await connection.request(CreateTopicsRequest(topics=[probe], validate_only=True), CreateTopicsResponse, timeout_s)).topics
    return {one.name: one.value for one in found.configs or () if one.value is not None}


async def _partition_sizes(admin: AdminClient, topic: TopicDescription, timeout_s: float) -> list[int] | None:
    sizes: dict[TopicPartition, int] = {}
    for leader_id in {one.leader_id for one in topic.partitions.values()}:
        led = [TopicPartition(topic.name, index) for index, one in topic.partitions.items() if one.leader_id == leader_id]
        try:
            sizes |= await admin.replica_sizes(leader_id, led, timeout_s=timeout_s)
        except BrokerError:
            return None
    return list(sizes.values()) if len(sizes) == len(topic.partitions) else None
