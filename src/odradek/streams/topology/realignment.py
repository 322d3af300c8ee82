"""Rewrites a topology for the partitions in which its input really has its keys.

If one partitioner explains all records of a group of `KeyedInputs`, the group adopts it, and the topology keeps its shape. Otherwise
the group is *realigned*: each input passes through a repartition topic, after which `processors.realigning` restores the order of its
records. The operators then receive what they would receive if all producers had used that partitioner.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from odradek.client import partition_of_key
from odradek.streams.processors import realigning, row_versions
from odradek.streams.processors.stream_time import Timing
from odradek.streams.serdes.primitives import BYTES
from odradek.streams.stores.realign_buffer import RealignBufferSpec, RowVersionsSpec
from odradek.streams.stores.versioned import VersionedSpec
from odradek.streams.topology.key_partitioners import KeyPartitioner
from odradek.streams.topology.keyed_inputs import PARTITIONER_NAMES, KeyedInputs, source_label
from odradek.streams.topology.lineage import preloaded_nodes
from odradek.streams.topology.nodes import ExpectedKeys, Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology

_BYTES: Final[dict[str, Any]] = {"key_serde": BYTES, "value_serde": BYTES}


@dataclass(frozen=True, slots=True)
class Placement:
    """How the state of a group is partitioned. `partitioner` is one of PARTITIONER_NAMES, and the tasks number `partition_count`."""

    partitioner: str
    partition_count: int
    is_realigned: bool = False


def realigned_topic(label: str, partitioner: str) -> str:
    """The name without the application id. The topic's existence records that its input is realigned, and with which partitioner."""
    return f"{label}-realigned-{partitioner}-repartition"


def realigned_labels(application_id: str, labels: Iterable[str], topics: Collection[str]) -> set[str]:
    """The inputs whose repartition topic is among the existing `topics`."""
    return {label for label in labels for name in PARTITIONER_NAMES if f"{application_id}-{realigned_topic(label, name)}" in topics}


def has_row_versions(program: Topology, source: SourceNode) -> bool:
    """Whether a source's rows need `processors.row_versions`. A versioned table orders its rows itself, and needs the older ones too."""
    children = (node for node in program.nodes.values() if isinstance(node, ProcessorNode) and source.name in node.parents)
    return source.is_table and not any(isinstance(program.stores[name], VersionedSpec) for node in children for name in node.stores)


def single_task_topology(program: Topology, partitioned_topics: Collection[str]) -> Topology:
    """For one task that reads all partitions. It has all keys, but the rows of a key can arrive out of order."""
    sources = (node for node in program.nodes.values() if isinstance(node, SourceNode))
    tables = [source for source in sources if has_row_versions(program, source) and source.topics[0] in partitioned_topics]
    if not tables:
        return program
    topology = _copied(program)
    for source in tables:
        _keep_newest_rows(topology, source, source.name)
    topology.nodes = _sorted_nodes(topology)
    return topology


def global_tables_topology(program: Topology) -> Topology:
    """For the tasks of global stores, which read all partitions. A topic can gain partitions while they run."""
    topology = _copied(program)
    global_parts = (part for part in program.sub_topologies() if part.is_global)
    for part in global_parts:
        source = part.nodes[0]
        if isinstance(source, SourceNode) and has_row_versions(program, source):
            (rows,) = part.stores.values()
            versions_name = _keep_newest_rows(topology, source, source.name)
            topology.stores[versions_name] = replace(topology.stores[versions_name], logging=False, in_memory=rows.in_memory)
    topology.nodes = _sorted_nodes(topology)
    return topology


def _copied(program: Topology) -> Topology:
    topology = copy(program)
    topology.nodes = {name: copy(node) for name, node in program.nodes.items()}
    topology.stores, topology.internal_topics = dict(program.stores), dict(program.internal_topics)
    topology.realigned_sources = set()
    return topology


def _keep_newest_rows(topology: Topology, source: SourceNode, parent: str) -> str:
    """Put the operator between `parent` and its children, and return the name of its store. `parent` may be added later."""
    name = f"{source_label(source)}-realigned-versions"
    topology.add_store(RowVersionsSpec(name=name, is_queryable=False, **_BYTES))
    _move_children(topology, parent, name)
    operator = partial(row_versions.keep_newest, name)
    topology.nodes[name] = ProcessorNode(name=name, parents=(parent,), location=source.location, operator=operator, stores=[name])
    return name


def placed_topology(program: Topology, placements: Iterable[tuple[KeyedInputs, Placement]]) -> Topology:
    topology = _copied(program)
    for group, placement in placements:
        partitioner = group.partitioner(placement.partitioner)
        for source in (*group.inputs, *group.repartitioned):
            topology.nodes[source.name] = replace(source, partitioner=partitioner)
        for sink in group.writers:
            topology.nodes[sink.name] = replace(sink, key_partitioner=None if partitioner is partition_of_key else partitioner)
        if placement.is_realigned:
            _realign(topology, program, group, placement.partitioner)
        else:
            expected = ExpectedKeys(group.labels[0], placement.partition_count)
            for source in group.inputs:
                topology.nodes[source.name] = replace(source, partitioner=partitioner, expected_keys=expected)
    if topology.realigned_sources:
        topology.nodes = _sorted_nodes(topology)
    return topology


