"""Decides which objects that `__remote_log_metadata` does not list are safe to remove.

If the topic has lost records, the objects that they listed are unknown too, and may be the only copy of a partition's history. An unknown
object is therefore an orphan only if its deletion is on record, or if listed segments hold every remote offset of its partition.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, TopicPartition, Uuid
from odradek.broker.tiering.stores.bucket import StoredObject
from odradek.broker.tiering.stores.object_names import owner_of
from odradek.cli.tier.metadata import RemoteLogs
from odradek.client.admin.admin_client import AdminClient
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState


async def split_orphans(
    admin: AdminClient, remote: RemoteLogs, unknown: Sequence[StoredObject], timeout_s: float
) -> tuple[list[StoredObject], list[StoredObject]]:
    """The objects that are safe to remove, and those that must stay."""
    owners = [(one, owner) for one in unknown if (owner := owner_of(one.name)) is not None]
    complete = await _completely_listed(admin, remote, {(owner.topic_id, owner.partition) for _, owner in owners}, timeout_s)
    orphans: list[StoredObject] = []
    kept: list[StoredObject] = []
    for one, owner in owners:
        is_orphan = owner.segment_id in remote.deleted_ids or (owner.topic_id, owner.partition) in complete
        (orphans if is_orphan else kept).append(one)
    return orphans, kept


async def _completely_listed(
    admin: AdminClient, remote: RemoteLogs, identities: Collection[tuple[Uuid, int]], timeout_s: float
) -> set[tuple[Uuid, int]]:
    """Those partitions for which listed segments hold all offsets from the log start to the local log start."""
    if not identities:
        return set()
    names = {topic.topic_id: name for name, topic in (await admin.describe_topics(None)).topics.items()}
    partitions = {TopicPartition(names[topic_id], index): (topic_id, index) for topic_id, index in identities if topic_id in names}
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=timeout_s)).done
    local_starts = (await admin.offsets_at(starts, EARLIEST_LOCAL_TIMESTAMP, timeout_s=timeout_s)).done
    return {
        partitions[partition]
        for partition, local_start in local_starts.items()
        if _listed_end(remote.logs.get(partitions[partition], RemoteLog()), starts[partition]) >= local_start
    }


def _listed_end(log: RemoteLog, offset: int) -> int:
    """The first offset from `offset` on that no copied segment holds."""
    for segment in log.segments():
        if segment.state is SegmentState.COPY_FINISHED and segment.start_offset <= offset:
            offset = max(offset, segment.end_offset + 1)
    return offset
