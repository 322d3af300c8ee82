"""The text of `describe()`, which is identical to that of Java's `TopologyDescription`."""

from __future__ import annotations

import bisect
import struct
from collections.abc import Iterable

from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology


def describe(topology: Topology) -> str:
    parts = [_describe_sub_topology(sub_topology) for sub_topology in topology.sub_topologies()]
    return "Topologies:\n " + "".join("  " + part for part in parts)


def _describe_sub_topology(sub_topology: SubTopology) -> str:
    """Nodes are ordered by the size of the subtree below them, and then by name.

    Java sorts each node's neighbors while it is still computing those sizes in hash order, so this function does the same.
    """
    nodes = {node.name: node for node in sub_topology.nodes}
    sizes = dict.fromkeys(nodes, 1)
    successors: dict[str, list[str]] = {name: [] for name in nodes}
    predecessors: dict[str, list[str]] = {name: [] for name in nodes}

    def rank(name: str) -> tuple[int, str]:
        return -sizes[name], name

    for name in _in_hash_order(nodes):
        for parent in dict.fromkeys(nodes[name].parents):
            bisect.insort(predecessors[name], parent, key=rank)
            bisect.insort(successors[parent], name, key=rank)
            growth = {parent: sizes[name]}
            for ancestor in reversed(nodes):
                sizes[ancestor] += growth.get(ancestor, 0)
                for above in predecessors[ancestor] if ancestor in growth else ():
                    growth[above] = growth.get(above, 0) + growth[ancestor]
    body = "".join(f"    {_describe_node(nodes[name], successors[name], predecessors[name])}\n" for name in sorted(nodes, key=rank))
    if sub_topology.is_global:
        return f"Sub-topology: {sub_topology.id} for global store (will not generate tasks)\n{body}"
    return f"Sub-topology: {sub_topology.id}\n{body}\n"


def _describe_node(node: Node, successors: list[str], predecessors: list[str]) -> str:
    below, above = f"\n      --> {', '.join(successors) or 'none'}", f"\n      <-- {', '.join(predecessors) or 'none'}"
    if isinstance(node, SourceNode):
        return f"Source: {node.name} (topics: {_java_set(node.topics) if node.pattern is None else node.pattern.pattern}){below}"
    if isinstance(node, ProcessorNode):
        return f"Processor: {node.name} (stores: {_java_set(node.stores)}){below}{above}"
    assert isinstance(node, SinkNode)
    target = (
        f"topic: {node.topic}" if isinstance(node.topic, str) else f"extractor class: {getattr(node.topic, '__qualname__', 'function')}"
    )
    return f"Sink: {node.name} ({target}){above}"


def _java_set(names: Iterable[str]) -> str:
    return f"[{', '.join(_in_hash_order(names))}]"


def _in_hash_order(names: Iterable[str]) -> list[str]:
    """The iteration order of a Java HashSet."""
    unique = list(dict.fromkeys(names))
    buckets = 16
    while len(unique) > buckets * 3 // 4:
        buckets *= 2

    def bucket(name: str) -> int:
        code = 0
        for (unit,) in struct.iter_unpack(">H", name.encode("utf-16-be")):
            code = (31 * code + unit) & 0xFFFFFFFF
        return (code ^ code >> 16) % buckets

    return sorted(unique, key=bucket)
