"""Finds the inputs whose records a join, a table or an aggregation looks up by key, so that each key must always reach one task."""

from __future__ import annotations

import zlib
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.client import partition_of_key
from odradek.streams.processors.api import custom_processor
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS, KeyPartitioner
from odradek.streams.topology.lineage import upstream_nodes
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology, merged_groups

# The name of a function that the program passes as a source's `partitioner`.
DECLARED: Final = "declared"
# Committed offsets refer to these by position, and topics by name.
PARTITIONER_NAMES: Final = ("murmur2", "crc32", "fnv1a", DECLARED)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyedInputs:
    """Sources of one sub-topology whose records meet by key. `writers` are the sinks that place the keys of `repartitioned`."""

    part: SubTopology
    inputs: tuple[SourceNode, ...]
    repartitioned: tuple[SourceNode, ...]
    writers: tuple[SinkNode, ...]

    @property
    def labels(self) -> list[str]:
        return sorted(map(source_label, self.inputs))

    @property
    def declared(self) -> KeyPartitioner:
        others = (source.partitioner for source in self.inputs if source.partitioner is not partition_of_key)
        return next(others, partition_of_key)

    @property
    def declared_name(self) -> str:
        return next((name for name, known in KEY_PARTITIONERS.items() if known is self.declared), DECLARED)

    def partitioner(self, name: str) -> KeyPartitioner:
        return self.declared if name == DECLARED else KEY_PARTITIONERS[name]


def source_label(source: SourceNode) -> str:
    """A name that stays the same when the program is edited, and that is valid in a topic's name."""
    return min(source.topics) if source.pattern is None else f"pattern-{zlib.crc32(source.pattern.pattern.encode()):08x}"


def keyed_inputs(topology: Topology) -> list[KeyedInputs]:
    """Inputs are omitted if the program places their keys itself, or has declared them unchecked."""
    sinks = [node for node in topology.nodes.values() if isinstance(node, SinkNode) and node.topic in topology.internal_topics]
    found = []
    for part in topology.sub_topologies():
        for names in () if part.is_global else _meeting_sources(topology, part):
            sources = [node for node in part.nodes if isinstance(node, SourceNode) and node.name in names]
            inputs = tuple(source for source in sources if topology.internal_topics.keys().isdisjoint(source.topics))
            writers = tuple(sink for sink in sinks if not sink.is_reply and any(sink.topic in source.topics for source in sources))
            repartitioned = tuple(source for source in sources if any(sink.topic in source.topics for sink in writers))
            is_unchecked = any(source.is_unchecked for source in inputs) or any(sink.partitioner for sink in writers)
            if inputs and not is_unchecked:
                found.append(KeyedInputs(part=part, inputs=inputs, repartitioned=repartitioned, writers=writers))
    return found


def _meeting_sources(topology: Topology, part: SubTopology) -> tuple[frozenset[str], ...]:
    def sources_of(node: Node) -> frozenset[str]:
        return frozenset(one.name for one in upstream_nodes(part, [node.name]) if isinstance(one, SourceNode))

    names = {node.name for node in part.nodes}
    joined = [group & names for group in topology.copartitioned_sources]
    return merged_groups([*joined, *(sources_of(node) for node in part.nodes if _keeps_state_by_key(node))])


def _keeps_state_by_key(node: Node) -> bool:
    """A custom processor chooses the keys of its stores itself."""
    if not isinstance(node, ProcessorNode) or not node.stores:
        return False
    return not (isinstance(node.operator, partial) and node.operator.func is custom_processor)
