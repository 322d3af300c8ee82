"""What streams and tables know about their position in the graph. The DSL's classes add the operators."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any, Generic, TypeVar

from odradek.streams.dsl.graph import Graph, GraphNode, ProcessorStep, RepartitionStep
from odradek.streams.errors import TopologyError
from odradek.streams.processors.node import Operator
from odradek.streams.processors.tables import Lookup, TableOperator
from odradek.streams.serdes.serde import Serde
from odradek.streams.topology.key_partitioners import KeyPartitioner

K = TypeVar("K")
V = TypeVar("V")


@dataclass(eq=False, repr=False)
class Handle(Generic[K, V]):
    graph: Graph
    step: GraphNode
    # None if the type is unknown, in which case the application's default applies.
    key_serde: Serde[Any] | None
    value_serde: Serde[Any] | None
    # The source nodes that feed this step within its sub-topology.
    sources: frozenset[str]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.step.name}>"

    def _check_same_application(self, other: Handle[Any, Any]) -> None:
        if other.graph is not self.graph:
            raise TopologyError(f"{self!r} and {other!r} belong to different applications")

    def _partitioners(self) -> set[KeyPartitioner]:
        """Empty after a repartition topic, which adopts the partitioner of what it is joined with."""
        return {self.graph.partitioners[name] for name in self.sources if name in self.graph.partitioners}

    def _copartition_with(self, *others: Handle[Any, Any]) -> frozenset[str]:
        """Require equal partition counts of all sources, and return those sources."""
        for other in others:
            self._check_same_application(other)
        sources = self.sources.union(*(other.sources for other in others))
        self.graph.copartitioned_sources.append(sources)
        return sources


@dataclass(eq=False, repr=False)
class StreamHandle(Handle[K, V]):
    # Whether the key may have changed since the last topic. The next operator that depends on the key then repartitions.
    needs_repartition: bool = False

    def _then(self, step: GraphNode, **changes: Any) -> Any:
        """Add a step below this stream and return its stream, which inherits all fields except `changes`."""
        return replace(self, step=self.graph.add(self.step, step), **changes)

    def _apply(self, prefix: str, name: str | None, operator: Operator, **changes: Any) -> Any:
        """Add a stateless operator. Passing `key_serde` or `value_serde` declares that it changes the key or the value."""
        changes_key, changes_value = "key_serde" in changes, "value_serde" in changes
        step = ProcessorStep(self.graph.names.node(prefix, name), operator, changes_key=changes_key)
        step.changes_value = changes_value and not changes_key
        return self._then(step, needs_repartition=self.needs_repartition or changes_key, **changes)

    def _through(self, step: RepartitionStep, key_serde: Serde[Any] | None, value_serde: Serde[Any] | None) -> Any:
        return self._then(step, key_serde=key_serde, value_serde=value_serde, sources=frozenset([step.name]), needs_repartition=False)


@dataclass(eq=False, repr=False)
class TableHandle(Handle[K, V]):
    operator: TableOperator = field(kw_only=True)

    @property
    def store_name(self) -> str | None:
        """The name by which the table can be queried, if it has one."""
        store = self.operator.store
        return store.name if store is not None and store.is_queryable else None


@dataclass(frozen=True)
class GlobalTable(Generic[K, V]):
    """A table that every instance holds completely. Streams can join it by any key, without repartitioning."""

    graph: Graph = field(repr=False)
    lookup: Lookup = field(repr=False)
    store_name: str | None
