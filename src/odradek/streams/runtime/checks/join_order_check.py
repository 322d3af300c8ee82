"""Warns before a task joins a stream with a table that is not loaded yet because all its rows are newer than the stream."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple, final

from odradek.client import TopicPartition
from odradek.streams.processors.join_misses import REMEDY
from odradek.streams.processors.node import NodeContext
from odradek.streams.processors.task import Task
from odradek.streams.runtime.input_queues import InputQueues
from odradek.streams.stores.versioned import VersionedSpec
from odradek.streams.topology.lineage import feeding_nodes

_PROBLEM: Final = f"the stream starts before the table's first row, so its older records will find no match. {REMEDY}"


class _Join(NamedTuple):
    node: NodeContext
    stream: TopicPartition
    table: TopicPartition


@final
class JoinOrderCheck:
    """The task must be started."""

    def __init__(self, task: Task, partitions: Collection[TopicPartition]) -> None:
        part = task.sub_topology

        def inputs(node: str) -> list[TopicPartition]:
            upstream = feeding_nodes(part, node)
            return [one for one in partitions if part.source_for(one.topic, task.topology) in upstream and not task.is_preloaded(one.topic)]

        self._task = task
        self._first_row_ms: dict[TopicPartition, int] = {}
        self._joins = [
            _Join(node, stream, table)
            for node in task.nodes.values()
            for store in (task.topology.deployed_names.get(name, name) for name in node.joined_stores)
            if not isinstance(part.stores[store], VersionedSpec)
            for table in inputs(next(name for name, writer in task.nodes.items() if store in writer.stores))
            for stream in inputs(node.name)
            if stream.topic != table.topic
        ]

    def check(self, queues: InputQueues) -> None:
        """Call this before records are taken from the queues."""
        if self._joins:
            self._joins = [join for join in self._joins if self._is_starting(join)]
        for node, stream, table in self._joins:
            if (table_ms := queues.first_timestamp(table)) is not None:
                table_ms = min(table_ms, self._first_row_ms.setdefault(table, table_ms))
                if (stream_ms := queues.first_timestamp(stream)) is not None and 0 <= stream_ms < table_ms:
                    node.warn_once(_PROBLEM)

    def _is_starting(self, join: _Join) -> bool:
        """A repartitioned stream arrives late, so it can overtake the rest of a partly loaded table."""
        times = self._task.partition_times
        return times.get(join.table.topic, -1) < 0 or (join.table in self._first_row_ms and times.get(join.stream.topic, -1) < 0)
