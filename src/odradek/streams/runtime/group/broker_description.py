"""The topology as a streams group's coordinator stores it, for `kafka-streams-groups --describe --topology` (KIP-1331)."""

from __future__ import annotations

from odradek.client import TopologyDescription, TopologyNode
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology


def description_for_broker(topology: Topology) -> TopologyDescription:
    subtopologies: list[tuple[str, tuple[TopologyNode, ...]]] = []
    global_stores: list[tuple[TopologyNode, TopologyNode]] = []
    for sub_topology in topology.sub_topologies():
        nodes = _nodes_of(sub_topology)
        if sub_topology.is_global:
            global_stores.append((nodes[0], nodes[-1]))
        else:
            subtopologies.append((str(sub_topology.id), nodes))
    return TopologyDescription(subtopologies=tuple(subtopologies), global_stores=tuple(global_stores))


def _nodes_of(sub_topology: SubTopology) -> tuple[TopologyNode, ...]:
    successors: dict[str, list[str]] = {node.name: [] for node in sub_topology.nodes}
    for node in sub_topology.nodes:
        for parent in dict.fromkeys(node.parents):
            successors[parent].append(node.name)
    return tuple(_described(node, tuple(successors[node.name])) for node in sub_topology.nodes)


def _described(node: Node, successors: tuple[str, ...]) -> TopologyNode:
    if isinstance(node, SourceNode):
        return TopologyNode(name=node.name, kind="source", topics=node.topics, stores=(), successors=successors)
    if isinstance(node, ProcessorNode):
        return TopologyNode(name=node.name, kind="processor", topics=(), stores=tuple(node.stores), successors=successors)
    assert isinstance(node, SinkNode)
    topics = (node.topic,) if isinstance(node.topic, str) else ()
    return TopologyNode(name=node.name, kind="sink", topics=topics, stores=(), successors=successors)
