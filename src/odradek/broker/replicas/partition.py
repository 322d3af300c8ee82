"""One partition as this node holds it: its log, who leads it in which epoch, and how far its records are visible.

The registration comes from the metadata image and is never decided here. Of the rules of replication this class has those that a
leader needs alone: it fences requests by leader epoch, refuses `acks=all` while too few replicas are in sync, and moves the high
watermark by the rule of `replication.high_watermark`. The purgatory hears of every change under the partition itself as the key, and
under its log of those that matter to who waits for records to be safe: many may, and most appends make none of them safe.

Invariants: `is_leader` means that `leader_id` is this node; the leader epoch never goes back; the log start offset is never above
the high watermark, nor that above the log end offset (the log holds these two).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import NO_LEADER_EPOCH, TopicPartition, Uuid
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
    """The partitions of a topic come one behind the other, and share theirs. To hash the settings would take longer than to make them."""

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
    """One replica on this node. `registration` is what the cluster agreed on last."""

    __slots__ = (
        "_follow_up",
        "_in_sync_count",
        "_in_sync_min",
        "_purgatory",
        "_transaction_guards",
        "fetched_bytes",
        "fetches_count",
        "followers",
        "has_enough_in_sync",
        "has_moved",
        "index",
        "is_flush_refused",
        "is_internal",
        "is_leader",
        "is_stopped",
        "leader_epoch",
        "leader_epoch_start_offset",
        "leader_id",
        "log",
        "node_id",
        "produce_rules",
        "registration",
        "replicated_bytes",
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
        """`follow_up` begins to watch the followers of a partition that this node leads; without it a partition has none."""
        self.node_id = node_id
        self.topic = topic
        self.index = index
        self.topic_id = topic_id
        self.log = log
        self.leader_id = NO_LEADER
        self.leader_epoch = NO_LEADER_EPOCH
        # Where the log ended when this node began to lead; -1 while it follows.
        self.leader_epoch_start_offset = -1
        self.is_leader = False
        self.is_stopped = False
        # Whether others have the partition after it was stopped here; else it is deleted.
        self.has_moved = False
        # What consumers and followers were given here since the partition was opened; for metrics.
        self.fetches_count = 0
        self.fetched_bytes = 0
        self.replicated_bytes = 0
        # Only while the requests that wait for the disk are refused.
        self.is_flush_refused = False
        self.registration: PartitionRegistration | None = None
        self.is_internal = is_internal_topic(topic)
        self.produce_rules = _RULES.of(log.configuration)
        # Whether `acks=all` can be promised: `min.insync.replicas`, but never more than there are replicas.
        self.has_enough_in_sync = True
        self._in_sync_count = 1
        self._in_sync_min = 1
        # While this node leads a partition with other replicas.
        self.followers: Followers | None = None
        # By producer id: that another broker is being asked about its transaction. A marker of the producer takes the guard away.
        self._transaction_guards: dict[int, object] | None = None
        self._purgatory = purgatory
        self._follow_up = follow_up

    def configure(self, configuration: LogConfiguration) -> None:
        """The topic's settings are now these."""
        log = self.log
        log.configuration = configuration
        self.produce_rules = _RULES.of(configuration)
        self._count_in_sync()
        if not configuration.remote_storage_enable and log.log_start_offset < log.local_log_start_offset <= log.high_watermark:
            # Remote storage was disabled for the topic: what only the store had is not the log's any more.
            self.delete_records_before(log.local_log_start_offset)

    def __repr__(self) -> str:
        return f"Partition({self.topic}-{self.index}, leader={self.leader_id}, epoch={self.leader_epoch})"

    @property
    def topic_partition(self) -> TopicPartition:
        return self.log.topic_partition

    def guard_transaction(self, producer_id: int, guard: object) -> None:
        """Another broker is being asked about the producer's transaction."""
        if self._transaction_guards is None:
            self._transaction_guards = {}
        self._transaction_guards[producer_id] = guard

    def take_guard(self, producer_id: int) -> object | None:
        """The producer's guard, which is gone then; None if a marker or a new epoch has taken it away."""
        return None if self._transaction_guards is None else self._transaction_guards.pop(producer_id, None)

    # Roles

    def apply(self, registration: PartitionRegistration) -> None:
        """Take over what the cluster has agreed on: lead or follow in `registration.leader_epoch`.

        Raises:
            StorageFailure: the log could not be cut at a hole, or an earlier cut not be finished, so the partition cannot be used.
        """
        assert registration.leader_epoch >= self.leader_epoch, "the leader epoch of a partition never goes back"
        self.log.finish_cut()
        is_new_epoch = registration.leader_epoch > self.leader_epoch
        # Before the controller has heard that this node was gone, it may lead still, as it did in the life before.
        is_chosen_anew = is_new_epoch and self.registration is not None
        if is_new_epoch:
            self._finish_epoch()
        self.registration = registration
        self._count_in_sync()
        self.leader_id = registration.leader
        self.leader_epoch = registration.leader_epoch
        self.is_leader = registration.leader == self.node_id
        self._watch_followers(registration, is_new_epoch=is_new_epoch)
        if is_new_epoch:
            self._transaction_guards = None
        if self.log.hole_offset is not None and self.leader_id != NO_LEADER and (is_chosen_anew or not self.is_leader):
            self._close_hole()
        if not self.is_leader:
            self.leader_epoch_start_offset = -1
        elif is_new_epoch or self.leader_epoch_start_offset < 0:
            # Even a re-elected leader opens its epoch in the log: a follower that holds the tail of the old leadership can only find
            # where to truncate if the two have different numbers (KIP-101).
            self.leader_epoch_start_offset = self.log.log_end_offset
            self.log.leader_epochs.assign(self.leader_epoch, self.log.log_end_offset)
        if self.is_leader:
            self.advance_high_watermark()
        # Who waits here may wait for the wrong leader now, or in the wrong epoch.
        self._wake_waiting()

    def _close_hole(self) -> None:
        """A power cut has taken records from the log, and left later ones. Their leader has them: fetch again all that comes behind.

        Otherwise the hole would be here for good, and in the eyes of clients as soon as this node leads. What it lacks when it is chosen
        as the leader after the power cut, nobody has.
        """
        hole_offset = self.log.hole_offset
        if not self.is_leader and hole_offset is not None:
            self.log.truncate_to(hole_offset)
        self.log.hole_offset = None
        if self.is_leader and self.registration is not None and len(self.registration.replicas) > 1:
            # After another crash, this replica must report the records that it is about to acknowledge.
            self.log.accept_gaps()

    def _watch_followers(self, registration: PartitionRegistration, *, is_new_epoch: bool) -> None:
        if not self.is_leader or len(registration.replicas) == 1 or self._follow_up is None:
            self.followers = None
        elif self.followers is None or is_new_epoch:
            self.followers = self._follow_up(registration)
        else:
            self.followers.in_sync.on_registration(registration.replicas, registration.isr)

    def _finish_epoch(self) -> None:
        """Bring to the log what was staged under the registration that is about to go.

        A new epoch begins behind it, and its producers get a success: refused with NOT_LEADER_OR_FOLLOWER though it is in the log, a
        record would come again.
        """
        try:
            self.log.write_staged()
        except StorageFailure:
            # Who staged it learns of that at the end of the turn.
            return
        if self.is_leader:
            self.advance_high_watermark()

    def stop(self, *, has_moved: bool = False) -> None:
        """This node holds the partition no longer: nobody is served from it again. Where it `has_moved`, clients look for it elsewhere."""
        self.has_moved = has_moved
        self.is_leader = False
        self.is_stopped = True
        self.leader_id = NO_LEADER
        self._wake_waiting()

    def lose_directory(self) -> None:
        """The disk under the log has failed: requests that wait for the partition end."""
        self.is_leader = False
        self._wake_waiting()

    def _wake_waiting(self) -> None:
        self._purgatory.complete(self.log)
        self._purgatory.complete(self)

    def refusal(self, current_leader_epoch: int, *, is_leader_required: bool) -> ErrorCode:
        """Why a request that believes in `current_leader_epoch` (-1: in none) is not served here; NONE if it is."""
        if self.is_stopped:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER if self.has_moved else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if self.log.is_offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if current_leader_epoch >= 0 and current_leader_epoch != self.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH if current_leader_epoch < self.leader_epoch else ErrorCode.UNKNOWN_LEADER_EPOCH
        if is_leader_required and not self.is_leader:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return NO_ERROR

    # In-sync replicas and the high watermark

    @property
    def is_end_known(self) -> bool:
        """False while a new leader does not know yet how much of its log is committed (KIP-207)."""
        return self.leader_epoch_start_offset <= self.log.high_watermark

    @property
    def high_watermark(self) -> int:
        """The first offset that consumers do not see yet."""
        return self.log.high_watermark

    def consumer_end(self, is_read_committed: bool) -> int:
        """The end of what a consumer sees; one that reads committed records only is held up by the first open transaction."""
        return self.log.last_stable_offset if is_read_committed else self.log.high_watermark

    @property
    def low_watermark(self) -> int:
        """The smallest log start offset over the live replicas: what is below is deleted everywhere."""
        start = self.log.log_start_offset
        return start if self.followers is None else self.followers.low_watermark(start)

    def _count_in_sync(self) -> None:
        registration = self.registration
        if registration is not None:
            wanted = self._in_sync_min = effective_min_in_sync(self.log.configuration.min_insync_replicas, len(registration.replicas))
            # Of one replica the in-sync set is empty while it is fenced.
            self._in_sync_count = 1 if len(registration.replicas) == 1 else len(registration.isr)
            self.has_enough_in_sync = wanted <= 1 or len(registration.isr) >= wanted

    @property
    def _is_between_own_leaderships(self) -> bool:
        """Whether nobody leads, and nobody but this only replica ever will: what it has taken nobody can take back."""
        registration = self.registration
        return registration is not None and registration.leader == NO_LEADER and registration.replicas == (self.node_id,)

    @property
    def can_commit(self) -> bool:
        """Whether what this node has taken as the leader can still become safe here."""
        return self.is_leader or (self._is_between_own_leaderships and not self.is_stopped)

    def advance_high_watermark(self) -> bool:
        """Move the high watermark to where the in-sync replicas allow; only the leader does, or an only replica. Whether it moved."""
        assert self.registration is not None
        assert self.is_leader or self._is_between_own_leaderships
        log = self.log
        before = log.high_watermark
        log_ends = [int(log.tail.promised_end())]
        if self.followers is not None:
            log_ends += self.followers.end_offsets()
        elif self._in_sync_count > 1:
            return False
        after = next_high_watermark(before, log_ends, in_sync_count=self._in_sync_count, replicas_min_in_sync=self._in_sync_min)
        if after == before:
            return False
        log.advance_high_watermark(after)
        return True

    def on_follower_fetch(self, replica: int, end_offset: int, broker_epoch: int, log_start_offset: int) -> None:
        """A follower holds everything below `end_offset`: what is committed by that is shown to everybody who waits for it."""
        if self.followers is None or self.registration is None:
            return
        log_end_offset = self.log.log_end_offset
        has_start_moved = self.followers.on_fetch(replica, end_offset, broker_epoch, log_start_offset, log_end_offset=log_end_offset)
        if self.advance_high_watermark():
            self._wake_waiting()
        elif has_start_moved:
            self.log_start_moved()

    def note_fetch(self, size: int, *, is_follower: bool) -> None:
        """A response with `size` bytes of records leaves."""
        self.fetches_count += 1
        if is_follower:
            self.replicated_bytes += size
        else:
            self.fetched_bytes += size

    def append_fetched(self, frame: bytes, start: int, end: int, leader_high_watermark: int) -> None:
        """Take what the leader has written, in `frame[start:end]`, and how much of it is committed.

        Raises:
            CorruptRecords, UnexpectedOffset or StorageFailure: as `Log.append_as_follower`.
        """
        if start < end:
            self.log.append_as_follower(frame, start, end)
        self.after_fetched(leader_high_watermark, has_grown=start < end)

    def after_fetched(self, leader_high_watermark: int, *, has_grown: bool) -> None:
        """What the leader had is in the log; so much of it is committed."""
        has_moved = self.log.advance_high_watermark(min(leader_high_watermark, self.log.log_end_offset))
        if has_moved or has_grown:
            self._wake_waiting()

    def after_append(self) -> None:
        """The log has grown: show what may be seen to everybody who waits for it. Once per turn of the loop and partition."""
        if (self.is_leader or self._is_between_own_leaderships) and self.advance_high_watermark():
            self._purgatory.complete(self.log)
        # A follower waits for the log end, which has moved even where the high watermark has not.
        self._purgatory.complete(self)

    def flush_refused(self) -> None:
        """The disk had no room for what a flush writes: who was promised that his records are on it cannot have that now."""
        self.is_flush_refused = True
        try:
            self._purgatory.complete(self.log)
        finally:
            self.is_flush_refused = False

    def after_flush(self) -> None:
        """The disk has the log, or has failed: nobody waits for that any more, whether the high watermark moves with it or not."""
        if self.can_commit and not self.log.is_offline:
            self.advance_high_watermark()
        self._wake_waiting()

    def park(self, operation: ParkedOperation, deadline_ms: int) -> None:
        """Let `operation` wait for any change of the partition."""
        self._purgatory.park(operation, (self,), deadline_ms)

    # The log start

    def delete_records_before(self, offset: int) -> bool:
        """Forget everything below `offset`; False if that is gone already.

        Raises:
            OffsetOutOfRange: `offset` is above the high watermark.
            StorageFailure: the disk refused.
        """
        has_moved = self.log.delete_records_before(offset)
        if has_moved:
            self.log_start_moved()
        return has_moved

    def log_start_moved(self) -> None:
        """Records were deleted here or by a follower: who waits for more behind one of them, or for that, has to hear of it."""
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
        """The largest epoch not above `leader_epoch` that the log has, and the offset behind its last record; -1, -1 if none (KIP-320)."""
        return self.log.leader_epochs.end_offset_for(leader_epoch, self.log.log_end_offset)
