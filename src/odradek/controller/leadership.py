"""Updates leaders and ISRs when a broker's state changes (`ReplicationControlManager#generateLeaderAndIsrUpdates`).

Each change produces one list of records: the broker's own record and one record per affected partition. Partitions are found by scanning
the image. Brokers change rarely, and an index would have to be held in memory and maintained on every other change.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cache
from operator import attrgetter
from typing import Any, Final

from odradek.base.identifiers import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY, Uuid
from odradek.base.quick_tuple import NamedTuple
from odradek.controller.partition_change import Election, PartitionChange, PartitionChangeRules, plain_shrink
from odradek.controller.placement import directory_for_new_replica
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.cluster import SWITCH_OFF, SWITCH_ON, BrokerRegistration
from odradek.metadata.feature_levels import ELIGIBLE_LEADER_REPLICAS_VERSION
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration, change_of
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import BrokerRegistrationChangeRecord, PartitionChangeRecord
from odradek.replication.high_watermark import effective_min_in_sync

# The fields of a registration that a change depends on: all but the epochs.
_state_of: Final = attrgetter(
    *("replicas", "directories", "isr", "leader", "leader_recovery_state"),
    *("removing_replicas", "adding_replicas", "eligible_leader_replicas", "last_known_elr"),
)


class PlacedPartition(NamedTuple):
    """A partition with its topic and index."""

    topic: TopicImage
    partition_index: int
    registration: PartitionRegistration


# A `PlacedPartition` as a plain tuple, which is several times cheaper to create.
_Placed = tuple[TopicImage, int, PartitionRegistration]


class _TopicGroup(NamedTuple):
    """Topics with equal settings. `changes` maps a partition state to the record fields after the topic id, or to () for no record."""

    min_in_sync: int
    election: Election
    changes: dict[object, tuple[Any, ...]]


class Leadership:
    """Decides leader and ISR changes against one image."""

    __slots__ = ("_defaults", "_image")

    def __init__(self, image: MetadataImage, defaults: TopicDefaults) -> None:
        self._image = image
        self._defaults = defaults

    def has_leaderships(self, broker_id: int) -> bool:
        """Whether the broker leads any partition."""
        topics = self._image.topics.by_id.values()
        return any(True for topic in topics for registration in topic.partitions.values() if registration.leader == broker_id)

    def on_fenced(self, broker: BrokerRegistration) -> list[MetadataRecord]:
        """Move the broker's leaderships elsewhere, then fence it."""
        records = self._updates(removed=broker.node_id)
        records.append(BrokerRegistrationChangeRecord(broker_id=broker.node_id, broker_epoch=broker.epoch, fenced=SWITCH_ON))
        return records

    def on_unfenced(self, broker: BrokerRegistration) -> list[MetadataRecord]:
        """Unfence the broker, and elect it for the leaderless partitions that it can lead."""
        change = BrokerRegistrationChangeRecord(broker_id=broker.node_id, broker_epoch=broker.epoch, fenced=SWITCH_OFF)
        return [change, *self._updates(added=broker.node_id)]

    def on_controlled_shutdown(self, broker: BrokerRegistration) -> list[MetadataRecord]:
        """Mark the broker as in controlled shutdown, and move its leaderships elsewhere."""
        records: list[MetadataRecord] = []
        if not broker.in_controlled_shutdown:
            records.append(
                BrokerRegistrationChangeRecord(broker_id=broker.node_id, broker_epoch=broker.epoch, in_controlled_shutdown=SWITCH_ON)
            )
        return records + self._updates(removed=broker.node_id)

    def on_new_incarnation(self, broker_id: int, *, was_clean_shutdown: bool, directories: Collection[Uuid]) -> list[MetadataRecord]:
        """Return the changes for a restarted broker that registers with `directories`.

        After an unclean shutdown its logs may lack their tails, so it also leaves the ELRs. So does each replica whose log directory is
        missing, even after a clean shutdown: the broker will recreate that replica empty.
        """
        previous = self._image.cluster.brokers.get(broker_id)
        has_lost_directory = previous is not None and any(directory not in directories for directory in previous.directories)

        def is_lost(registration: PartitionRegistration) -> bool:
            # A sole replica has no better copy to wait for.
            if not directories or broker_id not in registration.replicas or len(registration.replicas) == 1:
                return False
            directory = registration.directory_of(broker_id)
            return has_lost_directory if directory in (UNASSIGNED_DIRECTORY, MIGRATING_DIRECTORY) else directory not in directories

        return self._updates(removed=broker_id, unclean=None if was_clean_shutdown else broker_id, is_lost=is_lost)

    def on_unregistered(self, broker_id: int) -> list[MetadataRecord]:
        """Remove an unregistered broker from all ISRs and leaderships."""
        return self._updates(removed=broker_id)

    def on_directories_offline(self, broker: BrokerRegistration, directories: Collection[Uuid]) -> list[MetadataRecord]:
        """Remove the replicas in failed log directories from their ISRs and leaderships. The broker keeps its other directories."""
        failed = [directory for directory in broker.directories if directory in directories]
        if not failed:
            return []

        def lies_there(partition: PlacedPartition) -> bool:
            registration = partition.registration
            return broker.node_id in registration.replicas and registration.directory_of(broker.node_id) in failed

        left = [directory for directory in broker.directories if directory not in directories]
        change = BrokerRegistrationChangeRecord(broker_id=broker.node_id, broker_epoch=broker.epoch, log_dirs=left)
        return [*self._updates(removed=broker.node_id, only=lies_there), change]

    def on_replicas_lost(self, broker_id: int, partitions: Collection[tuple[Uuid, int]]) -> list[MetadataRecord]:
        """Handle the broker's replicas of `partitions` (topic id and index) being in a failed directory."""
        return self._updates(removed=broker_id, only=lambda partition: (partition.topic.id, partition.partition_index) in partitions)

    def assigned(self, topic: TopicImage, partition_index: int, broker_id: int, directory: Uuid) -> PartitionChangeRecord | None:
        """Return the change that assigns the broker's replica to `directory`, or None if nothing changes."""
        change = self.change_of(topic, partition_index)
        change.directory_by_broker[broker_id] = directory
        return change.build()

    def resynced(
        self, topic: TopicImage, partition_index: int, in_sync: tuple[int, ...], recovery_state: int
    ) -> PartitionChangeRecord | None:
        """Return the change that sets the ISR to `in_sync`, or None if nothing changes."""
        change = self.change_of(topic, partition_index, self.election_of(topic))
        change.target_isr = in_sync
        change.target_recovery_state = recovery_state
        return change.build()

    def elected(self, topic: TopicImage, partition_index: int, election: Election) -> PartitionChangeRecord | None:
        """Return the change for an election of the given type, or None if it changes nothing."""
        return self.change_of(topic, partition_index, election).build()

    def recovered(self, topic: TopicImage, partition_index: int, leader: int) -> PartitionChangeRecord | None:
        """Return the change that elects `leader` uncleanly, unless a clean election is possible. None if no replica is elected."""
        change = self.change_of(topic, partition_index)
        change.unclean_leader = leader
        return change.build()

    def acceptable_leaders(self, registration: PartitionRegistration) -> list[int]:
        """Return the replicas whose broker is active and whose log directory is online."""
        placed = zip(registration.replicas, registration.directories, strict=True)
        return [broker for broker, directory in placed if self._is_acceptable(broker, directory, None, (None, None))]

    def change_of(self, topic: TopicImage, partition_index: int, election: Election = Election.ONLINE) -> PartitionChange:
        """Return a builder for a change to one partition."""
        return PartitionChange(
            topic.id,
            partition_index,
            topic.partitions[partition_index],
            self._rules(),
            min_insync_replicas=self._min_in_sync(topic),
            election=election,
        )

    def election_of(self, topic: TopicImage) -> Election:
        """Return the election type that the topic allows for automatic elections."""
        return Election.UNCLEAN if self._defaults.is_unclean_election_enabled(self._image, topic.name) else Election.ONLINE

    def _min_in_sync(self, topic: TopicImage) -> int:
        # Capped at the replication factor, which is taken from the first partition, as in Apache Kafka.
        return effective_min_in_sync(self._defaults.min_insync_replicas(self._image, topic.name), len(topic.partitions[0].replicas))

    @property
    def _is_elr_enabled(self) -> bool:
        return self._image.features.level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0

    def _updates(
        self,
        *,
        removed: int | None = None,
        added: int | None = None,
        unclean: int | None = None,
        only: Callable[[PlacedPartition], bool] | None = None,
        is_lost: Callable[[PartitionRegistration], bool] | None = None,
    ) -> list[MetadataRecord]:
        assert len({added, removed, unclean} - {None}) == 1, "a change concerns one broker"
        rules = self._rules(removed=removed, added=added, unclean=unclean)
        if removed is None:
            candidates = self._leaderless_on(added)
        else:
            candidates = self._in_sync_on(removed) if unclean is None and is_lost is None else self._partitions_of(removed)
        records: list[MetadataRecord] = []
        # Most topics have the same configs and replication factor, and therefore share their settings and results.
        groups: dict[object, _TopicGroup] = {}
        last_topic: TopicImage | None = None
        for topic, index, registration in candidates:
            if only is not None and not only(PlacedPartition(topic, index, registration)):
                continue
            if topic is not last_topic:
                last_topic, key = topic, (len(topic.partitions[0].replicas), *self._image.configs.of_topic(topic.name).items())
                group = groups.get(key) or groups.setdefault(key, _TopicGroup(self._min_in_sync(topic), self.election_of(topic), {}))
            lost_replica = removed if is_lost is not None and is_lost(registration) else None
            shrink = None if removed is None or lost_replica is not None else plain_shrink(registration, removed, rules, group.min_in_sync)
            if shrink is not None:
                records.append(PartitionChangeRecord(index, topic.id, *shrink))
                continue
            if lost_replica is None and not _is_affected(registration, removed, added, unclean):
                continue
            state = _state_of(registration)
            fields = group.changes.get(state)
            if fields is None:
                change = PartitionChange(
                    topic.id, index, registration, rules, min_insync_replicas=group.min_in_sync, election=group.election
                )
                change.target_isr = tuple(broker for broker in registration.isr if broker not in (removed, unclean))
                change.lost_replica = lost_replica
                record = change.build()
                fields = group.changes[state] = () if record is None else change_of(record)[1:]
            if fields:
                records.append(PartitionChangeRecord(index, topic.id, *fields))
        return records

    def _leaderless_on(self, broker_id: int | None) -> list[_Placed]:
        """Return the leaderless partitions that have the broker as a replica."""
        return [
            (topic, index, state)
            for topic in self._image.topics.by_id.values()
            for index, state in topic.partitions.items()
            if state.leader == NO_LEADER and broker_id in state.replicas
        ]

    def _in_sync_on(self, broker_id: int) -> list[_Placed]:
        """Return the partitions that have the broker in their ISR."""
        return [
            (topic, index, state)
            for topic in self._image.topics.by_id.values()
            for index, state in topic.partitions.items()
            if broker_id in state.isr
        ]

    def _partitions_of(self, broker_id: int) -> list[_Placed]:
        """Return the partitions that have the broker as a replica, an ISR member or an ELR member."""
        return [
            (topic, index, state)
            for topic in self._image.topics.by_id.values()
            for index, state in topic.partitions.items()
            if broker_id in state.replicas or broker_id in state.isr or broker_id in state.eligible_leader_replicas
        ]

    def _rules(self, *, removed: int | None = None, added: int | None = None, unclean: int | None = None) -> PartitionChangeRules:
        def is_acceptable(broker: int, directory: Uuid) -> bool:
            return self._is_acceptable(broker, directory, added, (removed, unclean))

        return PartitionChangeRules(
            metadata_version=self._image.features.metadata_version_or_minimum,
            is_elr_enabled=self._is_elr_enabled,
            is_acceptable_leader=is_acceptable if (removed, added) == (None, None) else cache(is_acceptable),
            directory_for=lambda broker: directory_for_new_replica(self._image.cluster, broker),
            unclean_shutdown_broker=unclean,
            compares_logs=True,
        )

    def _is_acceptable(self, broker_id: int, directory: Uuid, added: int | None, gone: tuple[int | None, int | None]) -> bool:
        broker = self._image.cluster.brokers.get(broker_id)
        if broker is None or broker_id in gone:
            return False
        return (broker_id == added or broker.is_active) and broker.has_online_directory(directory)

    def leaderless_partitions(self) -> Iterator[PlacedPartition]:
        """Return the partitions that have no leader."""
        for topic in self._image.topics.by_id.values():
            for index, registration in topic.partitions.items():
                if registration.leader == NO_LEADER:
                    yield PlacedPartition(topic, index, registration)


def _is_affected(registration: PartitionRegistration, removed: int | None, added: int | None, unclean: int | None) -> bool:
    return (
        (removed is not None and removed in registration.isr)
        or (added is not None and not registration.has_leader)
        or (unclean is not None and unclean in registration.isr + registration.eligible_leader_replicas)
    )
