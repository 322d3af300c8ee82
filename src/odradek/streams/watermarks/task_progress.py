"""Decides how far each input partition of a running task has progressed, and whether the task is too far ahead of the others.

A round has three steps: `propose` derives times from the group's commits, the caller then looks up end offsets, and `confirm` ties each
time to its offset. `advance` applies the times whose offsets the task has reached.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, final

from odradek.client import TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.processors.task import Task
from odradek.streams.settings import IDLE_PARTITION_MS, IDLE_TIMEOUT_MS, MAX_LEAD_RECORDS, StreamsSettings
from odradek.streams.watermarks.group_progress import BACKLOG_KEY, GroupProgress
from odradek.streams.watermarks.plan import WatermarkPlan
from odradek.streams.watermarks.propagation import NO_INPUT, NOT_STARTED, UNTRACKED, Propagation, lowest

# Beyond this many waiting watermarks, every second one is forgotten, which only delays the closing of windows.
_WAITING_MAX: Final = 1_024
# A lag of more than this fraction of `watermark.max.lead.records` is a backlog. The lead is measured in steps of the same size.
_LEAD_STEPS: Final = 20


@dataclass(slots=True)
class _Repartitioned:
    source: str
    watermark: int = NOT_STARTED
    # Pairs of an offset and the watermark that takes effect there.
    waiting: deque[tuple[int, int]] = field(default_factory=deque)


@dataclass(slots=True)
class _Pause:
    """A period in which an input partition has stayed at one position."""

    position: int
    since_ms: int
    adopted_time: int = NOT_STARTED
    # Pairs of a wall-clock time and the time that other partitions had reached by then.
    observed: deque[tuple[int, int]] = field(default_factory=deque)


@final
class TaskProgress:
    """A position is the offset of the next record that the task will process."""

    def __init__(self, task: Task, plan: WatermarkPlan, partitions: Collection[TopicPartition], settings: StreamsSettings) -> None:
        """The task must be started."""
        self.backlog_time = NOT_STARTED
        self._task, self._plan, self._propagation = task, plan, Propagation(task, plan)
        self._idle_ms, self._timeout_ms, self._lead_max = settings[IDLE_PARTITION_MS], settings[IDLE_TIMEOUT_MS], settings[MAX_LEAD_RECORDS]
        if plan.only_realigns and IDLE_PARTITION_MS.name not in settings.given:
            self._idle_ms = 0
        nodes = {one: task.sub_topology.source_for(one.topic, task.topology) for one in sorted(partitions)}
        sources = {one: node.name for one, node in nodes.items() if node is not None and node.name in plan.needed}
        self._repartitioned = {one: _Repartitioned(name) for one, name in sources.items() if name in plan.writers}
        self._inputs = {one: name for one, name in sources.items() if name not in plan.writers}
        self._paced = [one for one, name in self._inputs.items() if name in plan.remote_peers and not task.is_preloaded(one.topic)]
        self._peer_parts = {plan.part_of[peer] for one in self._paced for peer in plan.remote_peers[self._inputs[one]]}
        self._pauses: dict[TopicPartition, _Pause] = {}
        self._group = GroupProgress()
        # Pairs of the task's time and its record count at that time.
        self._history: deque[tuple[int, int]] = deque(maxlen=2 * _LEAD_STEPS)
        self._committed: dict[str, int] = {}

    def _time(self, partition: TopicPartition) -> int:
        return min(self._task.partition_times.get(partition.topic, NOT_STARTED), NO_INPUT - 1)

    def propose(self, group: GroupProgress, positions: Mapping[TopicPartition, int], now_ms: int) -> dict[TopicPartition, int]:
        """Return the new times of partitions, each valid at the partition's current end."""
        self._group, proposed = group, {}
        for partition, state in self._repartitioned.items():
            watermark = group.watermarks.get(state.source, NOT_STARTED)
            if watermark != (state.waiting[-1][1] if state.waiting else state.watermark):
                proposed[partition] = watermark
        for partition in (one for one in self._inputs if one in positions):
            pause = self._pauses.get(partition)
            if pause is None or pause.position != positions[partition]:
                pause = self._pauses[partition] = _Pause(positions[partition], now_ms)
            if (time := self._time_if_idle(self._inputs[partition], pause, now_ms)) > max(pause.adopted_time, self._time(partition)):
                proposed[partition] = time
        return proposed

    def _time_if_idle(self, source: str, pause: _Pause, now_ms: int) -> int:
        local = (self._time(one) for one, name in self._inputs.items() if name in self._plan.local_peers.get(source, ()))
        remote = (self._group.source_times.get(name, NOT_STARTED) for name in self._plan.remote_peers.get(source, ()))
        observed, highest = pause.observed, min(max([*local, *remote]), NO_INPUT - 1)
        if not observed or (highest > observed[-1][1] and len(observed) < _WAITING_MAX):
            observed.append((now_ms, highest))
        while len(observed) > 1 and observed[1][0] + self._idle_ms <= now_ms:
            observed.popleft()
        time = observed[0][1] if observed[0][0] + self._idle_ms <= now_ms else NOT_STARTED
        return max(time, now_ms - self._timeout_ms) if 0 <= self._timeout_ms <= now_ms - pause.since_ms else time

    def confirm(self, proposed: Mapping[TopicPartition, int], end_offsets: Mapping[TopicPartition, int]) -> None:
        """The end offsets must have been requested after `propose`. A partition without one is proposed again in the next round."""
        for partition in (one for one in proposed if one in end_offsets):
            if (state := self._repartitioned.get(partition)) is not None:
                if len(state.waiting) >= _WAITING_MAX:
                    state.waiting = deque(list(state.waiting)[::2])
                state.waiting.append((end_offsets[partition], proposed[partition]))
            elif self._pauses[partition].position >= end_offsets[partition]:
                self._pauses[partition].adopted_time = proposed[partition]

    def advance(self, positions: Mapping[TopicPartition, int], partition_counts: Mapping[str, int], *, is_mixed: bool = False) -> None:
        """Advance the operators' times, which can emit results. In a mixed group, some writers publish no watermarks."""
        sources = {node.name: NO_INPUT for node in self._task.sub_topology.nodes if not node.parents}
        for partition, state in self._repartitioned.items():
            while state.waiting and state.waiting[0][0] <= positions.get(partition, -1):
                state.watermark = state.waiting.popleft()[1]
            sources[state.source] = UNTRACKED if is_mixed else state.watermark
        for partition, name in self._inputs.items():
            pause = self._pauses.get(partition)
            adopted = pause.adopted_time if pause is not None and pause.position == positions.get(partition) else NOT_STARTED
            sources[name] = lowest([sources[name], max(self._time(partition), adopted)])
        idle_time = NOT_STARTED if self._timeout_ms < 0 else self._task.context.now_ms() - self._timeout_ms
        self._propagation.advance(sources, self._group.seen, idle_time, partition_counts)

    # Pacing

    def note_lag(self, lags: Mapping[TopicPartition, int]) -> None:
        """Update `backlog_time`. A partition whose lag is unknown may have a backlog."""
        has_backlog = any(lags.get(one, NO_INPUT) > self._lead_max // _LEAD_STEPS for one in self._paced)
        self.backlog_time = max(map(self._time, self._paced)) if has_backlog else NO_INPUT

    def is_ahead(self, records_processed: int, backlog_times: Mapping[TaskId, int]) -> bool:
        """Whether the task should pause until the slowest related task has advanced."""
        if not self._paced:
            return False
        history, time = self._history, max(map(self._time, self._paced))
        if not history or records_processed - history[-1][1] > self._lead_max // _LEAD_STEPS:
            history.append((time, records_processed))
        slowest = min((each for task, each in backlog_times.items() if task.subtopology in self._peer_parts), default=NO_INPUT)
        return any(then > slowest and records_processed - count >= self._lead_max for then, count in history)

    # Commits

    def _published(self) -> dict[str, int]:
        return self._propagation.published | ({BACKLOG_KEY: self.backlog_time} if self._paced else {})

    def _news(self) -> dict[str, int]:
        return self._published() | {str(one): self._time(one) for one in self._paced}

    @property
    def has_news(self) -> bool:
        """Whether a commit would let time advance, in this task or in others."""
        return self._news() != self._committed or self._propagation.needs_flush

    def on_flushed(self) -> None:
        """Add the watermarks to the offset metadata. The task has no cached update and no pending call."""
        self._propagation.release_stores(is_flushed=True)
        self._task.context.offset_metadata.update(self._published())

    def on_committed(self) -> None:
        self._committed = self._news()
