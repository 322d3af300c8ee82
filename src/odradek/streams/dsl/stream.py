"""Streams and their operators."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Generic, TypeVar, overload

from odradek.streams.dsl.async_operators import AsyncOperators
from odradek.streams.dsl.graph import ProcessorStep, SinkStep
from odradek.streams.dsl.grouped_stream import GroupedStream
from odradek.streams.dsl.materialized import AnySerde, StoreLike, materialized, table_store
from odradek.streams.dsl.stream_joins import StreamJoins
from odradek.streams.dsl.table import Table
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors import sequences, stateless
from odradek.streams.processors.api import Processor, StoreDefinition, custom_processor
from odradek.streams.processors.functions import UserFunction, with_all_arguments
from odradek.streams.processors.tables import TableSource
from odradek.streams.records import RecordMetadata
from odradek.streams.serdes.inference import UNKNOWN, element_type, inferred_serde, pair_serdes, result_type, serde_or
from odradek.streams.serdes.primitives import STRING
from odradek.streams.stores.window import WindowSpec
from odradek.streams.topology.key_partitioners import key_partitioner
from odradek.streams.topology.names import checked_name
from odradek.streams.topology.nodes import Partitioner, SinkNode

K = TypeVar("K")
V = TypeVar("V")
K2 = TypeVar("K2")
V2 = TypeVar("V2")


class Stream(StreamJoins[K, V], AsyncOperators[K, V]):
    """An unbounded sequence of records (Java's KStream).

    Functions take (value), (key, value) or (key, value, record), where `record` has the timestamp, the headers and the offset. Null keys
    and values arrive as None. A function's return annotation determines the serde of its results; `key=` and `value=` override it.
    `name=` names an operator in `describe()`, in errors and in metrics.
    """

    @overload
    def filter(self, predicate: Callable[[V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def filter(self, predicate: Callable[[K, V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def filter(self, predicate: Callable[[K, V, RecordMetadata], object], *, name: str | None = None) -> Stream[K, V]: ...
    def filter(self, predicate: Callable[..., object], *, name: str | None = None) -> Any:
        """Keep the records for which the predicate is true."""
        return self._apply("KSTREAM-FILTER-", name, partial(stateless.filter_records, UserFunction(predicate)))

    @overload
    def filter_not(self, predicate: Callable[[V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def filter_not(self, predicate: Callable[[K, V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def filter_not(self, predicate: Callable[[K, V, RecordMetadata], object], *, name: str | None = None) -> Stream[K, V]: ...
    def filter_not(self, predicate: Callable[..., object], *, name: str | None = None) -> Any:
        """Keep the records for which the predicate is false."""
        return self._apply("KSTREAM-FILTER-", name, partial(stateless.filter_not, UserFunction(predicate)))

    @overload
    def map_values(self, mapper: Callable[[V], V2], *, name: str | None = None) -> Stream[K, V2]: ...
    @overload
    def map_values(self, mapper: Callable[[K, V], V2], *, name: str | None = None) -> Stream[K, V2]: ...
    @overload
    def map_values(self, mapper: Callable[[K, V, RecordMetadata], V2], *, name: str | None = None) -> Stream[K, V2]: ...
    def map_values(self, mapper: Callable[..., Any], *, name: str | None = None) -> Any:
        """Replace each value."""
        operator = partial(stateless.map_values, UserFunction(mapper))
        return self._apply("KSTREAM-MAPVALUES-", name, operator, value_serde=inferred_serde(result_type(mapper)))

    @overload
    def flat_map_values(self, mapper: Callable[[V], Iterable[V2]], *, name: str | None = None) -> Stream[K, V2]: ...
    @overload
    def flat_map_values(self, mapper: Callable[[K, V], Iterable[V2]], *, name: str | None = None) -> Stream[K, V2]: ...
    @overload
    def flat_map_values(self, mapper: Callable[[K, V, RecordMetadata], Iterable[V2]], *, name: str | None = None) -> Stream[K, V2]: ...
    def flat_map_values(self, mapper: Callable[..., Any], *, name: str | None = None) -> Any:
        """Replace each value with any number of values."""
        operator = partial(stateless.flat_map_values, UserFunction(mapper))
        return self._apply("KSTREAM-FLATMAPVALUES-", name, operator, value_serde=inferred_serde(element_type(result_type(mapper))))

    @overload
    def map(self, mapper: Callable[[V], tuple[K2, V2]], *, name: str | None = None) -> Stream[K2, V2]: ...
    @overload
    def map(self, mapper: Callable[[K, V], tuple[K2, V2]], *, name: str | None = None) -> Stream[K2, V2]: ...
    @overload
    def map(self, mapper: Callable[[K, V, RecordMetadata], tuple[K2, V2]], *, name: str | None = None) -> Stream[K2, V2]: ...
    def map(self, mapper: Callable[..., Any], *, name: str | None = None) -> Any:
        """Replace each record with a (key, value) pair. Prefer `map_values`, which never causes repartitioning."""
        key, value = pair_serdes(result_type(mapper))
        return self._apply("KSTREAM-MAP-", name, partial(stateless.map_records, UserFunction(mapper)), key_serde=key, value_serde=value)

    @overload
    def flat_map(self, mapper: Callable[[V], Iterable[tuple[K2, V2]]], *, name: str | None = None) -> Stream[K2, V2]: ...
    @overload
    def flat_map(self, mapper: Callable[[K, V], Iterable[tuple[K2, V2]]], *, name: str | None = None) -> Stream[K2, V2]: ...
    @overload
    def flat_map(self, mapper: Callable[[K, V, RecordMetadata], Iterable[tuple[K2, V2]]], *, name: str | None = None) -> Stream[K2, V2]: ...
    def flat_map(self, mapper: Callable[..., Any], *, name: str | None = None) -> Any:
        """Replace each record with any number of (key, value) pairs."""
        key, value = pair_serdes(element_type(result_type(mapper)))
        return self._apply("KSTREAM-FLATMAP-", name, partial(stateless.flat_map, UserFunction(mapper)), key_serde=key, value_serde=value)

    @overload
    def select_key(self, selector: Callable[[V], K2], *, name: str | None = None) -> Stream[K2, V]: ...
    @overload
    def select_key(self, selector: Callable[[K, V], K2], *, name: str | None = None) -> Stream[K2, V]: ...
    @overload
    def select_key(self, selector: Callable[[K, V, RecordMetadata], K2], *, name: str | None = None) -> Stream[K2, V]: ...
    def select_key(self, selector: Callable[..., Any], *, name: str | None = None) -> Any:
        """Replace each key."""
        operator = partial(stateless.select_key, UserFunction(selector))
        return self._apply("KSTREAM-KEY-SELECT-", name, operator, key_serde=inferred_serde(result_type(selector)))

    def map_batches(self, mapper: Callable[[list[V]], Iterable[V2]], *, size_max: int = 1000, name: str | None = None) -> Stream[K, V2]:
        """Replace values in batches, for vectorized work. The function returns one result for each value, in order.

        A batch holds records that have already arrived, so batching adds no latency. Its results follow the results that other branches
        produce from the same records. If the function raises, it is called again with parts of the batch to find the failing record.
        With a processing exception handler, it therefore gets copies of the values.
        """
        if size_max < 1:
            raise TopologyError(f"size_max must be at least 1, not {size_max}")
        operator = partial(stateless.map_batches, UserFunction(mapper).function, size_max)
        stream: Stream[K, V2] = self._apply(
            "KSTREAM-MAPVALUES-", name, operator, value_serde=inferred_serde(element_type(result_type(mapper)))
        )
        return stream

    @overload
    def peek(self, action: Callable[[V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def peek(self, action: Callable[[K, V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def peek(self, action: Callable[[K, V, RecordMetadata], object], *, name: str | None = None) -> Stream[K, V]: ...
    def peek(self, action: Callable[..., object], *, name: str | None = None) -> Any:
        """Call a function for each record, and pass the record on. After a failure, it can see a record again."""
        return self._apply("KSTREAM-PEEK-", name, partial(stateless.peek, UserFunction(action)))

    @overload
    def foreach(self, action: Callable[[V], object], *, name: str | None = None) -> None: ...
    @overload
    def foreach(self, action: Callable[[K, V], object], *, name: str | None = None) -> None: ...
    @overload
    def foreach(self, action: Callable[[K, V, RecordMetadata], object], *, name: str | None = None) -> None: ...
    def foreach(self, action: Callable[..., object], *, name: str | None = None) -> None:
        """Call a function for each record. After a failure, it can see a record again."""
        self._apply("KSTREAM-FOREACH-", name, partial(stateless.peek, UserFunction(action)))

    def print(self, label: str | None = None, *, name: str | None = None) -> None:
        """Print each record to standard output."""
        action = UserFunction(lambda key, value: print(f"[{label or self.step.name}]: {key}, {value}", flush=True))
        self._apply("KSTREAM-PRINTER-", name, partial(stateless.peek, action))

    def split(self, *, name: str | None = None) -> Branches[K, V]:
        """Start branching. Each record goes to the first branch whose predicate is true."""
        return Branches(self, name)

    def merge(self, other: Stream[K, V], *, name: str | None = None) -> Stream[K, V]:
        """Interleave two streams. Each keeps its own order."""
        self._check_same_application(other)
        # Different partitioners put one key into different partitions. `changes_key` keeps an optimized repartition after the merge.
        default = {key_partitioner("murmur2")}
        is_mixed = len((self._partitioners() or default) | (other._partitioners() or default)) > 1
        step = ProcessorStep(self.graph.names.node("KSTREAM-MERGE-", name), stateless.pass_through, is_merge=True, changes_key=is_mixed)
        return Stream(
            self.graph,
            self.graph.add([self.step, other.step], step),
            self.key_serde if self.key_serde is other.key_serde else None,
            self.value_serde if self.value_serde is other.value_serde else None,
            self.sources | other.sources,
            self.needs_repartition or other.needs_repartition or is_mixed,
        )

    def deduplicate(
        self, within: Duration, *, grace: Duration, by: Callable[..., Any] | None = None, store: str | None = None
    ) -> Stream[K, V]:
        """Drop a record if one with the same key, and a timestamp at most `within` away, has already passed.

        With `by`, the ids that this function returns must be equal too. A record whose id is None passes, as does a null key without `by`.
        `grace` is how far out of order a duplicate may arrive and still be recognized. An older record passes.
        """
        graph, within_ms = self.graph, to_ms(within, "within")
        spec = WindowSpec(
            name=graph.names.store("KSTREAM-DEDUPLICATE-", store),
            key_serde=(self.key_serde or graph.default_key_serde) if by is None else UNKNOWN,
            value_serde=STRING,
            size_ms=0,
            retention_ms=within_ms + to_ms(grace, "grace") + 1,
            is_queryable=False,
        )
        operator = partial(sequences.deduplicate, spec.name, None if by is None else UserFunction(by), within_ms)
        step = ProcessorStep(graph.names.node("KSTREAM-DEDUPLICATE-"), operator, [spec], accepts_null_keys=True)
        stream: Stream[K, V] = (self.repartition(spec.name) if self.needs_repartition else self)._then(step)
        return stream

    def repartition(
        self,
        name: str | None = None,
        *,
        partitions: int | None = None,
        partitioner: Partitioner | None = None,
        key: AnySerde = None,
        value: AnySerde = None,
    ) -> Stream[K, V]:
        """Write the stream to an internal topic, partitioned by key, and read it back. Records with a null key are dropped."""
        if partitions is not None and partitions < 1:
            raise TopologyError(f"partitions must be at least 1, not {partitions}")
        prefix = self.graph.names.node("KSTREAM-REPARTITION-") if name is None else checked_name(name)
        key_serde, value_serde = serde_or(key, self.key_serde), serde_or(value, self.value_serde)
        step = self.graph.repartition_step(prefix, key_serde, value_serde)
        step.partitions, step.partitioner, step.is_optimizable = partitions, partitioner, False
        stream: Stream[K, V] = self._through(step, key_serde, value_serde)
        return stream

    def to(
        self,
        topic: str | Callable[[V], str] | Callable[[K, V], str] | Callable[[K, V, RecordMetadata], str],
        *,
        key: AnySerde = None,
        value: AnySerde = None,
        partitioner: Partitioner | None = None,
        name: str | None = None,
    ) -> None:
        """Write to an existing topic, or to the topic that a function chooses for each record."""
        graph = self.graph
        sink = SinkNode(
            name=graph.names.node("KSTREAM-SINK-", name),
            topic=checked_name(topic) if isinstance(topic, str) else with_all_arguments(topic),
            key_serde=(serde_or(key, self.key_serde) or graph.default_key_serde).for_sink(),
            value_serde=(serde_or(value, self.value_serde) or graph.default_value_serde).for_sink(),
            partitioner=partitioner,
        )
        graph.add(self.step, SinkStep(sink.name, sink))

    def to_table(self, store: StoreLike = None, *, key: AnySerde = None, value: AnySerde = None, name: str | None = None) -> Table[K, V]:
        """Interpret the records as updates of a table. A null value deletes its key."""
        graph, options = self.graph, materialized(store, key, value)
        name = graph.names.node("KSTREAM-TOTABLE-", name)
        key_serde, value_serde = serde_or(options.key, self.key_serde), serde_or(options.value, self.value_serde)
        operator = TableSource(table_store(graph, options, "KSTREAM-TOTABLE-", key_serde, value_serde, may_expire=True))
        parent = self._through(graph.repartition_step(name, key_serde, value_serde), None, None) if self.needs_repartition else self
        step = graph.add(parent.step, ProcessorStep(name, operator, is_versioned=options.history is not None))
        return Table(graph, step, key_serde, value_serde, parent.sources, operator=operator)

    def group_by_key(self, *, key: AnySerde = None, value: AnySerde = None, name: str | None = None) -> GroupedStream[K, V]:
        """Prepare an aggregation by the current key. `name` names the repartition topic, if one is needed."""
        stream = replace(self, key_serde=serde_or(key, self.key_serde), value_serde=serde_or(value, self.value_serde))
        return GroupedStream(stream, None if name is None else checked_name(name))

    @overload
    def group_by(
        self, selector: Callable[[V], K2], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None
    ) -> GroupedStream[K2, V]: ...
    @overload
    def group_by(
        self, selector: Callable[[K, V], K2], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None
    ) -> GroupedStream[K2, V]: ...
    @overload
    def group_by(
        self, selector: Callable[[K, V, RecordMetadata], K2], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None
    ) -> GroupedStream[K2, V]: ...
    def group_by(self, selector: Callable[..., Any], *, key: AnySerde = None, value: AnySerde = None, name: str | None = None) -> Any:
        """Prepare an aggregation by a new key. The records pass through a repartition topic."""
        return self.select_key(selector, name=name).group_by_key(key=key, value=value, name=name)

    def process(
        self,
        supplier: Callable[[], Processor[K, V, K2, V2]],
        *,
        stores: Iterable[StoreDefinition[Any] | str] = (),
        key: AnySerde = None,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Stream[K2, V2]:
        """Run a custom processor. `supplier`, usually the class, creates one for each task. `key` and `value` are the output types."""
        step = self._processor_step("KSTREAM-PROCESSOR-", name, supplier, stores, keeps_key=False)
        stream: Stream[K2, V2] = self._then(step, key_serde=serde_or(key, None), value_serde=serde_or(value, None), needs_repartition=True)
        return stream

    def process_values(
        self,
        supplier: Callable[[], Processor[K, V, K, V2]],
        *,
        stores: Iterable[StoreDefinition[Any] | str] = (),
        value: AnySerde = None,
        name: str | None = None,
    ) -> Stream[K, V2]:
        """Run a custom processor that keeps the key, and therefore causes no repartitioning."""
        step = self._processor_step("KSTREAM-PROCESSVALUES-", name, supplier, stores, keeps_key=True)
        stream: Stream[K, V2] = self._then(step, value_serde=serde_or(value, None))
        return stream

    def _processor_step(
        self, prefix: str, name: str | None, supplier: Callable[[], Any], stores: Iterable[StoreDefinition[Any] | str], *, keeps_key: bool
    ) -> ProcessorStep:
        if not callable(supplier):
            raise TopologyError("pass the processor's class, or a function that creates it, because each task needs its own instance")
        # Unlike other operators, a named processor uses up no number in Java.
        name = self.graph.names.node(prefix) if name is None else checked_name(name)
        specs = [store if isinstance(store, str) else store.spec for store in stores]
        return ProcessorStep(name, partial(custom_processor, supplier, keeps_key), specs)


class Branches(Generic[K, V]):
    """The result of `Stream.split`. A record that matches no branch is discarded, unless there is a default branch."""

    def __init__(self, stream: Stream[K, V], name: str | None) -> None:
        self._branches: list[tuple[str, UserFunction | None]] = []
        self._split: Stream[K, V] = stream._apply("KSTREAM-BRANCH-", name, partial(stateless.branch, self._branches))

    @overload
    def branch(self, predicate: Callable[[V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def branch(self, predicate: Callable[[K, V], object], *, name: str | None = None) -> Stream[K, V]: ...
    @overload
    def branch(self, predicate: Callable[[K, V, RecordMetadata], object], *, name: str | None = None) -> Stream[K, V]: ...
    def branch(self, predicate: Callable[..., object], *, name: str | None = None) -> Stream[K, V]:
        """Return the stream of the records that match this predicate and no earlier one."""
        return self._add(UserFunction(predicate), name or str(len(self._branches) + 1))

    def default(self, *, name: str | None = None) -> Stream[K, V]:
        """Return the stream of the records that match no branch."""
        return self._add(None, name or "0")

    def _add(self, predicate: UserFunction | None, suffix: str) -> Stream[K, V]:
        if self._branches and self._branches[-1][1] is None:
            raise TopologyError("the default branch must be the last one")
        name = self._split.step.name + suffix
        self._branches.append((name, predicate))
        stream: Stream[K, V] = self._split._apply("", name, stateless.pass_through)
        return stream
