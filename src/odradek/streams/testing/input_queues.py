"""The records that wait for the test driver's task."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable

from odradek.streams.records import RawRecord


class InputQueues:
    """One queue per topic. The next record is the queue head with the smallest timestamp.

    The heap breaks ties like Java's PriorityQueue, so that a topology produces its results in the same order in both test drivers.
    """

    def __init__(self, topics: Iterable[str], timestamp_of: Callable[[RawRecord], int], idle_ms: int) -> None:
        self._queues: dict[str, deque[RawRecord]] = {topic: deque() for topic in topics}
        self._timestamp_of, self._idle_ms = timestamp_of, idle_ms
        self._heap: list[tuple[int, str]] = []
        self._idle_deadlines: dict[str, int] = {}

    def add(self, record: RawRecord) -> None:
        queue = self._queues.setdefault(record.topic, deque())
        queue.append(record)
        self._idle_deadlines.pop(record.topic, None)
        if len(queue) == 1:
            self._push(record)

    def take(self, now_ms: int) -> RawRecord | None:
        """Return the next record, or None if there is none or `max.task.idle.ms` requires waiting for an empty topic."""
        if not self._heap:
            return None
        if self._idle_ms > 0:
            empty = [topic for topic, queue in self._queues.items() if not queue]
            if now_ms < max((self._idle_deadlines.setdefault(topic, now_ms + self._idle_ms) for topic in empty), default=now_ms):
                return None
        queue = self._queues[self._pop()]
        record = queue.popleft()
        if queue:
            self._push(queue[0])
        return record

    def _push(self, head: RawRecord) -> None:
        heap, entry = self._heap, (self._timestamp_of(head), head.topic)
        position = len(heap)
        heap.append(entry)
        while position > 0 and entry[0] < heap[parent := (position - 1) // 2][0]:
            heap[position], position = heap[parent], parent
        heap[position] = entry

    def _pop(self) -> str:
        heap = self._heap
        topic, entry, position = heap[0][1], heap.pop(), 0
        while (child := 2 * position + 1) < len(heap):
            if child + 1 < len(heap) and heap[child + 1][0] < heap[child][0]:
                child += 1
            if entry[0] <= heap[child][0]:
                break
            heap[position], position = heap[child], child
        if heap:
            heap[position] = entry
        return topic
