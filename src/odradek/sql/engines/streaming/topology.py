"""Turns a plan into an `odradek.streams` application."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Literal

from odradek.sql.engines.streaming.environment import Environment, is_true
from odradek.sql.engines.streaming.flow import Assembly, Flow, StreamFlow, TableFlow, picker
from odradek.sql.engines.streaming.operators import RowFunction
from odradek.sql.engines.streaming.ordered_join import waiting_settings
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RecordPosition, causes_of, unreadable_label
from odradek.sql.engines.streaming.realignment import Realignment
from odradek.sql.engines.streaming.republishing import republished
from odradek.sql.engines.streaming.serdes import FormatSerde, key_serde
from odradek.sql.engines.streaming.steps import StepBuilder
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import WINDOW_COLUMNS, Source, WindowInfo
from odradek.sql.language.catalog.plan import Project, Push, QueryPlan, Read, Write
from odradek.sql.language.rows.source_rows import key_reader, timestamp_converter
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.streams import RecordError, Serde, SerializationError, Streams

# A record's data causes these. Other errors, such as an unreachable schema registry, stop the query, so that it loses no valid record.
_DATA_ERRORS = (FormatError, struct.error, TypeError, ValueError)


@dataclass(frozen=True)
class TableAccess:
    """How a pull query reads a table from its query's store. The store's keys are tuples of the key columns."""

    store: str
    window: WindowInfo | None
    key_serde: Serde[Any]
    # The key columns, the window bounds of a windowed table, and the value columns.
    columns: tuple[Column, ...]
    _functions: tuple[RowFunction, ...]

    def row(self, key: Any, stored: Any, timestamp: int = -1) -> Row | None:
        """Return the row for an entry of the store, or None if WHERE or HAVING removes it. A windowed table's key is a `Windowed`."""
        for function in self._functions:
            if (stored := function(key, stored)) is None:
                return None
        return (*key, *stored) if self.window is None else (*key.key, key.start, key.end, *stored)


@dataclass(frozen=True)
class RunnableQuery:
    app: Streams
    table: TableAccess | None
    _assembly: Assembly

    def counts(self) -> dict[str, int]:
        """Return the number of rows that each step has produced in this process, by step id."""
        return {step.id: count for step, count in zip(self._assembly.steps, self._assembly.counts, strict=True)}


def build(
    plan: QueryPlan,
    application_id: str,
    streams_settings: Mapping[str, Any],
    env: Environment,
    *,
    log: Callable[[ProcessingFailure], None],
    on_row: Callable[[Row, bool], None] | None = None,
    realignments: Mapping[str, Realignment] | None = None,
    revision: int = 0,
) -> RunnableQuery:
    """`log` receives the records that fail. `on_row` receives a push query's rows, each with whether it is a deletion.

    `revision` is the value of the query's failure mark.
    """
    root = plan.root
    env = replace(env, formats=env.formats.with_arithmetic(wraps=env.functions.with_settings(env.settings).wraps))
    # Expressions report their own failures, so no handler has to guard the operators, and stores can cache rows as objects.
    handlers = {
        "deserialization.exception.handler": _deserialization_handler(plan, env, log),
        "processing.exception.handler": "fail",
        # Any handler other than `fail` makes the runtime send and watch each result separately, which costs more than the query.
        "production.exception.handler": "fail" if is_true(env.settings.get("ksql.fail.on.production.error")) else _skipping_handler(log),
    }
    assembly = Assembly(Streams(application_id, {**waiting_settings(root), **streams_settings, **handlers}), env, root, log)
    result = root.input if isinstance(root, Write | Push) else root
    flow = StepBuilder(assembly, result if isinstance(root, Write) else None, realignments or {}).build(result, ())
    table = _table_access(assembly, plan, flow) if isinstance(flow, TableFlow) and not isinstance(root, Push) else None
    if isinstance(root, Write):
        _write(assembly, root, _records(republished(assembly, plan, flow, revision) if isinstance(flow, TableFlow) else flow))
    elif isinstance(root, Push):
        assert on_row is not None
        _push(assembly, root, _records(flow), on_row)
    return RunnableQuery(assembly.app, table, assembly)


def _records(flow: Flow) -> StreamFlow:
    return flow.changes() if isinstance(flow, TableFlow) else flow


def _table_access(assembly: Assembly, plan: QueryPlan, flow: TableFlow) -> TableAccess:
    assert flow.view is not None
    shape, functions = plan.root.shape, flow.view.functions
    values = tuple(column for column in plan.columns if column.part != "key")
    if isinstance(plan.root, Read):
        pick = picker(flow.layout, (column.name for column in values))
        functions = (lambda key, row: pick(row),)
    columns = (*shape.keys, *(() if shape.window is None else WINDOW_COLUMNS), *values)
    serde = assembly.key_serde(replace(shape, window=None))
    return TableAccess(flow.view.store, shape.window, serde, columns, functions)


