"""What a client can prove about the owner of a remote segment (`storage.tiered.ownership`).

The role of a cluster has the generation of its latest restore or promotion, and does not distinguish the two. So a promoted standby seems
to have inherited its earlier uploads. That only makes `tier check` keep more objects; the brokers know better.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from odradek.cli.tier.metadata import RemoteLogs
from odradek.client.admin.admin_client import AdminClient
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, metadata_partition
from odradek.storage.tiered.ownership import CLAIM_REMEDY, first_own_epoch
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState


@dataclass(frozen=True, slots=True)
class Ownership:
    """`peers` are the ids of the cluster's primary and its standbys. `leader_epochs` are those of the metadata topic's partitions."""

    cluster_id: str
    generation: int
    peers: frozenset[str]
    leader_epochs: Mapping[int, int]

    def has_uploaded(self, segment: RemoteSegment) -> bool:
        index = metadata_partition(segment.topic_id, segment.topic_partition.partition, len(self.leader_epochs))
        return segment.recorded_epoch >= first_own_epoch(self.generation, self.leader_epochs[index])

    def inherited_notes(self, remote: RemoteLogs) -> list[str]:
        """Report the inherited segments that the brokers would have deleted."""
        leaving = [segment for segment in remote.segments().values() if segment.state is SegmentState.DELETE_STARTED]
        count = sum(not self.has_uploaded(segment) for segment in leaving)
        if not count:
            return []
        return [f"{count} segments to be deleted are from before a restore or a fork, and are kept unless claimed: {CLAIM_REMEDY}"]


async def read_ownership(admin: AdminClient) -> Ownership:
    """Raises ClientError."""
    topic = (await admin.describe_topics([REMOTE_LOG_METADATA_TOPIC])).topics[REMOTE_LOG_METADATA_TOPIC]
    epochs = {index: partition.leader_epoch for index, partition in topic.partitions.items()}
    status = await admin.standby.status()
    if status is None:
        # Such brokers have no standbys, and store no generation.
        return Ownership("", 0, frozenset(), epochs)
    peers = set(status.renewals_ms)
    if not status.accepts_writes:
        peers.add(status.peer_id)
    return Ownership(status.cluster_id, status.generation, frozenset(peers), epochs)
