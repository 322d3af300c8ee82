"""Deletes the expired keys of a task's tables, before the record that makes them expire is processed.

A table's clock is the highest timestamp among the records of the sources that feed the table or an operator that reads it. Where those
records can overtake each other, `watermarks/propagation.py` limits the clock to their watermark. An expiry is an ordinary deletion, with
the time at which the key expired as its timestamp.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final, final

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import TableOperator
from odradek.streams.records import RawRecord
from odradek.streams.stores.expiring import ExpiringStore
from odradek.streams.topology.lineage import upstream_nodes
from odradek.streams.topology.nodes import Node, ProcessorNode, SourceNode

if TYPE_CHECKING:
    from odradek.streams.processors.task import Task

# A jump of the clock can expire a whole table. The worker sends the output, polls and commits after this many deletions.
DELETIONS_PER_BATCH_MAX: Final = 10_000


@dataclass(eq=False, kw_only=True)
class ExpiringTable:
    store: ExpiringStore[Any, Any]
    # The operator that forwards the deletions, and its function that deletes a key.
    node: NodeContext
    delete: Callable[[Any], None]
    # The operators that write or read the store, and those with their ancestors.
    users: list[str]
    upstream: list[Node]
    # The stores whose caches would keep a deletion from another stored table.
    caches: list[str]
    # The clock does not pass this watermark.
    limit: int = TIME_MAX


@final
class KeyExpiry:
    """The expiring tables of one task."""

    def __init__(self, task: Task) -> None:
        self.tables: list[ExpiringTable] = []
        self.deleted_count = 0
        # The runtime sets this, and then queues the postponed record again. The test driver deletes everything in one batch.
        self.is_batch_limited = False
        self._task = task
        self._batch_start_count = 0
        self._postponed: list[RawRecord] = []

    def connect(self) -> None:
        """Call this when the task's operators are built."""
        self.tables = [self._table(store) for store in self._task.stores.values() if isinstance(store, ExpiringStore)]
        for source in self._task.sub_topology.nodes:
            tables = [table for table in self.tables if source in table.upstream]
            if tables and isinstance(source, SourceNode) and not self._task.is_source_preloaded(source.name):
                node = self._task.nodes[source.name]
                node.forward = self._expiring_first(tables, node.forward)

    def _table(self, store: ExpiringStore[Any, Any]) -> ExpiringTable:
        part = self._task.sub_topology
        users = [node.name for node in part.nodes if isinstance(node, ProcessorNode) and store.name in node.stores]
        deployed_names = self._task.topology.deployed_names
        stored = {node.name: deployed_names.get(name, name) for node in part.nodes if (name := _own_store(node)) is not None}
        # The aggregators of a cogroup share a store, and each can forward its changes.
        owner = next(self._task.nodes[name] for name in stored if stored[name] == store.name)
        assert owner.delete_key is not None, "only operators that can delete keys accept a TTL"
        ancestors = {name: {node.name for node in upstream_nodes(part, [name])} for name in stored}
        derived = [name for name in stored if owner.name in ancestors[name]]
        caches = [stored[name] for name in derived if any(name in ancestors[other] for other in derived if other != name)]
        return ExpiringTable(
            store=store, node=owner, delete=owner.delete_key, users=users, upstream=upstream_nodes(part, users), caches=caches
        )

    def _expiring_first(self, tables: list[ExpiringTable], forward: Process) -> Process:
        context = self._task.context

        def process(key: Any, value: Any) -> None:
            for table in tables:
                table.store.advance_clock(min(context.timestamp, table.limit))
                if table.store.may_have_expired_rows() and not self._delete_expired(table):
                    assert context.record is not None
                    self._postponed.append(context.record)
                    context.is_interrupted = True
                    return
            forward(key, value)

        return process

    def start_batch(self) -> None:
        self._batch_start_count = self.deleted_count

    def take_postponed(self) -> list[Any]:
        """The record, if any, that interrupted the batch and was not processed, because more keys have to expire first."""
        records, self._postponed = self._postponed, []
        return records

    def advance(self, table: ExpiringTable, time: int) -> None:
        """Advance a clock without a record. What does not fit in one batch is deleted by the next call, or before the next record."""
        table.store.advance_clock(time)
        if table.store.may_have_expired_rows():
            self.start_batch()
            self._delete_expired(table)
            self._task.limit_cache()

    def _delete_expired(self, table: ExpiringTable) -> bool:
        """Return False if the batch is full, so that expired rows may be left."""
        task, context, count_before = self._task, self._task.context, self.deleted_count
        saved, is_complete = context.save(), True
        for key, timestamp in table.store.expired_rows():
            context.load((None, timestamp + table.store.ttl_ms, ()))
            task.run(table.node, partial(table.delete, key))
            self.deleted_count += 1
            if self.is_batch_limited and self.deleted_count - self._batch_start_count >= DELETIONS_PER_BATCH_MAX:
                is_complete = False
                break
        if self.deleted_count > count_before:
            task.flush_stores(table.caches)
            task.drain()
        context.load(saved)
        return is_complete


def _own_store(node: Node) -> str | None:
    if isinstance(node, ProcessorNode) and isinstance(node.operator, TableOperator) and node.operator.store is not None:
        return node.operator.store.name
    return None
