"""The partitions hosted on this node, kept in sync with the metadata.

Each published image creates the partitions assigned to this node, passes changed registrations to existing ones, and deletes removed ones
along with their logs. A callback merges topic and broker settings, and the logs receive the complete result.

A partition whose directory cannot be read is tracked as offline: its clients get a storage error, and the other partitions are still served
(`ReplicaManager.scala`, `HostedPartition`). A partition that could not be created for lack of disk space is offline too, and is retried.

Creating a log takes about half a millisecond. If an image adds many partitions, most are deferred to later turns of the event loop, and
their clients get NOT_LEADER_OR_FOLLOWER until then, as from an Apache Kafka broker that is still creating them. Producers are the
exception: a Produce request creates the log that it needs (`create_for_produce`).

The partitions of a deleted topic stop serving immediately, but the renaming of their logs is deferred in the same way. A log that
reuses the name of a removed one is always deferred, until a thread has made that removal durable. Produce requests wait for that.

A registration is postponed while a thread truncates the partition's log. The latest one is applied in the turn in which that ends.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import LOST_DIRECTORY, MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY, TopicPartition, Uuid, uuid_to_text
from odradek.broker.replicas.followers import Followers
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.config.topic.syncing import COORDINATOR_TOPICS, asks_for_syncs
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.topics import TopicDelta
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import LogBusy, NoRoom
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

# The placeholder ids that the metadata uses while a replica's directory is unknown.
NO_DIRECTORIES = frozenset({UNASSIGNED_DIRECTORY, MIGRATING_DIRECTORY})
LOGS_PER_TURN_MAX: Final = 16
INTERNAL_PREFIX: Final = "__"


class LogStore(Protocol):
    """All logs of the node: `storage.directories.log_directories.LogDirectories`, or a fake."""

    def get(self, topic_partition: TopicPartition) -> Log | None: ...

    def holds(self, topic_partition: TopicPartition) -> bool: ...

    def open_again(self, topic_partition: TopicPartition) -> Log | None: ...

    def create(
        self, topic_partition: TopicPartition, topic_id: Uuid, configuration: LogConfiguration, directory_id: Uuid | None = None
    ) -> Log: ...

    def has_former_log(self, topic_partition: TopicPartition) -> bool: ...

    def directory_of(self, topic_partition: TopicPartition) -> LogDirectory | None: ...

    def is_online(self, directory_id: Uuid) -> bool: ...

    @property
    def has_failed_directory(self) -> bool: ...

    def delete_async(self, topic_partition: TopicPartition) -> None: ...

    def set_aside(self, topic_partition: TopicPartition) -> None: ...


@final
class PartitionRegistry:
    """Every partition this node holds, by name and by topic id."""

    __slots__ = (
        "_after_creation",
        "_by_encoded_name",
        "_by_id",
        "_by_name",
        "_configuration_of",
        "_creations_left",
        "_deferred",
        "_deleted",
        "_follow_up",
        "_image",
        "_logs",
        "_maybe_stale",
        "_missing_directories",
        "_node_id",
        "_offline",
        "_on_placement",
        "_postponed",
        "_purgatory",
        "_waiting",
        "before_apply",
        "chosen_directories",
        "configurations_count",
        "has_new_withdrawal",
        "on_deferred",
        "on_late_change",
        "on_offline",
        "undeferred_total",
    )

    def __init__(
        self,
        node_id: int,
        logs: LogStore,
        purgatory: Purgatory,
        configuration_of: Callable[[str, MetadataImage], LogConfiguration],
        on_placement: Callable[[Uuid, int, Uuid], None] | None = None,
        follow_up: Callable[[PartitionRegistration], Followers] | None = None,
    ) -> None:
        """`configuration_of(topic, image)` merges the topic's settings with those of the node.

        `on_placement` receives the topic id, partition index and directory of a log whose directory differs from the metadata. `follow_up`
        creates the follower state of a partition that this node leads.
        """
        self._node_id = node_id
        self._logs = logs
        self._purgatory = purgatory
        self._configuration_of = configuration_of
        # By topic, then index. The fast paths look a topic up by the bytes in the request: its UTF-8 name or its id.
        self._by_name: dict[str, dict[int, Partition]] = {}
        self._by_encoded_name: dict[bytes, dict[int, Partition]] = {}
        self._by_id: dict[bytes, dict[int, Partition]] = {}
        self._offline: set[tuple[str, int]] = set()
        # The offline partitions that are only waiting for disk space.
        self._waiting: set[tuple[str, int]] = set()
        # Replicas of a running reassignment whose logs may be left from an earlier assignment. They are checked once there is a leader.
        self._maybe_stale: set[tuple[str, int]] = set()
        self._missing_directories: set[Uuid] = set()
        # Directories that an operator has chosen for replicas that this node does not host yet.
        self.chosen_directories: dict[tuple[str, int], Uuid] = {}
        # Called before a partition gets a registration, in a cluster that is or was a standby. It raises as `Partition.apply`.
        self.before_apply: Callable[[Partition, PartitionRegistration], None] | None = None
        # Called with the topic id and index of a partition whose log directory has failed.
        self.on_offline: Callable[[bytes, int], None] | None = None
        self._postponed: dict[Partition, PartitionRegistration] = {}
        # Called with the topic id and index of a partition that has got its registration after the other metadata subscribers were called.
        self.on_late_change: Callable[[Uuid, int], None] | None = None
        # New partitions whose logs `create_deferred` will create, and how many it has handled so far. An entry may have become obsolete.
        self._deferred: deque[tuple[str, int]] = deque()
        self.undeferred_total = 0
        self._creations_left = 0
        self._after_creation: list[Callable[[], None]] = []
        # The offline logs of deleted topics that `delete_deferred` will rename.
        self._deleted: dict[TopicPartition, Log] = {}
        # Called when a log is deferred. Without it, every log is created immediately.
        self.on_deferred: Callable[[], None] | None = None
        # Increases whenever a partition is added, removed or reconfigured.
        self.configurations_count = 0
        # Set when the metadata shows a replica as withdrawn, or when one is being replaced. `withdrawals` clears it.
        self.has_new_withdrawal = False
        self._image = EMPTY_IMAGE
        self._on_placement = on_placement
        self._follow_up = follow_up

    # Lookups

    def get(self, topic: str, index: int) -> Partition | None:
        """Return the partition if it is hosted here and online."""
        partitions = self._by_name.get(topic)
        return None if partitions is None else partitions.get(index)

    def by_encoded_name(self, topic: bytes, index: int) -> Partition | None:
        """Like `get`, by UTF-8 topic name."""
        partitions = self._by_encoded_name.get(topic)
        return None if partitions is None else partitions.get(index)

    def by_id(self, topic_id: bytes, index: int) -> Partition | None:
        """Like `get`, by topic id."""
        partitions = self._by_id.get(topic_id)
        return None if partitions is None else partitions.get(index)

    def __iter__(self) -> Iterator[Partition]:
        return iter([partition for partitions in self._by_name.values() for partition in partitions.values()])

    def __len__(self) -> int:
        return sum(map(len, self._by_name.values()))

    @property
    def offline_count(self) -> int:
        return len(self._offline)

    def leading_replicated(self) -> list[Partition]:
        """The partitions that this node leads and that have followers."""
        return [partition for partitions in self._by_name.values() for partition in partitions.values() if partition.followers is not None]

    def why_absent(self, topic: str, index: int, image: MetadataImage) -> ErrorCode:
        """Return the error code for a partition that `get` does not find."""
        if (topic, index) in self._offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if image.topics.partition(topic, index) is not None:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    # Metadata

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Create, update and delete partitions to match `image`."""
        is_first, self._image = self._image is EMPTY_IMAGE, image
        self._creations_left = LOGS_PER_TURN_MAX
        # Deletions come first, because the same delta may create a new topic with the same name.
        dropped_count = 0
        for topic_image in delta.topics.deleted_topics.values():
            log.info(
                "topic deleted",
                extra={"topic": topic_image.name, "topic_id": uuid_to_text(topic_image.id), "partitions": len(topic_image.partitions)},
            )
            for index in topic_image.partitions:
                dropped_count += 0 if self.get(topic_image.name, index) is None else 1
                self._drop(topic_image.name, index, may_defer=dropped_count > LOGS_PER_TURN_MAX)
        for topic in delta.topics.changed_topics.values():
            self._update_topic(topic, image, is_first=is_first)
        changed = delta.configs.changed
        if any(resource.type == ResourceType.BROKER and resource.name in (CLUSTER_DEFAULT, str(self._node_id)) for resource in changed):
            self.configure_all(image)
        else:
            self.configure_topics((resource.name for resource in changed if resource.type == ResourceType.TOPIC), image)
            if any(map(asks_for_syncs, changed.values())):
                self.configure_topics(COORDINATOR_TOPICS, image)

    # The disk

    @property
    def deferred_count(self) -> int:
        return len(self._deferred)

    @property
    def has_deferred_deletions(self) -> bool:
        return bool(self._deleted)

    def delete_deferred(self) -> None:
        """Rename the next few logs of deleted topics. After a crash, the next start removes those that are left."""
        for _ in range(min(LOGS_PER_TURN_MAX, len(self._deleted))):
            name, held = self._deleted.popitem()
            if self._logs.get(name) is held:
                self._delete_log(name)

    def _has_log(self, topic: str, index: int) -> bool:
        """Whether there is a log of this name, other than that of a deleted topic."""
        name = TopicPartition(topic, index)
        return self._logs.holds(name) and name not in self._deleted

    @property
    def is_next_blocked(self) -> bool:
        """Whether creating the next deferred log would wait for the disk."""
        if not self._deferred:
            return False
        topic, index = self._deferred[0]
        return self._has_former_log(topic, index)

    def _has_former_log(self, topic: str, index: int) -> bool:
        name = TopicPartition(topic, index)
        return name in self._deleted or (not self._logs.holds(name) and self._logs.has_former_log(name))

    def create_deferred(self) -> None:
        """Create the next few deferred logs, if the metadata still assigns them to this node. Only the first may wait for the disk."""
        configurations: dict[str, LogConfiguration] = {}
        for count in range(min(LOGS_PER_TURN_MAX, len(self._deferred))):
            if count > 0 and self.is_next_blocked:
                break
            name, index = self._deferred.popleft()
            self.undeferred_total += 1
            topic = self._image.topics.by_name.get(name)
            registration = None if topic is None else topic.partitions.get(index)
            if topic is None or registration is None or self._node_id not in registration.replicas:
                continue
            if self.get(name, index) is None and not self._has_log(name, index):
                if name not in configurations:
                    configurations[name] = self._configuration_of(name, self._image)
                self._add(name, topic.id, index, registration, configurations[name], is_first=False)
                if name.startswith(INTERNAL_PREFIX):
                    self._report_late_change(name, index)
        waiting, self._after_creation = self._after_creation, []
        for then in waiting:
            then()

    def is_blocked_for_produce(self, topic: str, index: int) -> bool:
        """Whether `create_for_produce` would wait for the disk. The request should then be retried in `after_creation`."""
        registration = self._image.topics.partition(topic, index)
        is_led = registration is not None and registration.leader == self._node_id
        return is_led and self.on_deferred is not None and (topic, index) not in self._offline and self._has_former_log(topic, index)

    def after_creation(self, then: Callable[[], None]) -> None:
        """Call `then` once, after the next deferred logs have been created."""
        self._after_creation.append(then)

    def create_for_produce(self, topic: str, index: int) -> Partition | None:
        """Create the log of a partition that `get` does not find, if it is deferred and this node leads it.

        Rejecting the batch would lose it with acks=0. It would also let an idempotent producer's next batch overtake it, because a new log
        accepts any first sequence number (KAFKA-14312).
        """
        image = self._image.topics.by_name.get(topic)
        registration = None if image is None else image.partitions.get(index)
        if image is None or registration is None or registration.leader != self._node_id:
            return None
        if (topic, index) not in self._offline and not self._has_log(topic, index):
            self._add(topic, image.id, index, registration, self._configuration_of(topic, self._image), is_first=False)
        return self.get(topic, index)

    def open_waiting(self) -> None:
        """Retry creating the logs that failed for lack of disk space."""
        for postponed in list(self._postponed):
            if not postponed.log.is_truncating:
                # Another caller has finished the truncation in place.
                self.on_steps_ended(postponed.topic_partition, None)
        for topic_name, index in sorted(self._waiting):
            topic = self._image.topics.by_name.get(topic_name)
            registration = None if topic is None else topic.partitions.get(index)
            if topic is None or registration is None:
                self._forget_offline(topic_name, index)
                continue
            if self._has_former_log(topic_name, index) and self._defer(topic_name, index):
                continue
            configuration = self._configuration_of(topic_name, self._image)
            partition = self._open(topic.name, topic.id, index, configuration, registration.directory_of(self._node_id))
            if partition is not None:
                log.info("partition has disk space again", extra={"partition": str(partition.topic_partition)})
                self._apply(partition, registration)

    def on_steps_ended(self, name: TopicPartition, failure: StorageFailure | None) -> None:
        """Threads have finished a truncation of this log, or have failed."""
        partition = self.get(name.topic, name.partition)
        if partition is None:
            return
        if failure is None and partition.is_leader and partition.is_copy:
            partition.after_leader_truncation()
        registration = self._postponed.get(partition)
        if registration is None:
            return
        if failure is not None:
            self._fail(partition, failure)
            return
        self._apply(partition, registration)
        self._report_late_change(partition.topic, partition.index)

    def _report_late_change(self, topic: str, index: int) -> None:
        partition = self.get(topic, index)
        if partition is not None and partition not in self._postponed and self.on_late_change is not None:
            self.on_late_change(partition.topic_id, index)

    def set_aside(self, partition: Partition) -> None:
        """Rename the log of a withdrawn replica to `-stray`. Call `start_empty` after `LogDirectories.forget_former_logs`.

        Raises:
            StorageFailure: the log could not be renamed, and the replica is offline.
        """
        assert partition.is_withdrawn
        self._remove(partition.topic, partition.index, has_moved=True)
        try:
            self._logs.set_aside(partition.topic_partition)
        except StorageFailure as error:
            self._note_offline(partition.topic, partition.index, str(error))
            raise

    def start_empty(self, former: Partition) -> None:
        """Give the replica of `set_aside` an empty log, unless a metadata update has done that or has removed the replica."""
        topic = self._image.topics.by_id.get(former.topic_id)
        registration = None if topic is None else topic.partitions.get(former.index)
        if registration is None or self._node_id not in registration.replicas or self._has_log(former.topic, former.index):
            return
        empty = self._open(former.topic, former.topic_id, former.index, self._configuration_of(former.topic, self._image), LOST_DIRECTORY)
        if empty is not None:
            self._apply(empty, registration)

    def drop_failed(self) -> None:
        """Take the partitions of failed log directories offline, and fail their waiting requests."""
        for partition in self:
            if partition.log.is_offline and not partition.log.is_half_cut:
                self._take_out(partition.topic, partition.index)
                self._offline.add((partition.topic, partition.index))
                partition.lose_directory()
                if self.on_offline is not None:
                    self.on_offline(partition.topic_id, partition.index)

    # Metadata, in detail

    def configure_topics(self, topics: Iterable[str], image: MetadataImage) -> None:
        """Apply the current configuration of `topics` to their logs."""
        for topic in topics:
            topic_image = image.topics.by_name.get(topic)
            if topic_image is None:
                continue
            configuration = self._configuration_of(topic, image)
            self.configurations_count += 1
            for index in topic_image.partitions:
                partition = self.get(topic, index)
                if partition is not None:
                    partition.configure(configuration)

    def configure_all(self, image: MetadataImage) -> None:
        """Reconfigure all logs after a change to a broker setting that topics inherit."""
        self.configure_topics(sorted(self._by_name), image)

    def _update_topic(self, topic: TopicDelta, image: MetadataImage, *, is_first: bool) -> None:
        configuration: LogConfiguration | None = None
        for index, registration in topic.changed_partitions.items():
            if self._node_id not in registration.replicas:
                if self.get(topic.name, index) is not None or (topic.name, index) in self._offline:
                    self._drop(topic.name, index, has_moved=True)
                elif is_first:
                    self._set_stray_aside(TopicPartition(topic.name, index))
                continue
            if self._node_id in registration.adding_replicas and self._is_stale(topic.name, index, registration, image, is_first=is_first):
                self._remove(topic.name, index, has_moved=True)
                self._set_stray_aside(TopicPartition(topic.name, index))
                if self._logs.holds(TopicPartition(topic.name, index)):
                    self._maybe_stale.add((topic.name, index))
                    self._note_offline(topic.name, index, "its log may be left from an earlier assignment and could not be renamed")
                    continue
            partition = self.get(topic.name, index)
            if partition is not None:
                self._apply(partition, registration)
            elif is_first or not self._defer(topic.name, index):
                if configuration is None:
                    configuration = self._configuration_of(topic.name, image)
                self._add(topic.name, topic.id, index, registration, configuration, is_first=is_first)

    def _defer(self, topic: str, index: int) -> bool:
        """Defer a new log if this turn has created enough. The log of an internal topic is deferred only if it would wait for the disk."""
        on_deferred = self.on_deferred
        if on_deferred is None or self._has_log(topic, index):
            return False
        if not self._has_former_log(topic, index):
            if topic.startswith(INTERNAL_PREFIX):
                return False
            if self._creations_left > 0:
                self._creations_left -= 1
                return False
        self._deferred.append((topic, index))
        on_deferred()
        return True

    def _add(
        self,
        topic: str,
        topic_id: Uuid,
        index: int,
        registration: PartitionRegistration,
        configuration: LogConfiguration,
        *,
        is_first: bool,
    ) -> None:
        if self._is_out_of_reach(topic, topic_id, index, registration, is_first=is_first):
            self._note_offline(topic, index, "its log directory has failed")
            return
        partition = self._open(topic, topic_id, index, configuration, registration.directory_of(self._node_id))
        if partition is not None:
            self._apply(partition, registration)

    def _is_stale(self, topic: str, index: int, registration: PartitionRegistration, image: MetadataImage, *, is_first: bool) -> bool:
        """Whether a replica that is being added has a compacted log, and may have been removed earlier while this node was down.

        Such a log has missed tombstones that the leader has since removed. The metadata cannot tell it from a copy that a restart has
        interrupted, so that copy starts again too. An uncompacted log is a valid prefix in both cases.
        """
        key = (topic, index)
        partition = self.get(topic, index)
        before = None if partition is None else partition.registration
        if is_first or (before is not None and self._node_id not in before.adding_replicas):
            self._maybe_stale.add(key)
        # Without a leader, this log may be the last copy.
        if key not in self._maybe_stale or not registration.has_leader:
            return False
        self._maybe_stale.discard(key)
        held = self._logs.get(TopicPartition(topic, index))
        if held is None or held.log_end_offset == held.log_start_offset or not self._configuration_of(topic, image).is_compacted:
            return False
        return self._node_id not in registration.isr + registration.eligible_leader_replicas

    def _is_out_of_reach(self, topic: str, topic_id: Uuid, index: int, registration: PartitionRegistration, *, is_first: bool) -> bool:
        """Whether the log is, or may be, in a failed directory. Recreating it elsewhere would lose its records."""
        if not self._logs.has_failed_directory:
            return False
        held = self._logs.get(TopicPartition(topic, index))
        if held is not None:
            return held.is_offline and not held.is_half_cut and held.topic_id == topic_id
        directory_id = registration.directory_of(self._node_id)
        if directory_id in NO_DIRECTORIES:
            # A partition created at run time has no log yet, but one that is seen at startup may have one.
            return is_first
        return not self._logs.is_online(directory_id)

    def _report_missing_directory(self, name: TopicPartition, directory_id: Uuid) -> None:
        """Warn once for each directory, because a replaced disk affects all of its partitions."""
        fields = {"partition": str(name), "directory_id": uuid_to_text(directory_id)}
        if directory_id in self._missing_directories:
            log.debug("another partition of a missing directory starts empty", extra=fields)
            return
        self._missing_directories.add(directory_id)
        fields["affected"] = "all partitions of that directory"
        log.warning("partition starts empty: its log is in a directory that is not in log.dirs", extra=fields)

    def _open(self, topic: str, topic_id: Uuid, index: int, configuration: LogConfiguration, directory_id: Uuid) -> Partition | None:
        name = TopicPartition(topic, index)
        if self._deleted.pop(name, None) is not None:
            self._delete_log(name)
        try:
            existing = self._logs.get(name) or self._logs.open_again(name)
            if existing is not None and existing.topic_id is None:
                existing.assign_topic_id(topic_id)
            elif existing is not None and existing.topic_id != topic_id:
                # The topic was deleted and recreated, and the old log could not be removed at the time.
                log.info("log of a former topic of this name is set aside", extra={"partition": str(name)})
                self._logs.set_aside(name)
                existing = None
            if existing is None:
                directory_id = self.chosen_directories.pop((topic, index), directory_id)
                existing = self._logs.create(name, topic_id, configuration, directory_id)
                if directory_id != LOST_DIRECTORY and directory_id not in NO_DIRECTORIES and not self._logs.is_online(directory_id):
                    # As in Apache Kafka, removing a directory from log.dirs discards its contents.
                    self._report_missing_directory(name, directory_id)
            else:
                existing.configuration = configuration
                # An equal value, so that all partitions of the topic share one object.
                existing.topic_id = topic_id
        except StorageFailure as error:
            self._note_offline(topic, index, str(error))
            if isinstance(error, NoRoom):
                self._waiting.add((topic, index))
            return None
        self._forget_offline(topic, index)
        partition = Partition(self._node_id, topic, index, topic_id, existing, self._purgatory, self._follow_up)
        if topic_id not in self._by_id:
            self._by_name[topic] = self._by_encoded_name[topic.encode()] = self._by_id[topic_id] = {}
        self._by_name[topic][index] = partition
        self.configurations_count += 1
        return partition

    def _apply(self, partition: Partition, registration: PartitionRegistration) -> None:
        was_leader, epoch_before = partition.is_leader, partition.leader_epoch
        self._postponed.pop(partition, None)
        try:
            if self.before_apply is not None:
                partition.require_whole_log()
                self.before_apply(partition, registration)
            partition.apply(registration)
        except LogBusy:
            self._postponed[partition] = registration
            partition.postpone(registration)
            return
        except StorageFailure as error:
            self._fail(partition, error)
            return
        self.tell_placement(partition, registration)
        # With 10,000 partitions, building disabled log lines would take 5% of the startup time.
        if log.isEnabledFor(logging.INFO) and (partition.is_leader != was_leader or partition.leader_epoch != epoch_before):
            log.info(
                "became leader" if partition.is_leader else "became follower",
                extra={
                    "partition": str(partition.topic_partition),
                    "leader": partition.leader_id,
                    "leader_epoch": partition.leader_epoch,
                    "high_watermark": partition.high_watermark,
                },
            )

    def _fail(self, partition: Partition, error: StorageFailure) -> None:
        self._remove(partition.topic, partition.index)
        self._note_offline(partition.topic, partition.index, str(error))
        if isinstance(error, NoRoom):
            self._waiting.add((partition.topic, partition.index))

    def tell_placement(self, partition: Partition, registration: PartitionRegistration) -> None:
        """Report the log's directory to the controller if the metadata has a different one."""
        directory = self._logs.directory_of(partition.topic_partition)
        if self._on_placement is None or directory is None or directory.directory_id is None:
            return
        assigned = registration.directory_of(self._node_id)
        if assigned == LOST_DIRECTORY:
            self.has_new_withdrawal = True
        elif assigned != directory.directory_id:
            self._on_placement(partition.topic_id, partition.index, directory.directory_id)

    def _drop(self, topic: str, index: int, *, has_moved: bool = False, may_defer: bool = False) -> None:
        self._forget_offline(topic, index)
        self._maybe_stale.discard((topic, index))
        self._remove(topic, index, has_moved=has_moved)
        name = TopicPartition(topic, index)
        held, on_deferred = self._logs.get(name), self.on_deferred
        if held is not None and on_deferred is not None and (may_defer or name in self._deleted):
            held.go_offline()
            self._deleted[name] = held
            on_deferred()
        else:
            self._delete_log(name)

    def _delete_log(self, name: TopicPartition) -> None:
        if not self._logs.holds(name):
            return
        try:
            self._logs.delete_async(name)
        except StorageFailure as error:
            log.error("log could not be deleted", extra={"partition": str(name), "reason": str(error)})

    def _set_stray_aside(self, name: TopicPartition) -> None:
        """Rename the log of a replica that was reassigned away while this node was down (`LogManager#isStrayReplica`).

        The log must not be reused if the partition moves back: it has missed tombstones that the other replicas have since removed.
        """
        try:
            if self._logs.get(name) is None and self._logs.open_again(name) is None:
                return
            self._logs.set_aside(name)
        except StorageFailure as error:
            log.error("stray log could not be renamed", extra={"partition": str(name), "reason": str(error)})
            return
        log.warning("replica was reassigned while this node was down; its log is renamed to -stray", extra={"partition": str(name)})

    def _remove(self, topic: str, index: int, *, has_moved: bool = False) -> None:
        partition = self._take_out(topic, index)
        if partition is not None:
            partition.stop(has_moved=has_moved)

    def _take_out(self, topic: str, index: int) -> Partition | None:
        partition = self.get(topic, index)
        if partition is not None:
            del self._by_name[topic][index]
            self._postponed.pop(partition, None)
            self.configurations_count += 1
            if not self._by_name[topic]:
                del self._by_name[topic], self._by_encoded_name[topic.encode()], self._by_id[partition.topic_id]
        return partition

    def _note_offline(self, topic: str, index: int, reason: str) -> None:
        if (topic, index) not in self._offline:
            self._offline.add((topic, index))
            log.error("partition is offline", extra={"partition": str(TopicPartition(topic, index)), "reason": reason})

    def _forget_offline(self, topic: str, index: int) -> None:
        self._offline.discard((topic, index))
        self._waiting.discard((topic, index))
