"""Builds the sources of a topology. A row starts as the decoded value, and gets only those other columns that the query uses."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Any

from odradek.sql.engines.streaming.environment import is_true
from odradek.sql.engines.streaming.flow import Assembly, Flow, StreamFlow, TableFlow, tuple_text
from odradek.sql.engines.streaming.preloading import preloaded_tables
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RecordPosition, causes_of
from odradek.sql.engines.streaming.serdes import FormatSerde, WarningKeySerde, key_serde
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Derived, Read, Shape
from odradek.sql.language.formats.key_checks import AMBIGUOUS_KEYS
from odradek.sql.language.rows.source_rows import header_reader, timestamp_converter
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.streams import RecordMetadata, Stream
from odradek.streams.dsl.graph import SourceStep
from odradek.streams.serdes.serde import Serde

_PSEUDO_VALUES = {"ROWTIME": "context.timestamp", "ROWPARTITION": "context.record.partition", "ROWOFFSET": "context.record.offset"}


class Sources:
    def __init__(self, assembly: Assembly) -> None:
        self._assembly = assembly
        self._streams: dict[str, Stream[Any, Any]] = {}

    def read(self, step: Read, needed: Collection[str]) -> StreamFlow:
        """Return the records of a stream or a table."""
        assembly, source = self._assembly, step.source
        if source.name not in self._streams:
            is_shared = sum(isinstance(each, Read) and each.source is source for each in assembly.steps) > 1
            used = {name.removeprefix(step.prefix) for name in needed} | ({source.timestamp.column} if source.timestamp else set())
            self._streams[source.name] = self._stream(source, step.id, None if is_shared else used)
        flow = StreamFlow(self._streams[source.name], step.shape.columns[: len(source.schema.values)])
        flow.chain.add(assembly.counting(step))
        headers = {
            step.prefix + column.name: f"{flow.chain.bind(header_reader(column))}(context.headers)" for column in source.schema.headers
        }
        _append_columns(flow, step.shape, step.prefix, needed, headers)
        return flow

    def _stream(self, source: Source, name: str, used: Collection[str] | None) -> Stream[Any, Any]:
        formats, schema = self._assembly.env.formats, source.schema
        stream: Stream[Any, Any] = self._assembly.app.stream(
            source.topic,
            key=self._key_serde(source, name),
            value=FormatSerde(formats, source.value_format, schema.values, used),
            partitioner=source.partitioner,
            preload=source in preloaded_tables(self._assembly.steps),
            name=f"{name}-Source",
        )
        assert isinstance(stream.step, SourceStep)
        stream.step.source.drops_untimed = True
        stream.step.source.open_read_ahead = partial(self._assembly.env.open_read_ahead, source, used, formats)
        stream.step.source.is_table |= source.needs_every_key
        if source.timestamp is not None:
            stream.step.source.timestamp_extractor = self._timestamp_extractor(source, source.timestamp.column, name)
        return stream

    def _key_serde(self, source: Source, step_id: str) -> Serde[Any]:
        formats, log = self._assembly.env.formats, self._assembly.log
        serde = key_serde(formats, source.key_format, source.schema.keys, source.window)
        ambiguity_of = formats.key_ambiguity(source.key_format, source.schema.keys, source.topic)
        if ambiguity_of is None:
            return serde

        def warn(reason: str) -> None:
            message = f"{AMBIGUOUS_KEYS}, in {source.name}: {reason}"
            log(ProcessingFailure("record", message, step=step_id, label=message))

        return WarningKeySerde(serde, ambiguity_of, warn)

    def _timestamp_extractor(self, source: Source, name: str, step_id: str) -> Callable[[Any, Any, RecordMetadata], int]:
        log, convert = self._assembly.log, timestamp_converter(source)
        must_fail = is_true(self._assembly.env.settings.get("ksql.timestamp.throw.on.invalid"))
        keys, values = ([column.name for column in columns] for columns in (source.schema.keys, source.schema.values))
        is_key, is_windowed = name in keys, source.window is not None
        index = (keys if is_key else values).index(name)
        # A task may extract a timestamp twice, first to order its inputs. The failure is reported once.
        last_failed: dict[int | None, int | None] = {}

        def extract(key: Any, row: Row | None, record: RecordMetadata) -> int:
            holder = (key.key if is_windowed and key else key) if is_key else row
            if row is None and holder is None:
                return record.timestamp
            try:
                return convert(None if holder is None else holder[index])
            except ValueError as error:
                if last_failed.get(record.partition) != record.offset:
                    last_failed[record.partition] = record.offset
                    message = "Failed to extract timestamp from row"
                    position = RecordPosition(source.topic, record.partition or 0, record.offset or 0)
                    log(
                        ProcessingFailure(
                            "record", message, causes_of(error), source.topic, step=step_id, row=row, record=position, label=message
                        )
                    )
                if must_fail:
                    raise ValueError(f"Fatal user code error in TimestampExtractor callback for record: {error}") from error
                return -1

        return extract


def derived(assembly: Assembly, step: Derived, flow: Flow, needed: Collection[str]) -> Flow:
    """Add the key and the other implied columns to the rows of a subquery."""
    shape = step.shape
    if isinstance(flow, StreamFlow):
        flow.layout = shape.columns[: len(flow.layout)]
        flow.chain.add(assembly.counting(step))
        _append_columns(flow, shape, step.prefix, needed, {})
        return flow
    assert isinstance(flow, TableFlow)
    if shape.window is None:
        return assembly.derive(flow, step, lambda key, row: row + key, shape.columns)
    return assembly.derive(flow, step, lambda key, row: (*row, *key.key, key.start, key.end), shape.columns)


def _append_columns(flow: StreamFlow, shape: Shape, prefix: str, needed: Collection[str], values: dict[str, str]) -> None:
    """`values` has the Python expressions of the columns that are neither in the key nor pseudo-columns."""
    inner = "key" if shape.window is None else "key and key.key"
    from_key = {key.name: f"key_columns[{index}]" for index, key in enumerate(shape.keys)}
    bounds = {f"{prefix}WINDOWSTART": "key and key.start", f"{prefix}WINDOWEND": "key and key.end"}
    values = values | from_key | bounds | {prefix + name: text for name, text in _PSEUDO_VALUES.items()}
    added: list[Column] = [column for column in shape.columns[len(flow.layout) :] if column.name in needed]
    if any(column.name in from_key for column in added):
        flow.chain.add(f"key_columns = {inner} or {tuple_text('None' for _ in shape.keys)}")
    if added:
        flow.chain.add(f"row += {tuple_text(values[column.name] for column in added)}")
        flow.layout = [*flow.layout, *added]
