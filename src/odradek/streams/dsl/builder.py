"""The entry points of the DSL: sources, stores, and the topology that results."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, TypeAlias, TypeVar

from odradek.streams.dsl.each_update import spread_each_update
from odradek.streams.dsl.graph import GlobalStoreStep, Graph, SourceStep, TableSourceStep
from odradek.streams.dsl.handles import GlobalTable
from odradek.streams.dsl.materialized import AnySerde, StoreLike, materialized, reject_ttl, table_store
from odradek.streams.dsl.optimization import optimize
from odradek.streams.dsl.stream import Stream
from odradek.streams.dsl.table import Table
from odradek.streams.errors import TopologyError
from odradek.streams.processors.api import Processor, StoreDefinition, custom_processor
from odradek.streams.processors.functions import with_all_arguments
from odradek.streams.processors.tables import TableSource
from odradek.streams.serdes.inference import UNKNOWN, SourceKey, SourceValue, serde_or
from odradek.streams.serdes.primitives import BYTES, STRING
from odradek.streams.topology.copartitioning import align_partitioners, align_query_keys
from odradek.streams.topology.description import describe
from odradek.streams.topology.key_partitioners import UNCHECKED, KeyPartitioner, key_partitioner
from odradek.streams.topology.names import caller_location, checked_name
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import Topology

K = TypeVar("K", default=str)
V = TypeVar("V", default=Any)

# Takes (value), (key, value) or (key, value, record), and returns a datetime or milliseconds since the epoch.
TimestampFunction: TypeAlias = Callable[..., float | datetime]
_GENERATED_PART = re.compile(r"(K(STREAM|TABLE)-[A-Z-]+|STATE-STORE)-[0-9]{10}")


class StreamsBuilder:
    """Builds a topology. `default_key` and `default_value` apply wherever no type is given or annotated."""

    def __init__(
        self,
        application_id: str,
        settings: Mapping[str, Any] | None = None,
        *,
        default_key: AnySerde = None,
        default_value: AnySerde = None,
    ) -> None:
        self.application_id = checked_name(application_id)
        self.settings: dict[str, Any] = dict(settings or {})
        self._default_key, self._default_value = serde_or(default_key, None), serde_or(default_value, None)
        self.graph = Graph(application_id, self.settings, self._default_key or UNKNOWN, self._default_value or UNKNOWN, Stream, Table)
        self._built: tuple[int, Topology] | None = None

    def stream(
        self,
        topics: str | Iterable[str] | re.Pattern[str],
        *,
        key: SourceKey[K] | None = None,
        value: SourceValue[V] | None = None,
        timestamp: TimestampFunction | None = None,
        offset_reset: str | None = None,
        partitioner: str | KeyPartitioner = "murmur2",
        preload: bool = False,
        name: str | None = None,
    ) -> Stream[K, V]:
        """Read a topic, several topics, or the topics that match a compiled pattern. By default keys are str and values are bytes.

        `timestamp` extracts the event time, which otherwise is the record's timestamp, as a datetime or in milliseconds. A negative
        result drops the record.

        `partitioner` is rarely needed. The application recognizes "murmur2" (Java and Odradek), "crc32" (librdkafka and confluent-kafka)
        and "fnv1a" (Sarama), and repartitions any other input that it needs by key. To avoid that, pass the producers' function of the
        key's bytes and the partition count, or "unchecked" if they always put a key into the same partition.

        `preload` is as in `table`, for a stream from which the application derives a table.
        """
        source = self._source(self.graph.names.node("KSTREAM-SOURCE-", name), topics, key, value, timestamp, offset_reset)
        self._set_partitioner(source, partitioner)
        source.is_preloaded = preload
        step = self._step_with_same_topics(source, timestamp) or self.graph.add(self.graph.root, SourceStep(source.name, source))
        return Stream(self.graph, step, source.key_serde, source.value_serde, frozenset([step.name]))

    def _set_partitioner(self, source: SourceNode, given: str | KeyPartitioner) -> None:
        source.is_unchecked = given == UNCHECKED
        source.partitioner = self.graph.partitioners[source.name] = key_partitioner("murmur2" if source.is_unchecked else given)

    def _step_with_same_topics(self, source: SourceNode, timestamp: TimestampFunction | None) -> SourceStep | None:
        """Streams of the same topics share one source node, so they must agree on how to read them."""
        for step in self.graph.root.children:
            if isinstance(step, SourceStep) and (set(step.source.topics), step.source.pattern) == (set(source.topics), source.pattern):
                first = step.source
                if (first.key_serde, first.value_serde, first.offset_reset, first.partitioner, first.is_unchecked, first.is_preloaded) != (
                    source.key_serde,
                    source.value_serde,
                    source.offset_reset,
                    source.partitioner,
                    source.is_unchecked,
                    source.is_preloaded,
                ) or (getattr(first.timestamp_extractor, "__wrapped__", None) is not timestamp):
                    raise TopologyError(
                        f"the same topics are read with other options at {first.location}; read them once and reuse the stream"
                    )
                return step
        return None

    def table(
        self,
        topic: str,
        store: StoreLike = None,
        *,
        key: SourceKey[K] | None = None,
        value: SourceValue[V] | None = None,
        timestamp: TimestampFunction | None = None,
        offset_reset: str | None = None,
        partitioner: str | KeyPartitioner = "murmur2",
        preload: bool = False,
        name: str | None = None,
    ) -> Table[K, V]:
        """Read a topic as a table. Each record replaces its key's value, a null value deletes the key, and a null key is dropped.

        With `preload`, the table is loaded before the streams that join it, so its rows also match records with older timestamps.
        """
        if preload and materialized(store).history is not None:
            raise TopologyError("a versioned table matches each record with the row of its time; remove either preload= or history=")
        source, operator, name = self._table_source(topic, store, key, value, timestamp, offset_reset, name)
        self._set_partitioner(source, partitioner)
        source.is_preloaded = preload
        step = TableSourceStep(name, source, operator, is_versioned=materialized(store).history is not None)
        self.graph.add(self.graph.root, step)
        return Table(self.graph, step, source.key_serde, source.value_serde, frozenset([source.name]), operator=operator)

    def global_table(
        self,
        topic: str,
        store: StoreLike = None,
        *,
        key: SourceKey[K] | None = None,
        value: SourceValue[V] | None = None,
        timestamp: TimestampFunction | None = None,
        name: str | None = None,
    ) -> GlobalTable[K, V]:
        """Read all partitions of a topic into a table on every instance. It is loaded before processing starts."""
        if materialized(store).history is not None:
            raise TopologyError("a global table cannot be versioned")
        reject_ttl(materialized(store))
        source, operator, name = self._table_source(topic, store, key, value, timestamp, None, name)
        lookup = operator.lookup()
        assert operator.store is not None
        operator.store.logging = False
        self.graph.add(self.graph.root, GlobalStoreStep(name, source, operator, operator.store))
        return GlobalTable(self.graph, lookup._replace(stores=()), materialized(store).name)

    def add_store(self, store: StoreDefinition[Any]) -> None:
        """Add a store that processors refer to by name. This is unnecessary if the definition itself is passed in `stores=`."""
        self.graph.stores.append(store.spec)
        self._built = None

    def add_global_store(
        self,
        store: StoreDefinition[Any],
        topic: str,
        supplier: Callable[[], Processor[Any, Any, Any, Any]],
        *,
        key: AnySerde = None,
        value: AnySerde = None,
        name: str | None = None,
    ) -> None:
        """Add a store that a processor fills from all partitions of a topic. All other processors can read it."""
        names, spec = self.graph.names, replace(store.spec, logging=False)
        source_name = names.node("KSTREAM-SOURCE-", name, "-source")
        source = self._source(
            source_name, topic, spec.key_serde if key is None else key, spec.value_serde if value is None else value, None, None
        )
        operator = partial(custom_processor, supplier, False)
        self.graph.add(self.graph.root, GlobalStoreStep(names.node("KTABLE-SOURCE-", name), source, operator, spec))

    def topology(self) -> Topology:
        if self._built is None or self._built[0] != self.graph.step_count:
            topology = optimize(self.graph).write()
            spread_each_update(topology)
            align_partitioners(topology)
            align_query_keys(topology)
            if str(self.settings.get("ensure.explicit.internal.resource.naming")).lower() == "true":
                _check_explicit_names(topology)
            self._built = self.graph.step_count, topology
        return self._built[1]

    def describe(self) -> str:
        """Return the topology as text, in the format of Java's `Topology.describe()`."""
        return describe(self.topology())

    def _table_source(
        self,
        topic: str,
        store: StoreLike,
        key: AnySerde,
        value: AnySerde,
        timestamp: TimestampFunction | None,
        offset_reset: str | None,
        name: str | None,
    ) -> tuple[SourceNode, TableSource, str]:
        names, options = self.graph.names, materialized(store)
        source = self._source(
            "", checked_name(topic), options.key if key is None else key, options.value if value is None else value, timestamp, offset_reset
        )
        spec = table_store(self.graph, options, topic + "-", source.key_serde, source.value_serde, may_expire=True)
        spec.keeps_source_bytes = spec.value_serde is source.value_serde and source.value_serde.reads_input_from_store()
        source.name = names.node("KSTREAM-SOURCE-", name, "-source")
        source.is_table = not source.key_serde.window_suffix_bytes
        return source, TableSource(spec), names.node("KTABLE-SOURCE-", name)

    def _source(
        self,
        name: str,
        topics: str | Iterable[str] | re.Pattern[str],
        key: AnySerde,
        value: AnySerde,
        timestamp: TimestampFunction | None,
        offset_reset: str | None,
    ) -> SourceNode:
        if offset_reset is not None and not re.fullmatch(r"earliest|latest|none|by_duration:.+", offset_reset):
            raise TopologyError(f"offset_reset must be 'earliest', 'latest', 'none' or 'by_duration:DURATION', not {offset_reset!r}")
        source = SourceNode(
            name=name,
            location=caller_location(),
            key_serde=serde_or(key, self._default_key) or STRING,
            value_serde=serde_or(value, self._default_value) or BYTES,
            timestamp_extractor=None if timestamp is None else with_all_arguments(timestamp),
            offset_reset=offset_reset,
        )
        if isinstance(topics, re.Pattern):
            source.pattern = topics
        else:
            source.topics = tuple(dict.fromkeys(map(checked_name, [topics] if isinstance(topics, str) else topics)))
            if not source.topics:
                raise TopologyError("a stream needs at least one topic")
        return source


def _check_explicit_names(topology: Topology) -> None:
    generated = [name for name in (*topology.stores, *topology.internal_topics) if _GENERATED_PART.search(name)]
    if generated:
        raise TopologyError(
            f"ensure.explicit.internal.resource.naming is true, but these stores and topics are unnamed: {', '.join(generated)}"
        )
