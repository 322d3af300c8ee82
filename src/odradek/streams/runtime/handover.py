"""Passes repartition records directly to a task of the same worker, which saves a commit. The tasks share one transaction.

Only tasks that read source topics send this way, so the work of a commit stays bounded. A record must not overtake an earlier one in the
topic. So whenever the running tasks change, the senders wait until the receivers have read their partitions to the end.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import AdminClient, Header, TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.task_set import TaskSet

_TIMEOUT_S: Final = 30.0


class _Record(NamedTuple):
    topic: str
    partition: int
    key: bytes | None
    value: bytes | None
    timestamp_ms: int
    headers: Sequence[Header]
    offset: int = -1


def is_sender(task: RunningTask) -> bool:
    return not task.core.sub_topology.repartition_sources


@final
class Handover:
    """`topics` are those whose readers need no offsets, and whose writers choose the partitions."""

    def __init__(self, topics: Collection[str], tasks: TaskSet, admin: AdminClient) -> None:
        self._topics, self._running, self._admin, self._input = topics, tasks.running, admin, tasks.input
        self._known: dict[TaskId, RunningTask] = {}
        self._receivers: dict[TopicPartition, RunningTask] = {}
        self._ends: dict[TopicPartition, int] | None = None
        self._is_active = False

    async def waiting_tasks(self) -> Collection[TaskId]:
        """Call this before each turn. Return the tasks that must not process records in it."""
        if self._known != self._running:
            self._known, self._ends, self._is_active = dict(self._running), None, False
            self._receivers = {one: task for task in self._known.values() for one in task.partitions if one.topic in self._topics}
        if self._is_active or not self._receivers:
            return ()
        senders = list(filter(is_sender, self._known.values()))
        if self._ends is None and not any(task.state.is_dirty for task in senders):
            self._ends = (await self._admin.offsets_at(list(self._receivers), LATEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
        if self._ends is not None:
            consumed = self._input.positions()
            self._is_active = all(task.positions(consumed).get(one, 0) >= self._ends[one] for one, task in self._receivers.items())
        return () if self._is_active else [task.id for task in senders]

    def has_records_of(self, sender: RunningTask) -> bool:
        """Whether `deliver` may have work."""
        return bool(sender.core.context.output) and self._is_active and is_sender(sender) and self._known == self._running

    def deliver(self, sender: RunningTask) -> None:
        """Let the receivers process their part of a task's output."""
        if not self.has_records_of(sender):
            return
        output = sender.core.context.output
        for record in sender.core.take_output():
            topic, partition, key, value, timestamp_ms, headers, _ = record
            if partition is None or (receiver := self._receivers.get(TopicPartition(topic, partition))) is None:
                output.append(record)
            else:
                receiver.state.is_dirty = True
                receiver.core.process(topic, [_Record(topic, partition, key, value, timestamp_ms, headers)])
