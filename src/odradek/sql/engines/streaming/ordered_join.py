"""Joins a stream with a table whose records arrive through repartition topics.

A task reads its input topics in timestamp order, so a stream's record finds the table as it was at the record's time. Repartition topics
lose that order, because several tasks write them at different speeds. This join restores it with watermarks. A stream's record waits
until both sides have reached its timestamp, and the table keeps the versions that the waiting records need. A record that arrives
after that time joins the table as it is then.

Each task commits how far it has buffered and joined, so that a reader can wait for the buffered records.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from odradek.sql.engines.streaming.flow import Assembly, StreamFlow
from odradek.sql.engines.streaming.preloading import preloaded_tables
from odradek.sql.engines.streaming.serdes import StateSerde
from odradek.sql.language.catalog.plan import Join, Step, has_windows
from odradek.sql.language.types.sql_types import Row
from odradek.streams import Stream
from odradek.streams.dsl.graph import GraphNode, ProcessorStep
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.stream_time import Timing
from odradek.streams.stores.grace_buffer import GraceBuffer, GraceBufferSpec
from odradek.streams.stores.versioned import VersionedSpec, VersionedStore
from odradek.streams.watermarks.plan import metadata_key

# The history counts from the watermark, so it only decides how often old versions are deleted.
_HISTORY_MS: Final = 60_000
_HELD: Final = "sql:held"
_JOINED: Final = "sql:joined"


def has_ordered_join(root: Step) -> bool:
    return any(isinstance(step, Join) and step.is_ordered for step in root.walk())


def waiting_settings(root: Step) -> dict[str, int]:
    """A join waits only for records that exist. A window needs the default, which also waits for a producer that has fallen behind."""
    return {"watermark.idle.partition.ms": 0} if has_ordered_join(root) and not has_windows(root) else {}


def has_joined(before: Mapping[str, int], current: Mapping[str, int]) -> bool:
    """Whether a task has joined the records that it held at an earlier commit. The arguments are the values of its offset metadata."""
    held = {name.replace(_HELD, _JOINED): time_ms for name, time_ms in before.items() if name.startswith(_HELD)}
    return all(current.get(name, -1) >= time_ms for name, time_ms in held.items())


def ordered_join(assembly: Assembly, step: Join, left: StreamFlow, updates: StreamFlow, joiner: Callable[..., Row]) -> Stream[Any, Any]:
    graph, key_serde = assembly.app.graph, assembly.key_serde(step.shape)

    def partitioned(flow: StreamFlow, name: str, joined_sources: frozenset[str]) -> tuple[GraphNode, frozenset[str]]:
        stream = assembly.stream(flow, name)
        partitioners = {graph.partitioners[source] for source in stream.sources | joined_sources if source in graph.partitioners}
        if not stream.needs_repartition and len(partitioners) < 2:
            return stream.step, stream.sources
        through = graph.add(stream.step, graph.repartition_step(name, key_serde, StateSerde(flow.layout)))
        return through, frozenset([through.name])

    table_input, table_sources = partitioned(updates, f"{step.id}-Right", frozenset())
    stream_input, stream_sources = partitioned(left, f"{step.id}-Left", table_sources)
    sources = table_sources | stream_sources
    graph.copartitioned_sources.append(sources)
    table = VersionedSpec(
        name=f"{step.id}-Table",
        key_serde=key_serde,
        value_serde=StateSerde(updates.layout),
        is_queryable=False,
        history_ms=_HISTORY_MS,
    )
    buffer = GraceBufferSpec(
        name=f"{step.id}-Buffer", key_serde=key_serde, value_serde=StateSerde(left.layout), is_queryable=False, grace_ms=0
    )
    is_preloaded, is_left = bool(preloaded_tables([step])), step.kind == "LEFT"
    # The two operators share their time, so it is the lower of their watermarks.
    timing = Timing(step.id, lambda time_ms: time_ms)
    graph.add(table_input, ProcessorStep(table.name, partial(_store_updates, table.name, is_preloaded), [table], timing=timing))
    combine = joiner if step.has_synthetic_key else lambda key, row, other: joiner(row, other)
    operator = partial(_join_records, table.name, buffer.name, combine, is_left, is_preloaded)
    join = ProcessorStep(step.id, operator, [buffer, table.name], timing=timing, accepts_null_keys=is_left)
    return Stream(graph, graph.add(stream_input, join), None, None, sources)


def _store_updates(table_name: str, is_preloaded: bool, node: NodeContext) -> Process:
    table: VersionedStore[Any, Row] = node.store(table_name)
    context, time = node.context, node.time

    def process(key: Any, row: Row | None) -> None:
        if key is None:
            node.drop("null-key")
            return
        # A preloaded row applies to every record that has not been joined yet.
        valid_from_ms = max(time.now, 0) if is_preloaded else max(context.timestamp, time.advance(context.timestamp))
        # The last update of a key wins, even if its timestamp is older.
        if (latest := table.read(key)) is not None:
            valid_from_ms = max(valid_from_ms, latest[1])
        if not table.write(key, row, valid_from_ms):
            # The key has a newer deletion, whose time the store does not return.
            table.write(key, row, time.seen)

    return process


def _join_records(
    table_name: str, buffer_name: str, combine: Callable[..., Row], is_left: bool, is_preloaded: bool, node: NodeContext
) -> Process:
    table: VersionedStore[Any, Row] = node.store(table_name)
    buffer: GraceBuffer = node.store(buffer_name)
    context, forward, time = node.context, node.forward, node.time
    held_name, joined_name = metadata_key(_HELD, node.name), metadata_key(_JOINED, node.name)

    def join(key: Any, row: Row, as_of_ms: int) -> None:
        other = None if key is None else table.get(key, None if is_preloaded else as_of_ms)
        if other is not None or is_left:
            forward(key, combine(key, row, other))
        elif key is None:
            node.drop("null-key")

    def process(key: Any, row: Row | None) -> None:
        if row is None:
            node.drop("null-value")
            return
        now_ms = time.advance(context.timestamp)
        if key is None or context.timestamp <= now_ms:
            join(key, row, now_ms)
        else:
            buffer.add(key, row, now_ms)
            context.offset_metadata[held_name] = max(context.timestamp, context.offset_metadata.get(held_name, -1))

    def join_due() -> None:
        current = context.save()
        for key_bytes, data, buffered in buffer.take_due(time.now):
            context.load(buffered)
            join(buffer.decode_key(key_bytes), buffer.decode_value(data), context.timestamp)
            context.offset_metadata[joined_name] = time.now
        context.load(current)

    time.on_advance = join_due
    time.seen = max(time.seen, buffer.newest_time())
    return process
