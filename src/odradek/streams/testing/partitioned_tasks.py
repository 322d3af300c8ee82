"""The tasks of a test driver with several partitions. They exchange watermarks as the runtime's tasks do, but without a broker."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping
from typing import Any, final

from odradek.client import TopicPartition
from odradek.streams.assignment.partitions import lay_out_tasks
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.errors import StreamsError
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.records import RawRecord
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.settings import IDLE_PARTITION_MS, IDLE_TIMEOUT_MS, TIME_RULE, StreamsSettings
from odradek.streams.topology.topology import Topology
from odradek.streams.watermarks.group_progress import summarize
from odradek.streams.watermarks.plan import WatermarkPlan
from odradek.streams.watermarks.task_progress import TaskProgress


@final
class PartitionedTasks:
    """`commit` flushes a task and passes its output to `add`."""

    def __init__(
        self, topology: Topology, given: Mapping[str, Any], environment: TaskEnvironment, count: int, commit: Callable[[Task], None]
    ) -> None:
        if count < 1:
            raise StreamsError(f"partitions must be at least 1, not {count}")
        used = {one.name: given.get(one.name) for one in (TIME_RULE, IDLE_TIMEOUT_MS)}
        idle = {} if environment.follows_java else {IDLE_PARTITION_MS.name: 0}
        self._settings = StreamsSettings(topology.application_id, used | idle)
        parts = subtopology_topics(topology, self._settings)
        if any(part.source_patterns for part in parts):
            raise StreamsError("a test with partitions= or window.idle.timeout.ms needs sources that name their topics, not patterns")
        self._inputs = lay_out_tasks(parts, {topic: count for part in parts for topic in part.source_topics}).inputs
        self._owners = {partition: task_id for task_id, partitions in self._inputs.items() for partition in partitions}
        self._counts = Counter(partition.topic for partition in self._owners)
        environment.partition_count = lambda topic: self._counts.get(topic, count)
        self._plan, self._commit, self._now_ms = WatermarkPlan(topology), commit, environment.now_ms
        self.tasks = {one: Task(topology, self._plan.parts[one.subtopology], one.partition, environment) for one in self._inputs}
        self._positions = dict.fromkeys(self._owners, 0)
        self._progress: dict[TaskId, TaskProgress] = {}
        self._waiting: deque[RawRecord] = deque()

    def start_watermarks(self) -> None:
        """The tasks must be started."""
        for task_id, task in self.tasks.items():
            if not self._settings.follows_java:
                self._progress[task_id] = TaskProgress(task, self._plan, self._inputs[task_id], self._settings)
                self._advance(task_id)

    def add(self, record: RawRecord) -> None:
        if record.topic in self._counts:
            self._waiting.append(record)

    def process_all(self) -> None:
        while self._waiting:
            record = self._waiting.popleft()
            partition = TopicPartition(record.topic, record.partition)
            self._positions[partition] = record.offset + 1
            task = self.tasks[self._owners[partition]]
            task.process(record.topic, [record])
            self._commit(task)

    def settle(self) -> None:
        """Treat all input partitions as idle, and exchange watermarks until nothing changes."""
        previous = None
        while (commits := {one: self._committed(one) for one in self._owners}) != previous:
            previous, group = commits, summarize(self._plan, self._inputs, commits)
            for task_id, progress in self._progress.items():
                progress.confirm(progress.propose(group, self._positions, self._now_ms()), self._positions)
                self._advance(task_id)
                self.process_all()

    def _committed(self, partition: TopicPartition) -> tuple[int, dict[str, int]]:
        task = self.tasks[self._owners[partition]]
        return task.partition_times.get(partition.topic, -1), dict(task.context.offset_metadata)

    def _advance(self, task_id: TaskId) -> None:
        self._progress[task_id].advance(self._positions, self._counts)
        self._commit(self.tasks[task_id])
        self._progress[task_id].on_flushed()
