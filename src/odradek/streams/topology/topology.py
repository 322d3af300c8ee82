"""A topology: the graph of sources, processors and sinks, with its stores and internal topics."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from odradek.streams.errors import TopologyError
from odradek.streams.stores.store import StoreSpec
from odradek.streams.topology.names import checked_name
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode


@dataclass(frozen=True)
class SubTopology:
    """Nodes that are connected by edges or by shared stores. All topic names here are full names, as the brokers know them."""

    id: int
    # In topological order.
    nodes: tuple[Node, ...]
    stores: Mapping[str, StoreSpec]
    is_global: bool
    # Includes the repartition topics that the sub-topology reads.
    source_topics: tuple[str, ...]
    source_patterns: tuple[re.Pattern[str], ...]
    # Includes the repartition topics that it writes, but not the topics that a function chooses.
    sink_topics: tuple[str, ...]
    # The repartition topics that it reads, with their partition count if that is fixed.
    repartition_sources: Mapping[str, int | None]
    # The topic that restores each store, by store name. If it is in `source_topics`, it is not an internal topic.
    changelogs: Mapping[str, str]
    copartition_groups: tuple[frozenset[str], ...]

    def source_for(self, topic: str, topology: Topology) -> SourceNode | None:
        sources = [node for node in self.nodes if isinstance(node, SourceNode)]
        named = (node for node in sources if topic in map(topology.topic_name, node.topics))
        matching = (node for node in sources if node.pattern is not None and node.pattern.fullmatch(topic))
        return next(named, None) or next(matching, None)


class Topology:
    """Nodes are added after their parents."""

    def __init__(self, application_id: str) -> None:
        self.application_id = application_id
        self.nodes: dict[str, Node] = {}
        self.stores: dict[str, StoreSpec] = {}
        self.global_stores: set[str] = set()
        # The repartition topics that records may bypass within a worker; see `runtime.handover`.
        self.bypassed_topics: set[str] = set()
        # The table topics whose source's catalog the SQL engine follows, so that the workers need not check their source.
        self.cataloged_topics: set[str] = set()
        # Repartition topics without the application ID, with their partition count if that is fixed.
        self.internal_topics: dict[str, int | None] = {}
        # Stores that are restored from a source topic and have no changelog of their own.
        self.source_changelogs: dict[str, str] = {}
        # Sets of source node names whose topics need the same partition count.
        self.copartitioned_sources: list[frozenset[str]] = []
        # The stores and repartition topics that `edits.renaming` has renamed, by the generated names that the operators still use.
        self.deployed_names: dict[str, str] = {}
        # The sources that `topology.realignment` has given a repartition topic.
        self.realigned_sources: set[str] = set()
        # Called whenever a window or a join drops a late record.
        self.on_late: Callable[[], object] | None = None

    def add(self, node: Node) -> None:
        if node.name in self.nodes:
            first = self.nodes[node.name].location
            raise TopologyError(f"the name {node.name!r} is used twice, at {first} and at {node.location}; choose another name")
        for parent in node.parents:
            if parent not in self.nodes or isinstance(self.nodes[parent], SinkNode):
                raise TopologyError(f"the parent {parent!r} of {node.name} ({node.location}) is not a source or a processor")
        if isinstance(node, SourceNode):
            self._check_topics_are_unread(node)
        if isinstance(node, ProcessorNode):
            for store in node.stores:
                if store not in self.stores:
                    raise TopologyError(f"{node.name} ({node.location}) uses the unknown store {store!r}; add it with add_store() first")
        self.nodes[node.name] = node

    def _check_topics_are_unread(self, node: SourceNode) -> None:
        for other in self.nodes.values():
            if isinstance(other, SourceNode):
                shared = {topic for topic in node.topics if _reads(other, topic)} | {topic for topic in other.topics if _reads(node, topic)}
                if shared:
                    raise TopologyError(
                        f"topic {min(shared)!r} is read by two sources, at {other.location} and at {node.location}; "
                        "read it once and reuse the stream or table"
                    )

    def add_store(self, spec: StoreSpec, *, is_global: bool = False) -> None:
        if self.stores.setdefault(checked_name(spec.name), spec) is not spec:
            raise TopologyError(f"two different stores are named {spec.name!r}; choose another name for one of them")
        if is_global:
            self.global_stores.add(spec.name)

    def table_topics(self) -> list[str]:
        """The input topics that must keep the latest record of every key."""
        return [topic for node in self.nodes.values() if isinstance(node, SourceNode) and node.is_table for topic in node.topics]

    def topic_name(self, topic: str) -> str:
        return f"{self.application_id}-{topic}" if topic in self.internal_topics else topic

    def raw_input_topics(self) -> set[str]:
        """The topics of other producers whose sources pass runs of raw records."""
        sources = (node for node in self.nodes.values() if isinstance(node, SourceNode) and node.is_raw)
        return {topic for source in sources for topic in source.topics if topic not in self.internal_topics}

    def changelog_topic(self, store: str) -> str:
        return self.source_changelogs.get(store) or f"{self.application_id}-{store}-changelog"

    def is_logged(self, store: str) -> bool:
        """Whether tasks write changelog records for the store."""
        return self.stores[store].logging and store not in self.source_changelogs and store not in self.global_stores

    def sub_topologies(self) -> list[SubTopology]:
        """The connected parts, numbered as in Java. A global store's part has a number but no tasks."""
        leaders = {name: name for name in self.nodes}

        def leader(name: str) -> str:
            while leaders[name] != name:
                leaders[name] = leaders[leaders[name]]
                name = leaders[name]
            return name

        first_users: dict[str, str] = {}
        for node in self.nodes.values():
            stores = node.stores if isinstance(node, ProcessorNode) else []
            for other in [*node.parents, *(first_users.setdefault(store, node.name) for store in stores)]:
                leaders[leader(node.name)] = leader(other)
        groups: dict[str, list[Node]] = {}
        for node in self.nodes.values():
            groups.setdefault(leader(node.name), []).append(node)
        return [self.sub_topology_of(number, nodes) for number, nodes in enumerate(groups.values())]

    def sub_topology_of(self, number: int, nodes: Iterable[Node]) -> SubTopology:
        nodes = tuple(nodes)
        sources = {node.name: node for node in nodes if isinstance(node, SourceNode)}
        stores = {name: self.stores[name] for node in nodes if isinstance(node, ProcessorNode) for name in node.stores}
        topics = [topic for source in sources.values() for topic in source.topics]
        sinks = [node.topic for node in nodes if isinstance(node, SinkNode) and isinstance(node.topic, str)]
        groups = [
            frozenset(self.topic_name(topic) for name in group if name in sources for topic in sources[name].topics)
            for group in self.copartitioned_sources
        ]
        return SubTopology(
            id=number,
            nodes=nodes,
            stores=stores,
            is_global=not self.global_stores.isdisjoint(stores),
            source_topics=tuple(map(self.topic_name, topics)),
            source_patterns=tuple(source.pattern for source in sources.values() if source.pattern is not None),
            sink_topics=tuple(dict.fromkeys(map(self.topic_name, sinks))),
            repartition_sources={self.topic_name(topic): self.internal_topics[topic] for topic in topics if topic in self.internal_topics},
            changelogs={name: self.changelog_topic(name) for name in stores if self.is_logged(name) or name in self.source_changelogs},
            copartition_groups=merged_groups(groups),
        )


def _reads(source: SourceNode, topic: str) -> bool:
    return topic in source.topics or (source.pattern is not None and source.pattern.fullmatch(topic) is not None)


def merged_groups(groups: list[frozenset[str]]) -> tuple[frozenset[str], ...]:
    """Unite the groups that share a topic."""
    result: list[frozenset[str]] = []
    for group in filter(None, groups):
        result = [*(other for other in result if other.isdisjoint(group)), group.union(*(other for other in result if other & group))]
    return tuple(result)
