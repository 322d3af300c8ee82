"""Appends a record to the last batch of its partition, or to a new batch.

This code runs for every record, so mypyc compiles it. `accumulator` makes the decisions about whole batches.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.identifiers import NO_PRODUCER_ID, TopicPartition
from odradek.client.producer.core.line_block import LineBlock
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.records.builder import NO_SEQUENCE
from odradek.records.record import Header

SEQUENCES: Final = 1 << 31


@final
class PartitionQueue:
    """The unfinished batches of one partition: those that wait, in order, and those in flight."""

    __slots__ = ("acked_position", "batch_size", "in_flight", "known_producer_id", "next_sequence", "partition", "records_sent", "waiting")

    def __init__(self, partition: TopicPartition, batch_size: int) -> None:
        self.partition: Final = partition
        # Reduced when the leader rejects a batch as too large.
        self.batch_size = batch_size
        self.waiting: deque[PendingBatch] = deque()
        self.in_flight: list[PendingBatch] = []
        self.next_sequence = 0
        self.records_sent = 0
        # The position of the newest acknowledged batch. An unfinished batch with a lower position has been overtaken.
        self.acked_position = 0
        # The producer id of the last batch that the leader acknowledged.
        self.known_producer_id: int = NO_PRODUCER_ID

    def first_sequence(self) -> int:
        """Return the oldest unresolved sequence number, or -1 if there is none."""
        numbered = [one for one in self.in_flight if one.base_sequence != NO_SEQUENCE]
        for batch in self.waiting:
            if batch.base_sequence != NO_SEQUENCE:
                numbered.append(batch)
            if batch.base_sequence != NO_SEQUENCE or not batch.attempts:
                # The remaining batches have later sequence numbers, or none.
                break
        if not numbered:
            return NO_SEQUENCE
        # Sequence numbers wrap around.
        greatest = self.next_sequence
        return max(numbered, key=lambda one: (greatest - one.base_sequence) % SEQUENCES).base_sequence


@final
class BatchIntake:
    """`bytes_held` counts against `buffer.memory`. The accumulator subtracts the size of each finished batch."""

    __slots__ = ("_batch_size", "bytes_held", "is_transactional", "queues")

    def __init__(self, batch_size: int) -> None:
        self._batch_size = batch_size
        self.queues: dict[TopicPartition, PartitionQueue] = {}
        self.bytes_held = 0
        # Whether new batches belong to a transaction.
        self.is_transactional = False

    def queue_of(self, partition: TopicPartition) -> PartitionQueue:
        """Return the queue of a partition, creating it on first use."""
        queue = self.queues.get(partition)
        if queue is None:
            queue = self.queues[partition] = PartitionQueue(partition, self._batch_size)
        return queue

    def append(
        self,
        queue: PartitionQueue,
        now_ms: Callable[[], int],
        timestamp_ms: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[Header],
        size: int,
    ) -> tuple[PendingBatch, int]:
        """Append a record of at most `size` bytes, and return its batch and its index in the batch.

        Raises:
            Misuse: a header or the timestamp cannot be encoded.
        """
        if queue.waiting:
            batch = queue.waiting[-1]
            before = batch.size
            if batch.attempts == 0 and before + size <= queue.batch_size:
                try:
                    index = batch.append(key, value, timestamp_ms, headers)
                except BaseException:
                    batch.discard_partial_record()
                    self.bytes_held += batch.size - before
                    raise
                self.bytes_held += batch.size - before
                return batch, index
        batch = PendingBatch(queue.partition, now_ms())
        batch.is_transactional = self.is_transactional
        # Append first, so that a record that cannot be encoded leaves no empty batch in the queue.
        index = batch.append(key, value, timestamp_ms, headers)
        self.bytes_held += batch.size
        queue.waiting.append(batch)
        return batch, index

    def append_lines(
        self, queue: PartitionQueue, batch: PendingBatch, lines: LineBlock, timestamp_ms: int, size_max: int, record_size_max: int
    ) -> int:
        """Append as many lines as fit to a waiting batch that is not empty, and return their number."""
        before = batch.size
        count = batch.append_lines(lines, timestamp_ms, min(size_max, queue.batch_size), record_size_max)
        self.bytes_held += batch.size - before
        return count
