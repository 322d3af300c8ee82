"""Aggregations of grouped streams."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar, overload

from odradek.streams.dsl.graph import ProcessorStep, RepartitionStep
from odradek.streams.dsl.handles import StreamHandle
from odradek.streams.dsl.materialized import AnySerde, Materialized, StoreLike, materialized, table_store
from odradek.streams.dsl.result_serdes import aggregate_serde
from odradek.streams.dsl.table import Table
from odradek.streams.processors.aggregates import Aggregation, StreamAggregate
from odradek.streams.processors.functions import UserFunction
from odradek.streams.serdes.primitives import LONG
from odradek.streams.serdes.serde import Serde

K = TypeVar("K")
V = TypeVar("V")
A = TypeVar("A")


class GroupedStream(Generic[K, V]):
    def __init__(self, stream: StreamHandle[K, V], topic_name: str | None) -> None:
        self._stream, self._topic_name = stream, topic_name
        self._repartition: RepartitionStep | None = None

    def count(self, store: StoreLike = None, *, name: str | None = None) -> Table[K, int]:
        if isinstance(store, Materialized) and store.name is None:
            self._stream.graph.names.store("")
        return self._aggregate("KSTREAM-AGGREGATE-", Aggregation.count(), materialized(store), LONG, name)

    def reduce(self, reducer: Callable[[V, V], V], store: StoreLike = None, *, name: str | None = None) -> Table[K, V]:
        return self._aggregate("KSTREAM-REDUCE-", Aggregation.reduce(reducer), materialized(store), self._stream.value_serde, name)

    @overload
    def aggregate(
        self,
        initializer: Callable[[], A],
        aggregator: Callable[[V, A], A],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, A]: ...
    @overload
    def aggregate(
        self,
        initializer: Callable[[], A],
        aggregator: Callable[[K, V, A], A],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, A]: ...
    def aggregate(
        self,
        initializer: Callable[[], Any],
        aggregator: Callable[..., Any],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        options, aggregation = materialized(store, None, value), Aggregation(initializer, UserFunction(aggregator, 2))
        return self._aggregate("KSTREAM-AGGREGATE-", aggregation, options, aggregate_serde(self._stream.graph, options, aggregation), name)

    def _aggregate(
        self, prefix: str, aggregation: Aggregation, options: Materialized, value_serde: Serde[Any] | None, name: str | None
    ) -> Table[K, Any]:
        stream, graph = self._stream, self._stream.graph
        store = table_store(graph, options, prefix, stream.key_serde, value_serde)
        operator = StreamAggregate(store, aggregation)
        step = ProcessorStep(graph.names.node(prefix, name), operator, is_versioned=options.history is not None)
        if stream.needs_repartition:
            created = graph.repartition_step(self._topic_name or store.name, stream.key_serde, stream.value_serde)
            if self._repartition is None or self._topic_name is None:
                self._repartition = created
            stream = stream._through(self._repartition, stream.key_serde, stream.value_serde)
        return Table(graph, graph.add(stream.step, step), store.key_serde, store.value_serde, stream.sources, operator=operator)
