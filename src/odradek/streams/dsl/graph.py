"""The logical graph that the DSL builds. It can be optimized before it is written to a topology."""

from __future__ import annotations

import heapq
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from odradek.streams.processors.node import Operator
from odradek.streams.processors.stateless import drop_null_keys, pass_through
from odradek.streams.processors.stream_time import Timing
from odradek.streams.processors.tables import TableOperator, TableSource
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.store import StoreSpec
from odradek.streams.topology.key_partitioners import KeyPartitioner
from odradek.streams.topology.names import NameCounter, caller_location
from odradek.streams.topology.nodes import Partitioner, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import Topology

_GENERATED_NAME = re.compile(r"KSTREAM.*-[0-9]{10}")


@dataclass(eq=False)
class GraphNode:
    """One step of the DSL, which becomes one or more topology nodes. Children refer to it by `name`."""

    name: str
    location: str = field(default_factory=caller_location, kw_only=True)
    parents: list[GraphNode] = field(default_factory=list, kw_only=True, repr=False)
    children: list[GraphNode] = field(default_factory=list, kw_only=True, repr=False)
    # Nodes are written in this order, each after its parents.
    priority: int = field(default=-1, kw_only=True)
    changes_key: bool = field(default=False, kw_only=True)
    changes_value: bool = field(default=False, kw_only=True)
    is_merge: bool = field(default=False, kw_only=True)
    # True for a left or outer join. Repartition topics upstream of it keep null keys.
    accepts_null_keys: bool = field(default=False, kw_only=True)
    # Whether the output is a versioned table. None inherits from the parents.
    is_versioned: bool | None = field(default=None, kw_only=True)
    # The grace period of a window aggregation, which `suppress` needs.
    grace_ms: int | None = field(default=None, kw_only=True)
    # Whether its windows include their end, and therefore close one millisecond later.
    includes_end: bool = field(default=False, kw_only=True)

    def write(self, topology: Topology) -> None:
        """Add this step's nodes and stores to the topology."""

    def parent_names(self) -> tuple[str, ...]:
        return tuple(parent.name for parent in self.parents)

    def output_is_versioned(self) -> bool:
        return any(parent.output_is_versioned() for parent in self.parents) if self.is_versioned is None else self.is_versioned

    def add_child(self, child: GraphNode) -> None:
        if child not in self.children:
            self.children.append(child)
            child.parents.append(self)

    def remove_child(self, child: GraphNode) -> None:
        self.children.remove(child)
        child.parents.remove(self)


@dataclass(eq=False)
class SourceStep(GraphNode):
    source: SourceNode

    def write(self, topology: Topology) -> None:
        topology.add(self.source)


@dataclass(eq=False)
class ProcessorStep(GraphNode):
    operator: Operator
    # The stores that this step adds, and the names of other stores that it uses. A table operator's own store is added automatically.
    stores: Iterable[StoreSpec | str] = ()
    timing: Timing | None = field(default=None, kw_only=True)

    def write(self, topology: Topology) -> None:
        own = self.operator.store if isinstance(self.operator, TableOperator) else None
        stores = [*([] if own is None else [own]), *self.stores]
        for store in stores:
            if isinstance(store, StoreSpec):
                topology.add_store(store)
        names = list(dict.fromkeys(store if isinstance(store, str) else store.name for store in stores))
        timing = self.operator.timing if isinstance(self.operator, TableOperator) else self.timing
        topology.add(
            ProcessorNode(
                name=self.name, parents=self.parent_names(), location=self.location, operator=self.operator, stores=names, timing=timing
            )
        )


@dataclass(eq=False)
class TableSourceStep(GraphNode):
    """A source and the operator that makes a table of it."""

    source: SourceNode
    operator: TableSource
    # Set by the optimization `reuse.ktable.source.topics`.
    reuses_source_topic: bool = False

    def write(self, topology: Topology) -> None:
        store = self.operator.store
        topology.add(self.source)
        if store is not None:
            topology.add_store(store)
            if self.reuses_source_topic:
                topology.source_changelogs[store.name] = self.source.topics[0]
        stores = [] if store is None else [store.name]
        topology.add(
            ProcessorNode(name=self.name, parents=(self.source.name,), location=self.location, operator=self.operator, stores=stores)
        )


