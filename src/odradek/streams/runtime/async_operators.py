"""The runtime's view of a task's async operators: how much input they take, and what a commit has to wait for.

An operator is *replayable* if only a chain of stateless operators leads to it. A record that is waiting there has changed nothing, so a
commit does not wait for it: it commits the offset of the first such record, and lists the finished later ones in the metadata.

Upstream of any other operator, a waiting record has already changed a store or taken another branch, so a commit has to include its call.
The task therefore takes no more input while a call of such an operator cannot start, and the worker keeps polling until they have finished.

If an operator feeds a stateful one, the task's other inputs wait for its calls. A join then sees both sides in timestamp order.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import final

from odradek.client import TopicPartition
from odradek.client.runtime.signals import Signal, first_of
from odradek.streams.processors.async_calls import WAIT_S, AsyncCalls
from odradek.streams.processors.task import Task
from odradek.streams.topology.lineage import upstream_nodes
from odradek.streams.topology.nodes import Node, ProcessorNode, SourceNode


@final
class AsyncOperators:
    """It is false if the task has no async operators, or is not started."""

    def __init__(self, task: Task, *, has_watermarks: bool = False) -> None:
        """A watermark passes an operator only when it has no calls, so with watermarks no operator is replayable."""
        self._task = task
        self._operators = [node.on_drain for node in task.nodes.values() if isinstance(node.on_drain, AsyncCalls)]
        for calls in self._operators:
            ancestors = upstream_nodes(task.sub_topology, [calls.node.name])[:-1]
            calls.is_replayable = not has_watermarks and all(map(self._only_passes_on, ancestors))
            calls.is_adopted = True
        self._replayable = [calls for calls in self._operators if calls.is_replayable]
        self._awaited = [calls for calls in self._operators if not calls.is_replayable]
        self._blockers: dict[str, list[AsyncCalls]] = {}

    def _only_passes_on(self, spec: Node) -> bool:
        node = self._task.nodes[spec.name]
        if len(node.children) != 1:
            return False
        if isinstance(spec, SourceNode):
            return not spec.is_raw
        if isinstance(node.on_drain, AsyncCalls):
            return True
        hooks = (node.on_start, node.on_drain, node.on_flush, node.on_close)
        return not node.stores and all(hook is None for hook in hooks)

    def __bool__(self) -> bool:
        return bool(self._operators)

    @property
    def is_pending(self) -> bool:
        """Whether any record is not finished."""
        return any(map(len, self._operators))

    @property
    def may_delay_commits(self) -> bool:
        return bool(self._awaited)

    @property
    def delays_commit(self) -> bool:
        """Whether a commit would have to wait for a call."""
        return any(map(len, self._awaited))

    @property
    def signals(self) -> list[Signal]:
        """One of these is set if a call has ended since `forward_finished`."""
        return [calls.changed for calls in self._operators]

    def replayable_offsets(self) -> dict[TopicPartition, list[int]]:
        """The offsets of the records that a commit must not pass, although the task has taken them from its queues."""
        offsets = defaultdict(list)
        for calls in self._replayable:
            for record in calls.pending_records():
                offsets[TopicPartition(record.topic, record.partition)].append(record.offset)
        return offsets

    def blocks(self, topic: str) -> bool:
        """Whether a record of this topic could reach a store before the results of earlier records."""
        if topic not in self._blockers:
            source = self._task.sub_topology.source_for(topic, self._task.topology)
            reached = self._downstream(source.name) if source else set()
            stateful = {node.name for node in self._task.sub_topology.nodes if isinstance(node, ProcessorNode) and node.stores}
            bypassed = (calls for calls in self._operators if calls.node.name not in reached)
            self._blockers[topic] = [calls for calls in bypassed if self._downstream(calls.node.name) & stateful]
        return any(map(len, self._blockers[topic]))

    def _downstream(self, name: str) -> set[str]:
        found = {name}
        for node in self._task.sub_topology.nodes:
            if not found.isdisjoint(node.parents):
                found.add(node.name)
        return found

    def free_slots(self) -> int:
        """How many more input records the task should take now."""
        return min(calls.free_slots for calls in self._operators)

    def forward_finished(self) -> None:
        """Forward the results that are due."""
        self._forward(self._operators)

    def _forward(self, operators: Collection[AsyncCalls]) -> None:
        for calls in operators:
            self._task.run(calls.node, calls.forward_finished)
        self._task.limit_cache()

    async def finish(self) -> None:
        """Wait for the calls that a commit has to include, and forward their results."""
        while self.delays_commit:
            self._forward(self._awaited)
            if self.delays_commit:
                await first_of([calls.changed for calls in self._awaited], WAIT_S)

    def halt(self) -> None:
        """The task is about to stop: start no more calls that its next owner can make."""
        for calls in self._replayable:
            calls.is_halted = True

    async def finish_running(self) -> None:
        """After `halt`, wait for the calls that had started."""
        for calls in self._replayable:
            while calls.is_running:
                calls.changed.clear()
                await first_of([calls.changed], WAIT_S)
