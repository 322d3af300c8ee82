"""The steps of joins that become several topology nodes, or that check or add something besides a node."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from odradek.streams.dsl.graph import GraphNode, ProcessorStep, SinkStep
from odradek.streams.errors import TopologyError
from odradek.streams.processors.stateless import pass_through
from odradek.streams.processors.stream_stream_join import StreamStreamJoin, join_side, self_join
from odradek.streams.processors.table_table_join import TableJoin
from odradek.streams.stores.join_window import LEFT, RIGHT, UnmatchedSpec
from odradek.streams.stores.versioned import VersionedSpec
from odradek.streams.topology.nodes import ProcessorNode
from odradek.streams.topology.topology import Topology


@dataclass(eq=False)
class StreamJoinStep(GraphNode):
    """The two join operators and their merge. The window operators that feed them are separate steps with the same parents."""

    join: StreamStreamJoin
    window_names: tuple[str, str]
    side_names: tuple[str, str]
    unmatched: UnmatchedSpec | None
    # Set by the optimization `single.store.self.join`.
    has_single_store: bool = False

    def write(self, topology: Topology) -> None:
        join, node = self.join, partial(ProcessorNode, location=self.location)
        if self.has_single_store:
            topology.add(
                node(
                    name=self.name,
                    parents=self.window_names[:1],
                    operator=partial(self_join, join),
                    stores=[join.left_store],
                    timing=join.timing,
                )
            )
            return
        shared = []
        if self.unmatched is not None:
            topology.add_store(self.unmatched)
            shared.append(self.unmatched.name)
        for name, window, side, store in zip(
            self.side_names, self.window_names, (LEFT, RIGHT), (join.right_store, join.left_store), strict=True
        ):
            topology.add(
                node(name=name, parents=(window,), operator=partial(join_side, join, side), stores=[store, *shared], timing=join.timing)
            )
        topology.add(node(name=self.name, parents=self.side_names, operator=pass_through))


@dataclass(eq=False)
class GraceJoinStep(ProcessorStep):
    """A stream-table join with a grace period, which the table's history must cover."""

    table_stores: tuple[str, ...] = ()
    wait_ms: int = 0

    def write(self, topology: Topology) -> None:
        for store in map(topology.stores.__getitem__, self.table_stores):
            if not isinstance(store, VersionedSpec) or store.history_ms < self.wait_ms:
                raise TopologyError(
                    f"the join at {self.location} has a grace period of {self.wait_ms} ms, so store {store.name!r} must keep at least "
                    "that much history; create the table with Materialized(name, history=...)"
                )
        super().write(topology)


@dataclass(eq=False)
class TableJoinStep(GraphNode):
    """An operator for each side of a table-table join, and their merge."""

    operator: TableJoin
    table_names: tuple[str, str]
    side_names: tuple[str, str]
    # The stores that each side reads, which are those of the other table.
    side_stores: tuple[tuple[str, ...], tuple[str, ...]]

    def write(self, topology: Topology) -> None:
        node, store = partial(ProcessorNode, location=self.location), self.operator.store
        for name, table, stores, is_left in zip(self.side_names, self.table_names, self.side_stores, (True, False), strict=True):
            topology.add(node(name=name, parents=(table,), operator=partial(self.operator.side, is_left), stores=list(stores)))
        if store is not None:
            topology.add_store(store)
        topology.add(node(name=self.name, parents=self.side_names, operator=self.operator, stores=[] if store is None else [store.name]))


@dataclass(eq=False)
class InternalSinkStep(SinkStep):
    """A sink to the subscription or response topic of a foreign-key join."""

    def write(self, topology: Topology) -> None:
        topology.internal_topics[str(self.sink.topic)] = None
        super().write(topology)
