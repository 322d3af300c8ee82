"""The steps that the commits of both guarantees, and shared commits, have in common."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import final

from odradek.base.identifiers import Uuid
from odradek.client import OffsetAndMetadata, TopicPartition
from odradek.streams.runtime.checks.history_guard import HistoryGuard
from odradek.streams.runtime.commits.failures import FailureTimer
from odradek.streams.runtime.commits.schedule import CommitSchedule
from odradek.streams.runtime.positions.position_topic import PositionTopic
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.runtime.task_output import TaskOutput
from odradek.streams.runtime.task_set import TaskSet

type Offsets = dict[TopicPartition, OffsetAndMetadata]


@final
class CommitSteps:
    """The methods are in the order in which a commit calls them. Every task commits `offset_values` with its offsets."""

    def __init__(
        self,
        *,
        tasks: TaskSet,
        output: TaskOutput,
        writer: RecordWriter,
        history: HistoryGuard,
        positions: PositionTopic,
        offset_values: Mapping[str, int],
        schedule: CommitSchedule,
        failures: FailureTimer,
        counters: WorkerCounters,
    ) -> None:
        # The number of a commit that Kafka may have completed, although the stores do not show it yet.
        self.open_commit: int | None = None
        self._tasks = tasks
        self._output = output
        self._writer = writer
        self._history = history
        self._positions = positions
        self._offset_values = offset_values
        self._schedule = schedule
        self._failures = failures
        self._counters = counters

    async def send_output(self, tasks: list[RunningTask]) -> None:
        await self._output.send_all(tasks)

    async def flush_output(self, tasks: list[RunningTask]) -> Offsets:
        """Wait until the output is written, and return the offsets that have changed."""
        written = await self._writer.flush() if self._writer.has_written else {}
        self._history.check_written(written)
        for task in self._tasks.running.values():
            task.on_flushed(written)
            task.core.context.offset_metadata.update(self._offset_values)
        self._tasks.count_skipped()
        self.open_commit = self._counters.commits
        positions = self._tasks.input.offsets_to_commit() if tasks else {}
        return {partition: offset for task in tasks for partition, offset in task.changed_offsets(positions).items()}

    async def send_positions(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        await self._writer.send_positions(self._positions.records(offsets))

    def topic_ids(self, partitions: Collection[TopicPartition]) -> dict[str, Uuid]:
        """The ids of the topics that the tasks have read."""
        return self._positions.topic_ids_of(partitions)

    def on_committed(self, *, is_shared: bool = False) -> None:
        """Kafka has accepted the commit."""
        self._writer.has_written = False
        self._failures.on_committed()
        self._schedule.on_committed(is_shared=is_shared)
        self._counters.commits += 1

    def close_commit(self) -> None:
        """The stores show the commit, or it has failed."""
        self.open_commit = None


def committed_offsets(tasks: Collection[RunningTask]) -> Offsets:
    return {partition: offset for task in tasks for partition, offset in task.committed.items()}
