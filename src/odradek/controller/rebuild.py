"""Derives the metadata of a cluster that is rebuilt from its surviving nodes, after most of its voters were lost.

The lost brokers keep their registrations and replicas, so their replacements copy everything back. They leave every ISR and ELR that a
survivor can serve. As after a restore, the cluster starts a new history (`base.restored_history`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from enum import Enum
from typing import Final

from odradek.base.identifiers import ZERO_UUID
from odradek.base.restored_history import generation_at, generation_of_producer_id
from odradek.controller.new_history import new_history_records
from odradek.metadata.cluster import ClusterImage
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import ELIGIBLE_LEADER_REPLICAS_VERSION
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER, RECOVERED, RECOVERING, PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.raft.restores import Restore

# Broker epochs are metadata offsets, and another node's log may be longer. The new history starts past all of them.
OFFSET_JUMP: Final = 1 << 32


class Survival(Enum):
    """What the survivors have of a partition, according to the last metadata that they received."""

    IN_SYNC = "in_sync"
    BEHIND = "behind"
    LOST = "lost"


def survival_of(partition: PartitionRegistration, survivors: Collection[int]) -> Survival:
    if any(node_id in survivors for node_id in (*partition.isr, *partition.eligible_leader_replicas)):
        return Survival.IN_SYNC
    return Survival.BEHIND if any(node_id in survivors for node_id in partition.replicas) else Survival.LOST


def rebuilt_image(image: MetadataImage, survivors: Collection[int], quorum_epoch: int, now_ms: int) -> MetadataImage:
    """The first image of the new history. `quorum_epoch` is the highest one that a survivor has seen."""
    generation = max(generation_at(now_ms), generation_of_producer_id(image.producer_ids.next_producer_id or 0) + 1)
    epoch = max(generation, Restore(generation, quorum_epoch).initial_epoch)
    offset = image.offset + OFFSET_JUMP
    image = replace(image, offset=offset, epoch=epoch, last_append_time_ms=now_ms, cluster=_fenced(image.cluster, survivors, offset))
    image = with_records(image, _partition_records(image, survivors))
    return with_records(image, new_history_records(image, generation))


def _fenced(cluster: ClusterImage, survivors: Collection[int], offset: int) -> ClusterImage:
    brokers = {node_id: replace(broker, is_fenced=True) for node_id, broker in cluster.brokers.items()}
    for node_id in brokers.keys() - set(survivors):
        # A lost broker may still be running. With its old epoch, a heartbeat would unfence it.
        brokers[node_id] = replace(brokers[node_id], epoch=offset, incarnation_id=ZERO_UUID)
    return ClusterImage(brokers, {node_id: controller for node_id, controller in cluster.controllers.items() if node_id in survivors})


def _partition_records(image: MetadataImage, survivors: Collection[int]) -> Iterator[MetadataRecord]:
    has_elr = image.features.level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0
    for topic in image.topics.by_id.values():
        for index, partition in topic.partitions.items():
            yield _awaiting_survivors(partition, survivors, has_elr=has_elr).to_record(topic.id, index)


def _awaiting_survivors(before: PartitionRegistration, survivors: Collection[int], *, has_elr: bool) -> PartitionRegistration:
    """The leaderless state from which the controller elects the best surviving replica, without waiting for a lost one."""
    partition = replace(before, leader=NO_LEADER, leader_epoch=before.leader_epoch + 1, partition_epoch=before.partition_epoch + 1)
    by_preference = dict.fromkeys((before.leader, *before.isr, *before.eligible_leader_replicas, *before.replicas))
    candidates = [node_id for node_id in by_preference if node_id in survivors and node_id in before.replicas]
    if not candidates:
        if has_elr and before.has_leader:
            # As after fencing. A sole replica that returns from an unclean shutdown is elected only as the last known leader.
            return replace(partition, last_known_elr=(before.leader,))
        return partition
    best = (candidates[0],)
    partition = replace(
        partition, isr=best, eligible_leader_replicas=(), last_known_elr=best if has_elr else (), leader_recovery_state=RECOVERED
    )
    if len(candidates) == 1:
        return partition
    # The ISR may be outdated, so `unclean_recovery` compares the survivors' logs.
    return replace(partition, isr=()) if has_elr else replace(partition, leader_recovery_state=RECOVERING)


def with_records(image: MetadataImage, records: Iterable[MetadataRecord]) -> MetadataImage:
    delta = MetadataDelta(image)
    for record in records:
        delta.replay(record)
    return delta.apply(image.offset, image.epoch, image.last_append_time_ms)
