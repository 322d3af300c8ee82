"""Aggregations of grouped streams, with and without windows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, overload

import msgspec

from odradek.streams import aggregations
from odradek.streams.aggregations import Aggregator, Selector
from odradek.streams.dsl.graph import Graph, ProcessorStep, RepartitionStep
from odradek.streams.dsl.handles import StreamHandle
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
from odradek.streams.dsl.table import Table
from odradek.streams.dsl.windows import Windows
from odradek.streams.durations import to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors import sequences
from odradek.streams.processors.aggregates import Aggregation, CogroupMerge, StreamAggregate
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.tables import TableOperator
from odradek.streams.records import Windowed
from odradek.streams.serdes.inference import UNKNOWN
from odradek.streams.serdes.primitives import LONG
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.store import StoreSpec

if TYPE_CHECKING:
    from odradek.streams.dsl.stream import Stream

K = TypeVar("K")
V = TypeVar("V")
V2 = TypeVar("V2")
A = TypeVar("A")
ResultKey = TypeVar("ResultKey")


@dataclass(eq=False)
class _Grouping:
    """A stream that is about to be aggregated. Several aggregations share its repartition topic if the topic has a name."""

    stream: StreamHandle[Any, Any]
    topic_name: str | None
    _repartition: RepartitionStep | None = None

    def partitioned_by_key(self, store_name: str) -> StreamHandle[Any, Any]:
        stream = self.stream
        if stream.needs_repartition:
            created = stream.graph.repartition_step(self.topic_name or store_name, stream.key_serde, stream.value_serde)
            if self._repartition is None or self.topic_name is None:
                self._repartition = created
            stream = stream._through(self._repartition, stream.key_serde, stream.value_serde)
        return stream


@dataclass(frozen=True)
class _Windowing:
    """The parts of an aggregation that depend on its windows, if it has any."""

    windows: Windows | None = None
    emits_on_close: bool = False
    emits_each: bool = False

    def emitting(self, emit: Emit) -> _Windowing:
        """Apply the `emit` argument of the aggregation."""
        if not emits_each(emit):
            return self
        if self.emits_on_close:
            raise TopologyError('these windows have emit="close", so their aggregation cannot have emit="each"')
        return replace(self, emits_each=True)

    def store(self, graph: Graph, options: Materialized, prefix: str, key: Serde[Any] | None, value: Serde[Any] | None) -> StoreSpec:
        if self.windows is None:
            spec = table_store(graph, options, prefix, key, value, may_expire=True)
            spec.emits_each = self.emits_each
            return spec
        reject_ttl(options)
        if options.history is not None:
            raise TopologyError("the result of a window aggregation cannot be versioned")
        least = self.windows.retention_ms_min()
        retention_ms = least if options.retention is None else to_ms(options.retention, "retention", minimum=least)
        arguments = spec_arguments(graph, options, prefix, key, value)
        arguments["emits_each"] = self.emits_each
        arguments["definition"] = (self.windows.definition(),)
        return self.windows.store(
            arguments
            | {"retention_ms": retention_ms, "is_time_indexed": self.emits_on_close, "extra_retention_ms": int(self.windows.includes_end)}
        )

    def step(self, name: str, store: StoreSpec, aggregation: Aggregation, options: Materialized) -> ProcessorStep:
        if self.windows is None:
            return ProcessorStep(name, StreamAggregate(store, aggregation), is_versioned=options.history is not None)
        return ProcessorStep(
            name,
            self.windows.operator(store, aggregation),
            is_versioned=False,
            grace_ms=self.windows.close_delay_ms(),
            includes_end=self.windows.includes_end,
        )

    def key_serde(self, store: StoreSpec) -> Serde[Any]:
        return store.key_serde if self.windows is None else self.windows.key_serde(store.key_serde)

    def aggregation(self, initializer: Callable[[], Any], adder: UserFunction, merger: Callable[..., Any] | None) -> Aggregation:
        if merger is not None and not (self.windows and self.windows.needs_merger):
            raise TopologyError("merger= applies only to session windows")
        return Aggregation(initializer, adder, None, None if merger is None else UserFunction(merger, 2))


class AggregatableStream(Generic[K, V, ResultKey]):
    """The aggregations of a stream. `store` names or configures the result's store. Records with a null key are dropped.

    By default, the updates of a key between two commits are combined into one result. `emit="each"` emits every update.
    """

    def __init__(self, grouping: _Grouping, windowing: _Windowing) -> None:
        self._grouping, self._windowing, self._graph = grouping, windowing, grouping.stream.graph

    def count(self, store: StoreLike = None, *, name: str | None = None, emit: Emit = "update") -> Table[ResultKey, int]:
        windows = self._windowing.windows
        if isinstance(store, Materialized) and store.name is None and (windows is None or windows.count_skips_a_name):
            self._graph.names.store("")
        return self._aggregate("KSTREAM-AGGREGATE-", Aggregation.count(), materialized(store), LONG, name, emit)

    def reduce(
        self, reducer: Callable[[V, V], V], store: StoreLike = None, *, name: str | None = None, emit: Emit = "update"
    ) -> Table[ResultKey, V]:
        """Combine values of one type. The function takes the result so far and the new value."""
        return self._aggregate(
            "KSTREAM-REDUCE-", Aggregation.reduce(reducer), materialized(store), self._grouping.stream.value_serde, name, emit
        )

    @overload
    def aggregate(
        self,
        initializer: Callable[[], A],
        aggregator: Callable[[V, A], A],
        store: StoreLike = None,
        *,
        merger: Callable[[A, A], A] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[ResultKey, A]: ...
    @overload
    def aggregate(
        self,
        initializer: Callable[[], A],
        aggregator: Callable[[K, V, A], A],
        store: StoreLike = None,
        *,
        merger: Callable[[K, A, A], A] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[ResultKey, A]: ...
    def aggregate(
        self,
        initializer: Callable[[], Any],
        aggregator: Callable[..., Any],
        store: StoreLike = None,
        *,
        merger: Callable[..., Any] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Any:
        """Fold values into an aggregate. The aggregator takes (value, aggregate) or (key, value, aggregate).

        It returns the new aggregate, which may be its modified argument. Returning None deletes the key. Session windows also need
        `merger`, which combines two aggregates.
        """
        options, aggregation = (
            materialized(store, None, value),
            self._windowing.aggregation(initializer, UserFunction(aggregator, 2), merger),
        )
        return self._aggregate("KSTREAM-AGGREGATE-", aggregation, options, aggregate_serde(self._graph, options, aggregation), name, emit)

    def sum(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """Add up the values, or what `of` selects: a function of the value, or the name of a field. None is skipped."""
        return self._single("sum", aggregations.sum(of), store, emit)

    def mean(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The arithmetic mean. `of` is as in `sum`."""
        return self._single("mean", aggregations.mean(of), store, emit)

    def min(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The smallest item. `of` is as in `sum`."""
        return self._single("min", aggregations.min(of), store, emit)

    def max(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The largest item. `of` is as in `sum`."""
        return self._single("max", aggregations.max(of), store, emit)

    def first(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The item with the earliest timestamp. `of` is as in `sum`."""
        return self._single("first", aggregations.first(of), store, emit)

    def last(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The item with the latest timestamp. `of` is as in `sum`."""
        return self._single("last", aggregations.last(of), store, emit)

    def collect(self, of: Selector = None, store: StoreLike = None, *, emit: Emit = "update") -> Table[ResultKey, Any]:
        """The list of all items in timestamp order, which must fit in one record. `of` is as in `sum`."""
        return self._single("collect", aggregations.collect(of), store, emit)

    def summarize(
        self, store: StoreLike = None, *, emit: Emit | Aggregator = "update", **columns: Aggregator
    ) -> Table[ResultKey, dict[str, Any]]:
        """Compute several `aggregations` in one store. Each result is a dict with the names of the arguments."""
        if isinstance(emit, Aggregator):
            columns["emit"], emit = emit, "update"
        if not columns or not all(isinstance(each, Aggregator) for each in columns.values()):
            raise TopologyError('summarize needs named aggregations, as in summarize(total=aggregations.sum("cents"))')
        return self._summarize(columns, store, emit, lambda states: {name: each.finish(states.get(name)) for name, each in columns.items()})

    def _single(self, name: str, aggregator: Aggregator, store: StoreLike, emit: Emit) -> Table[ResultKey, Any]:
        return self._summarize({name: aggregator}, store, emit, lambda states: aggregator.finish(states.get(name)))

    def _summarize(self, columns: dict[str, Aggregator], store: StoreLike, emit: Emit, view: Callable[[Any], Any]) -> Table[ResultKey, Any]:
        adders = [(name, each.adder()) for name, each in columns.items()]

        def add(key: Any, value: Any, states: Any, record: Any) -> Any:
            return {name: adder(key, value, states.get(name), record) for name, adder in adders}

        def merge(first: Any, second: Any) -> Any:
            return {name: each.merge(first.get(name), second.get(name)) for name, each in columns.items()}

        adder = UserFunction(add, 2)
        adder.needs_only_timestamp = not any(callable(each.of) and UserFunction(each.of).parameter_count == 3 for each in columns.values())
        aggregation = Aggregation(dict, adder, None, UserFunction(merge, 2))
        table = self._aggregate("KSTREAM-AGGREGATE-", aggregation, _without_value_type(store), UNKNOWN, None, emit)
        assert table.operator.store is not None
        table.operator.store.view = view
        table.operator.store.definition += tuple(_figure_definition(name, columns[name]) for name in sorted(columns))
        return table.map_values(view)

    def _aggregate(
        self, prefix: str, aggregation: Aggregation, options: Materialized, value_serde: Serde[Any] | None, name: str | None, emit: Emit
    ) -> Table[ResultKey, Any]:
        graph, windowing = self._graph, self._windowing.emitting(emit)
        store = windowing.store(graph, options, prefix, self._grouping.stream.key_serde, value_serde)
        step = windowing.step(graph.names.node(prefix, name), store, aggregation, options)
        stream = self._grouping.partitioned_by_key(store.name)
        graph.add(stream.step, step)
        return Table(graph, step, windowing.key_serde(store), store.value_serde, stream.sources, operator=_table_operator(step))


class GroupedStream(AggregatableStream[K, V, K]):
    """The result of `group_by` and `group_by_key`."""

    def __init__(self, stream: StreamHandle[K, V], topic_name: str | None) -> None:
        super().__init__(_Grouping(stream, topic_name), _Windowing())

    def windowed_by(
        self, windows: Windows, *, emit: Literal["update", "each", "close"] = "update"
    ) -> AggregatableStream[K, V, Windowed[K]]:
        """Aggregate per window. `emit` selects the results.

        "update" emits a window's latest value at each commit, and "each" emits its value after every record. "close" emits one result
        per window, when stream time passes its end plus the grace period.
        """
        if emit not in ("update", "each", "close"):
            raise TopologyError(f"emit must be 'update', 'each' or 'close', not {emit!r}")
        return AggregatableStream(self._grouping, _Windowing(windows, emit == "close", emit == "each"))

    def count_windows(self, size: int, store: StoreLike = None, *, advance: int | None = None) -> Stream[K, list[V]]:
        """Emit each key's values in lists of `size`, in order of arrival. A list starts every `advance` values, by default `size`."""
        graph, stream, advance = self._graph, self._grouping.stream, size if advance is None else advance
        if not 1 <= advance <= size:
            raise TopologyError(f"a count window needs 1 <= advance <= size, but size is {size} and advance is {advance}")
        serde: Serde[Any] = Serde.of(msgspec.msgpack.encode, msgspec.msgpack.decode)
        spec = table_store(graph, _without_value_type(store), "KSTREAM-COUNT-WINDOW-", stream.key_serde, serde)
        spec.is_queryable = False
        spec.parameters = (f"count_windows({size}, advance={advance})",)
        spec.item_serde = stream.value_serde or graph.default_value_serde
        operator = partial(sequences.count_windows, spec.name, stream.value_serde or graph.default_value_serde, size, advance)
        step = ProcessorStep(graph.names.node("KSTREAM-COUNT-WINDOW-"), operator, [spec], changes_value=True)
        windows: Stream[K, list[V]] = self._grouping.partitioned_by_key(spec.name)._then(step, value_serde=None)
        return windows

    @overload
    def cogroup(self, aggregator: Callable[[V, A], A]) -> CogroupedStreams[K, A, K]: ...
    @overload
    def cogroup(self, aggregator: Callable[[K, V, A], A]) -> CogroupedStreams[K, A, K]: ...
    def cogroup(self, aggregator: Callable[..., Any]) -> Any:
        """Start an aggregation of several streams into one table, with one aggregator for each stream."""
        return CogroupedStreams({self._grouping: UserFunction(aggregator, 2)}, _Windowing())


class CogroupedStreams(Generic[K, A, ResultKey]):
    def __init__(self, aggregators: dict[_Grouping, UserFunction], windowing: _Windowing) -> None:
        self._aggregators, self._windowing = aggregators, windowing

    @overload
    def cogroup(self, stream: GroupedStream[K, V2], aggregator: Callable[[V2, A], A]) -> CogroupedStreams[K, A, ResultKey]: ...
    @overload
    def cogroup(self, stream: GroupedStream[K, V2], aggregator: Callable[[K, V2, A], A]) -> CogroupedStreams[K, A, ResultKey]: ...
    def cogroup(self, stream: GroupedStream[K, Any], aggregator: Callable[..., Any]) -> Any:
        """Add another stream."""
        if stream._grouping in self._aggregators:
            raise TopologyError("this grouped stream is already part of the cogroup")
        return CogroupedStreams(self._aggregators | {stream._grouping: UserFunction(aggregator, 2)}, self._windowing)

    def windowed_by(self, windows: Windows, *, emit: Emit = "update") -> CogroupedStreams[K, A, Windowed[K]]:
        if emit not in ("update", "each"):
            raise TopologyError(f"the emit of a cogroup must be 'update' or 'each', not {emit!r}")
        return CogroupedStreams(self._aggregators, _Windowing(windows).emitting(emit))

    def aggregate(
        self,
        initializer: Callable[[], A],
        store: StoreLike = None,
        *,
        merger: Callable[..., A] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        emit: Emit = "update",
    ) -> Table[ResultKey, A]:
        """Create the table. Session windows also need `merger`, which combines two aggregates."""
        first, windowing, options = next(iter(self._aggregators)).stream, self._windowing.emitting(emit), materialized(store, None, value)
        graph, prefix = first.graph, "COGROUPKSTREAM-AGGREGATE-"
        parts = [windowing.aggregation(initializer, adder, merger) for adder in self._aggregators.values()]
        spec = windowing.store(graph, options, prefix, first.key_serde, aggregate_serde(graph, options, parts[0]))
        streams = [grouping.partitioned_by_key(spec.name) for grouping in self._aggregators]
        sources = streams[0]._copartition_with(*streams[1:])
        steps = []
        for number, (stream, aggregation) in enumerate(zip(streams, parts, strict=True)):
            steps.append(windowing.step(graph.names.node(prefix, name, f"-cogroup-agg-{number}"), spec, aggregation, options))
            graph.add(stream.step, steps[-1])
        operator = CogroupMerge([_table_operator(step) for step in steps])
        merge = graph.add(steps, ProcessorStep(graph.names.node("COGROUPKSTREAM-MERGE-", name, "-cogroup-merge"), operator))
        return Table(graph, merge, windowing.key_serde(spec), spec.value_serde, sources, operator=operator)


def _figure_definition(name: str, aggregator: Aggregator) -> str:
    """Such as `total=sum(cents)`. Its checksum is stored, so the text must not change. The application's functions cannot be compared."""
    is_built_in = getattr(aggregator.start, "__module__", None) == aggregations.__name__
    kind = aggregator.start.__qualname__.partition(".")[0] if is_built_in else "custom"
    return f"{name}={kind}({aggregator.of if isinstance(aggregator.of, str) else ''})"


def _without_value_type(store: StoreLike) -> Materialized:
    if (options := materialized(store)).value is not None:
        raise TopologyError("this operator chooses the format of its store; remove value= from Materialized")
    return options


def _table_operator(step: ProcessorStep) -> TableOperator:
    assert isinstance(step.operator, TableOperator)
    return step.operator
