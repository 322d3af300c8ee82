"""Decides which objects that `__remote_log_metadata` does not list are safe to remove.

A topic id proves nothing, because standbys, forks and restored copies have the same ones. An object is an *orphan* only if this cluster has
recorded both its upload and its deletion, or if the operator states that no other cluster uses the store. Even then, an object stays as
*unlisted* unless listed segments hold every remote offset of its partition. Otherwise it may be the only copy of its records.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, TopicPartition, Uuid
from odradek.buckets.bucket import StoredObject
from odradek.buckets.object_names import owner_of
from odradek.cli.tier.metadata import RemoteLogs
from odradek.cli.tier.ownership import Ownership
from odradek.client.admin.admin_client import AdminClient
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState


class UnknownObjects(NamedTuple):
    """Only the orphans are safe to remove. An unproven object may belong to another cluster."""

    orphans: list[StoredObject]
    unlisted: list[StoredObject]
    unproven: list[StoredObject]


async def split_orphans(
    admin: AdminClient, remote: RemoteLogs, ownership: Ownership, unknown: Sequence[StoredObject], timeout_s: float, *, is_unshared: bool
) -> UnknownObjects:
    """`is_unshared` is the operator's statement that no other cluster uses the store."""
    owners = [(stored, owner) for stored in unknown if (owner := owner_of(stored.name)) is not None]
    log_starts = await _completely_listed(admin, remote, {(owner.topic_id, owner.partition) for _, owner in owners}, timeout_s)
    # A primary and its standby upload the same offsets, so unknown objects within the log contradict the statement.
    shared = set()
    for _, owner in owners if ownership.peers else ():
        identity = (owner.topic_id, owner.partition)
        if owner.segment_id not in remote.deleted and owner.start_offset >= log_starts.get(identity, 0):
            shared.add(identity)
    found = UnknownObjects([], [], [])
    for stored, owner in owners:
        identity = (owner.topic_id, owner.partition)
        deleted = remote.deleted.get(owner.segment_id)
        if deleted is not None:
            is_own = is_unshared or ownership.has_uploaded(deleted)
            (found.orphans if is_own else found.unproven).append(stored)
        elif identity not in log_starts:
            found.unlisted.append(stored)
        elif is_unshared and identity not in shared:
            found.orphans.append(stored)
        else:
            found.unproven.append(stored)
    return found


async def _completely_listed(
    admin: AdminClient, remote: RemoteLogs, identities: Collection[tuple[Uuid, int]], timeout_s: float
) -> dict[tuple[Uuid, int], int]:
    """The log start offset of each partition for which listed segments hold all offsets from the log start to the local log start."""
    if not identities:
        return {}
    names = {topic.topic_id: name for name, topic in (await admin.describe_topics(None)).topics.items()}
    partitions = {TopicPartition(names[topic_id], index): (topic_id, index) for topic_id, index in identities if topic_id in names}
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=timeout_s)).done
    local_starts = (await admin.offsets_at(starts, EARLIEST_LOCAL_TIMESTAMP, timeout_s=timeout_s)).done
    return {
        partitions[partition]: starts[partition]
        for partition, local_start in local_starts.items()
        if _listed_end(remote.logs.get(partitions[partition], RemoteLog()), starts[partition]) >= local_start
    }


def _listed_end(log: RemoteLog, offset: int) -> int:
    """The first offset from `offset` on that no copied segment holds."""
    for segment in log.segments():
        if segment.state is SegmentState.COPY_FINISHED and segment.start_offset <= offset:
            offset = max(offset, segment.end_offset + 1)
    return offset
