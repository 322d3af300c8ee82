"""Drives one share partition on the leader of its topic partition: loads its state, stores its transitions, and runs its timer.

Waiting fetches are parked with this object as their key. It is closed for good when the leadership ends, when its stored state has been
replaced or fenced, or when the group has no session here and no work is left. The next fetch then loads the state again.

Unlike Kafka, a new share partition stores its start offset before it delivers anything. Otherwise a group that starts at `latest` would
skip the records that arrive between its first fetch and a leader change.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.later import Later
from odradek.broker.requests.purgatory import Parking
from odradek.broker.share.acknowledgements import AcknowledgementBatch
from odradek.broker.share.acquisition import AcquiredRange, Demand
from odradek.broker.share.dead_letter_producer import DeadLetterFailure, DeadLetterProducer
from odradek.broker.share.dead_letter_queue import DeadLetterQueue
from odradek.broker.share.in_flight import ACKNOWLEDGED, ACQUIRED, ARCHIVED, Run
from odradek.broker.share.log_reader import LogReader, Source
from odradek.broker.share.parts import ShareParts
from odradek.broker.share.request import CachedOffsets
from odradek.broker.share.rules import DeliveryRules
from odradek.broker.share.share_partition import NEVER, NO_OFFSET, NOTHING_IN_FLIGHT, RETRY_MS, SharePartition, Transition, state_batches
from odradek.broker.share.start_offset import initial_start_offset
from odradek.broker.share.truncation import truncation_offset
from odradek.coordinator.shard import Refusal
from odradek.coordinator.share.state import UNSET, ShareKey, StateBatch, StateUpdate
from odradek.net.output import FileRange
from odradek.protocol.share_gaps import GapSummary
from odradek.protocol.share_requeue import REQUEUED

log = logging.getLogger(__name__)

Written = Callable[[Refusal | None], None]

# The count is an int32 on the wire. Only a gap in a compacted log can make it larger.
COMPLETE_COUNT_MAX: Final = 0x7FFF_FFFF
# Without a session, a share partition leaves memory after this many failed DLQ writes in a row. The next fetch resumes them.
UNATTENDED_FAILURES_MAX: Final = 300

# What a client gets for the share coordinator's errors. Any other is UNKNOWN_SERVER_ERROR (`SharePartition.fetchPersisterError`).
CLIENT_ERRORS: Final = {
    ErrorCode.NOT_COORDINATOR: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_NOT_AVAILABLE: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.GROUP_ID_NOT_FOUND: ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.FENCED_LEADER_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_STATE_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
}
# After these errors the state in memory is obsolete. INVALID_REQUEST means that the stored state has been deleted.
FENCING_ERRORS: Final = frozenset(
    {
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.FENCED_STATE_EPOCH,
        ErrorCode.GROUP_ID_NOT_FOUND,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
)


@final
class SharePartitionLeader:
    """`state` is None until it is loaded and after `close`. `load_error` is set if loading has failed."""

    def __init__(
        self, key: ShareKey, partition: Partition, parts: ShareParts, on_idle: Callable[[SharePartitionLeader], None], backoffs: list[Run]
    ) -> None:
        """`on_idle` is called when this closes, and when its background work pauses. `backoffs` come from an earlier instance."""
        self.key = key
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self._loaded_epoch = self.leader_epoch
        self.state: SharePartition | None = None
        self.load_error = NO_ERROR
        self.is_closed = False
        # False while the broker shuts down.
        self.is_delivering = True
        self._parts = parts
        self._clock = parts.node.clock
        self._purgatory = parts.node.purgatory
        self._on_idle: Callable[[SharePartitionLeader], None] | None = on_idle
        self._reader: LogReader | None = LogReader(partition, parts.cold_reads, parts.remote_fetches, self._purgatory, self._wake)
        self._earlier_backoffs = backoffs
        self._after_load: list[Callable[[], None]] = []
        self._state_epoch = 0
        self._gap_summary = 0
        self.is_checking_state = False
        # The loads, state writes and dead letter writes in progress.
        self._work_count = 0
        self._timer: Parking | None = None
        self._timer_ms = NEVER
        # When the next dead letter write may start; NEVER while one is in progress.
        self._dead_letters_ms = 0
        self._dead_letter_problem = ""
        self._dead_letter_failures = 0
        self._dead_letter_producer = DeadLetterProducer(parts)

    @property
    def is_busy(self) -> bool:
        """Whether a read or write of the state, or a write to the dead letter queue, is in progress."""
        return self._work_count > 0

    @property
    def retries_dead_letters(self) -> bool:
        """Whether records wait for the dead letter queue, and their write should be retried even if the last consumer has left."""
        return self.state is not None and self.state.has_dead_letters and self._dead_letter_failures < UNATTENDED_FAILURES_MAX

    @property
    def has_open_deliveries(self) -> bool:
        """Whether a consumer holds records, or their outcome is still being stored."""
        return self.state is not None and (self.is_busy or any(run.state == ACQUIRED for run in self.state.records.runs))

    @property
    def is_reading(self) -> bool:
        """Whether records are being loaded from the disk or from remote storage."""
        return self._reader is not None and self._reader.is_loading

    @property
    def backoffs(self) -> list[Run]:
        return self._earlier_backoffs if self.state is None else self.state.backoffs()

    # Loading and closing

    def load(self) -> None:
        """Start reading the state from the share coordinator."""
        self._work_count += 1
        self._parts.persister.spawn(self._load())

    async def _load(self) -> None:
        error = ErrorCode.UNKNOWN_SERVER_ERROR
        try:
            state = await self._stored_state()
            error = NO_ERROR
        except RequestRefused as refused:
            error = refused.code
            if error == ErrorCode.COORDINATOR_NOT_AVAILABLE:
                # Java's share consumer throws IllegalStateException from `poll` for that error in a fetch. Every client retries this one.
                error = ErrorCode.NOT_LEADER_OR_FOLLOWER
            return
        finally:
            if error != NO_ERROR:
                self.load_error = error
                self.close()
        if not self.is_closed:
            state.resume_backoffs(self._earlier_backoffs)
            self._earlier_backoffs = []
            self.state = state
            self._report_truncation(state)
            self._end_waits_for_load()
        self._finish_work()

    def _end_waits_for_load(self) -> None:
        waiting, self._after_load = self._after_load, []
        for resume in waiting:
            resume()

    def _report_truncation(self, state: SharePartition) -> None:
        """The leader epochs show no truncation, so the offsets were reset to beyond the log end. As in Kafka, the state is kept."""
        ends = {"log_end_offset": self.partition.log.log_end_offset, "state_end_offset": state.records.end_offset}
        if ends["state_end_offset"] > ends["log_end_offset"]:
            extra = {"group": self.key.group_id, "partition": str(self.partition.topic_partition), **ends}
            log.warning("share group state is beyond the log end; new records may be skipped until its offsets are reset", extra=extra)

    async def _stored_state(self) -> SharePartition:
        parts = self._parts
        try:
            kept = await self._rewind_if_truncated()
            stored = await parts.persister.read(self.key, self.leader_epoch)
        except RequestRefused as refused:
            raise RequestRefused(_client_error(refused.code)) from refused
        self._state_epoch = stored.state_epoch
        start_offset = stored.start_offset
        if start_offset == UNSET:
            start_offset = await initial_start_offset(parts, self.partition, parts.rules_of(self.key.group_id).offset_reset)
        if stored.start_offset == UNSET or kept:
            complete_count = sum(it.last_offset - it.first_offset + 1 for it in kept if it.delivery_state in (ACKNOWLEDGED, ARCHIVED))
            written: Later[Refusal | None] = Later()
            parts.persister.write(
                self.key,
                StateUpdate(stored.state_epoch, self.leader_epoch, start_offset, min(complete_count, COMPLETE_COUNT_MAX), kept),
                written.give,
            )
            if refusal := await written:
                raise RequestRefused(_client_error(refusal.code))
        self._gap_summary = stored.gap_summary
        return SharePartition(start_offset, kept or stored.batches)

    def _truncation_since(self, leader_epoch: int) -> int | None:
        held = self.partition.log
        return truncation_offset(
            held.leader_epochs.entries, leader_epoch, allows_unclean_election=held.configuration.unclean_leader_election_enable
        )

    async def _rewind_if_truncated(self) -> tuple[StateBatch, ...]:
        """Reset state that covers offsets which the log has lost. Returns the batches before them, which must be stored again.

        This precedes the read that stores the new leader epoch, so an interruption leaves the evidence in place.
        """
        persister, key = self._parts.persister, self.key
        if self.leader_epoch == 0:
            return ()
        summary = (await persister.summarize([key]))[key]
        if isinstance(summary, Refusal):
            raise RequestRefused(summary.code)
        offset = self._truncation_since(summary.leader_epoch)
        if offset is None or summary.start_offset == UNSET:
            return ()
        try:
            # Reading with the stored leader epoch changes nothing.
            stored = await persister.read(key, summary.leader_epoch)
        except RequestRefused as refused:
            if refused.code != ErrorCode.FENCED_LEADER_EPOCH:
                raise
            # Either the offsets were just reset, which Apache Kafka reports as leader epoch 0, or the next read is fenced too.
            return ()
        end_offset = stored.batches[-1].last_offset + 1 if stored.batches else stored.start_offset
        if end_offset <= offset:
            return ()
        if self.is_closed:
            raise RequestRefused(ErrorCode.FENCED_LEADER_EPOCH)
        if refusal := (await persister.initialize({key: min(stored.start_offset, offset)}, stored.state_epoch)).get(key):
            raise RequestRefused(refusal.code)
        extra = {"group": key.group_id, "partition": str(self.partition.topic_partition), "from": end_offset, "to": offset}
        log.warning("share group was rewound, because the log has lost records that it had received", extra=extra)
        self._earlier_backoffs = []
        return tuple(it._replace(last_offset=min(it.last_offset, offset - 1)) for it in stored.batches if it.first_offset < offset)

    def check_stored_state(self) -> None:
        """Close, in the background, if the stored state has been reset or deleted since it was loaded.

        A session can outlive its member, and keep this in memory while the group is empty. Fencing does not cover that case: an idle
        share partition writes nothing, and a recreated group uses the same state epochs again. Nothing is delivered during
        the check, because an acknowledgement would store the old start offset in the new state.
        """
        if self.state is not None and not self.is_checking_state:
            self.is_checking_state = True
            self._parts.persister.spawn(self._check_stored_state())

    async def _check_stored_state(self) -> None:
        try:
            while True:
                # Each call retries with a backoff before it reports an unavailable coordinator.
                stored = (await self._parts.persister.summarize([self.key]))[self.key]
                if self.is_closed or not isinstance(stored, Refusal) or stored.code != ErrorCode.COORDINATOR_NOT_AVAILABLE:
                    break
        finally:
            self.is_checking_state = False
        # Loading stores a leader epoch and a start offset, so state without them has been replaced.
        if not isinstance(stored, Refusal) and (
            stored.state_epoch != self._state_epoch or UNSET in (stored.leader_epoch, stored.start_offset)
        ):
            self.close()
        else:
            self._wake()

    def check_leadership(self) -> None:
        """Close if this node has stopped leading the partition, or if another node may have led it in between."""
        partition = self.partition
        is_serving = partition.refusal(-1, is_leader_required=True) == NO_ERROR and not partition.is_read_only
        if not is_serving or partition.leader_epoch > self.leader_epoch + 1:
            self.close()
        elif partition.leader_epoch != self.leader_epoch and self._truncation_since(self._loaded_epoch) is not None:
            # A later leader would mistake this step for a truncation. The next load stores the new epoch.
            self.close()
        else:
            self.leader_epoch = partition.leader_epoch

    def close(self) -> None:
        """Forget the state and its locks. Writes in progress still report their outcome."""
        on_idle, self._on_idle = self._on_idle, None
        if on_idle is None:
            return
        self.is_closed = True
        self.state = self._reader = None
        if self._timer is not None:
            self._timer.cancel()
        on_idle(self)
        self._wake()
        self._end_waits_for_load()

    def _wake(self) -> None:
        self._purgatory.complete(self)

    def _finish_work(self) -> None:
        self._work_count -= 1
        self._schedule()
        self._wake()
        if not self._work_count and self._on_idle is not None:
            self._on_idle(self)

    # Fetching

    def fetch_offset(self, rules: DeliveryRules) -> int:
        """Return the offset of the next record to deliver, or NO_OFFSET if nothing can be acquired now."""
        state = self.state
        if state is None or self.is_checking_state or not self.is_delivering:
            return NO_OFFSET
        offset = state.fetch_offset(rules)
        log_start_offset = self.partition.log.log_start_offset
        if offset == NO_OFFSET or offset >= log_start_offset:
            return offset
        self._report_gap(state.on_log_start(log_start_offset), log_start_offset)
        # The share coordinator needs the new start offset to report the lag.
        self._store([])
        return state.fetch_offset(rules)

    def _report_gap(self, count: int, log_start_offset: int) -> None:
        self._gap_summary = GapSummary.unpack(self._gap_summary).with_gap(count, self._clock.now_ms()).packed()
        self._parts.counts.count_skipped(self.key.group_id, count)
        extra = {"group": self.key.group_id, "partition": str(self.partition.topic_partition), "offsets": count, "to": log_start_offset}
        log.warning("share group skipped records that were deleted before it had finished them", extra=extra)

    def open(self, offset: int, rules: DeliveryRules) -> Source | None:
        """Like `LogReader.open`."""
        return None if self._reader is None else self._reader.open(offset, rules.is_read_committed)

    def acquire(
        self,
        demand: Demand,
        rules: DeliveryRules,
        source: Source,
        offset: int,
        bytes_max: int,
        cached: CachedOffsets | None,
        *,
        at_least_one: bool,
    ) -> tuple[list[AcquiredRange], FileRange | None] | None:
        """Lock records from `source`, and return them with their batches. Returns None if there was nothing to read.

        The result is empty if all the records that were read are aborted or compacted away. The client's `cached` batches are omitted.

        Raises:
            RequestRefused: the log cannot be read.
        """
        state, reader = self.state, self._reader
        if state is None or reader is None:
            return None
        last_wanted = partial(state.last_offset_wanted, records_max=demand.records_max, rules=rules)
        scan = reader.scan(source, offset, last_wanted, bytes_max, at_least_one=at_least_one, is_committed=rules.is_read_committed)
        if scan is None:
            return None
        acquired = state.acquire(demand, scan.batches, rules, self._clock.monotonic_ms())
        if not acquired:
            return acquired, None
        self._schedule()
        first_offset, last_offset = acquired[0][0], acquired[-1][1]
        if cached is not None:
            first_offset = cached.first_missing(first_offset, self.leader_epoch)
        return acquired, scan.range_of(first_offset, last_offset) if first_offset <= last_offset else None

    # Ending deliveries

    def acknowledge(self, member_id: str, batches: Sequence[AcknowledgementBatch], rules: DeliveryRules, then: Written) -> None:
        """Apply well-formed acknowledgements. `then` gets their outcome once it is durable, possibly before this returns."""
        if self.state is None:
            then(Refusal(ErrorCode.INVALID_RECORD_STATE, NOTHING_IN_FLIGHT))
            return
        try:
            transition = self.state.acknowledge(member_id, batches, rules, self._clock.monotonic_ms())
        except RequestRefused as refused:
            then(Refusal(refused.code, refused.message))
            return
        if transition:
            self._store(transition, then)
        else:
            self._schedule()
            then(None)
        if any(batch.is_unseen for batch in batches):
            self._wake()

    def requeue(self, batches: Sequence[AcknowledgementBatch], then: Written) -> None:
        """Return complete records to the queue, once the state is loaded. `then` gets the outcome when it is durable."""
        if self.is_closed or self.is_checking_state:
            then(Refusal(ErrorCode.NOT_LEADER_OR_FOLLOWER if self.load_error == NO_ERROR else self.load_error))
        elif self.state is None:
            self._after_load.append(partial(self.requeue, batches, then))
        elif batches[0].first_offset < self.partition.log.log_start_offset:
            then(Refusal(ErrorCode.OFFSET_OUT_OF_RANGE))
        else:
            try:
                transition = self.state.requeue(batches)
            except RequestRefused as refused:
                then(Refusal(refused.code, refused.message))
                return
            if transition:
                self._store(transition, then)
            else:
                then(None)

    def release_member(self, member_id: str, rules: DeliveryRules) -> None:
        """Release the records of a member whose session has ended."""
        if self.state is not None and (transition := self.state.release_member(member_id, rules)):
            self._store(transition)

    def _store(self, transition: Transition, then: Written | None = None) -> None:
        assert self.state is not None, "only a loaded share partition has transitions"
        records = self.state.records
        complete_count = min(records.complete_count, COMPLETE_COUNT_MAX)
        batches = state_batches(transition)
        update = StateUpdate(self._state_epoch, self.leader_epoch, records.start_offset, complete_count, batches, self._gap_summary)
        self._work_count += 1
        self._parts.persister.write(self.key, update, partial(self._on_stored, transition, then))

    def _on_stored(self, transition: Transition, then: Written | None, refusal: Refusal | None) -> None:
        state = self.state
        if state is not None:
            if refusal is None:
                state.commit(transition, self._parts.rules_of(self.key.group_id), self._clock.monotonic_ms())
            elif refusal.code in FENCING_ERRORS or any(run.next_state == REQUEUED for run in transition):
                self.close()
            else:
                state.roll_back(transition, self._clock.monotonic_ms())
        self._finish_work()
        if then is not None:
            then(None if refusal is None else Refusal(_client_error(refusal.code), refusal.message))

    # The timer

    def _schedule(self) -> None:
        """Start a dead letter write that is due, and arm the timer for the next deadline."""
        state = self.state
        if state is None:
            return
        deadline_ms = state.deadline_ms
        if state.has_dead_letters:
            if self._dead_letters_ms <= self._clock.monotonic_ms():
                self._dead_letters_ms = NEVER
                self._work_count += 1
                self._parts.persister.spawn(self._write_dead_letters(state))
            deadline_ms = min(deadline_ms, self._dead_letters_ms)
        if deadline_ms < self._timer_ms:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_ms = deadline_ms
            self._timer = self._purgatory.park(self, (), deadline_ms, is_limited=False)

    def try_complete(self, key: Hashable) -> bool:
        """Never called: the timer waits for no key."""
        return False

    def expire(self) -> None:
        """Handle the timer."""
        self._timer, self._timer_ms = None, NEVER
        if self.state is None:
            return
        transition = self.state.expire(self._parts.rules_of(self.key.group_id), self._clock.monotonic_ms())
        if transition:
            self._parts.counts.expired_locks += sum(run.size for run in transition if run.previous_state == ACQUIRED)
            self._store(transition)
        self._schedule()
        self._wake()

    # The dead letter queue

    async def _write_dead_letters(self, state: SharePartition) -> None:
        """Write one batch of the waiting records, and archive those. After a failure they keep waiting."""
        pause_ms = RETRY_MS
        try:
            waiting = state.dead_letters()
            if waiting and not self.is_closed:
                rules = self._parts.rules_of(self.key.group_id)
                queue = DeadLetterQueue(self._parts, self._dead_letter_producer, self.key.group_id, self.partition, rules)
                # If the group's dead letter queue has been turned off, the records are archived as in any group without one.
                written = await queue.write(waiting) if rules.has_dead_letter_queue else waiting
                if not self.is_closed:
                    transition: Transition = []
                    for run in written:
                        transition += state.on_dead_lettered(run.first_offset, run.last_offset)
                    self._store(transition)
            pause_ms, self._dead_letter_problem = 0, ""
            self._dead_letter_failures = 0
        except DeadLetterFailure as failure:
            self._dead_letter_failures += 1
            if str(failure) != self._dead_letter_problem:
                self._dead_letter_problem = str(failure)
                extra = {"group": self.key.group_id, "partition": str(self.partition.topic_partition), "reason": str(failure)}
                log.warning("records cannot be written to the dead letter queue; they stay in flight and are retried", extra=extra)
        finally:
            self._dead_letters_ms = self._clock.monotonic_ms() + pause_ms
            self._finish_work()


def _client_error(code: ErrorCode) -> ErrorCode:
    return CLIENT_ERRORS.get(code, ErrorCode.UNKNOWN_SERVER_ERROR)
