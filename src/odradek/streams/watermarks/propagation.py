"""Passes the watermarks of a task's sources down to its operators, stores and repartition sinks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sized
from typing import Final, final

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.key_expiry import ExpiringTable
from odradek.streams.processors.task import Task
from odradek.streams.topology.nodes import ProcessorNode
from odradek.streams.watermarks.plan import TimedGroup, WatermarkPlan, metadata_key

NOT_STARTED: Final = -1
# The watermark of a source that has no partition in this task.
NO_INPUT: Final = TIME_MAX - 1
# No watermark is available, so Java's rule applies from here on.
UNTRACKED: Final = TIME_MAX


def lowest(watermarks: Iterable[int]) -> int:
    found = list(watermarks)
    return UNTRACKED if UNTRACKED in found else min(found, default=NO_INPUT)


def limit_retention(task: Task, plan: WatermarkPlan, committed: Mapping[str, int]) -> None:
    """Keep the stores of a task that is being restored from expiring what was still needed at its last commit."""
    for name, store in task.stores.items():
        if name in plan.stores:
            store.time_limit = committed.get(plan.stores[name].key, NOT_STARTED)


@final
class Propagation:
    """`published` has the values that other tasks wait for. They are valid once the task is flushed."""

    def __init__(self, task: Task, plan: WatermarkPlan) -> None:
        """The task must be started."""
        self.published: dict[str, int] = {}
        self._task, self._plan, self._metadata = task, plan, task.context.offset_metadata
        self._nodes = [node for node in task.sub_topology.nodes if node.name in plan.needed]
        self._groups = {group.nodes[-1]: group for group in plan.groups if group.nodes[-1] in task.nodes}
        self._times = {group.seen_keys[0]: task.nodes[name].time for name, group in self._groups.items()}
        # Whether an async operator holds a watermark back until the task is flushed.
        self.needs_flush = False
        self._inputs: dict[str, int] = {}
        self._outputs: dict[str, int] = {}
        for key, time in self._times.items():
            time.seen, time.limit = max(time.seen, self._metadata.get(key, NOT_STARTED)), NOT_STARTED
        self._unordered_tables = [table for table in task.expiry.tables if not self._is_in_order(table)]
        for table in self._unordered_tables:
            table.limit = NOT_STARTED

    def _is_in_order(self, table: ExpiringTable) -> bool:
        """Whether the table's operators receive records in the order of the input: none are repartitioned, batched or held back."""
        for node in table.upstream:
            is_timed = isinstance(node, ProcessorNode) and node.timing is not None
            if is_timed or node.name in self._plan.writers or self._task.nodes[node.name].on_drain is not None:
                return False
        return True

    def advance(self, sources: Mapping[str, int], seen: Mapping[str, int], idle_time: int, partition_counts: Mapping[str, int]) -> None:
        """Apply the sources' watermarks, which can emit results. `seen` has the highest timestamps of the operators in all tasks."""
        self.needs_flush = False
        # The results of async calls can be waiting in a batch.
        self._task.drain()
        for spec in self._nodes:
            name, node = spec.name, self._task.nodes[spec.name]
            watermark = self._inputs[name] = lowest(self._outputs[parent] for parent in spec.parents) if spec.parents else sources[name]
            if node.sets_timestamps:
                watermark = UNTRACKED
            elif isinstance(node.on_drain, Sized) and not self._is_drained(node.on_drain):
                self.needs_flush |= watermark != self._outputs.get(name, NOT_STARTED)
                watermark = self._outputs.get(name, NOT_STARTED)
            self._outputs[name] = watermark
            if (group := self._groups.get(name)) is not None:
                elsewhere = [seen.get(key, NOT_STARTED) for key in group.seen_keys if group.is_shared]
                self._advance_group(group, max([idle_time, *elsewhere]), group.is_ordered(partition_counts))
            elif name in self._plan.sinks:
                self.published[metadata_key("mark", name)] = watermark
        for table in self._task.expiry.tables:
            self._advance_expiry(table, idle_time)
        self.release_stores(is_flushed=False)

    def _advance_expiry(self, table: ExpiringTable, idle_time: int) -> None:
        watermark = lowest(self._inputs[user] for user in table.users)
        time = min(idle_time, watermark)
        if table in self._unordered_tables:
            table.limit = watermark
            if watermark < NO_INPUT:
                time = watermark
        self._task.expiry.advance(table, time)

    def _is_drained(self, calls: Sized) -> bool:
        """A cache upstream of an async operator would start calls after the watermark has passed the operator."""
        return not len(calls) and not any(store.has_updates() for store in self._task.stores.values())

    def _advance_group(self, group: TimedGroup, seen_elsewhere: int, is_ordered: bool) -> None:
        task, node = self._task, self._task.nodes[group.nodes[0]]
        time, watermark = node.time, lowest(self._inputs[name] for name in group.nodes)
        limit = TIME_MAX if is_ordered else watermark

        def reached() -> int:
            if watermark == UNTRACKED:
                return time.seen
            highest = max(seen_elsewhere, *(self._times[key].seen for key in group.seen_keys if key in self._times))
            return max(min(time.seen, limit), min(highest, watermark))

        if limit > time.limit or reached() > time.now:
            task.flush_stores(group.caches)
        time.limit = limit
        if (now := reached()) > time.now:
            time.now = now
            task.emit_due(node)
        if group.is_shared or not is_ordered:
            self._metadata[group.seen_keys[0]] = time.seen
        if group.is_shared:
            self.published[group.seen_keys[0]] = time.seen
        if group.oldest_held is not None and watermark < NO_INPUT:
            watermark = max(min(group.oldest_held(time.now), watermark), NOT_STARTED)
        self._outputs |= dict.fromkeys(group.nodes, watermark)

    def release_stores(self, *, is_flushed: bool) -> None:
        """Let retention advance. A store that other operators read waits for a flush, because a cache can delay their lookups."""
        for name, store in self._task.stores.items():
            if (retained := self._plan.stores.get(name)) is not None and (is_flushed or retained.is_private):
                watermark = lowest(self._inputs.get(user, NOT_STARTED) for user in retained.users)
                store.time_limit = max(watermark, self._metadata.get(retained.key, NOT_STARTED))
                if not retained.is_private and watermark < NO_INPUT:
                    self._metadata[retained.key] = store.time_limit