@dataclass(eq=False)
class GlobalStoreStep(GraphNode):
    source: SourceNode
    operator: Operator
    store: StoreSpec

    def write(self, topology: Topology) -> None:
        topology.add(self.source)
        topology.add_store(self.store, is_global=True)
        parents, stores = (self.source.name,), [self.store.name]
        topology.add(ProcessorNode(name=self.name, parents=parents, location=self.location, operator=self.operator, stores=stores))


@dataclass(eq=False)
class SinkStep(GraphNode):
    sink: SinkNode

    def write(self, topology: Topology) -> None:
        topology.add(replace(self.sink, parents=self.parent_names(), location=self.location))


@dataclass(eq=False)
class RepartitionStep(GraphNode):
    """An optional filter, a sink to an internal topic, and a source that reads it. `name` is the source's name."""

    topic: str
    sink_name: str
    filter_name: str | None
    key_serde: Serde[Any]
    value_serde: Serde[Any]
    partitions: int | None = None
    partitioner: Partitioner | None = None
    # False for an explicit `repartition()`, which the optimizer must keep.
    is_optimizable: bool = True
    drops_null_keys: bool = True

    def write(self, topology: Topology) -> None:
        topology.internal_topics[self.topic] = self.partitions
        parents, location = self.parent_names(), self.location
        if self.filter_name is not None:
            operator = drop_null_keys if self.drops_null_keys else pass_through
            topology.add(ProcessorNode(name=self.filter_name, parents=parents, location=location, operator=operator))
            parents = (self.filter_name,)
        serdes: dict[str, Any] = {"key_serde": self.key_serde, "value_serde": self.value_serde, "location": location}
        topology.add(SinkNode(name=self.sink_name, parents=parents, topic=self.topic, partitioner=self.partitioner, **serdes))
        topology.add(SourceNode(name=self.name, topics=(self.topic,), **serdes))


@dataclass(eq=False)
class Graph:
    """The steps of one application. `new_stream` and `new_table` are the DSL's classes, whose modules cannot import each other."""

    application_id: str
    settings: Mapping[str, Any]
    default_key_serde: Serde[Any]
    default_value_serde: Serde[Any]
    new_stream: Callable[..., Any]
    new_table: Callable[..., Any]
    names: NameCounter = field(default_factory=NameCounter)
    root: GraphNode = field(default_factory=lambda: GraphNode("root"))
    stores: list[StoreSpec] = field(default_factory=list)
    # Sets of source node names whose topics need the same partition count.
    copartitioned_sources: list[frozenset[str]] = field(default_factory=list)
    # The partitioners of the sources of input topics, by node name.
    partitioners: dict[str, KeyPartitioner] = field(default_factory=dict)
    step_count: int = 0
    # See `Topology.on_late`.
    on_late: Callable[[], object] | None = None

    def add(self, parents: GraphNode | Iterable[GraphNode], step: GraphNode) -> GraphNode:
        for parent in [parents] if isinstance(parents, GraphNode) else parents:
            parent.add_child(step)
        step.priority = self.step_count
        self.step_count += 1
        return step

    def repartition_step(self, prefix: str, key_serde: Serde[Any] | None, value_serde: Serde[Any] | None) -> RepartitionStep:
        """Create the step for the topic `PREFIX-repartition`, without adding it. This always uses up three numbers."""
        topic = prefix if prefix.endswith("-repartition") else prefix + "-repartition"
        names = [self.names.node(f"KSTREAM-{kind}-") for kind in ("SINK", "FILTER", "SOURCE")]
        sink, null_filter, source = names if _GENERATED_NAME.fullmatch(prefix) else (f"{topic}-sink", f"{topic}-filter", f"{topic}-source")
        return RepartitionStep(
            source, topic, sink, null_filter, key_serde or self.default_key_serde, value_serde or self.default_value_serde
        )

    def write(self) -> Topology:
        topology = Topology(self.application_id)
        topology.on_late = self.on_late
        for store in self.stores:
            topology.add_store(store)
        written: set[GraphNode] = set()
        waiting = [(-1, id(self.root), self.root)]
        while waiting:
            _, _, step = heapq.heappop(waiting)
            if step not in written and written.issuperset(step.parents):
                step.write(topology)
                written.add(step)
                for child in step.children:
                    heapq.heappush(waiting, (child.priority, id(child), child))
        topology.copartitioned_sources += self.copartitioned_sources
        return topology
