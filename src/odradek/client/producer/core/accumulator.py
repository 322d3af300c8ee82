"""Decides which batches to send next, and handles their outcomes (`RecordAccumulator.java`, `Sender.java`, `TransactionManager.java`).

A batch is ready when it is full, `linger.ms` has passed, a caller waits for it, or another batch follows it. A partition's batches are sent
in order. With idempotence, each batch has a sequence number by which the leader detects duplicates and gaps, and retries are sent one at a
time in sequence order. If a batch that may have been written fails, no new batch is sent until the producer has a new epoch, in which all
sequences restart at 0. Other batches that may have been written are resolved first, because the leader could not recognize them as
duplicates in the new epoch.

This module does no I/O; `client.producer.sender` does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import NO_PRODUCER_ID, TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.errors import BrokerError, ClientError, OperationTimedOut
from odradek.client.metrics.core.statistics import Counters
from odradek.client.producer.core.batch_intake import SEQUENCES, BatchIntake, PartitionQueue
from odradek.client.producer.core.pending_batch import UNKNOWN_OFFSET, PendingBatch
from odradek.client.producer.core.split_batch import halves
from odradek.records.builder import NO_PRODUCER_EPOCH, NO_SEQUENCE

# Leaders remember the last five batches of each producer, and cannot detect duplicates of older ones.
IN_FLIGHT_MAX: Final = 5
# How often blocked batches are checked for expiry.
HELD_BACK_MS: Final = 100
# These errors mean that a batch exceeds the leader's size limit.
_TOO_LARGE: Final = frozenset({ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE})
# These errors mean that the producer and the leader disagree about the next sequence number.
_LOST_TRACK: Final = frozenset({ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID})


@final
@dataclass(frozen=True, slots=True)
class Limits:
    """The producer settings that affect batches."""

    batch_size: int
    linger_ms: int
    delivery_timeout_ms: int
    request_size: int
    attempts: int
    in_flight: int
    is_idempotent: bool


@final
@dataclass(frozen=True, slots=True)
class Identity:
    """The producer id and epoch of an idempotent producer."""

    producer_id: int = NO_PRODUCER_ID
    epoch: int = NO_PRODUCER_EPOCH


@final
class Accumulator:
    """Drains the batches that `intake` fills."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.intake = BatchIntake(limits.batch_size)
        self._queues = self.intake.queues
        self.counters = Counters()
        # Called whenever a batch is delivered or fails.
        self.on_end: Callable[[], object] = lambda: None
        # Called for every batch that fails.
        self.on_failure: Callable[[PendingBatch], object] = lambda batch: None
        self.identity = Identity()
        # Whether the sequence numbers may have a gap, which only a new epoch closes.
        self.needs_new_epoch = False
        self.is_hurried = False
        # How many callers wait for a flush or for buffer space. Batches do not linger meanwhile.
        self.flushes = 0
        # Whether the open transaction has sent a batch, and the error that prevents its commit.
        self.has_sent = False
        self.transaction_error: ClientError | None = None
        # Translates a leader's error for the user, depending on the state of the transaction.
        self.explained: Callable[[BrokerError], ClientError] = lambda refusal: refusal
        # Gets the topic and the greatest timestamp of a batch that a leader has rejected for its timestamps. It returns a function that
        # corrects them for another attempt, or None if the batch must fail.
        self.timestamp_correction: Callable[[str, int], Callable[[int], int] | None] = lambda topic, timestamp_ms: None

    @property
    def bytes_held(self) -> int:
        """The bytes that count against `buffer.memory`."""
        return self.intake.bytes_held

    @property
    def is_empty(self) -> bool:
        return not any(queue.waiting or queue.in_flight for queue in self._queues.values())

    @property
    def is_anything_in_flight(self) -> bool:
        return any(queue.in_flight for queue in self._queues.values())

    @property
    def wants_identity(self) -> bool:
        """Whether batches wait for a producer id or a new epoch."""
        return self.identity.producer_id < 0 or self.needs_new_epoch

    @property
    def is_anything_unsettled(self) -> bool:
        """Whether a batch may have been written with its current sequence number, so that a new epoch could duplicate it."""
        return any(queue.in_flight or queue.first_sequence() != NO_SEQUENCE for queue in self._queues.values())

    def unfinished_batches(self) -> list[PendingBatch]:
        """The batches that are in flight or waiting, oldest first within each partition."""
        return [batch for queue in self._queues.values() for batch in (*queue.in_flight, *queue.waiting)]

    def discard_partial_records(self) -> None:
        """Remove what a `send` that cannot continue has written of its record."""
        for queue in self._queues.values():
            if queue.waiting:
                queue.waiting[-1].discard_partial_record()

    def partitions_waiting(self) -> Iterator[TopicPartition]:
        """The partitions that have batches to send."""
        return (partition for partition, queue in self._queues.items() if queue.waiting)

    # Sending

    def next_wake_ms(self, now_ms: int) -> int | None:
        """Return when the next batch becomes ready or must be checked for expiry, or None if no batch waits."""
        times = [self._ready_at_ms(queue) for queue in self._queues.values() if queue.waiting]
        # An overdue batch waits for a response or a producer id, and the arrival of either wakes the sender.
        return min(time if time > now_ms else now_ms + HELD_BACK_MS for time in times) if times else None

    def next_expiry_ms(self) -> int | None:
        """Return when the next waiting batch expires, or None if no batch waits."""
        created_ms = [queue.waiting[0].created_ms for queue in self._queues.values() if queue.waiting]
        return min(created_ms) + self._limits.delivery_timeout_ms if created_ms else None

    def _ready_at_ms(self, queue: PartitionQueue) -> int:
        first = queue.waiting[0]
        if first.attempts:
            return first.retry_at_ms
        is_due = self.is_hurried or self.flushes > 0 or len(queue.waiting) > 1 or first.size >= queue.batch_size
        return 0 if is_due else first.created_ms + self._limits.linger_ms

    def drain(self, partitions: Iterable[TopicPartition], now_ms: int) -> list[PendingBatch]:
        """Return the batches for the next request to the leader of `partitions`, at most one each, and mark them as in flight."""
        if self._limits.is_idempotent and self.identity.producer_id == NO_PRODUCER_ID:
            return []
        taken: list[PendingBatch] = []
        size = 0
        for partition in partitions:
            queue = self._queues.get(partition)
            batch = None if queue is None else self._next_of(queue)
            if queue is None or batch is None or not self._may_leave(queue, batch, now_ms):
                continue
            if taken and size + batch.size > self._limits.request_size:
                break
            size += batch.size
            taken.append(batch)
            queue.waiting.remove(batch)
            queue.in_flight.append(batch)
            self._number(queue, batch)
            if not batch.attempts:
                batch.position = queue.records_sent
                queue.records_sent += batch.record_count
            batch.attempts += 1
            self.has_sent = True
        # Later batches linger again, unless a caller waits for them too.
        self.is_hurried = self.is_hurried and any(queue.waiting for queue in self._queues.values())
        return taken

    def _next_of(self, queue: PartitionQueue) -> PendingBatch | None:
        """Return the next batch to send. While a new epoch is needed, only batches that already have a sequence number are sent."""
        if not self.needs_new_epoch:
            return queue.waiting[0] if queue.waiting else None
        return next((batch for batch in queue.waiting if batch.base_sequence != NO_SEQUENCE), None)

    def _may_leave(self, queue: PartitionQueue, first: PendingBatch, now_ms: int) -> bool:
        if (first.retry_at_ms if first.attempts else self._ready_at_ms(queue)) > now_ms:
            return False
        if not self._limits.is_idempotent:
            return self._limits.in_flight > 1 or not queue.in_flight
        if first.base_sequence != NO_SEQUENCE:
            return first.base_sequence == queue.first_sequence()
        if queue.in_flight and queue.known_producer_id != self.identity.producer_id:
            # A leader accepts any sequence number from an unknown producer. The second batch could therefore overtake the first if the
            # first went to another broker, or arrived before this broker became the leader.
            return False
        if any(batch.position < queue.acked_position for batch in queue.in_flight):
            # An earlier batch still waits for the previous leader. More batches would push it out of the five that the leader remembers.
            return False
        return len(queue.in_flight) < IN_FLIGHT_MAX

    def _number(self, queue: PartitionQueue, batch: PendingBatch) -> None:
        if self._limits.is_idempotent and batch.base_sequence == NO_SEQUENCE:
            batch.producer_id, batch.producer_epoch = self.identity.producer_id, self.identity.epoch
            batch.base_sequence = queue.next_sequence
            queue.next_sequence = (queue.next_sequence + batch.record_count) % SEQUENCES

    # Responses

    def written(self, batch: PendingBatch, base_offset: int, log_append_time_ms: int) -> None:
        """Complete a batch that the leader has acknowledged."""
        self._leave_flight(batch)
        queue = self._queues[batch.partition]
        queue.known_producer_id = batch.producer_id
        queue.acked_position = max(queue.acked_position, batch.position)
        self._done(batch)
        counters = self.counters
        counters.records += batch.record_count
        counters.bytes += batch.size
        counters.batches += 1
        batch.succeed(base_offset, log_append_time_ms)

    def refused(self, batch: PendingBatch, code: int, message: str | None, now_ms: int, backoff_ms: int) -> None:
        """Retry, split or fail a batch for which the leader returned an error."""
        if code == ErrorCode.DUPLICATE_SEQUENCE_NUMBER:
            self.written(batch, UNKNOWN_OFFSET, -1)
            return
        error = BrokerError(code, message)
        is_out_of_sequence = code in _LOST_TRACK and self._limits.is_idempotent
        queue = self._queues[batch.partition]
        if is_out_of_sequence and batch.base_sequence != queue.first_sequence():
            # An earlier batch is being retried, which closes the gap.
            self.again(batch, now_ms, backoff_ms, error)
        elif is_out_of_sequence and not batch.is_transactional and batch.position >= queue.acked_position:
            self.needs_new_epoch = True
            self.again(batch, now_ms, backoff_ms, error)
            # The leader does not have the batch, so it can get a new sequence number. An overtaken batch fails instead.
            batch.base_sequence = NO_SEQUENCE
        elif code in _TOO_LARGE and batch.record_count > 1:
            self._split(batch)
        elif code == ErrorCode.INVALID_TIMESTAMP and (correct := self.timestamp_correction(batch.partition.topic, batch.max_timestamp)):
            self._correct_timestamps(batch, correct)
        elif error_entry(code).retriable:
            self.again(batch, now_ms, backoff_ms, error)
        else:
            self.needs_new_epoch = self.needs_new_epoch or is_out_of_sequence
            # An earlier attempt may have been written, and so may one that ended with an unexpected error.
            is_unwritten = batch.attempts == 1 and code != ErrorCode.UNKNOWN_SERVER_ERROR
            self.give_up(batch, self.explained(error), is_unwritten=is_unwritten)

    def again(self, batch: PendingBatch, now_ms: int, backoff_ms: int, error: ClientError) -> None:
        """Re-enqueue a batch, or fail it if `retries` or `delivery.timeout.ms` is exhausted."""
        if batch.attempts > self._limits.attempts:
            self.give_up(batch, error)
            return
        if now_ms - batch.created_ms >= self._limits.delivery_timeout_ms:
            self.give_up(batch, self._too_late(error))
            return
        self._leave_flight(batch)
        self.counters.retries += 1
        batch.retry_at_ms = now_ms + backoff_ms
        batch.last_error = error
        self._put_back(self._queues[batch.partition], batch)

    def _split(self, batch: PendingBatch) -> None:
        """Re-enqueue a batch that was too large as two halves."""
        queue = self._queues[batch.partition]
        # Later batches of the same size would be rejected too.
        queue.batch_size = min(queue.batch_size, batch.size // 2)
        self._retry_as(batch, halves(batch))

    def _correct_timestamps(self, batch: PendingBatch, correct: Callable[[int], int]) -> None:
        """Re-enqueue a batch with other timestamps. That of a single record is in the header; more records must be encoded again."""
        if batch.record_count == 1:
            batch.base_timestamp = batch.max_timestamp = correct(batch.max_timestamp)
            self._retry_as(batch, (batch,))
        else:
            self._retry_as(batch, halves(batch, correct))

    def _retry_as(self, batch: PendingBatch, parts: tuple[PendingBatch, ...]) -> None:
        self._leave_flight(batch)
        self.counters.retries += 1
        self.intake.bytes_held += sum(part.size for part in parts) - batch.size
        for part in reversed(parts):
            self._put_back(self._queues[batch.partition], part)

    def _put_back(self, queue: PartitionQueue, batch: PendingBatch) -> None:
        """Re-enqueue a batch in its original order, whatever the order of the responses."""
        index = 0
        while index < len(queue.waiting) and queue.waiting[index].attempts and queue.waiting[index].position < batch.position:
            index += 1
        queue.waiting.insert(index, batch)

    def expire(self, now_ms: int) -> None:
        """Fail the batches that have waited for `delivery.timeout.ms`."""
        for queue in self._queues.values():
            while queue.waiting and now_ms - queue.waiting[0].created_ms >= self._limits.delivery_timeout_ms:
                batch = queue.waiting.popleft()
                self._done(batch)
                # It may or may not have been written, and the sequence numbers of later batches depend on that.
                self.needs_new_epoch = self.needs_new_epoch or batch.base_sequence != NO_SEQUENCE
                self._fail(batch, self._too_late(batch.last_error))

    def drop_waiting(self, error: ClientError) -> None:
        """Fail the batches that are not in flight, because their transaction cannot commit."""
        for queue in self._queues.values():
            while queue.waiting:
                batch = queue.waiting.popleft()
                self.needs_new_epoch = self.needs_new_epoch or batch.base_sequence != NO_SEQUENCE
                self._done(batch)
                self._fail(batch, error)

    def give_up_all(self, error: ClientError) -> None:
        """Fail all batches, including those in flight."""
        for queue in self._queues.values():
            for batch in (*queue.waiting, *queue.in_flight):
                if batch.base_sequence != NO_SEQUENCE:
                    self.needs_new_epoch = True
                self._done(batch)
                self._fail(batch, error)
            queue.waiting.clear()
            queue.in_flight.clear()

    def take_identity(self, identity: Identity) -> None:
        """Switch to a new producer id or epoch. Waiting batches get new sequence numbers. No batch may be in flight."""
        self.identity = identity
        self.needs_new_epoch = False
        for queue in self._queues.values():
            queue.next_sequence = 0
            for batch in queue.waiting:
                batch.base_sequence = NO_SEQUENCE

    def _too_late(self, error: ClientError | None) -> ClientError:
        seconds = self._limits.delivery_timeout_ms / 1_000
        return OperationTimedOut(
            f"not delivered within {seconds:g} s (delivery.timeout.ms)" + (f"; the last error was {error}" if error else "")
        )

    def give_up(self, batch: PendingBatch, error: ClientError, *, is_unwritten: bool = False) -> None:
        """Fail a batch. Its sequence numbers are reused only if it `is_unwritten` for certain.

        Otherwise the leader could take the next batch for a duplicate of this one, and acknowledge it without writing it.
        """
        queue = self._queues[batch.partition]
        self._leave_flight(batch)
        if batch.base_sequence != NO_SEQUENCE:
            is_last = (batch.base_sequence + batch.record_count) % SEQUENCES == queue.next_sequence
            if is_unwritten and is_last:
                queue.next_sequence = batch.base_sequence
            else:
                self.needs_new_epoch = True
        self._done(batch)
        self._fail(batch, error, is_unwritten=is_unwritten)

    def _leave_flight(self, batch: PendingBatch) -> None:
        queue = self._queues[batch.partition]
        if batch in queue.in_flight:
            queue.in_flight.remove(batch)

    def fail_transaction(self, error: ClientError) -> None:
        """A record failed, so the open transaction must not commit. Does nothing for a producer without transactions."""
        if self.intake.is_transactional:
            self.transaction_error = self.transaction_error or error

    def _fail(self, batch: PendingBatch, error: ClientError, *, is_unwritten: bool = False) -> None:
        error.may_be_written |= batch.attempts > 0 and not is_unwritten
        if batch.is_transactional:
            self.transaction_error = self.transaction_error or error
        self.counters.errors += batch.record_count
        batch.fail(error)
        self.on_failure(batch)

    def _done(self, batch: PendingBatch) -> None:
        self.intake.bytes_held -= batch.size
        self.on_end()


def by_leader(partitions: Iterable[TopicPartition], leader_of: Mapping[TopicPartition, int]) -> dict[int, list[TopicPartition]]:
    """Group partitions by leader, and omit those whose leader is unknown."""
    found: dict[int, list[TopicPartition]] = {}
    for partition in partitions:
        leader = leader_of.get(partition)
        if leader is not None:
            found.setdefault(leader, []).append(partition)
    return found
