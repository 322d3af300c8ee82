"""The records that a task has received and not processed, and the order in which it takes them (`PartitionGroup.java`)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, final

from odradek.client import ConsumerRecord, TopicPartition

_NEVER_IDLE: Final = -1
_RECORD_TIMESTAMP: Final[Callable[[ConsumerRecord], int]] = attrgetter("timestamp_ms")


def by_partition(records: list[ConsumerRecord]) -> Iterator[tuple[TopicPartition, list[ConsumerRecord]]]:
    """Split the result of `Consumer.get_many`, in which the records of a partition are adjacent, without visiting each record."""
    start = 0
    while start < len(records):
        partition = TopicPartition(records[start].topic, records[start].partition)
        end = _run_end(records, start, partition)
        yield partition, records[start:end]
        start = end


def _run_end(records: list[ConsumerRecord], start: int, partition: TopicPartition) -> int:
    return bisect_left(records, True, start, key=lambda record: (record.topic, record.partition) != partition)


@final
class _Queue:
    """The records from `head` on are waiting. `timestamps` is parallel to `records`, and empty if the task has only this input."""

    __slots__ = ("empty_since_ms", "head", "partition", "records", "timestamp_of", "timestamps")

    def __init__(self, partition: TopicPartition, timestamp_of: Callable[[ConsumerRecord], int]) -> None:
        self.partition = partition
        self.timestamp_of = timestamp_of
        self.records: Sequence[ConsumerRecord] = []
        self.timestamps: list[int] = []
        self.head = 0
        self.empty_since_ms: int | None = None


@final
class InputQueues:
    """The next record is the one with the smallest timestamp among the first records of the partitions. Preloaded partitions go first."""

    def __init__(
        self,
        partitions: Collection[TopicPartition],
        extractors: Mapping[TopicPartition, Callable[[ConsumerRecord], int]],
        idle_ms_max: int,
        preloaded: Collection[TopicPartition] = (),
    ) -> None:
        """Partitions without an extractor are ordered by the records' timestamps. `idle_ms_max` is `max.task.idle.ms`."""
        self._queues = {one: _Queue(one, extractors.get(one, _RECORD_TIMESTAMP)) for one in sorted(partitions)}
        self._idle_ms_max = idle_ms_max
        self.count = 0
        self._preloaded = [self._queues[one] for one in sorted(preloaded)]
        # While this is set, only preloaded partitions are processed.
        self.is_loading = False

    def add(self, partition: TopicPartition, records: Sequence[ConsumerRecord]) -> None:
        """Append the next records of a partition. An empty queue keeps the sequence itself."""
        queue = self._queues[partition]
        queue.records = [*queue.records[queue.head :], *records] if queue.records else records
        del queue.timestamps[: queue.head]
        queue.head, queue.empty_since_ms = 0, None
        if len(self._queues) > 1:
            queue.timestamps += map(queue.timestamp_of, records)
        self.count += len(records)

    def put_back(self, records: list[ConsumerRecord]) -> None:
        """Return the unprocessed end of the latest run. The iterator from `take` must not be used afterwards."""
        if records:
            queue = self._queues[TopicPartition(records[0].topic, records[0].partition)]
            if queue.records:
                queue.head -= len(records)
                self.count += len(records)
            else:
                self.add(queue.partition, records)

    def size(self, partition: TopicPartition) -> int:
        """The number of waiting records."""
        queue = self._queues[partition]
        return len(queue.records) - queue.head

    def first_offset(self, partition: TopicPartition) -> int | None:
        """The offset of the first waiting record."""
        queue = self._queues[partition]
        return queue.records[queue.head].offset if queue.head < len(queue.records) else None

    def first_timestamp(self, partition: TopicPartition) -> int | None:
        """The timestamp of the first waiting record, in a task with several inputs."""
        queue = self._queues[partition]
        return _head_timestamp(queue) if queue.timestamps else None

    def take(
        self, count_max: int, lag_of: Callable[[TopicPartition], int | None], now_ms: int, is_blocked: Callable[[str], bool] | None = None
    ) -> Iterator[tuple[str, Sequence[ConsumerRecord]]]:
        """Remove and yield runs of records of one topic, until `count_max` is reached or an empty partition has to be waited for.

        This also stops if `is_blocked` returns True for the topic of the next record.
        """
        while count_max > 0 and self.count:
            ready = [queue for queue in self._queues.values() if queue.head < len(queue.records)]
            if self._preloaded and (first := [queue for queue in self._preloaded if queue.records]):
                ready = first
            elif len(ready) < len(self._queues) and self._has_to_wait(lag_of, now_ms):
                return
            if is_blocked is not None and is_blocked((ready[0] if len(ready) == 1 else min(ready, key=_head_timestamp)).partition.topic):
                return
            if len(ready) == 1:
                topic, run = self._cut(ready[0], min(ready[0].head + count_max, len(ready[0].records)))
                count_max -= len(run)
                yield topic, run
            else:
                for topic, run in self._merged(ready, count_max):
                    count_max -= len(run)
                    yield topic, run
                    if is_blocked is not None:
                        break

    def _merged(self, ready: list[_Queue], count_max: int) -> Iterator[tuple[str, Sequence[ConsumerRecord]]]:
        """Yield runs in timestamp order until one of the queues is empty."""
        while count_max > 0:
            ready.sort(key=_head_timestamp)
            queue, bound = ready[0], _head_timestamp(ready[1])
            timestamps, end, limit = queue.timestamps, queue.head + 1, min(queue.head + count_max, len(queue.records))
            while end < limit and timestamps[end] <= bound:
                end += 1
            count_max -= end - queue.head
            yield self._cut(queue, end)
            if not queue.records:
                return

    def _cut(self, queue: _Queue, end: int) -> tuple[str, Sequence[ConsumerRecord]]:
        run = queue.records[queue.head : end]
        queue.head = end
        self.count -= len(run)
        if end == len(queue.records):
            queue.records, queue.timestamps, queue.head = [], [], 0
        return queue.partition.topic, run

    def _has_to_wait(self, lag_of: Callable[[TopicPartition], int | None], now_ms: int) -> bool:
        """An empty partition may be about to deliver an earlier record: wait while it lags, and then for `max.task.idle.ms` (KIP-695)."""
        if self._preloaded and (self.is_loading or any(lag_of(queue.partition) != 0 for queue in self._preloaded)):
            return True
        if self._idle_ms_max == _NEVER_IDLE:
            return False
        has_to_wait = False
        for queue in self._queues.values():
            if queue.records:
                continue
            if lag_of(queue.partition) != 0:
                queue.empty_since_ms = None
                has_to_wait = True
            else:
                queue.empty_since_ms = now_ms if queue.empty_since_ms is None else queue.empty_since_ms
                has_to_wait |= now_ms < queue.empty_since_ms + self._idle_ms_max
        return has_to_wait


def _head_timestamp(queue: _Queue) -> int:
    return queue.timestamps[queue.head]
