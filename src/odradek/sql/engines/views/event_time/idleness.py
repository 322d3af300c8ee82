"""Decides when a partition adopts a time that its own records have not reached. The decisions follow from committed offsets.

A partition is *idle* if the view has read all of it, and nothing was appended for a while after the stream had reached some time. It then
adopts that time. After a longer wait, it also adopts that of the view's other streams.

A partition that is added to a topic starts at the time at which partition 0 has announced it, because the view waits for it from then on.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple, final

from odradek.client import TopicPartition
from odradek.sql.engines.views.event_time.lateness import JUMP_MS, NO_TIME
from odradek.sql.engines.views.plan import ReadStep

IDLE_STREAM_MS: Final = 60_000


@dataclass
class TimeControl:
    """What a server gives the readers of one view. They use it in any thread. Without a server, no partition is idle."""

    partition_counts: dict[str, int] = field(default_factory=dict)
    # By step number and partition.
    adopted_ms: dict[tuple[int, int], int] = field(default_factory=dict)


class TimeNames(NamedTuple):
    """The names of one reader's values in its offset metadata. Only partition 0 has the last two."""

    newest: str
    jump: str
    adopted: str
    partition_count: str
    growth: str

    @staticmethod
    def of(step: ReadStep) -> TimeNames:
        return TimeNames(*(f"view:time {step.number} {name}" for name in ("newest", "jump", "adopted", "partitions", "growth")))


class Committed(NamedTuple):
    offset: int = 0
    values: Mapping[str, int] = {}


class _Observation(NamedTuple):
    time_ms: int
    ends: Mapping[TopicPartition, int | None]
    # By step number.
    stream_times_ms: Mapping[int, int]


@final
class IdleWatch:
    def __init__(self, steps: Sequence[ReadStep], control: TimeControl, idle_ms: int) -> None:
        self._steps, self._control = steps, control
        self._idle_ms, self._idle_stream_ms = idle_ms, max(idle_ms, IDLE_STREAM_MS)
        self._history: deque[_Observation] = deque()

    @property
    def is_settled(self) -> bool:
        """Whether nothing has happened for as long as the longest wait."""
        first, last = self._history[0], self._history[-1]
        return first[1:] == last[1:] and last.time_ms - first.time_ms >= self._idle_stream_ms

    def observe(self, now_ms: int, committed: Mapping[TopicPartition, Committed], ends: Mapping[TopicPartition, int | None]) -> None:
        """`ends` has the log end offset of each partition, or None if it has no leader. It must have been read after `committed`."""
        readers = {
            step: {partition: committed.get(partition, Committed()) for partition in ends if partition.topic == step.source.topic}
            for step in self._steps
        }
        streams = [step for step in self._steps if step.source.definition.view is None]
        self._history.append(_Observation(now_ms, ends, {step.number: _stream_time_ms(step, readers[step]) for step in streams}))
        while len(self._history) > 1 and self._history[1].time_ms <= now_ms - self._idle_stream_ms:
            self._history.popleft()
        recent, older = self._observed_before(now_ms - self._idle_ms), self._observed_before(now_ms - self._idle_stream_ms)
        for step, partitions in readers.items():
            if partitions:
                self._control.partition_counts[step.source.topic] = len(partitions)
            names, first = TimeNames.of(step), committed.get(TopicPartition(step.source.topic, 0), Committed()).values
            for partition, reader in partitions.items():
                end = ends[partition]
                if partition.partition >= step.source.partition_count and names.adopted not in reader.values:
                    if partition.partition < first.get(names.partition_count, 0):
                        self._grant(step, partition, first[names.growth])
                elif end is not None and reader.offset >= end and step.source.definition.view is None:
                    if recent is not None and recent.ends.get(partition) == end:
                        self._grant(step, partition, recent.stream_times_ms[step.number])
                    if older is not None and older.ends.get(partition) == end:
                        self._grant(step, partition, max(older.stream_times_ms.values()))

    def _observed_before(self, time_ms: int) -> _Observation | None:
        return next((observation for observation in reversed(self._history) if observation.time_ms <= time_ms), None)

    def _grant(self, step: ReadStep, partition: TopicPartition, time_ms: int) -> None:
        adopted_ms, reader = self._control.adopted_ms, (step.number, partition.partition)
        adopted_ms[reader] = max(time_ms, adopted_ms.get(reader, NO_TIME))


def _stream_time_ms(step: ReadStep, readers: Mapping[TopicPartition, Committed]) -> int:
    """The only record of a partition is a jump. It counts if the time of another partition is near."""
    names = TimeNames.of(step)
    confirmed = [reader.values[names.newest] for reader in readers.values() if names.newest in reader.values]
    jumps = [reader.values[names.jump] for reader in readers.values() if names.jump in reader.values and names.newest not in reader.values]
    newest_ms = max(confirmed, default=NO_TIME)
    times_ms = sorted([newest_ms, *jumps])
    return max([newest_ms, *(later for earlier, later in pairwise(times_ms) if later <= earlier + JUMP_MS)])