def _write(assembly: Assembly, step: Write, flow: StreamFlow) -> None:
    sink, chain, formats = step.sink, flow.chain, assembly.env.formats
    if sink.timestamp is not None:
        extract = chain.bind(_sink_timestamp(assembly, step, sink, sink.timestamp.column))
        chain.add(f"timestamp = {extract}(key, row)", "if timestamp is None:", "    return")
        chain.ending = ["context.timestamp, timestamp = timestamp, context.timestamp", "forward(key, row)", "context.timestamp = timestamp"]
        chain.add_for_null(
            "timestamp, context.timestamp = context.timestamp, context.stream_time",
            "forward(key, None)",
            "context.timestamp = timestamp",
            "return",
        )
    chain.add(assembly.counting(step))
    keys, values = (
        key_serde(formats, sink.key_format, sink.schema.keys, sink.window),
        FormatSerde(formats, sink.value_format, sink.schema.values),
    )
    assembly.stream(flow, "Results").to(sink.topic, key=keys, value=values, name=step.id)


def _sink_timestamp(assembly: Assembly, step: Write, sink: Source, name: str) -> Callable[[Any, Row], int | None]:
    convert, on_error, nulls = timestamp_converter(sink), assembly.on_error(step), (None,) * len(sink.schema.keys)
    index = [column.name for column in (*sink.schema.values, *sink.schema.keys)].index(name)

    def extract(key: Any, row: Row) -> int | None:
        try:
            return convert(row[index] if index < len(row) else ((key.key if sink.window and key else key) or nulls)[index - len(row)])
        except ValueError as error:
            on_error(f"Error writing row with extracted timestamp: {error}", error, row)
            return None

    return extract


def _push(assembly: Assembly, step: Push, flow: StreamFlow, on_row: Callable[[Row, bool], None]) -> None:
    project, chain = step.input, flow.chain
    assert isinstance(project, Project)
    is_windowed = project.input.shape.window is not None
    names = [ColumnRef(column.name) for column in (*project.input.shape.keys, *(WINDOW_COLUMNS if is_windowed else ()))]
    places = [names.index(each) if isinstance(each, ColumnRef) and each in names else None for each in project.expressions]

    def delete(key: Any) -> None:
        known = (*key.key, key.start, key.end) if is_windowed else key
        on_row(tuple([None if place is None else known[place] for place in places]), True)

    if step.shape.is_table:
        chain.add_for_null(f"{chain.bind(delete)}(key)")
    else:
        chain.drop_nulls()
    chain.add(assembly.counting(step))
    chain.ending = [f"{chain.bind(on_row)}(row, False)"]
    assembly.stream(flow, step.id)


def _deserialization_handler(
    plan: QueryPlan, env: Environment, log: Callable[[ProcessingFailure], None]
) -> Callable[[RecordError], Literal["fail", "continue"]]:
    sources = {step.source.topic: step.source for step in plan.root.walk() if isinstance(step, Read)}
    key_readers = {topic: key_reader(source, env.formats) for topic, source in sources.items()}
    must_fail = is_true(env.settings.get("ksql.fail.on.deserialization.error"))

    def handle(error: RecordError) -> Literal["fail", "continue"]:
        record = error.record
        if record is None or not isinstance(error.__cause__, _DATA_ERRORS):
            return "fail"
        is_key = False
        try:
            if record.topic in key_readers:
                key_readers[record.topic](record.key, record.headers)
        except FormatError:
            is_key = True
        message, data = (
            f"Failed to deserialize {'key' if is_key else 'value'} from topic: {record.topic}",
            record.key if is_key else record.value,
        )
        failure = ProcessingFailure("deserialization", message, causes_of(error.__cause__), record.topic, data, is_key, error.operator)
        position = RecordPosition(record.topic, record.partition, record.offset)
        sqlstate = error.__cause__.sqlstate if isinstance(error.__cause__, FormatError) else None
        log(failure._replace(record=position, sqlstate=sqlstate, label=f"{message}. {unreadable_label(position, error.__cause__)}"))
        return "fail" if must_fail else "continue"

    return handle


def _skipping_handler(log: Callable[[ProcessingFailure], None]) -> Callable[[RecordError], Literal["fail", "continue"]]:
    def handle(error: RecordError) -> Literal["fail", "continue"]:
        cause = error.__cause__
        if isinstance(error, SerializationError):
            if not isinstance(cause, _DATA_ERRORS):
                return "fail"
            log(ProcessingFailure("serialization", f"Error serializing message: {cause}", causes_of(cause), step=error.operator))
        else:
            log(ProcessingFailure("production", str(error), causes_of(cause), step=error.operator))
        return "continue"

    return handle