def _realign(topology: Topology, program: Topology, group: KeyedInputs, partitioner_name: str) -> None:
    buffer = RealignBufferSpec(name=f"{group.labels[0]}-realigned-buffer", is_queryable=False, grace_ms=0, **_BYTES)
    preloaded = {node.name for node in preloaded_nodes(program)}
    if not all(source.name in preloaded for source in group.inputs):
        topology.add_store(buffer)
    timing = Timing(buffer.name, lambda time_ms: time_ms)
    readers: dict[str, str] = {}
    for source in group.inputs:
        label = source_label(source)
        name = f"{label}-realigned"
        _move_children(topology, source.name, name)
        reader = _add_repartition(topology, source, realigned_topic(label, partitioner_name), group.partitioner(partitioner_name))
        readers[source.name] = reader
        shared: dict[str, Any] = {"name": name, "parents": (reader,), "location": source.location}
        versions_name = _keep_newest_rows(topology, source, name) if has_row_versions(program, source) else None
        origin = realigning.Origin(label, source, is_repartitioned=False, versions_name=versions_name)
        stores = [] if versions_name is None else [versions_name]
        if source.name in preloaded:
            topology.add(ProcessorNode(operator=partial(realigning.receive, origin), stores=stores, **shared))
        else:
            operator = partial(realigning.receive_in_order, buffer.name, origin)
            topology.add(ProcessorNode(operator=operator, stores=[buffer.name, *stores], timing=timing, **shared))
    for source in _overtaking_sources(program, group):
        if buffer.name in topology.stores and source.name not in preloaded:
            name = f"{source.name}-realigned"
            _move_children(topology, source.name, name)
            operator = partial(realigning.receive_in_order, buffer.name, realigning.Origin(source.topics[0], source, is_repartitioned=True))
            shared = {"name": name, "parents": (source.name,), "location": source.location}
            topology.add(ProcessorNode(operator=operator, stores=[buffer.name], timing=timing, **shared))
    joined = [frozenset(readers.get(name, name) for name in names) for names in topology.copartitioned_sources]
    topology.copartitioned_sources = [*joined, frozenset([*readers.values(), *(source.name for source in group.repartitioned)])]
    topology.realigned_sources.update(readers)


def _move_children(topology: Topology, parent: str, new_parent: str) -> None:
    for node in topology.nodes.values():
        node.parents = tuple(new_parent if name == parent else name for name in node.parents)


def _add_repartition(topology: Topology, source: SourceNode, topic: str, partitioner: KeyPartitioner) -> str:
    """Return the name of the source that reads the topic."""
    topology.internal_topics[topic] = None
    suffix_bytes, location = source.key_serde.window_suffix_bytes, source.location

    def by_inner_key(key: bytes, partition_count: int) -> int:
        return partitioner(key[: len(key) - suffix_bytes], partition_count)

    sender = ProcessorNode(name=f"{topic}-send", parents=(source.name,), location=location, operator=realigning.send)
    topology.add(sender)
    topology.add(
        SinkNode(name=f"{topic}-sink", parents=(sender.name,), location=location, topic=topic, key_partitioner=by_inner_key, **_BYTES)
    )
    reader = SourceNode(name=f"{topic}-source", location=location, topics=(topic,), partitioner=partitioner, **_BYTES)
    topology.add(reader)
    return reader.name


def _overtaking_sources(program: Topology, group: KeyedInputs) -> list[SourceNode]:
    """The repartition topics whose records would overtake the held ones. One that the group itself feeds would wait for itself."""
    parts = program.sub_topologies()
    downstream: list[SubTopology] = [part for part in parts if part.id == group.part.id]
    for part in downstream:
        downstream += [other for other in parts if other not in downstream and other.repartition_sources.keys() & part.sink_topics]
    fed_topics = {topic for part in downstream for topic in part.sink_topics}
    sources = [source for source in group.repartitioned if program.topic_name(source.topics[0]) not in fed_topics]
    return [source for source in sources if source.topics[0].endswith("-repartition")]


def _sorted_nodes(topology: Topology) -> dict[str, Node]:
    """Watermarks need a topic's sinks before its source, and all operators that share a buffer before their children."""
    needs: dict[str, list[str]] = {name: list(node.parents) for name, node in topology.nodes.items()}
    sharing: dict[str, list[str]] = {}
    sinks: list[SinkNode] = []
    for node in topology.nodes.values():
        if isinstance(node, SinkNode) and node.topic in topology.internal_topics:
            sinks.append(node)
        elif isinstance(node, SourceNode):
            needs[node.name] += [sink.name for sink in sinks if sink.topic in node.topics]
        elif isinstance(node, ProcessorNode) and node.timing and isinstance(topology.stores.get(node.timing.group), RealignBufferSpec):
            sharing.setdefault(node.timing.group, []).append(node.name)
    for node in topology.nodes.values():
        needs[node.name] += [name for names in sharing.values() if not set(names).isdisjoint(node.parents) for name in names]
    return {name: topology.nodes[name] for name in _after_needs(needs)}


def _after_needs(needs: Mapping[str, list[str]]) -> list[str]:
    """A topological order that is otherwise the given one."""
    ordered: dict[str, None] = {}

    def visit(name: str) -> None:
        if name not in ordered:
            for needed in needs[name]:
                visit(needed)
            ordered[name] = None

    for name in needs:
        visit(name)
    return list(ordered)
