"""Where the records of a producer go in: the last batch of their partition, or a new one.

It runs for each record, so mypyc compiles it; what becomes of the batches is decided batch by batch in `accumulator`.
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
    """The batches of one partition that are not done: those that wait, in order, and those that are on their way."""

    __slots__ = ("batch_size", "in_flight", "known_producer_id", "next_sequence", "partition", "records_sent", "waiting")

    def __init__(self, partition: TopicPartition, batch_size: int) -> None:
        self.partition: Final = partition
        # A leader may have refused larger ones.
        self.batch_size = batch_size
        self.waiting: deque[PendingBatch] = deque()
        self.in_flight: list[PendingBatch] = []
        self.next_sequence = 0
        self.records_sent = 0
        # As whom the producer has written to the partition.
        self.known_producer_id: int = NO_PRODUCER_ID

    def first_sequence(self) -> int:
        """The lowest sequence number that is not settled; -1 where none is."""
        numbered = [one for one in self.in_flight if one.base_sequence != NO_SEQUENCE]
        for batch in self.waiting:
            if batch.base_sequence != NO_SEQUENCE:
                numbered.append(batch)
            if batch.base_sequence != NO_SEQUENCE or not batch.attempts:
                # The others are behind it, or have never had a number.
                break
        if not numbered:
            return NO_SEQUENCE
        # Numbers begin anew after the greatest.
        greatest = self.next_sequence
        return max(numbered, key=lambda one: (greatest - one.base_sequence) % SEQUENCES).base_sequence


@final
class BatchIntake:
    """`bytes_held` is what counts for `buffer.memory`: whoever is done with a batch takes its size off."""

    __slots__ = ("_batch_size", "bytes_held", "is_transactional", "queues")

    def __init__(self, batch_size: int) -> None:
        self._batch_size = batch_size
        self.queues: dict[TopicPartition, PartitionQueue] = {}
        self.bytes_held = 0
        # Whether new batches belong to a transaction.
        self.is_transactional = False

    def queue_of(self, partition: TopicPartition) -> PartitionQueue:
        """The queue of a partition, which is made when it is first asked for."""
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
        """Put in a record that takes `size` bytes at most; its batch, and its number in that.

        Raises:
            Misuse: a header or a timestamp cannot be written.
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
        # What cannot be written leaves no empty batch behind.
        index = batch.append(key, value, timestamp_ms, headers)
        self.bytes_held += batch.size
        queue.waiting.append(batch)
        return batch, index

    def append_lines(
        self, queue: PartitionQueue, batch: PendingBatch, lines: LineBlock, timestamp_ms: int, size_max: int, record_size_max: int
    ) -> int:
        """Add to a batch that waits, and has a record, the next lines that it has room for; how many."""
        before = batch.size
        count = batch.append_lines(lines, timestamp_ms, min(size_max, queue.batch_size), record_size_max)
        self.bytes_held += batch.size - before
        return count
