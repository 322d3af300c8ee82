"""The join operators of tables."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar, Unpack, overload

from odradek.streams.dsl.graph import Graph, GraphNode, ProcessorStep, SourceStep, TableSourceStep
from odradek.streams.dsl.handles import TableHandle
from odradek.streams.dsl.join_steps import InternalSinkStep, TableJoinStep
from odradek.streams.dsl.materialized import AnySerde, Materialized, StoreLike, materialized, table_store
from odradek.streams.errors import TopologyError
from odradek.streams.processors.foreign_key_join import ForeignKeyJoin
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.table_table_join import JoinInput, TableJoin
from odradek.streams.processors.tables import TableSource
from odradek.streams.serdes.inference import inferred_serde, result_type, serde_or
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.subscriptions import ResponseSerde, SubscriptionSerde, SubscriptionSpec
from odradek.streams.topology.nodes import Partitioner, SinkNode, SourceNode

if TYPE_CHECKING:
    from odradek.streams.dsl.table import Table

K = TypeVar("K")
V = TypeVar("V")
K2 = TypeVar("K2")
V2 = TypeVar("V2")
R = TypeVar("R")

_FOREIGN_KEY = "KTABLE-FK-JOIN-"
_SUBSCRIPTION = _FOREIGN_KEY + "SUBSCRIPTION-"


class ForeignKeyOptions(TypedDict, total=False):
    value: AnySerde
    name: str | None
    partitioner: Partitioner | None
    other_partitioner: Partitioner | None


class TableJoins(TableHandle[K, V]):
    """The join operators of tables."""

    @overload
    def join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[V, V2], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    @overload
    def join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[K, V, V2], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    @overload
    def join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[V, V2], R],
        store: StoreLike = None,
        *,
        on: Callable[[V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[V, V2], R],
        store: StoreLike = None,
        *,
        on: Callable[[K, V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[K, V, V2], R],
        store: StoreLike = None,
        *,
        on: Callable[[V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[K, V, V2], R],
        store: StoreLike = None,
        *,
        on: Callable[[K, V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    def join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        store: StoreLike = None,
        *,
        on: Callable[..., Any] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        partitioner: Partitioner | None = None,
        other_partitioner: Partitioner | None = None,
    ) -> Any:
        """Combine the rows that have equal keys. The joiner takes (left, right) or (key, left, right), and `value` is its result type.

        With `on`, this is a foreign-key join: `on` computes the other table's key from a row, the result keeps this table's keys, and the
        partition counts may differ. Both tables' values must then serialize to the same bytes every time. If a table's topic is not
        partitioned by the default partitioner, pass its function as `partitioner` or `other_partitioner`; it receives no value.
        """
        return self._join(
            other, joiner, store, False, False, on=on, value=value, name=name, partitioner=partitioner, other_partitioner=other_partitioner
        )

    @overload
    def left_join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[V, V2 | None], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    @overload
    def left_join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[K, V, V2 | None], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    @overload
    def left_join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[V, V2 | None], R],
        store: StoreLike = None,
        *,
        on: Callable[[V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def left_join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[V, V2 | None], R],
        store: StoreLike = None,
        *,
        on: Callable[[K, V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def left_join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[K, V, V2 | None], R],
        store: StoreLike = None,
        *,
        on: Callable[[V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    @overload
    def left_join(
        self,
        other: TableHandle[K2, V2],
        joiner: Callable[[K, V, V2 | None], R],
        store: StoreLike = None,
        *,
        on: Callable[[K, V], K2 | None],
        **options: Unpack[ForeignKeyOptions],
    ) -> Table[K, R]: ...
    def left_join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        store: StoreLike = None,
        *,
        on: Callable[..., Any] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        partitioner: Partitioner | None = None,
        other_partitioner: Partitioner | None = None,
    ) -> Any:
        """Like `join`, but a row without a match is joined with None."""
        return self._join(
            other, joiner, store, True, False, on=on, value=value, name=name, partitioner=partitioner, other_partitioner=other_partitioner
        )

    @overload
    def outer_join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[V | None, V2 | None], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    @overload
    def outer_join(
        self,
        other: TableHandle[K, V2],
        joiner: Callable[[K, V | None, V2 | None], R],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Table[K, R]: ...
    def outer_join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        store: StoreLike = None,
        *,
        value: AnySerde = None,
        name: str | None = None,
        on: None = None,
    ) -> Any:
        """Like `left_join`, but for the unmatched rows of both tables. There is no outer join by a foreign key."""
        return self._join(other, joiner, store, True, True, on=on, value=value, name=name)

    def _join(
        self,
        other: TableHandle[Any, Any],
        joiner: Callable[..., Any],
        store: StoreLike,
        keeps_left: bool,
        keeps_right: bool,
        *,
        on: Callable[..., Any] | None = None,
        value: AnySerde = None,
        name: str | None = None,
        partitioner: Partitioner | None = None,
        other_partitioner: Partitioner | None = None,
    ) -> Any:
        if not isinstance(other, TableHandle):
            raise TopologyError(f"a table can only join another table, not {other!r:.80}; to enrich a stream, call stream.join(table)")
        self._check_same_application(other)
        options, function = materialized(store, None, value), UserFunction(joiner, 2)
        if on is not None:
            if keeps_right:
                raise TopologyError("there is no outer join by a foreign key; use left_join")
            return self._join_by_foreign_key(other, UserFunction(on), function, options, keeps_left, name, (partitioner, other_partitioner))
        if partitioner is not None or other_partitioner is not None:
            raise TopologyError("only a foreign-key join, which has on=, takes partitioners")

        graph, names = self.graph, self.graph.names
        key_serde, value_serde = serde_or(options.key, self.key_serde), serde_or(options.value, inferred_serde(result_type(joiner)))
        spec = None if store is None else table_store(graph, options, "KTABLE-MERGE-", key_serde, value_serde)
        merge_name, sources = names.node("KTABLE-MERGE-", name), self._copartition_with(other)
        left, right = _join_input(self, keeps_left), _join_input(other, keeps_right)
        operator = TableJoin(left, right, function, spec, shares_source=not self.sources.isdisjoint(other.sources))
        side_names = names.node("KTABLE-JOINTHIS-", name, "-join-this"), names.node("KTABLE-JOINOTHER-", name, "-join-other")
        step = TableJoinStep(merge_name, operator, (self.step.name, other.step.name), side_names, (right.lookup.stores, left.lookup.stores))
        step.is_versioned = options.history is not None
        return graph.new_table(graph, graph.add([self.step, other.step], step), key_serde, value_serde, sources, operator=operator)

    def _join_by_foreign_key(
        self,
        other: TableHandle[Any, Any],
        extractor: UserFunction,
        joiner: UserFunction,
        options: Materialized,
        is_left: bool,
        name: str | None,
        partitioners: tuple[Partitioner | None, Partitioner | None],
    ) -> Any:
        """The order of the calls to `names` determines the generated names, so it follows Java's."""
        graph, names = self.graph, self.graph.names
        other.operator.enable_old_values(True)
        self.operator.enable_old_values(True)
        key_serde, foreign_key_serde = self.key_serde or graph.default_key_serde, other.key_serde or graph.default_key_serde
        topic = names.node(_SUBSCRIPTION + "REGISTRATION-", name, "-subscription-registration") + "-topic"
        full_topic = f"{graph.application_id}-{topic}"
        subscription_serde = SubscriptionSerde(key_serde, f"{full_topic}-pk")
        send_name = names.node(_SUBSCRIPTION + "REGISTRATION-", name, "-subscription-registration-processor")
        to_right = self._internal_topic(
            topic, name, "-subscription-registration", foreign_key_serde, subscription_serde, _by_key(partitioners[1])
        )
        store = SubscriptionSpec(
            name=names.node(_SUBSCRIPTION + "STATE-STORE-", name, "-subscription-store"),
            key_serde=key_serde,
            value_serde=subscription_serde,
            foreign_key_serde=foreign_key_serde,
            topic=full_topic,
            is_queryable=False,
        )
        left_store, left_value_serde = self.operator.store, self.value_serde or graph.default_value_serde
        _store_as_serialized(graph, self.operator.lookup().stores)
        join = ForeignKeyJoin(
            extractor=extractor,
            joiner=joiner,
            is_left=is_left,
            left=self.operator.lookup(),
            right=other.operator.lookup(),
            left_store=None if left_store is None else left_store.name,
            left_store_shares_serde=left_store is not None and left_store.value_serde is left_value_serde,
            left_is_versioned=self.step.output_is_versioned(),
            right_is_versioned=other.step.output_is_versioned(),
            left_value_serde=left_value_serde,
            foreign_key_serde=foreign_key_serde,
            topic=full_topic,
            store=store.name,
        )
        receive, respond, update = (
            names.node(_SUBSCRIPTION + "PROCESSOR-", name, suffix)
            for suffix in ("-subscription-receive", "-subscription-join-foreign", "-foreign-join-subscription")
        )
        responders = [
            self._chain(
                self.step,
                ProcessorStep(send_name, join.send_subscriptions),
                *to_right,
                ProcessorStep(receive, join.store_subscriptions, [store]),
                ProcessorStep(respond, join.respond_to_subscription, join.right.stores),
            ),
            graph.add(other.step, ProcessorStep(update, join.respond_to_update, [store])),
        ]

        topic = names.node(_SUBSCRIPTION + "RESPONSE-", name, "-subscription-response") + "-topic"
        response_serde = ResponseSerde(other.value_serde or graph.default_value_serde)
        sink, source = self._internal_topic(
            topic, name, "-subscription-response", key_serde, response_serde, _by_key(partitioners[0]) or _to_subscriber
        )
        sources = self.sources | {source.name}
        graph.copartitioned_sources += other.sources | {to_right[1].name}, sources
        resolver_name = names.node(_SUBSCRIPTION + "RESPONSE-RESOLVER-PROCESSOR-", name, "-subscription-response-resolver")
        result_name = names.node(_FOREIGN_KEY + "OUTPUT-", name, "-result")
        value_serde = serde_or(options.value, inferred_serde(result_type(joiner.function)))
        result = TableSource(table_store(graph, options, _FOREIGN_KEY + "OUTPUT-", self.key_serde, value_serde))
        step = self._chain(
            graph.add(responders, sink),
            source,
            ProcessorStep(resolver_name, join.resolve_responses, join.left.stores),
            ProcessorStep(result_name, result, is_versioned=options.history is not None),
        )
        return graph.new_table(graph, step, self.key_serde, value_serde, sources, operator=result)

    def _internal_topic(
        self, topic: str, name: str | None, suffix: str, key: Serde[Any], value: Serde[Any], partitioner: Partitioner | None
    ) -> tuple[GraphNode, GraphNode]:
        """Create the sink and the source of a topic, without adding them."""
        names = self.graph.names
        sink_name, source_name = names.node("KTABLE-SINK-", name, f"{suffix}-sink"), names.node("KTABLE-SOURCE-", name, f"{suffix}-source")
        sink = InternalSinkStep(sink_name, SinkNode(name=sink_name, topic=topic, key_serde=key, value_serde=value, partitioner=partitioner))
        sink.sink.is_reply = partitioner is _to_subscriber
        source = SourceNode(name=source_name, location=sink.location, topics=(topic,), key_serde=key, value_serde=value)
        return sink, SourceStep(source_name, source)

    def _chain(self, parent: GraphNode, *steps: GraphNode) -> GraphNode:
        for step in steps:
            parent = self.graph.add(parent, step)
        return parent


def _join_input(table: TableHandle[Any, Any], is_outer: bool) -> JoinInput:
    if is_outer:
        table.operator.enable_old_values(True)
    return JoinInput(table.operator, table.operator.lookup(), table.step.output_is_versioned(), is_outer)


def _by_key(partitioner: Partitioner | None) -> Partitioner | None:
    """Adapt a table's partitioner to messages, which have the table's keys but not its values."""
    if partitioner is None:
        return None

    def choose(topic: str, key: Any, message: Any, count: int) -> int | None:
        partition = None if key is None else partitioner(topic, key, None, count)
        if partition is not None and not isinstance(partition, int):
            raise TypeError(f"the partitioner of a foreign-key join must return one partition or None, not {partition!r:.60}")
        return partition

    return choose


def _to_subscriber(topic: str, key: Any, response: Any, count: int) -> int | None:
    partition: int | None = response[2]
    return partition


def _store_as_serialized(graph: Graph, stores: tuple[str, ...]) -> None:
    """A subscription holds the hash of its left row as the class writes it, so the join's state depends on that class's fields."""
    for step in graph.root.children:
        if isinstance(step, TableSourceStep) and step.operator.store is not None and step.operator.store.name in stores:
            step.operator.store.keeps_source_bytes = False
