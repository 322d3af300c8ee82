"""A local replica of a partition: its log, its leader and leader epoch, and its high watermark.

The registration comes from the metadata image and is never changed here. This class implements the leader's local replication rules: it
fences requests by leader epoch, rejects `acks=all` while the ISR is too small, and advances the high watermark as
`replication.high_watermark` defines.

The purgatory is notified of every change with the partition as the key. Changes that can make records durable or committed are also
reported with the log as the key: many requests may wait for those, and most appends complete none of them.

In a standby cluster, a partition `is_copy` of the primary's: its leader appends the primary's batches, and adds no epoch of its own.

Invariants: `is_leader` implies that `leader_id` is this node; the leader epoch never decreases; log start offset <= high watermark <= log
end offset (enforced by the log).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import NO_LEADER_EPOCH, TopicPartition, Uuid
from odradek.broker.replicas.reserve_topics import may_use_reserve
from odradek.broker.requests.purgatory import ParkedOperation, Purgatory
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.controller.topic_names import is_internal_topic
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration
from odradek.records.produce_rules import ProduceRules
from odradek.replication.high_watermark import effective_min_in_sync, next_high_watermark

if TYPE_CHECKING:
    from odradek.broker.replicas.followers import Followers
    from odradek.storage.log.log import Log


@final
class _LastRules:
    """Caches the last rules built, which the consecutive partitions of a topic share. Hashing the settings would cost more."""

    __slots__ = ("_last",)

    def __init__(self) -> None:
        self._last: tuple[LogConfiguration, ProduceRules] | None = None

    def of(self, configuration: LogConfiguration) -> ProduceRules:
        last = self._last
        if last is None or last[0] is not configuration:
            last = self._last = (configuration, ProduceRules(configuration))
        return last[1]


_RULES: Final = _LastRules()


@final
class Partition:
    """One replica on this node. `registration` is its latest committed state in the metadata."""

    __slots__ = (
        "_first_leader_epoch",
        "_follow_up",
        "_in_sync_count",
        "_in_sync_min",
        "_may_use_reserve",
        "_purgatory",
        "_replicas",
        "_transaction_guards",
        "fetched_bytes",
        "fetches_count",
        "followers",
        "has_enough_in_sync",
        "has_moved",
        "index",
        "is_being_replaced",
        "is_copy",
        "is_held",
        "is_internal",
        "is_leader",
        "is_read_only",
        "is_stopped",
        "is_withdrawn",
        "last_truncation",
        "leader_epoch",
        "leader_epoch_start_offset",
        "leader_id",
        "log",
        "node_id",
        "point_end_offset",
        "produce_rules",
        "registration",
        "replicated_bytes",
        "synced_start_offset",
        "topic",
        "topic_id",
    )

    def __init__(
        self,
        node_id: int,
        topic: str,
        index: int,
        topic_id: Uuid,
        log: Log,
        purgatory: Purgatory,
        follow_up: Callable[[PartitionRegistration], Followers] | None = None,
    ) -> None:
        """`follow_up` creates the follower state when this node becomes the leader. Without it, no followers are tracked."""
        self.node_id = node_id
        self.topic = topic
        self.index = index
        self.topic_id = topic_id
        self.log = log
        self.leader_id = NO_LEADER
        self.leader_epoch = NO_LEADER_EPOCH
        # The epoch of the first registration that was postponed.
        self._first_leader_epoch = NO_LEADER_EPOCH
        # The log end offset when this node became the leader; -1 on a follower.
        self.leader_epoch_start_offset = -1
        # A log start offset that survives a crash (`log_start_sync`).
        self.synced_start_offset = log.log_start_offset
        self.is_leader = False
        self.is_stopped = False
        # Set by `broker.standby.roles`. Consumers read a copy only up to the consistent point.
        self.is_read_only = False
        self.is_copy = False
        self.point_end_offset = 0
        # Whether the high watermark waits for a standby's snapshot (`broker.standby.holds`).
        self.is_held = False
        # Whether this replica has left the partition to the others because it cannot write (`withdrawals`).
        self.is_withdrawn = False
        # Set to withdraw a corrupt replica (`healing.replica_replacement`), and cleared if it has to return early.
        self.is_being_replaced = False
        # For a stopped partition: whether it was reassigned to other brokers rather than deleted.
        self.has_moved = False
        # Metrics: fetches served since the partition was opened.
        self.fetches_count = 0
        self.fetched_bytes = 0
        self.replicated_bytes = 0
        # For `odradek trace --replicas`: the log end offset before and after the last truncation to match a leader.
        self.last_truncation: tuple[int, int] | None = None
        self.registration: PartitionRegistration | None = None
        self._replicas: tuple[int, ...] = ()
        self.is_internal = is_internal_topic(topic)
        self._may_use_reserve = may_use_reserve(topic)
        self.produce_rules = _RULES.of(log.configuration)
        # Whether `acks=all` is accepted: the ISR has `min.insync.replicas` members, capped at the replication factor.
        self.has_enough_in_sync = True
        self._in_sync_count = 1
        self._in_sync_min = 1
        # Set while this node leads a partition that has other replicas.
        self.followers: Followers | None = None
        # Guards for transaction verifications in progress on another broker, by producer id. A transaction marker removes the guard.
        self._transaction_guards: dict[int, object] | None = None
        self._purgatory = purgatory
        self._follow_up = follow_up

    def configure(self, configuration: LogConfiguration) -> None:
        """Apply a new topic configuration."""
        log = self.log
        log.configuration = configuration
        self.produce_rules = _RULES.of(configuration)
        self._count_in_sync()
        if not configuration.remote_storage_enable and log.log_start_offset < log.local_log_start_offset <= log.high_watermark:
            # Remote storage was disabled for the topic, so records that exist only there are no longer part of the log.
            self.delete_records_before(log.local_log_start_offset)

    def __repr__(self) -> str:
        return f"Partition({self.topic}-{self.index}, leader={self.leader_id}, epoch={self.leader_epoch})"

    @property
    def topic_partition(self) -> TopicPartition:
        return self.log.topic_partition

    def has_replica(self, broker_id: int) -> bool:
        for replica in self._replicas:  # noqa: SIM110  # `in` would create an int object for every fetch
            if replica == broker_id:
                return True
        return False

    def guard_transaction(self, producer_id: int, guard: object) -> None:
        """Record that the producer's transaction is being verified with another broker."""
        if self._transaction_guards is None:
            self._transaction_guards = {}
        self._transaction_guards[producer_id] = guard

    def take_guard(self, producer_id: int) -> object | None:
        """Remove and return the producer's guard. Returns None if a marker or a new leader epoch has removed it."""
        return None if self._transaction_guards is None else self._transaction_guards.pop(producer_id, None)

    # Roles

    def apply(self, registration: PartitionRegistration) -> None:
        """Become the leader or a follower in `registration.leader_epoch`.

        Raises:
            StorageFailure: truncating at a gap, or finishing an earlier truncation, failed; the partition cannot be used.
            LogBusy: the registration was not applied. Call `postpone`, and apply the latest registration when the log is online again.
        """
        assert registration.leader_epoch >= self.leader_epoch, "the leader epoch of a partition never decreases"
        self.require_whole_log()
        is_new_epoch = registration.leader_epoch > self.leader_epoch
        # Until the controller learns of a restart, this node may still be the leader from its previous incarnation.
        is_chosen_anew = is_new_epoch and (
            self.registration is not None or NO_LEADER_EPOCH < self._first_leader_epoch < registration.leader_epoch
        )
        if self.log.hole_offset is not None and registration.has_leader and (is_chosen_anew or registration.leader != self.node_id):
            self._close_hole(registration)
        if is_new_epoch:
            # The new epoch invalidates the snapshot.
            self.is_held = False
            self._finish_epoch()
        self.registration = registration
        self._replicas = registration.replicas
        self.is_withdrawn = self.node_id in registration.withdrawn_replicas
        self._count_in_sync()
        self.leader_id = registration.leader
        self.leader_epoch = registration.leader_epoch
        self.is_leader = registration.leader == self.node_id
        self._watch_followers(registration, is_new_epoch=is_new_epoch)
        if is_new_epoch:
            self._transaction_guards = None
        if not self.is_leader:
            self.leader_epoch_start_offset = -1
        elif is_new_epoch or self.leader_epoch_start_offset < 0:
            # A re-elected leader also adds its epoch to the log. A follower with the tail of the old leadership can find the truncation
            # point only if the epochs differ (KIP-101).
            self.leader_epoch_start_offset = self.log.log_end_offset
            if not self.is_copy:
                self.log.leader_epochs.assign(self.leader_epoch, self.log.log_end_offset)
        if self.is_leader:
            self.advance_high_watermark()
        # Waiting requests may now have the wrong leader or leader epoch.
        self._wake_waiting()

    def require_whole_log(self) -> None:
        """Resume an interrupted truncation. Raises as `apply`."""
        self.log.finish_cut(is_waiting=False)
        self.log.require_idle()

    def postpone(self, registration: PartitionRegistration) -> None:
        """`registration` waits for the log. If it ends the present leader epoch, the replica neither leads nor follows until then."""
        if self._first_leader_epoch == NO_LEADER_EPOCH:
            self._first_leader_epoch = registration.leader_epoch
        if registration.leader_epoch > self.leader_epoch:
            self.is_leader = False
            self.leader_id = NO_LEADER
            self.followers = None
        self._wake_waiting()

    def _close_hole(self, registration: PartitionRegistration) -> None:
        """Handle a gap that a power loss left in the log. A follower truncates to it and refetches from the leader.

        Otherwise the gap would be permanent, and visible to clients once this node leads. If this replica is elected after the power loss,
        no other replica has the missing records, unless the log is a copy.
        """
        hole_offset = self.log.hole_offset
        is_leader = registration.leader == self.node_id
        if (self.is_copy or not is_leader) and hole_offset is not None:
            self.log.truncate_to(hole_offset, is_waiting=False)
            self.log.require_idle()
        self.log.hole_offset = None
        if is_leader and len(registration.replicas) > 1:
            # After another crash, this replica must report the records that it is about to acknowledge.
            self.log.accept_gaps()
            self.log.require_idle()

    def _watch_followers(self, registration: PartitionRegistration, *, is_new_epoch: bool) -> None:
        if not self.is_leader or len(registration.replicas) == 1 or self._follow_up is None:
            self.followers = None
        elif self.followers is None or is_new_epoch:
            self.followers = self._follow_up(registration)
            self.followers.in_sync.require_log_start(self.log.log_start_offset)
        else:
            self.followers.in_sync.on_registration(registration.working_replicas, registration.isr)

    def _finish_epoch(self) -> None:
        """Write the batches that were staged in the outgoing leader epoch.

        The new epoch starts after them, and their producers get a success. NOT_LEADER_OR_FOLLOWER for a record that is in the log would
        cause a duplicate.
        """
        try:
            self.log.write_staged()
        except StorageFailure:
            # The requests that staged them fail at the end of the turn.
            return
        if self.is_leader:
            self.advance_high_watermark()

    def stop(self, *, has_moved: bool = False) -> None:
        """Stop serving the partition permanently. With `has_moved`, clients get an error that makes them look up the new leader."""
        self.has_moved = has_moved
        self.is_leader = False
        self.is_stopped = True
        self.leader_id = NO_LEADER
        self._wake_waiting()

    def lose_directory(self) -> None:
        """Fail the waiting requests, because the log directory has failed."""
        self.is_leader = False
        self._wake_waiting()

    def _wake_waiting(self) -> None:
        self._purgatory.complete(self.log)
        self._purgatory.complete(self)

    def refusal(self, current_leader_epoch: int, *, is_leader_required: bool) -> ErrorCode:
        """Return the error for a request with `current_leader_epoch` (-1 skips the check), or NONE if it can be served."""
        if self.is_stopped:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER if self.has_moved else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if self.log.is_offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if current_leader_epoch >= 0 and current_leader_epoch != self.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH if current_leader_epoch < self.leader_epoch else ErrorCode.UNKNOWN_LEADER_EPOCH
        if is_leader_required and not self.is_leader:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return NO_ERROR

    def admit_write(self, size: int) -> bool:
        """Count `size` bytes against the disk's free space. Returns False if they would take space that is reserved for other writes."""
        space = self.log.location.disk.space
        if space is None:
            return True
        if self.is_withdrawn:
            return space.admit_records(size)
        if self._may_use_reserve:
            return space.admit_internal(size)
        return space.admit_records(size) if self.is_leader else space.admit_replicated(size)

    # In-sync replicas and the high watermark

    @property
    def may_change_isr(self) -> bool:
        """False if this node has no ISR change to propose, which is true of nearly all partitions and cheap to find out."""
        followers = self.followers
        return followers is not None and not followers.in_sync.is_settled(self.log.log_end_offset)

    @property
    def is_end_known(self) -> bool:
        """False until a new leader's high watermark has reached the start of its epoch (KIP-207)."""
        return self.leader_epoch_start_offset <= self.log.high_watermark

    @property
    def high_watermark(self) -> int:
        """The first offset that consumers do not see yet."""
        return self.log.high_watermark

    def consumer_end(self, is_read_committed: bool) -> int:
        """The end offset for a consumer: the last stable offset with read_committed, otherwise the high watermark."""
        log = self.log
        if self.is_copy:
            end_offset = log.final_offset if is_read_committed else log.high_watermark
            return max(log.log_start_offset, min(end_offset, self.point_end_offset))
        return log.last_stable_offset if is_read_committed else log.high_watermark

    @property
    def low_watermark(self) -> int:
        """The smallest log start offset of the live or electable replicas. Records below it are deleted on all of them."""
        start = self.log.log_start_offset
        registration = self.registration
        if self.followers is None or registration is None:
            return start
        return self.followers.low_watermark(start, registration.eligible_leader_replicas)

    def _count_in_sync(self) -> None:
        registration = self.registration
        if registration is not None:
            wanted = self._in_sync_min = effective_min_in_sync(self.log.configuration.min_insync_replicas, registration.established_count)
            # The ISR of a single-replica partition is empty while its broker is fenced.
            self._in_sync_count = 1 if len(registration.replicas) == 1 else len(registration.isr)
            self.has_enough_in_sync = wanted <= 1 or len(registration.isr) >= wanted

    @property
    def _is_between_own_leaderships(self) -> bool:
        """Whether the partition is leaderless and this is its only replica, so that no other leader can truncate its records."""
        registration = self.registration
        return registration is not None and registration.leader == NO_LEADER and registration.replicas == (self.node_id,)

    @property
    def can_commit(self) -> bool:
        """Whether records that this node appended as the leader can still be committed here."""
        return self.is_leader or (self._is_between_own_leaderships and not self.is_stopped)

    def advance_high_watermark(self) -> bool:
        """Advance the high watermark as far as the ISR allows, and return whether it moved. Only for the leader or the sole replica."""
        assert self.registration is not None
        assert self.is_leader or self._is_between_own_leaderships
        if self.is_held:
            return False
        log = self.log
        before = log.high_watermark
        lowest = int(log.tail.promised_end())
        if self.followers is not None:
            lowest = self.followers.lowest_end_offset(lowest)
        elif self._in_sync_count > 1:
            return False
        after = next_high_watermark(before, lowest, in_sync_count=self._in_sync_count, replicas_min_in_sync=self._in_sync_min)
        if after == before:
            return False
        log.advance_high_watermark(after)
        return True

    def release_high_watermark(self) -> None:
        """End a hold, and complete the requests that it has delayed."""
        self.is_held = False
        if self.can_commit and not self.log.is_offline and self.advance_high_watermark():
            self._wake_waiting()

    def after_leader_truncation(self) -> None:
        """The leader of a copy has truncated its log to match the primary's. Its followers do the same after their next fetch."""
        self.leader_epoch_start_offset = min(self.leader_epoch_start_offset, self.log.log_end_offset)
        if self.followers is not None:
            self.followers.in_sync.on_leader_truncation(self.log.log_end_offset)
        self._wake_waiting()

    def on_follower_fetch(self, replica: int, end_offset: int, broker_epoch: int, log_start_offset: int) -> None:
        """Record that a follower has all records below `end_offset`, and wake waiting requests if that commits any."""
        if self.followers is None or self.registration is None:
            return
        log_end_offset = self.log.log_end_offset
        has_start_moved = self.followers.on_fetch(replica, end_offset, broker_epoch, log_start_offset, log_end_offset=log_end_offset)
        if end_offset < log_end_offset and self.followers.in_sync.is_stuck(replica):
            self.log.suspect(end_offset)
        if self.advance_high_watermark():
            self._wake_waiting()
        elif has_start_moved:
            self.log_start_moved()

    def note_fetch(self, size: int, *, is_follower: bool) -> None:
        """Count a fetch response with `size` bytes of records."""
        self.fetches_count += 1
        if is_follower:
            self.replicated_bytes += size
        else:
            self.fetched_bytes += size

    def append_fetched(self, frame: bytes, start: int, end: int, leader_high_watermark: int) -> None:
        """Append the fetched batches in `frame[start:end]`, and apply the leader's high watermark.

        Raises:
            CorruptRecords, UnexpectedOffset or StorageFailure: as `Log.append_as_follower`.
        """
        if start < end:
            self.log.append_as_follower(frame, start, end)
        self.after_fetched(leader_high_watermark, has_grown=start < end)

    def after_fetched(self, leader_high_watermark: int, *, has_grown: bool) -> None:
        """Apply the leader's high watermark after the fetched batches have been written."""
        has_moved = self.log.advance_high_watermark(min(leader_high_watermark, self.log.log_end_offset))
        if has_moved or has_grown:
            self._wake_waiting()

    def after_append(self) -> None:
        """Advance the high watermark and wake waiting requests after an append. Called once per partition and event loop turn."""
        if (self.is_leader or self._is_between_own_leaderships) and self.advance_high_watermark():
            self._purgatory.complete(self.log)
        # Follower fetches wait for the log end offset, which has moved even if the high watermark has not.
        self._purgatory.complete(self)

    def after_sync(self) -> None:
        """Wake waiting requests after a round of the journal has succeeded or failed, whether or not the high watermark moves."""
        if self.can_commit and not self.log.is_offline:
            self.advance_high_watermark()
        self._wake_waiting()

    def park(self, operation: ParkedOperation, deadline_ms: int) -> None:
        """Let `operation` wait for any change of the partition."""
        self._purgatory.park(operation, (self,), deadline_ms)

    # The log start

    def delete_records_before(self, offset: int) -> bool:
        """Delete the records below `offset`. Returns False if they are already deleted.

        Raises:
            OffsetOutOfRange: `offset` is above the high watermark.
            StorageFailure: the disk write failed.
        """
        has_moved = self.log.delete_records_before(offset)
        if has_moved:
            self.log_start_moved()
        return has_moved

    def start_offset_to_report(self) -> int:
        """The log start offset for a follower's next fetch, which the leader takes as durable."""
        log = self.log
        self.synced_start_offset = min(self.synced_start_offset, log.log_start_offset)
        # A reset makes the start of an empty log durable, and the leader must recognize such a log (`starts_after`).
        is_reset = log.log_start_offset == log.log_end_offset and log.leader_epochs.latest_epoch == NO_LEADER_EPOCH
        return log.log_start_offset if is_reset else self.synced_start_offset

    def log_start_moved(self) -> None:
        """Wake waiting fetches and DeleteRecords requests after the log start offset of this replica or a follower has moved."""
        self._purgatory.complete(self)

    # Epochs

    def starts_after(self, leader_log_start_offset: int) -> bool:
        """Whether this log is empty, has no epoch, and starts after the leader's log.

        Without an epoch the leader cannot detect divergence. After an unclean election it may have new records below this log's start.
        An ISR or ELR member has not diverged. It must keep its log end offset, because it can be elected at any time.
        """
        log = self.log
        if not leader_log_start_offset < log.log_start_offset == log.log_end_offset or log.leader_epochs.latest_epoch != NO_LEADER_EPOCH:
            return False
        registration = self.registration
        return registration is None or self.node_id not in registration.isr + registration.eligible_leader_replicas

    def end_of_epoch(self, leader_epoch: int) -> tuple[int, int]:
        """Return the log's largest epoch not above `leader_epoch` and its end offset, or (-1, -1) if there is none (KIP-320)."""
        epochs = self.log.leader_epochs
        if self.is_copy and leader_epoch > epochs.latest_epoch:
            # Another replica can have copied a later epoch than the leader.
            return leader_epoch if epochs.latest_epoch == NO_LEADER_EPOCH else epochs.latest_epoch, self.log.log_end_offset
        return epochs.end_offset_for(leader_epoch, self.log.log_end_offset)
