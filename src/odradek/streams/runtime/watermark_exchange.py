"""Reads the watermarks that the application's tasks have committed, and passes them to the tasks of one worker."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final, final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.streams.assignment.partitions import AssignmentError, TaskLayout
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.membership import Membership, TaskAssignment
from odradek.streams.runtime.idle_mode import IdleMode, until_shared_tick
from odradek.streams.runtime.internal_topics import InternalTopics
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.settings import WATERMARK_INTERVAL_MS
from odradek.streams.watermarks.group_progress import GroupProgress, summarize
from odradek.streams.watermarks.plan import WatermarkPlan

log = logging.getLogger("odradek.streams")

# A member of a streams group is not notified when other members receive new partitions.
_LAYOUT_AGE_S_MAX: Final = 30.0
# Advancing can flush caches, so a busy task does not do it after every batch.
_ADVANCE_INTERVAL_S: Final = 0.1
_IDLE_INTERVAL_S: Final = 3.0


@final
class WatermarkExchange:
    """`run` is a background task, and only takes notes. Operators run in `advance` and `prepare_turn`, which the worker calls."""

    def __init__(
        self, plan: WatermarkPlan, clients: Clients, admin: AdminClient, topics: InternalTopics, membership: Membership, tasks: TaskSet
    ) -> None:
        self._plan, self._clients, self._admin = plan, clients, admin
        self._topics, self._membership, self._tasks = topics, membership, tasks
        self._interval_s = clients.settings[WATERMARK_INTERVAL_MS] / 1_000
        self._clock = asyncio.get_running_loop().time
        self._layout: TaskLayout | None = None
        self._layout_for: TaskAssignment | None = None
        self._partition_counts: dict[str, int] = {}
        self._group = GroupProgress()
        self._is_mixed = False
        self._layout_due_s = self._advance_due_s = self._publish_due_s = 0.0

    async def look_up_layout(self) -> None:
        """Find all tasks of the application. The group reports topics that do not fit the topology."""
        assignment = self._tasks.assignment
        if self._plan.sinks and (assignment is not self._layout_for or self._clock() >= self._layout_due_s):
            self._layout = None
            with suppress(AssignmentError):
                self._layout = await self._topics.layout()
                partitions = sorted(one for inputs in self._layout.inputs.values() for one in inputs)
                self._partition_counts = {topic: index + 1 for topic, index in partitions}
                self._layout_for, self._layout_due_s = assignment, self._clock() + _LAYOUT_AGE_S_MAX

    async def run(self, idle: IdleMode) -> None:
        """Exchange watermarks until cancelled. While the cluster is not available, windows stay open."""
        idle_due_s = 0.0
        while True:
            await asyncio.sleep(until_shared_tick(self._clock(), self._interval_s) if idle.is_idle else self._interval_s)
            try:
                if self._tasks.running and (not idle.is_idle or self._clock() >= idle_due_s):
                    idle_due_s, before = self._clock() + _IDLE_INTERVAL_S, self._group
                    await self._read_commits()
                    idle.note(is_active=self._group != before)
                    await self._update_tasks()
            except ClientError as error:
                if not error.retriable:
                    raise

    async def _read_commits(self) -> None:
        await self.look_up_layout()
        if self._layout is None:
            return
        was_mixed, self._is_mixed = self._is_mixed, not await self._membership.all_publish_watermarks()
        if self._is_mixed and not was_mixed:
            log.warning(
                "a member of the group publishes no watermarks; time follows Java's rule until it leaves",
                extra={"help": "it runs Java, an earlier release or stream.time.rule=java; a backlog can be dropped as late meanwhile"},
            )
        elif was_mixed and not self._is_mixed:
            log.info("all members of the group publish watermarks again")
        group_id = self._clients.settings.application_id
        offsets = (await self._admin.committed_offsets([group_id])).all()[group_id]
        commits = {partition: decode_offset_metadata(offset.metadata or "") for partition, offset in offsets.items()}
        self._group = GroupProgress() if self._is_mixed else summarize(self._plan, self._layout.inputs, commits)

    async def _update_tasks(self) -> None:
        positions, now_ms = self._membership.consumer.positions(), self._clients.environment.now_ms()
        proposals = [
            (task.progress, task.progress.propose(self._group, task.positions(positions), now_ms))
            for task in self._tasks.running.values()
            if task.progress is not None
        ]
        if partitions := [partition for _, proposed in proposals for partition in proposed]:
            end_offsets = await self._admin.log_end_offsets(partitions)
            for progress, proposed in proposals:
                progress.confirm(proposed, end_offsets)

    def advance(self, task: RunningTask, positions: dict[TopicPartition, int]) -> None:
        """Apply the watermarks that a task has reached. `positions` are the consumer's."""
        if task.progress is not None:
            was_dirty, task.state.is_dirty, times = task.state.is_dirty, True, [time.now for time in task.core.times.values()]
            deleted_count = task.core.expiry.deleted_count
            task.progress.advance(task.positions(positions), self._partition_counts, is_mixed=self._is_mixed)
            task.state.is_dirty = was_dirty or times != [time.now for time in task.core.times.values()]
            task.state.is_dirty |= task.core.expiry.deleted_count > deleted_count

    def prepare_turn(self) -> set[TaskId]:
        """Advance the tasks if that is due, and return those that are too far ahead to process records."""
        consumer = self._membership.consumer
        tasks = [(task, task.progress) for task in self._tasks.running.values() if task.progress is not None]
        if self._clock() >= self._advance_due_s or any(task.queues.count and not task.records_processed for task, _ in tasks):
            self._advance_due_s, positions, lags = self._clock() + _ADVANCE_INTERVAL_S, consumer.positions(), consumer.lag()
            for task, progress in tasks:
                self.advance(task, positions)
                progress.note_lag({one: lags[one] + task.queues.size(one) for one in task.partitions if one in lags})
        backlog_times = self._group.backlog_times | {task.id: progress.backlog_time for task, progress in tasks}
        return {task.id for task, progress in tasks if task.queues.count and progress.is_ahead(task.records_processed, backlog_times)}

    def due_publishers(self) -> list[RunningTask]:
        """The tasks that should commit now, because other tasks wait for their watermarks."""
        if self._is_mixed or self._clock() < self._publish_due_s:
            return []
        self._publish_due_s = self._clock() + self._interval_s
        return [task for task in self._tasks.running.values() if task.progress is not None and task.progress.has_news]
