"""Runs one coordinator shard on its partition: loads it, passes it requests, writes its records and releases its responses.

A decision's records are staged immediately as one batch, and written with all others at the end of the turn. Its responses wait until the
high watermark has passed everything staged before them (`decided_queue`); so do those of decisions without records, which may depend on
earlier ones. Pending responses are checked right after the next writes (`after_writes`), and parked if they must wait for the disk or for
replication. If a write fails or leadership is lost, all waiting requests fail and the shard is discarded. It is reloaded if the node still
leads the partition.

Records that need not be atomic are split into as many batches as necessary (`CoordinatorRuntime.append`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Hashable, Iterable
from concurrent.futures import Executor
from dataclasses import dataclass
from enum import Enum
from typing import Final, Generic, TypeVar

from odradek.base.clock import Clock, monotonic_ms_of, now_ms_of
from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, RequestRefused, StorageFailure
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.broker.coordinators.decided_queue import DecidedQueue, tell
from odradek.broker.coordinators.loading import REPLAYED_RECORDS_MAX, EndOfTransaction, GatheredRecord, GatheredRecords
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.later import Later
from odradek.broker.requests.purgatory import Purgatory
from odradek.coordinator.record import CoordinatorRecord, RecordTypes, decode_record
from odradek.coordinator.shard import Moment, Outcome, Refusal, Response, Shard, Ticket
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.header import parse_header
from odradek.records.plain_batch import PlainBatch
from odradek.records.record import Record
from odradek.storage.errors import NoRoom

log = logging.getLogger(__name__)

AnyShard = TypeVar("AnyShard", bound=Shard)


class RunnerState(Enum):
    """The lifecycle state of a shard."""

    LOADING = "loading"
    ACTIVE = "active"
    # The log could not be read or written. A new runner reloads it.
    FAILED = "failed"
    OVER = "over"


# Used for every request: an enum member lookup is slower than a global.
ACTIVE: Final = RunnerState.ACTIVE
NOT_COMPRESSED: Final = Codec.NONE
# How long a shard suspends its timers after timer work produced a batch larger than the topic allows.
QUIET_MS: Final = 1000
WRITE_POLL_S: Final = 0.01


@dataclass(frozen=True, slots=True)
class RunnerParts:
    """The dependencies and settings that all runners of a node share.

    A response waits up to `commit_timeout_ms` for its records to be committed. Loading reads `load_bytes_max` at a time. Batches are
    written with `base_sequence`, although no sequence is tracked. An unreadable record fails the load, unless `skips_unreadable_records` is
    set.
    """

    clock: Clock
    pool: Executor
    purgatory: Purgatory
    appends: AppendTurn
    record_types: RecordTypes
    commit_timeout_ms: Callable[[], int]
    load_bytes_max: int
    compression: Codec
    base_sequence: int
    skips_unreadable_records: bool = False


class ShardRunner(Generic[AnyShard]):
    """Runs one shard for one leadership of `partition`."""

    def __init__(
        self,
        partition: Partition,
        make_shard: Callable[[], AnyShard],
        image: Callable[[], MetadataImage],
        parts: RunnerParts,
        perform: Callable[[ShardRunner[AnyShard], object], None],
        look_later: Callable[[ShardRunner[AnyShard]], None],
    ) -> None:
        """`perform(runner, effect)` carries out an outcome's effect once it is committed.

        `look_later(runner)` schedules `after_writes` for after the next writes, and a reload if the shard has failed by then.
        """
        self.partition = partition
        self.state = RunnerState.LOADING
        # Whether a reload that replaces this failed runner is already scheduled.
        self.is_given_up = False
        # Whether the load failed because of the log's content rather than an I/O error.
        self.is_log_wrong = False
        self._look_later = look_later
        self._image = image
        self._parts = parts
        self._shard: AnyShard = make_shard()
        self._tickets = 0
        self._waiting: dict[Ticket, Callable[[Response], None]] = {}
        self._decided = DecidedQueue(lambda effect: perform(self, effect))
        # The log end offset once everything that this runner has staged is written.
        self._end_offset = 0
        self._is_parked = False
        # Timers are suspended until then, because timer work produced records that are too large to write.
        self._quiet_until_ms = 0
        # Records of types that this release does not know.
        self._unknown_count = 0
        # The number of unreadable records that were skipped, and the error for the first.
        self._unreadable_count = 0
        self._first_unreadable = ""

    # Loading

    async def load(self) -> None:
        """Load the partition and activate the shard. An error fails this runner, not the node."""
        started_ms = self._parts.clock.monotonic_ms()
        gathered = GatheredRecords(self._shard.gatherer())
        try:
            await self._gather(gathered)
            replayed = await self._replay(gathered)
            if self.state is not RunnerState.LOADING:
                return
            self._end_offset = self.partition.log.log_end_offset
            self.state = ACTIVE
            now = self._now()
            self._take(self._shard.on_loaded(self._image(), now), now)
        except Exception as error:
            # Whatever this partition contains, only the groups or transactions that it owns are affected.
            if self.state is not RunnerState.OVER:
                self.is_log_wrong = not isinstance(error, (StorageFailure, OSError))
                if isinstance(error, CorruptRecords):
                    self.partition.log.suspect()
                self.fail()
                extra = {"partition": str(self.partition.topic_partition), "reason": str(error)}
                is_foreseen = isinstance(error, (CorruptRecords, StorageFailure, OSError))
                log.error("coordinator failed to load", extra=extra, exc_info=None if is_foreseen else error)
            return
        log.info(
            "coordinator loaded",
            extra={
                "partition": str(self.partition.topic_partition),
                "records": gathered.records_count,
                "replayed": replayed,
                "duration_ms": self._parts.clock.monotonic_ms() - started_ms,
            },
        )

    async def _gather(self, gathered: GatheredRecords) -> None:
        loop = asyncio.get_running_loop()
        held = self.partition.log
        while self.state is RunnerState.LOADING and held.tail.has_unwritten:
            # The records of a failed runner may still reach the log.
            await asyncio.sleep(WRITE_POLL_S)
        offset = held.log_start_offset
        while self.state is RunnerState.LOADING and offset < held.log_end_offset:
            piece = held.read(offset, self._parts.load_bytes_max)
            first_offset = offset
            await loop.run_in_executor(self._parts.pool, lambda: gathered.take(piece.read(), first_offset))  # noqa: B023
            assert piece.next_offset > offset
            offset = piece.next_offset

    async def _replay(self, gathered: GatheredRecords) -> int:
        """Replay the gathered records and markers, and return their number."""
        count = 0
        for item in gathered.in_order():
            self._replay_one(item)
            count += 1
            if count % REPLAYED_RECORDS_MAX == 0 and not await self._has_paused():
                return count
        for part_count in self._shard.replay_gathered():
            count += part_count
            if not await self._has_paused():
                return count
        if self._unknown_count:
            extra = {"partition": str(self.partition.topic_partition), "records": self._unknown_count}
            log.warning("records of unknown types were skipped", extra=extra)
        if self._unreadable_count:
            partition = str(self.partition.topic_partition)
            extra = {"partition": partition, "records": self._unreadable_count, "first": self._first_unreadable}
            log.warning("unreadable records were skipped", extra=extra)
        return count

    async def _has_paused(self) -> bool:
        """Yield to the event loop. Returns False if loading was aborted meanwhile."""
        await asyncio.sleep(0)
        return self.state is RunnerState.LOADING

    def _replay_one(self, item: GatheredRecord | EndOfTransaction) -> None:
        if isinstance(item, EndOfTransaction):
            self._shard.replay_end_of_transaction(item.producer_id, is_committed=item.is_committed)
            return
        try:
            record = decode_record(self._parts.record_types, item.key, item.value)
            if record is None:
                self._unknown_count += 1
            else:
                self._shard.replay(record, offset=item.offset, producer_id=item.producer_id)
        except CorruptRecords as error:
            reason = f"offset {item.offset}: {error}"
            if not self._parts.skips_unreadable_records:
                raise CorruptRecords(reason) from error
            self._unreadable_count += 1
            self._first_unreadable = self._first_unreadable or reason

    # Requests

    def ask(self, question: Callable[[AnyShard, Ticket, Moment], Outcome]) -> Later[Response]:
        """The awaitable form of `decide`.

        Raises:
            RequestRefused: the shard is not active.
        """
        if self.state is not ACTIVE:
            raise RequestRefused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if self.state is RunnerState.LOADING else ErrorCode.NOT_COORDINATOR)
        later: Later[Response] = Later()
        self.decide(question, later.give)
        return later

    def decide(self, question: Callable[[AnyShard, Ticket, Moment], Outcome], then: Callable[[Response], None]) -> None:
        """Run `question` on the active shard. `then` receives the response once it is committed, possibly before this returns."""
        assert self.state is ACTIVE
        self._tickets += 1
        ticket = Ticket(self._tickets)
        self._waiting[ticket] = then
        now = self._now()
        try:
            self._take(question(self._shard, ticket, now), now)
        except BaseException:
            self._waiting.pop(ticket, None)
            raise

    def peek(self) -> AnyShard | None:
        """Return the shard for reading, or None if it is not active. Its state may include uncommitted changes."""
        return self._shard if self.state is ACTIVE else None

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self.state is ACTIVE:
            now = self._now()
            self._take_all(self._shard.on_metadata_update(delta, image, now), now)

    def next_deadline_ms(self) -> int | None:
        deadline_ms = self._shard.next_deadline_ms() if self.state is ACTIVE else None
        return deadline_ms if deadline_ms is None or deadline_ms > self._quiet_until_ms else self._quiet_until_ms

    def act_on_time(self) -> None:
        """Run the shard's due timers. An exception fails only this shard, which is then reloaded."""
        now = self._now()
        if self.state is not ACTIVE or now.monotonic_ms < self._quiet_until_ms:
            return
        try:
            self._take_all(self._shard.act_on_time(now), now)
        except Exception:
            log.exception("coordinator failed to run its timers", extra={"partition": str(self.partition.topic_partition)})
            self.fail()

    def _take_all(self, outcomes: Iterable[Outcome], now: Moment) -> None:
        for outcome in outcomes:
            self._take(outcome, now)
            if self.state is not ACTIVE:
                return

    def act(self, outcome_of: Callable[[AnyShard, Moment], Outcome]) -> None:
        """Run a shard operation that has no waiting request."""
        if self.state is ACTIVE:
            now = self._now()
            self._take(outcome_of(self._shard, now), now)

    def marker_staged(self, producer_id: int, *, is_committed: bool) -> None:
        """Apply a transaction marker that was just staged in this partition. Later decisions wait for its commit."""
        assert self.state is ACTIVE, "a loader of this partition may or may not have read the marker"
        self._shard.replay_end_of_transaction(producer_id, is_committed=is_committed)
        self._note_staged(self.partition.log.staged_end_offset)

    def _take(self, outcome: Outcome, now: Moment) -> None:
        """Stage and apply the outcome's records, and queue its responses and effects until the commit."""
        if outcome.records and not self._take_records(outcome, outcome.records, now):
            return
        deadline_ms = self._commit_deadline_ms(now.monotonic_ms)
        for ticket, response in outcome.responses:
            then = self._waiting.pop(ticket, None)
            if then is not None:
                self._decided.add(self._end_offset, deadline_ms, _giving(then, response))
        if outcome.effects:
            self._decided.add(self._end_offset, deadline_ms, None, outcome.effects)
        self._decided.release(self.partition.high_watermark)
        if self._decided and not self._is_parked:
            # This may run outside a turn, or depend on a record that no other request is waiting for.
            self._parts.appends.request_end()
            self._look_later(self)

    def _take_records(self, outcome: Outcome, records: list[CoordinatorRecord], now: Moment) -> bool:
        """Stage and apply `records` of `outcome`. Returns False if they were rejected and the failure has been handled."""
        batch = self._encoded(outcome, records, now.wall_ms)
        if len(batch) > self.partition.produce_rules.message_bytes_max:
            return self._take_in_parts(outcome, records, len(batch), now)
        if not self.partition.admit_write(len(batch)):
            self._cannot_write(NoRoom("the remaining disk space is reserved for metadata"))
            return False
        try:
            base_offset = self._stage(batch, now.wall_ms) if outcome.producer is None else self._stage_in_transaction(batch)
        except StorageFailure as error:
            self._cannot_write(error)
            return False
        if base_offset < 0 and outcome.producer is None:
            return self._take_in_parts(outcome, records, len(batch), now)
        if base_offset < 0:
            self._take(Outcome(responses=[(ticket, Refusal(ErrorCode.INVALID_PRODUCER_EPOCH)) for ticket, _ in outcome.responses]), now)
            return False
        producer_id = NO_PRODUCER_ID if outcome.producer is None else outcome.producer[0]
        for delta, record in enumerate(records):
            if not record.is_applied:
                self._shard.replay(record, offset=base_offset + delta, producer_id=producer_id)
        return True

    def _take_in_parts(self, outcome: Outcome, records: list[CoordinatorRecord], size: int, now: Moment) -> bool:
        """Like `_take_records`, for records that exceed the topic's maximum batch size."""
        if not outcome.is_atomic and len(records) > 1:
            middle = len(records) // 2
            is_begun = self._take_records(outcome, records[:middle], now)
            return self.state is ACTIVE and self._take_records(outcome, records[middle:], now) and is_begun
        self._take_too_large(outcome, size, now)
        return False

    def _take_too_large(self, outcome: Outcome, size: int, now: Moment) -> None:
        """Handle records that must be atomic but do not fit into one batch."""
        if outcome.if_too_large is None:
            log.warning(
                "coordinator's records are larger than max.message.bytes",
                extra={"partition": str(self.partition.topic_partition), "records": len(outcome.records), "bytes": size},
            )
            if not outcome.responses:
                self._quiet_until_ms = now.monotonic_ms + QUIET_MS
        self._take(outcome.instead(now), now)

    def _cannot_write(self, error: StorageFailure) -> None:
        log.error("coordinator cannot write", extra={"partition": str(self.partition.topic_partition), "reason": str(error)})
        self.fail()

    def _encoded(self, outcome: Outcome, records: list[CoordinatorRecord], now_ms: int) -> bytes:
        if self._parts.compression is NOT_COMPRESSED:
            batch = PlainBatch(now_ms)
            for record in records:
                record.add_to(batch)
            if outcome.producer is None:
                return batch.encoded(self._parts.base_sequence)
            partition = self.partition
            return batch.transactional(outcome.producer, self._parts.base_sequence, partition.log.staged_end_offset, partition.leader_epoch)
        entries = [Record(0, now_ms, record.encoded_key(), record.encoded_value()) for record in records]
        if outcome.producer is None:
            return encode_batch(entries, compression=self._parts.compression, base_sequence=self._parts.base_sequence)
        producer_id, producer_epoch = outcome.producer
        return encode_batch(
            entries,
            base_offset=self.partition.log.staged_end_offset,
            leader_epoch=self.partition.leader_epoch,
            compression=self._parts.compression,
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=self._parts.base_sequence,
            is_transactional=True,
        )

    def _stage(self, batch: bytes, now_ms: int) -> int:
        """Stage a batch for the end of the turn. Returns its base offset, or -1 if it exceeds the segment size."""
        partition = self.partition
        staged = partition.log.stage(batch, 0, parse_header(batch, 0), partition.leader_epoch, now_ms)
        if staged.error_code != NO_ERROR:
            return -1
        self._note_staged(int(staged.last_offset) + 1)
        return int(staged.base_offset)

    def _stage_in_transaction(self, batch: bytes) -> int:
        """Stage a transactional batch. Returns its base offset, or -1 if the producer is fenced."""
        held = self.partition.log
        base_offset = held.staged_end_offset
        if held.stage_of_coordinator(batch) != NO_ERROR:
            return -1
        self._note_staged(held.staged_end_offset)
        return base_offset

    def _note_staged(self, end_offset: int) -> None:
        self._end_offset = end_offset
        self._parts.appends.add_partition(self.partition)
        self._parts.appends.request_end()
        self._look_later(self)

    # Responses

    def after_writes(self) -> None:
        """After the turn's writes: fail the shard if its records were lost, release committed responses, and park the rest."""
        # A failed write discards the staged batches.
        if self.state is ACTIVE and self.partition.log.staged_end_offset < self._end_offset:
            self.fail()
            return
        if self.state is ACTIVE and self.partition.log.log_end_offset < self._end_offset:
            # A thread has the write, which may fail in a later turn.
            self._look_later(self)
        if not self.release() and not self._is_parked:
            self._is_parked = True
            self._parts.purgatory.park(_Waiting(self), (self.partition,), self._decided.first_deadline_ms, is_limited=False)

    def release(self) -> bool:
        """Release the committed responses and effects. Returns True if none are left."""
        self._decided.release(self.partition.high_watermark)
        return not self._decided

    def expire(self) -> None:
        """Fail the requests whose commit has timed out (`offsets.commit.timeout.ms`)."""
        self._is_parked = False
        now_ms = self._parts.clock.monotonic_ms()
        self._decided.refuse_late(now_ms, self._commit_deadline_ms(now_ms))
        self._parts.appends.request_end()
        self._look_later(self)

    def unparked(self) -> None:
        """Record that the runner has left the purgatory."""
        self._is_parked = False

    def fail(self) -> None:
        """Fail the shard, because its state may no longer match the log."""
        self.stop(RunnerState.FAILED)
        self._parts.appends.request_end()
        self._look_later(self)

    def stop(self, state: RunnerState = RunnerState.OVER, code: ErrorCode = ErrorCode.NOT_COORDINATOR) -> None:
        """Stop the shard, and fail all waiting requests with `code`."""
        self.state = state
        waiting, self._waiting = self._waiting, {}
        for then in waiting.values():
            tell(_giving(then, Refusal(code)), code)
        self._decided.refuse_all(code)

    def _commit_deadline_ms(self, decided_ms: int) -> int:
        """Return the commit deadline for a decision made at the monotonic time `decided_ms`."""
        return decided_ms + self._parts.commit_timeout_ms()

    def _now(self) -> Moment:
        return Moment(now_ms_of(self._parts.clock), monotonic_ms_of(self._parts.clock))


class _Waiting:
    """A runner's pending responses, parked under its partition until the high watermark moves."""

    __slots__ = ("_runner",)

    def __init__(self, runner: ShardRunner[AnyShard]) -> None:
        self._runner: ShardRunner[AnyShard] = runner

    def try_complete(self, key: Hashable) -> bool:
        is_done = self._runner.release()
        if is_done:
            self._runner.unparked()
        return is_done

    def expire(self) -> None:
        self._runner.expire()


def _giving(then: Callable[[Response], None], response: Response) -> Callable[[ErrorCode], None]:
    """Return a callback that passes `then` either the response or an error."""
    return lambda code: then(response if code is NO_ERROR else Refusal(code))
