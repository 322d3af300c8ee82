"""Lists the stores and repartition topics of a topology, which hold its state, each with the manifest that the program gives it."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, Final, final

from msgspec.structs import replace

from odradek.streams.edits.functions import application_functions, checksum, code_checksum, key_checksum
from odradek.streams.edits.manifest import NO_LOG, OWN_LOG, REPARTITION, SOURCE_LOG, Computation, Manifest, Origin
from odradek.streams.edits.shapes import Shape, shape_of
from odradek.streams.processors import sequences, stateless
from odradek.streams.processors.aggregates import StreamAggregate, TableAggregate
from odradek.streams.processors.tables import TableOperator
from odradek.streams.processors.window_results import WindowAggregate
from odradek.streams.serdes.primitives import LONG
from odradek.streams.serdes.serde import Serde
from odradek.streams.settings import DEFAULT_DSL_STORE, STATE_BACKEND, StreamsSettings
from odradek.streams.stores.expiring import ExpiringSpec
from odradek.streams.stores.segmented import SegmentedSpec
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.subscriptions import SubscriptionSpec
from odradek.streams.topology.names import generated_number
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology

IN_MEMORY: Final = "memory"
_RETENTION_MS_MAX: Final = 1 << 62
# A manifest lists at most this many inputs, and as many upstream functions.
_LISTED_MAX: Final = 12
_KEY_CHANGERS: Final = (stateless.select_key, stateless.map_records, stateless.flat_map)


@dataclass(frozen=True, slots=True, kw_only=True)
class Holder:
    """`spec` is None for a repartition topic, whose name lacks the application id."""

    name: str
    spec: StoreSpec | None
    part: SubTopology
    key_serde: Serde[Any]
    value_serde: Serde[Any]
    manifest: Manifest
    holds_input: bool
    # The sources of input topics upstream, and the names of the holders on the way from them.
    inputs: tuple[SourceNode, ...]
    upstream: frozenset[str]
    # The operators that have a time because of this store.
    timed_nodes: tuple[str, ...]
    # The number of steps upstream that select a key, and of the table operators whose functions also compute old values.
    key_selections: int
    repeated_steps: int

    @property
    def label(self) -> str:
        return f"the {'store' if self.spec else 'repartition topic'} {self.name}"


def short_checksum(text: str) -> int:
    return checksum(text) & 0xFFFF


def list_holders(topology: Topology, settings: StreamsSettings, *, is_detailed: bool) -> list[Holder]:
    """Global stores are omitted, because they are loaded from their topics. Without `is_detailed`, so are repartition topics."""
    graph, holders = _Graph(topology, settings, is_detailed), []
    for part in topology.sub_topologies():
        if not part.is_global:
            holders += [graph.store(part, spec) for spec in part.stores.values()]
            if is_detailed:
                holders += [graph.topic(part, node) for node in part.nodes if isinstance(node, SourceNode) and graph.is_internal(node)]
    return holders


def _function_of(node: Node) -> object:
    return node.operator.func if isinstance(node, ProcessorNode) and isinstance(node.operator, partial) else None


def _mapped_key(node: ProcessorNode) -> int:
    functions = application_functions(node.operator)
    return key_checksum(functions[0]) if len(functions) == 1 else 0


def _own_store(node: Node) -> StoreSpec | None:
    return node.operator.store if isinstance(node, ProcessorNode) and isinstance(node.operator, TableOperator) else None


@final
class _Graph:
    def __init__(self, topology: Topology, settings: StreamsSettings, is_detailed: bool) -> None:
        self._topology, self._settings, self._is_detailed = topology, settings, is_detailed
        self._program_names = {deployed: name for name, deployed in topology.deployed_names.items()}
        self._sinks = [node for node in topology.nodes.values() if isinstance(node, SinkNode)]
        self._parents = {name: node.parents or self._writers(node) for name, node in topology.nodes.items()}
        self._children: dict[str, list[str]] = {name: [] for name in topology.nodes}
        for name, parents in self._parents.items():
            for parent in parents:
                self._children[parent].append(name)
        sources = [node for node in topology.nodes.values() if isinstance(node, SourceNode) and not self.is_internal(node)]
        self._input_classes = [node.value_serde.declared_type for node in sources]
        self._checksum = cache(self._node_checksum)

    def is_internal(self, source: SourceNode) -> bool:
        return not self._topology.internal_topics.keys().isdisjoint(source.topics)

    def _writers(self, node: Node) -> tuple[str, ...]:
        if isinstance(node, SourceNode) and self.is_internal(node):
            return tuple(sink.name for sink in self._sinks if sink.topic in node.topics)
        return ()

    def _reached(self, starts: Iterable[Node], edges: Any, is_end: Callable[[Node], bool] = lambda node: False) -> list[Node]:
        """The nodes along `edges`, nearest first, without the starts and the ends."""
        waiting = [node.name for node in starts]
        start_count, seen = len(waiting), set(waiting)
        for name in waiting:
            following = [other for other in edges[name] if other not in seen and not is_end(self._topology.nodes[other])]
            seen.update(following)
            waiting += following
        return [self._topology.nodes[name] for name in waiting[start_count:]]

    def _node_checksum(self, node: Node, with_constants: bool) -> int:
        """Zero for a node without functions."""
        if isinstance(node, ProcessorNode):
            functions = application_functions(node.operator)
        else:
            functions = application_functions(node.timestamp_extractor if isinstance(node, SourceNode) else getattr(node, "partitioner"))  # noqa: B009
        return code_checksum(functions, with_constants=with_constants) if functions else 0

    def _computation(self, nodes: list[Node]) -> Computation:
        return Computation(len(nodes), checksum(sorted(self._checksum(node, False) for node in nodes)) if nodes else 0)

    def store(self, part: SubTopology, spec: StoreSpec) -> Holder:
        program_name = self._program_names.get(spec.name, spec.name)
        users = [node for node in part.nodes if isinstance(node, ProcessorNode) and spec.name in node.stores]
        writers: list[Node] = [node for node in users if (own := _own_store(node)) and own.name == program_name]
        writers = writers or [users[0]]
        upstream = self._reached(writers, self._parents)
        timed = [node.name for node in part.nodes if isinstance(node, ProcessorNode) and node.timing and node.timing.group == program_name]
        value_serde = spec.item_serde or spec.value_serde
        manifest = _basic_manifest(spec, value_serde, self._is_detailed)
        keying = [node for node in upstream if _function_of(node) is stateless.select_key]
        repeated = self._repeated_nodes(spec, writers)
        if self._is_detailed:
            is_in_memory = spec.in_memory or self._settings[DEFAULT_DSL_STORE] == "in_memory"
            manifest = replace(
                manifest,
                kind=spec.kind,
                log=self._log(spec),
                storage=IN_MEMORY if is_in_memory else self._settings[STATE_BACKEND],
                task=part.id,
                layout=checksum(spec.local_layout),
                parameters=checksum(spec.parameters, self._is_count(spec, writers[0])),
                ttl_ms=spec.ttl_ms if isinstance(spec, ExpiringSpec) else 0,
                keying=self._computation(keying + self._placing_sinks(part, upstream)),
                repeated=self._computation(repeated),
                origin=self._origin(program_name, writers, upstream, timed),
            )
        return Holder(
            name=spec.name,
            spec=spec,
            part=part,
            key_serde=spec.key_serde,
            value_serde=value_serde,
            manifest=manifest,
            holds_input=value_serde.declared_type in self._input_classes,
            inputs=self._inputs(upstream),
            upstream=self._holder_names(upstream),
            timed_nodes=tuple(timed),
            key_selections=len(keying),
            repeated_steps=sum(isinstance(node, ProcessorNode) and isinstance(node.operator, TableOperator) for node in repeated[1:]),
        )

    def topic(self, part: SubTopology, source: SourceNode) -> Holder:
        name, upstream = source.topics[0], self._reached([source], self._parents)
        manifest = Manifest(
            key=shape_of(source.key_serde, is_key=True),
            value=shape_of(source.value_serde, is_key=False),
            kind=REPARTITION,
            origin=self._origin(self._program_names.get(name, name), [source], upstream, []),
        )
        return Holder(
            name=name,
            spec=None,
            part=part,
            key_serde=source.key_serde,
            value_serde=source.value_serde,
            manifest=manifest,
            holds_input=source.value_serde.declared_type in self._input_classes,
            inputs=self._inputs(upstream),
            upstream=self._holder_names(upstream),
            timed_nodes=(),
            key_selections=0,
            repeated_steps=0,
        )

    def _log(self, spec: StoreSpec) -> str:
        if spec.name in self._topology.source_changelogs:
            return SOURCE_LOG
        return OWN_LOG if spec.logging else NO_LOG

    def _is_count(self, spec: StoreSpec, writer: Node) -> bool:
        is_aggregate = isinstance(writer, ProcessorNode) and isinstance(writer.operator, StreamAggregate | TableAggregate | WindowAggregate)
        return is_aggregate and spec.value_serde is LONG and not self._checksum(writer, False)

    def _placing_sinks(self, part: SubTopology, upstream: list[Node]) -> list[Node]:
        """The sinks that choose the partition of a store's records with a function of the application."""
        sinks = [node for node in upstream if isinstance(node, SinkNode) and isinstance(node.topic, str)]
        own = [sink for sink in sinks if self._topology.topic_name(str(sink.topic)) in part.repartition_sources]
        return [sink for sink in own if self._is_detailed and self._checksum(sink, False)]

    def _repeated_nodes(self, spec: StoreSpec, writers: list[Node]) -> list[Node]:
        """The nodes that must repeat what they computed when an entry was stored, as a table's aggregation does to subtract an old row."""
        writer = writers[0]
        if _function_of(writer) is sequences.deduplicate:
            return [writer]
        if isinstance(spec, SubscriptionSpec) or (isinstance(writer, ProcessorNode) and isinstance(writer.operator, TableAggregate)):
            return [writer, *self._reached(writers, self._parents, lambda node: _own_store(node) is not None)]
        return []

    def _inputs(self, upstream: list[Node]) -> tuple[SourceNode, ...]:
        return tuple(node for node in upstream if isinstance(node, SourceNode) and not self.is_internal(node))

    def _holder_names(self, nodes: list[Node]) -> frozenset[str]:
        stores = [name for node in nodes if isinstance(node, ProcessorNode) for name in node.stores]
        return frozenset([*stores, *(node.topics[0] for node in nodes if isinstance(node, SourceNode) and self.is_internal(node))])

    def _origin(self, program_name: str, writers: list[Node], upstream: list[Node], timed: list[str]) -> Origin:
        inputs = [name for node in self._inputs(upstream) for name in (node.topics if node.pattern is None else [node.pattern.pattern])]
        sinks = [node.topic for node in self._reached(writers, self._children) if isinstance(node, SinkNode)]
        outputs = {topic for topic in sinks if isinstance(topic, str) and topic not in self._topology.internal_topics}
        functions = [found & 0xFFFF for node in upstream if (found := self._checksum(node, True))]
        maps = [node for node in upstream if isinstance(node, ProcessorNode) and _function_of(node) is stateless.map_records]
        return Origin(
            number=generated_number(program_name),
            timed_number=generated_number(timed[0]) if timed else -1,
            inputs=tuple(sorted(map(short_checksum, inputs))[:_LISTED_MAX]),
            outputs=checksum(sorted(outputs)) & 0xFFFF,
            python=sys.hexversion & ~0xFF | sys.flags.optimize,
            functions=checksum([self._checksum(node, True) for node in writers]),
            # The farthest are listed, so that a step that is added near the store hides none.
            upstream_functions=tuple(functions[-_LISTED_MAX:]),
            key_changes=sum(_function_of(node) in _KEY_CHANGERS for node in upstream),
            mapped_keys=tuple(map(_mapped_key, maps[-_LISTED_MAX:])),
        )


def _basic_manifest(spec: StoreSpec, value_serde: Serde[Any], is_detailed: bool) -> Manifest:
    retention_ms = min(spec.retained_ms or 0, _RETENTION_MS_MAX)
    key, value = shape_of(spec.key_serde, is_key=True), shape_of(value_serde, is_key=False)
    return Manifest(
        definition=checksum(spec.definition) if spec.definition else 0,
        first_retention_ms=retention_ms,
        closing_retention_ms=retention_ms if isinstance(spec, SegmentedSpec) and spec.is_time_indexed else 0,
        key=key if is_detailed or key.fields else Shape(),
        value=value if is_detailed or value.fields else Shape(),
        has_source_bytes=spec.keeps_source_bytes,
    )
