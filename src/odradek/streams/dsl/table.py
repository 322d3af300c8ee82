"""Tables and their operators."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from odradek.streams.dsl.graph import GraphNode, ProcessorStep, RepartitionStep
from odradek.streams.dsl.handles import Handle
from odradek.streams.dsl.materialized import (
    AnySerde,
    Emit,
    Materialized,
    StoreLike,
    emits_each,
    materialized,
    reject_ttl,
    spec_arguments,
    table_store,
)
from odradek.streams.dsl.result_serdes import aggregate_serde
from odradek.streams.dsl.table_joins import TableJoins
from odradek.streams.errors import TopologyError
from odradek.streams.processors import tables
from odradek.streams.processors.aggregates import Aggregation, TableAggregate
from odradek.streams.processors.api import StoreDefinition
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.suppress import Suppress, Suppression
from odradek.streams.processors.table_transformer import TableTransformValues, ValueTransformer
from odradek.streams.records import RecordMetadata
from odradek.streams.serdes.change import ChangeSerde
from odradek.streams.serdes.inference import inferred_serde, pair_serdes, result_type, serde_or
from odradek.streams.serdes.primitives import LONG
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.suppression_buffer import SuppressionSpec
from odradek.streams.topology.names import checked_name
from odradek.streams.topology.nodes import Partitioner

if TYPE_CHECKING:
    from odradek.streams.dsl.stream import Stream

K = TypeVar("K")
V = TypeVar("V")
K2 = TypeVar("K2")
V2 = TypeVar("V2")


class Table(TableJoins[K, V]):
    """The latest value of each key (Java's KTable). Functions are not called for deletions.

    `store` gives the result a store of its own, which can be queried by its name.
    """

    @overload
    def filter(self, predicate: Callable[[V], object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]: ...
    @overload
    def filter(self, predicate: Callable[[K, V], object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]: ...
    @overload
    def filter(
        self, predicate: Callable[[K, V, RecordMetadata], object], store: StoreLike = None, *, name: str | None = None
    ) -> Table[K, V]: ...
    def filter(self, predicate: Callable[..., object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]:
        """Keep the rows for which the predicate is true. A row that stops matching is deleted."""
        return self._filter(UserFunction(predicate), False, store, name)

    @overload
    def filter_not(self, predicate: Callable[[V], object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]: ...
    @overload
    def filter_not(self, predicate: Callable[[K, V], object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]: ...
    @overload
    def filter_not(
        self, predicate: Callable[[K, V, RecordMetadata], object], store: StoreLike = None, *, name: str | None = None
    ) -> Table[K, V]: ...
    def filter_not(self, predicate: Callable[..., object], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]:
        """Keep the rows for which the predicate is false."""
        return self._filter(UserFunction(predicate), True, store, name)

    def _filter(self, predicate: UserFunction, is_negated: bool, store: StoreLike, name: str | None) -> Table[K, V]:
        options = materialized(store)
        spec = self._optional_store("KTABLE-FILTER-", store, options, self.value_serde)
        operator = tables.TableFilter(self.operator, spec, predicate, is_negated, self.step.output_is_versioned())
        return self._derive("KTABLE-FILTER-", name, operator, options, self.value_serde)

    @overload
    def map_values(
        self, mapper: Callable[[V], V2], store: StoreLike = None, *, value: AnySerde = None, name: str | None = None
    ) -> Table[K, V2]: ...
    @overload
    def map_values(
        self, mapper: Callable[[K, V], V2], store: StoreLike = None, *, value: AnySerde = None, name: str | None = None
    ) -> Table[K, V2]: ...
    @overload
    def map_values(
        self, mapper: Callable[[K, V, RecordMetadata], V2], store: StoreLike = None, *, value: AnySerde = None, name: str | None = None
    ) -> Table[K, V2]: ...
    def map_values(self, mapper: Callable[..., Any], store: StoreLike = None, *, value: AnySerde = None, name: str | None = None) -> Any:
        """Replace each value. Without a store, the function also runs for old values and for lookups by joins."""
        options, inferred = materialized(store, None, value), inferred_serde(result_type(mapper))
        spec = self._optional_store("KTABLE-MAPVALUES-", store, options, inferred)
        return self._derive("KTABLE-MAPVALUES-", name, tables.TableMapValues(self.operator, spec, UserFunction(mapper)), options, inferred)

    def transform_values(
        self,
        supplier: Callable[[], ValueTransformer[K, V, V2]],
        store: StoreLike = None,
        *,
        stores: Iterable[StoreDefinition[Any] | str] = (),
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, V2]:
        """Replace each value with a transformer, which can use the stores in `stores`."""
        options = materialized(store, None, value)
        reject_ttl(options)
        spec = None if options.name is None else table_store(self.graph, options, "", self.key_serde, None)
        used = [each if isinstance(each, str) else each.spec for each in stores]
        return self._derive("KTABLE-TRANSFORMVALUES-", name, TableTransformValues(self.operator, spec, supplier), options, None, used)

    def suppress(
        self, rule: Suppression, *, name: str | None = None, logging: bool = True, topic_settings: Mapping[str, str] | None = None
    ) -> Table[K, V]:
        """Hold back updates according to `until_window_closes()` or `until_time_limit()`.

        Both rules use stream time, so the last results of a quiet topic wait for the next record.
        """
        if self.step.output_is_versioned():
            raise TopologyError("a versioned table cannot be suppressed, because that would drop versions")
        graph, wait_ms = self.graph, _window_grace(self.step) if rule.wait_ms is None else rule.wait_ms
        step_name = graph.names.node("KTABLE-SUPPRESS-") if name is None else checked_name(name)
        options = Materialized(
            name and name + "-store", logging=logging, caching=False, in_memory=True, topic_settings=topic_settings or {}
        )
        arguments = spec_arguments(graph, options, "KTABLE-SUPPRESS-", self.key_serde, self.value_serde)
        arguments["is_queryable"] = False
        arguments["parameters"] = ("until_window_closes" if rule.wait_ms is None else "until_time_limit",)
        operator = Suppress(self.operator, SuppressionSpec(**arguments), rule, wait_ms, rule.wait_ms is None and _includes_end(self.step))
        step = graph.add(self.step, ProcessorStep(step_name, operator, is_versioned=False))
        return Table(graph, step, self.key_serde, self.value_serde, self.sources, operator=operator)

    def _optional_store(self, prefix: str, store: StoreLike, options: Materialized, value_serde: Serde[Any] | None) -> StoreSpec | None:
        """As in Java, an unnamed `Materialized` uses up a number but creates no store."""
        spec = None if store is None else table_store(self.graph, options, prefix, self.key_serde, value_serde)
        return spec if spec is not None and spec.is_queryable else None

    def _derive(
        self,
        prefix: str,
        name: str | None,
        operator: tables.TableOperator,
        options: Materialized,
        value_serde: Serde[Any] | None,
        stores: Iterable[StoreSpec | str] = (),
    ) -> Table[K, Any]:
        step = ProcessorStep(self.graph.names.node(prefix, name), operator, stores)
        step.is_versioned = self.step.is_versioned if operator.store is None else options.history is not None
        self.graph.add(self.step, step)
        key_serde, value_serde = serde_or(options.key, self.key_serde), serde_or(options.value, value_serde)
        return Table(self.graph, step, key_serde, value_serde, self.sources, operator=operator)

    def to_stream(self, *, name: str | None = None) -> Stream[K, V]:
        """Return the stream of updates. A deletion has the value None."""
        step = self.graph.add(self.step, ProcessorStep(self.graph.names.node("KTABLE-TOSTREAM-", name), tables.to_stream))
        stream: Stream[K, V] = self.graph.new_stream(self.graph, step, self.key_serde, self.value_serde, self.sources)
        return stream

    def to(self, topic: str, *, key: AnySerde = None, value: AnySerde = None, partitioner: Partitioner | None = None) -> None:
        """Write the updates to a topic. This is short for `to_stream().to(...)`. A missing topic is created with compaction."""
        self.to_stream().to(topic, key=key, value=value, partitioner=partitioner)

    @overload
    def group_by(
        self, selector: Callable[[V], tuple[K2, V2]], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None
    ) -> GroupedTable[K2, V2]: ...
    @overload
    def group_by(
        self, selector: Callable[[K, V], tuple[K2, V2]], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None
    ) -> GroupedTable[K2, V2]: ...
    @overload
    def group_by(
        self,
        selector: Callable[[K, V, RecordMetadata], tuple[K2, V2]],
        *,
        key: AnySerde = None,
        value: AnySerde = None,
        name: str | None = None,
    ) -> GroupedTable[K2, V2]: ...
    def group_by(self, selector: Callable[..., Any], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None) -> Any:
        """Prepare an aggregation of the rows. The selector returns the group's key and the value to aggregate."""
        operator = partial(tables.regroup, UserFunction(selector), self.step.output_is_versioned())
        step = self.graph.add(self.step, ProcessorStep(self.graph.names.node("KTABLE-SELECT-", name), operator))
        self.operator.enable_old_values(True)
        key_serde, value_serde = pair_serdes(result_type(selector))
        return GroupedTable(Handle(self.graph, step, serde_or(key, key_serde), serde_or(value, value_serde), self.sources), name)


def _includes_end(step: GraphNode) -> bool:
    return step.includes_end if step.grace_ms is not None else any(map(_includes_end, step.parents))


def _window_grace(step: GraphNode) -> int:
    """The longest grace period of the window aggregations that feed a step."""
    if step.grace_ms is not None:
        return step.grace_ms
    if not step.parents:
        raise TopologyError("until_window_closes() applies only to the results of window aggregations; use until_time_limit()")
    return max(map(_window_grace, step.parents))


@dataclass(eq=False)
class GroupedTable(Generic[K, V]):
    """The result of `Table.group_by`. When a row changes, its old value is subtracted from one group and its new value added to one."""

    _selected: Handle[K, V]
    _topic_name: str | None
    _repartition: RepartitionStep | None = None

    def count(self, store: StoreLike = None, *, name: str | None = None, emit: Emit = "update") -> Table[K, int]:
        return self._aggregate("KTABLE-AGGREGATE-", Aggregation.count(), materialized(store), LONG, name, emit)

    def reduce(
        self,
        adder: Callable[[V, V], V],
        subtractor: Callable[[V, V], V],
        store: StoreLike = None,
        *,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[K, V]:
        """Both functions take the result so far and a value."""
        return self._aggregate(
            "KTABLE-REDUCE-", Aggregation.reduce(adder, subtractor), materialized(store), self._selected.value_serde, name, emit
        )

    @overload
    def aggregate(
        self,
        initializer: Callable[[], V2],
        adder: Callable[[V, V2], V2],
        subtractor: Callable[[V, V2], V2],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[K, V2]: ...
    @overload
    def aggregate(
        self,
        initializer: Callable[[], V2],
        adder: Callable[[K, V, V2], V2],
        subtractor: Callable[[K, V, V2], V2],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[K, V2]: ...
    def aggregate(
        self,
        initializer: Callable[[], Any],
        adder: Callable[..., Any],
        subtractor: Callable[..., Any],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Any:
        """Both functions take (value, aggregate) or (key, value, aggregate), and return the new aggregate."""
        options, aggregation = (
            materialized(store, None, value),
            Aggregation(initializer, UserFunction(adder, 2), UserFunction(subtractor, 2)),
        )
        return self._aggregate(
            "KTABLE-AGGREGATE-", aggregation, options, aggregate_serde(self._selected.graph, options, aggregation), name, emit
        )

    def _aggregate(
        self, prefix: str, aggregation: Aggregation, options: Materialized, value_serde: Serde[Any] | None, name: str | None, emit: Emit
    ) -> Table[K, Any]:
        selected, graph = self._selected, self._selected.graph
        store = table_store(graph, options, "KTABLE-AGGREGATE-", selected.key_serde, value_serde)
        store.emits_each = emits_each(emit)
        sink_name, source_name = graph.names.node("KSTREAM-SINK-", name, "-sink"), graph.names.node("KSTREAM-SOURCE-", name, "-source")
        if self._repartition is None or self._topic_name is None:
            topic = f"{self._topic_name or store.name}-repartition"
            serdes = selected.key_serde or graph.default_key_serde, ChangeSerde(selected.value_serde or graph.default_value_serde)
            self._repartition = RepartitionStep(source_name, topic, sink_name, None, *serdes, is_optimizable=False)
        graph.add(selected.step, self._repartition)
        operator = TableAggregate(store, aggregation)
        step = graph.add(
            self._repartition, ProcessorStep(graph.names.node(prefix, name), operator, is_versioned=options.history is not None)
        )
        return Table(graph, step, store.key_serde, store.value_serde, frozenset([self._repartition.name]), operator=operator)
