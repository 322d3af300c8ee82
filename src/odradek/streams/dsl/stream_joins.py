"""The join operators of streams."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Required, TypedDict, TypeVar, Unpack, overload

from odradek.streams.dsl.graph import ProcessorStep, RepartitionStep
from odradek.streams.dsl.handles import GlobalTable, StreamHandle, TableHandle
from odradek.streams.dsl.join_steps import GraceJoinStep, StreamJoinStep
from odradek.streams.dsl.materialized import AnySerde, Materialized, StoreLike, materialized
from odradek.streams.durations import TIME_MAX, Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors import stream_table_join
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.stream_stream_join import StreamStreamJoin, window
from odradek.streams.processors.stream_time import Timing
from odradek.streams.serdes.inference import inferred_serde, result_type, serde_or
from odradek.streams.stores.grace_buffer import GraceBufferSpec
from odradek.streams.stores.join_window import LEFT, RIGHT, JoinWindowSpec, UnmatchedSpec
from odradek.streams.topology.key_partitioners import KeyPartitioner
from odradek.streams.topology.names import checked_name

if TYPE_CHECKING:
    from odradek.streams.dsl.stream import Stream

K = TypeVar("K")
V = TypeVar("V")
K2 = TypeVar("K2")
V2 = TypeVar("V2")
R = TypeVar("R")


class TableJoinOptions(TypedDict, total=False):
    grace: Duration | None
    key: AnySerde
    value: AnySerde
    name: str | None


class StreamJoinOptions(TypedDict, total=False):
    within: Duration
    before: Duration
    after: Duration
    grace: Required[Duration]
    eager: bool
    store: StoreLike
    key: AnySerde
    value: AnySerde
    other_value: AnySerde
    name: str | None


class StreamJoins(StreamHandle[K, V]):
    """The join operators of streams."""

    # Unnamed joins of one stream share a repartition topic.
    _join_repartition: RepartitionStep | None = None

    @overload
    def join(self, other: StreamHandle[K, V2], joiner: Callable[[V, V2], R], **options: Unpack[StreamJoinOptions]) -> Stream[K, R]: ...
    @overload
    def join(self, other: StreamHandle[K, V2], joiner: Callable[[K, V, V2], R], **options: Unpack[StreamJoinOptions]) -> Stream[K, R]: ...
    @overload
    def join(self, other: TableHandle[K, V2], joiner: Callable[[V, V2], R], **options: Unpack[TableJoinOptions]) -> Stream[K, R]: ...
    @overload
    def join(self, other: TableHandle[K, V2], joiner: Callable[[K, V, V2], R], **options: Unpack[TableJoinOptions]) -> Stream[K, R]: ...
    @overload
    def join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[V, V2], R], *, on: Callable[[V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[V, V2], R], *, on: Callable[[K, V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[K, V, V2], R], *, on: Callable[[V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[K, V, V2], R], *, on: Callable[[K, V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    def join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        *,
        on: Callable[..., Any] | None = None,
        within: Duration | None = None,
        before: Duration | None = None,
        after: Duration | None = None,
        grace: Duration | None = None,
        eager: bool = False,
        store: StoreLike = None,
        key: AnySerde = None,
        value: AnySerde = None,
        other_value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        """Combine each record with its matches. The joiner takes (left, right) or (key, left, right). Null values are dropped.

        With a stream, records match if their keys are equal and the other record is at most `within` earlier or later; `before` and
        `after` set the two limits separately. `grace` is required, and says how long to accept out-of-order records. `store` is the
        prefix of the stores' names.

        With a table, a record matches the row with its key. For a versioned table that is the row at the record's timestamp, and
        `grace` delays the records so that late table updates still apply.

        With a global table, `on` computes the row's key from the record.

        `key`, `value` and `other_value` give the types of the inputs where they are unknown. The joiner's return annotation gives the
        type of the result.
        """
        return self._join(
            other,
            joiner,
            (),
            on=on,
            within=within,
            before=before,
            after=after,
            grace=grace,
            eager=eager or None,
            store=store,
            key=key,
            value=value,
            other_value=other_value,
            name=name,
        )

    @overload
    def left_join(
        self, other: StreamHandle[K, V2], joiner: Callable[[V, V2 | None], R], **options: Unpack[StreamJoinOptions]
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: StreamHandle[K, V2], joiner: Callable[[K, V, V2 | None], R], **options: Unpack[StreamJoinOptions]
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: TableHandle[K, V2], joiner: Callable[[V, V2 | None], R], **options: Unpack[TableJoinOptions]
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: TableHandle[K, V2], joiner: Callable[[K, V, V2 | None], R], **options: Unpack[TableJoinOptions]
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[V, V2 | None], R], *, on: Callable[[V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[V, V2 | None], R], *, on: Callable[[K, V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self, other: GlobalTable[K2, V2], joiner: Callable[[K, V, V2 | None], R], *, on: Callable[[V], K2 | None], name: str | None = None
    ) -> Stream[K, R]: ...
    @overload
    def left_join(
        self,
        other: GlobalTable[K2, V2],
        joiner: Callable[[K, V, V2 | None], R],
        *,
        on: Callable[[K, V], K2 | None],
        name: str | None = None,
    ) -> Stream[K, R]: ...
    def left_join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        *,
        on: Callable[..., Any] | None = None,
        within: Duration | None = None,
        before: Duration | None = None,
        after: Duration | None = None,
        grace: Duration | None = None,
        eager: bool = False,
        store: StoreLike = None,
        key: AnySerde = None,
        value: AnySerde = None,
        other_value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        """Like `join`, but a record without a match is joined with None. With a stream, that happens once its window has closed.

        With `eager=True` it happens immediately, and matches may still follow, as with Java's deprecated `JoinWindows.of`.
        """
        return self._join(
            other,
            joiner,
            (LEFT,),
            on=on,
            within=within,
            before=before,
            after=after,
            grace=grace,
            eager=eager or None,
            store=store,
            key=key,
            value=value,
            other_value=other_value,
            name=name,
        )

    @overload
    def outer_join(
        self, other: StreamHandle[K, V2], joiner: Callable[[V | None, V2 | None], R], **options: Unpack[StreamJoinOptions]
    ) -> Stream[K, R]: ...
    @overload
    def outer_join(
        self, other: StreamHandle[K, V2], joiner: Callable[[K, V | None, V2 | None], R], **options: Unpack[StreamJoinOptions]
    ) -> Stream[K, R]: ...
    def outer_join(
        self,
        other: Any,
        joiner: Callable[..., Any],
        *,
        within: Duration | None = None,
        before: Duration | None = None,
        after: Duration | None = None,
        grace: Duration | None = None,
        eager: bool = False,
        store: StoreLike = None,
        key: AnySerde = None,
        value: AnySerde = None,
        other_value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        """Like `left_join` of two streams, but for the unmatched records of both."""
        if not isinstance(other, StreamHandle):
            raise TopologyError("outer_join needs another stream; use left_join with a table")
        return self._join(
            other,
            joiner,
            (LEFT, RIGHT),
            within=within,
            before=before,
            after=after,
            grace=grace,
            eager=eager or None,
            store=store,
            key=key,
            value=value,
            other_value=other_value,
            name=name,
        )

    def _join(self, other: Any, joiner: Callable[..., Any], outer_sides: tuple[bytes, ...], **arguments: Any) -> Any:
        options = {name: value for name, value in arguments.items() if value is not None}
        join: Callable[..., Any]
        if isinstance(other, StreamJoins):
            kind, join, known = "stream", self._join_stream, list(StreamJoinOptions.__annotations__)
        elif isinstance(other, TableHandle):
            kind, join, known = "table", self._join_table, list(TableJoinOptions.__annotations__)
        elif isinstance(other, GlobalTable):
            kind, join, known = "global table", self._join_global_table, ["on", "name"]
        else:
            raise TopologyError(f"a stream can join a stream, a table or a global table, not {other!r:.80}")
        if other.graph is not self.graph:
            raise TopologyError(f"{self!r} and {other!r} belong to different applications")
        if unknown := sorted(options.keys() - set(known)):
            raise TopologyError(f"a join with a {kind} has no argument {unknown[0]!r}; it takes {', '.join(known)}")
        return join(other, UserFunction(joiner, 2), outer_sides, **options)

    def _partitioned_by_key(
        self, name: str | None, suffix: str, key: AnySerde, value: AnySerde, required: set[KeyPartitioner]
    ) -> StreamHandle[K, V]:
        """`required` has the partitioner of the other side, if that is fixed."""
        key_serde, value_serde = serde_or(key, self.key_serde), serde_or(value, self.value_serde)
        if not self.needs_repartition and len(self._partitioners() | required) < 2:
            return StreamHandle(self.graph, self.step, key_serde, value_serde, self.sources)
        step = self.graph.repartition_step(self.step.name if name is None else checked_name(name) + suffix, key_serde, value_serde)
        if self._join_repartition is None or name is not None:
            self._join_repartition = step
            self.graph.add(self.step, step)
        return StreamHandle(self.graph, self._join_repartition, key_serde, value_serde, frozenset([self._join_repartition.name]))

    def _join_stream(
        self,
        other: StreamJoins[K, Any],
        joiner: UserFunction,
        outer_sides: tuple[bytes, ...],
        *,
        within: Duration | None = None,
        before: Duration | None = None,
        after: Duration | None = None,
        grace: Duration | None = None,
        eager: bool = False,
        store: StoreLike = None,
        key: AnySerde = None,
        value: AnySerde = None,
        other_value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        before_ms, after_ms, grace_ms = _join_window(within, before, after, grace)
        graph, names, options = self.graph, self.graph.names, materialized(store, key, value)
        if options.retention is not None or options.history is not None:
            raise TopologyError(
                "the window and the grace period determine the retention of a join's stores; remove retention= and history="
            )
        key_serde = serde_or(options.key, self.key_serde or other.key_serde)
        left = self._partitioned_by_key(name, "-left", key_serde, options.value, set())
        right = other._partitioned_by_key(name, "-right", key_serde, other_value, left._partitioners())
        sources = left._copartition_with(right)

        window_names = names.node("KSTREAM-WINDOWED-", name, "-this-windowed"), names.node("KSTREAM-WINDOWED-", name, "-other-windowed")
        # As in Java, the names of each side say "outer" if the opposite side is outer.
        generated = (
            names.node("KSTREAM-OUTERTHIS-" if RIGHT in outer_sides else "KSTREAM-JOINTHIS-"),
            names.node("KSTREAM-OUTEROTHER-" if LEFT in outer_sides else "KSTREAM-JOINOTHER-"),
        )
        suffixes = (
            "-outer-this-join" if RIGHT in outer_sides else "-this-join",
            "-outer-other-join" if LEFT in outer_sides else "-other-join",
        )
        side_names = generated if name is None else (name + suffixes[0], name + suffixes[1])
        merge_name = names.node("KSTREAM-MERGE-", name, "-merge")

        shared: dict[str, Any] = _store_arguments(options) | {"key_serde": key_serde or graph.default_key_serde}
        stores = []
        # Java's retention is too short for a window that does not extend to both sides of the record.
        retention: dict[str, Any] = {
            "retention_ms": before_ms + after_ms + grace_ms,
            "extra_retention_ms": max(1 - min(before_ms, after_ms), 0),
            "grace_ms": grace_ms,
        }
        for side, window_name, default_name, suffix in zip((left, right), window_names, generated, suffixes, strict=True):
            store_name = f"{default_name if options.name is None else options.name + suffix}-store"
            value_serde = side.value_serde or graph.default_value_serde
            stores.append(JoinWindowSpec(name=store_name, value_serde=value_serde, **(shared | retention)))
            graph.add(side.step, ProcessorStep(window_name, partial(window, store_name), stores[-1:]))
        unmatched = None
        if outer_sides and not eager:
            kind = "outer" if RIGHT in outer_sides else "left"
            prefix = f"KSTREAM-OUTERSHARED-{generated[0][-10:]}" if options.name is None else f"{options.name}-{kind}-shared-join"
            unmatched = UnmatchedSpec(
                name=f"{prefix}-store", value_serde=stores[0].value_serde, right_serde=stores[1].value_serde, **shared
            )

        join = StreamStreamJoin(
            joiner=joiner,
            before_ms=before_ms,
            after_ms=after_ms,
            grace_ms=grace_ms,
            left_store=stores[0].name,
            right_store=stores[1].name,
            unmatched_store=None if unmatched is None else unmatched.name,
            outer_sides=outer_sides,
        )
        step = StreamJoinStep(merge_name, join, window_names, side_names, unmatched, accepts_null_keys=bool(outer_sides))
        graph.add([left.step, right.step], step)
        return graph.new_stream(graph, step, key_serde, inferred_serde(result_type(joiner.function)), sources)

    def _join_table(
        self,
        table: TableHandle[K, Any],
        joiner: UserFunction,
        outer_sides: tuple[bytes, ...],
        *,
        grace: Duration | None = None,
        key: AnySerde = None,
        value: AnySerde = None,
        name: str | None = None,
    ) -> Any:
        if grace is not None and not table.step.output_is_versioned():
            raise TopologyError("a join with a grace period needs a versioned table; create the table with Materialized(name, history=...)")
        graph, is_left = self.graph, bool(outer_sides)
        stream = self._partitioned_by_key(name, "", serde_or(key, self.key_serde or table.key_serde), value, table._partitioners())
        sources, lookup = stream._copartition_with(table), table.operator.lookup()
        name = graph.names.node("KSTREAM-LEFTJOIN-" if is_left else "KSTREAM-JOIN-", name)
        if grace is None:
            step = ProcessorStep(name, partial(stream_table_join.table_join, lookup, joiner, is_left), lookup.stores)
        else:
            buffer = GraceBufferSpec(
                name=f"{name}-Buffer",
                key_serde=stream.key_serde or graph.default_key_serde,
                value_serde=stream.value_serde or graph.default_value_serde,
                is_queryable=False,
                grace_ms=to_ms(grace, "grace"),
            )
            operator = partial(stream_table_join.table_join_after_grace, lookup, joiner, is_left, buffer.name)
            step = GraceJoinStep(name, operator, [buffer, *lookup.stores], lookup.stores, buffer.grace_ms)
            step.timing = Timing(buffer.name, lambda time: time - buffer.grace_ms)
        step.accepts_null_keys = is_left
        return graph.new_stream(
            graph, graph.add(stream.step, step), stream.key_serde, inferred_serde(result_type(joiner.function)), sources
        )

    def _join_global_table(
        self,
        table: GlobalTable[Any, Any],
        joiner: UserFunction,
        outer_sides: tuple[bytes, ...],
        *,
        on: Callable[..., Any] | None = None,
        name: str | None = None,
    ) -> Any:
        if on is None:
            raise TopologyError("a join with a global table needs on=, the function that computes the table's key from a record")
        operator = partial(stream_table_join.global_join, table.lookup, UserFunction(on), joiner, bool(outer_sides))
        step = ProcessorStep(self.graph.names.node("KSTREAM-LEFTJOIN-", name), operator, accepts_null_keys=bool(outer_sides))
        return self._then(step, value_serde=inferred_serde(result_type(joiner.function)))


def _join_window(within: Duration | None, before: Duration | None, after: Duration | None, grace: Duration | None) -> tuple[int, int, int]:
    before, after = within if before is None else before, within if after is None else after
    if before is None or after is None or grace is None:
        raise TopologyError("a join of two streams needs within= (or before= and after=) and grace=; grace=0 accepts no late records")
    # One limit may be negative, which shifts the window away from the record.
    before_ms, after_ms = to_ms(before, "before", minimum=-TIME_MAX), to_ms(after, "after", minimum=-TIME_MAX)
    if before_ms + after_ms < 0:
        raise TopologyError(f"the join window is empty: it starts {before_ms} ms before a record and ends {after_ms} ms after it")
    return before_ms, after_ms, to_ms(grace, "grace")


def _store_arguments(options: Materialized) -> dict[str, Any]:
    return {"logging": options.logging, "in_memory": options.in_memory, "topic_settings": options.topic_settings, "is_queryable": False}
