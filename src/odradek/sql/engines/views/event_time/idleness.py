"""Decides when a partition adopts a time that its own records have not reached. The decisions follow from committed offsets.

A partition is *idle* if the view has read all of it, and nothing was appended for a while after the stream had reached some time. It then
adopts that time, if it was *current*: near the wall clock. After a longer wait, it adopts any time of the view's streams. A time that runs
faster than the wall clock means that old data is being loaded, perhaps one partition after the other. That starts the longer wait again.

A final view's topic has one partition. Once the view has read all of it, it adopts the time that the final view has committed.

A partition that is added to a topic starts at the time at which partition 0 has announced it, because the view waits for it from then on.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from types import MappingProxyType
from typing import Final, NamedTuple, final

from odradek.client import TopicPartition
from odradek.sql.engines.views.event_time.lateness import NO_TIME, supported_ms
from odradek.sql.engines.views.plan import ReadStep

IDLE_STREAM_MS: Final = 60_000
# By this much, a stream's time can differ from the wall clock and still be current, or gain on it and still be live.
CLOCK_TOLERANCE_MS: Final = 60_000
# In the offset metadata of a final view: no further row precedes this time.
FINAL_TIME: Final = "view:final time"


@dataclass
class TimeControl:
    """What a server gives the readers of one view. They use it in any thread. Without a server, no partition is idle."""

    partition_counts: dict[str, int] = field(default_factory=dict)
    # By step number and partition.
    adopted_ms: dict[tuple[int, int], int] = field(default_factory=dict)


class TimeNames(NamedTuple):
    """The names of one reader's values in its offset metadata. Only partition 0 has the last two."""

    first: str
    newest: str
    jump: str
    adopted: str
    partition_count: str
    growth: str

    @staticmethod
    def of(step: ReadStep) -> TimeNames:
        return TimeNames(*(f"view:time {step.number} {name}" for name in ("first", "newest", "jump", "adopted", "partitions", "growth")))

    def partition_ms(self, values: Mapping[str, int]) -> int:
        """The time of a partition: that of its records, or the adopted one if that is later."""
        return max(values.get(self.newest, NO_TIME), values.get(self.adopted, NO_TIME))


class Committed(NamedTuple):
    offset: int = 0
    values: Mapping[str, int] = {}


class _StreamTime(NamedTuple):
    time_ms: int
    is_current: bool


class _Observation(NamedTuple):
    time_ms: int
    ends: Mapping[TopicPartition, int | None]
    # By step number.
    stream_times: Mapping[int, _StreamTime]


