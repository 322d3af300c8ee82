"""Applies `emit="each"` to the stores around an aggregation, because any cache on its path would combine the updates again."""

from __future__ import annotations

from odradek.streams.processors.aggregates import StreamAggregate, TableAggregate
from odradek.streams.processors.tables import TableOperator
from odradek.streams.processors.window_results import WindowAggregate
from odradek.streams.stores.store import StoreSpec
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import Topology


def spread_each_update(topology: Topology) -> None:
    """Make the tables that feed such an aggregation emit each update too, and those that derive from it, up to the next aggregation."""
    nodes = list(topology.nodes.values())
    origins = {node.name for node in nodes if _is_aggregation(node) and (store := _store(node)) is not None and store.emits_each}
    if not origins:
        return
    parents = {node.name: _parents(node, topology) for node in nodes}
    upstream, downstream = set(origins), set(origins)
    for node in reversed(nodes):
        if node.name in upstream:
            upstream.update(parents[node.name])
    for node in nodes:
        if not downstream.isdisjoint(parents[node.name]) and not _is_aggregation(node):
            downstream.add(node.name)
    for name in upstream | downstream:
        if (store := _store(topology.nodes[name])) is not None:
            store.emits_each = True


def _parents(node: Node, topology: Topology) -> list[str]:
    """The parents of a repartition topic's source are the topic's sinks."""
    if not isinstance(node, SourceNode):
        return list(node.parents)
    sinks = (each for each in topology.nodes.values() if isinstance(each, SinkNode))
    return [sink.name for sink in sinks if sink.topic in node.topics and sink.topic in topology.internal_topics]


def _is_aggregation(node: Node) -> bool:
    return isinstance(node, ProcessorNode) and isinstance(node.operator, StreamAggregate | TableAggregate | WindowAggregate)


def _store(node: Node) -> StoreSpec | None:
    if isinstance(node, ProcessorNode) and isinstance(node.operator, TableOperator):
        return node.operator.store
    return None