@final
class IdleWatch:
    def __init__(self, steps: Sequence[ReadStep], control: TimeControl, idle_ms: int) -> None:
        self._steps, self._control = steps, control
        self._idle_ms, self._idle_stream_ms = idle_ms, max(idle_ms, IDLE_STREAM_MS)
        self._history: deque[_Observation] = deque()
        # The end offsets at the first observation, of the partitions in which the view has not reached them.
        self._backlog: dict[TopicPartition, int] = {}
        # By step number: how far the stream's time was ahead of `now_ms` when it last ran faster than that, or first had a pace.
        self._leads_ms: dict[int, int] = {}
        self._loading_until_ms = NO_TIME

    @property
    def is_settled(self) -> bool:
        """Whether nothing has happened for as long as the longest wait."""
        first, last = self._history[0], self._history[-1]
        return first[1:] == last[1:] and last.time_ms - first.time_ms >= self._idle_stream_ms

    def observe(
        self,
        now_ms: int,
        committed: Mapping[TopicPartition, Committed],
        ends: Mapping[TopicPartition, int | None],
        *,
        wall_clock_ms: int,
        final_times_ms: Mapping[str, int] = MappingProxyType({}),
    ) -> None:
        """`now_ms` is monotonic. `final_times_ms` has the `FINAL_TIME` of the views that this one reads, by topic.

        `ends` has the log end offset of each partition, or None if it has no leader. It must have been read after the other arguments.
        """
        readers = {
            step: {partition: committed.get(partition, Committed()) for partition in ends if partition.topic == step.source.topic}
            for step in self._steps
        }
        if not self._history:
            self._backlog = {partition: end for partition, end in ends.items() if end}
        stream_times = {}
        for step in (step for step in self._steps if step.source.definition.view is None):
            stream_times[step.number] = _stream_time(step, readers[step], wall_clock_ms)
            self._note_pace(step, readers[step], stream_times[step.number].time_ms, now_ms)
        self._backlog = {partition: end for partition, end in self._backlog.items() if committed.get(partition, Committed()).offset < end}
        self._history.append(_Observation(now_ms, ends, stream_times))
        while len(self._history) > 1 and self._history[1].time_ms <= now_ms - self._idle_stream_ms:
            self._history.popleft()
        for step, partitions in readers.items():
            if partitions:
                self._control.partition_counts[step.source.topic] = len(partitions)
            names, first = TimeNames.of(step), committed.get(TopicPartition(step.source.topic, 0), Committed()).values
            for partition, reader in partitions.items():
                end = ends[partition]
                if partition.partition >= step.source.partition_count and names.adopted not in reader.values:
                    if partition.partition < first.get(names.partition_count, 0):
                        self._grant(step, partition, first[names.growth])
                elif end is None or reader.offset < end:
                    continue
                elif step.source.definition.view is not None:
                    if partition.topic in final_times_ms:
                        self._grant(step, partition, final_times_ms[partition.topic] + lateness_ms(step))
                elif now_ms >= self._loading_until_ms:
                    self._grant_if_idle(step, partition, end, now_ms)

    def _note_pace(self, step: ReadStep, readers: Mapping[TopicPartition, Committed], time_ms: int, now_ms: int) -> None:
        """The view's own backlog does not show the pace of the producers."""
        if time_ms == NO_TIME:
            return
        lead_ms, name = time_ms - now_ms, TimeNames.of(step).first
        if not self._backlog.keys().isdisjoint(readers):
            self._leads_ms[step.number] = lead_ms
        elif step.number not in self._leads_ms:
            self._leads_ms[step.number] = min(reader.values.get(name, time_ms) for reader in readers.values()) - now_ms
        if lead_ms > self._leads_ms[step.number] + CLOCK_TOLERANCE_MS:
            self._leads_ms[step.number], self._loading_until_ms = lead_ms, now_ms + self._idle_stream_ms

    def _grant_if_idle(self, step: ReadStep, partition: TopicPartition, end: int, now_ms: int) -> None:
        recent, older = self._observed_before(now_ms - self._idle_ms), self._observed_before(now_ms - self._idle_stream_ms)
        if recent is not None and recent.ends.get(partition) == end and recent.stream_times[step.number].is_current:
            self._grant(step, partition, recent.stream_times[step.number].time_ms)
        if older is not None and older.ends.get(partition) == end:
            self._grant(step, partition, max(stream.time_ms for stream in older.stream_times.values()))

    def _observed_before(self, time_ms: int) -> _Observation | None:
        return next((observation for observation in reversed(self._history) if observation.time_ms <= time_ms), None)

    def _grant(self, step: ReadStep, partition: TopicPartition, time_ms: int) -> None:
        adopted_ms, reader = self._control.adopted_ms, (step.number, partition.partition)
        adopted_ms[reader] = max(time_ms, adopted_ms.get(reader, NO_TIME))


def lateness_ms(step: ReadStep) -> int:
    watermark = step.source.definition.watermark
    assert watermark is not None, "the step has a time"
    return watermark.lateness_ms


def _stream_time(step: ReadStep, readers: Mapping[TopicPartition, Committed], wall_clock_ms: int) -> _StreamTime:
    """A partition's jump counts if it is current, or as far as another partition supports it. A time in the future never counts."""
    names, step_lateness_ms = TimeNames.of(step), lateness_ms(step)
    current_from_ms = wall_clock_ms - step_lateness_ms - CLOCK_TOLERANCE_MS

    def times_ms(name: str) -> list[int]:
        found = (reader.values[name] for reader in readers.values() if name in reader.values)
        return [time_ms for time_ms in found if time_ms <= wall_clock_ms + CLOCK_TOLERANCE_MS]

    newest_ms, jumps_ms = max(times_ms(names.newest), default=NO_TIME), times_ms(names.jump)
    supported = [supported_ms(earlier, later, step_lateness_ms) for earlier, later in pairwise(sorted([newest_ms, *jumps_ms]))]
    current = [jump_ms for jump_ms in jumps_ms if jump_ms >= current_from_ms]
    time_ms = min(max([newest_ms, *supported, *current]), wall_clock_ms)
    return _StreamTime(time_ms, time_ms >= current_from_ms)


def adopted_times(steps: Sequence[ReadStep], committed: Mapping[TopicPartition, Mapping[str, int]]) -> dict[TopicPartition, int]:
    """The times that a view has given its idle partitions."""
    times_ms = {}
    for step in steps:
        name = TimeNames.of(step).adopted
        for partition, values in committed.items():
            if partition.topic == step.source.topic and name in values:
                times_ms[partition] = values[name]
    return times_ms


def awaits_idleness(
    steps: Sequence[ReadStep], committed: Mapping[TopicPartition, Mapping[str, int]], adopted_ms: Mapping[TopicPartition, int]
) -> bool:
    """Whether a view that has read all records is held back by a partition to which another view has given these times."""
    times_ms = [
        (partition, TimeNames.of(step).partition_ms(committed.get(partition, {})))
        for step in steps
        for partition in {*committed, *adopted_ms}
        if partition.topic == step.source.topic
    ]
    newest_ms = max((time_ms for _, time_ms in times_ms), default=NO_TIME)
    return any(time_ms < min(adopted_ms.get(partition, NO_TIME), newest_ms) for partition, time_ms in times_ms)
