"""Builds the aggregations of a topology."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from odradek.sql.engines.streaming.distinct_counts import add_member_store, stored_distinct_count
from odradek.sql.engines.streaming.flow import Assembly, Flow, StreamFlow, TableFlow, View, picker
from odradek.sql.engines.streaming.processing_log import NULL_GROUP_PREFIX
from odradek.sql.engines.streaming.serdes import StateSerde
from odradek.sql.language.analysis.scopes import referenced
from odradek.sql.language.catalog.plan import Aggregate, Derived, Join, Write
from odradek.sql.language.codegen.aggregation import compile_aggregates, is_distinct_count
from odradek.sql.language.codegen.compiler import compile_row
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.streams import Materialized, Table, hopping, session
from odradek.streams.dsl.graph import ProcessorStep
from odradek.streams.processors.tables import TableOperator
from odradek.streams.stores.segmented import SegmentedSpec


def aggregate(assembly: Assembly, step: Aggregate, flow: Flow) -> TableFlow:
    """The store holds the states of the aggregates. The result's rows are computed from them and the key when they are read."""
    arguments, on_error = referenced(step.calls), assembly.on_error(step)
    group_key = compile_row(step.group_by if step.repartitions else (), assembly.scope(flow.layout), on_error)
    key_serde = assembly.key_serde(replace(step.shape, window=None))

    def report_null(key: Row, row: Row) -> None:
        index = key.index(None)
        expression = format_expression(step.group_by[index])
        message = (
            f"{NULL_GROUP_PREFIX} {index} resolved to null. The source row will be excluded from the table. "
            f"Drop the table with DELETE TOPIC, and create it again: with GROUP BY COALESCE({expression}, value) to count such rows, "
            f"or with WHERE {expression} IS NOT NULL to skip them. A materialized view has a group for NULL."
        )
        on_error(message, None, row)

    if isinstance(flow, StreamFlow):
        _group_stream(step, flow, group_key, report_null)
        layout = flow.layout
    else:
        layout = [column for column in flow.layout if column.name in arguments]
    scope, subtracts = assembly.scope(layout), isinstance(flow, TableFlow)
    # A repair cannot take back a NULL that was emitted as final, or that a later step has stored. An overflow then stops the query.
    is_last = not any(isinstance(outer, Aggregate | Join) and outer is not step and step in outer.walk() for outer in assembly.steps)
    functions = compile_aggregates(
        step.calls,
        scope,
        on_error,
        subtracts=subtracts,
        overflows_to_null=is_last and not step.emits_final and not scope.wraps,
        distinct_count=partial(stored_distinct_count, subtracts, None if step.window is None else 2 * step.window.size.ms + step.grace_ms),
    )
    states = [Column(f"KSQL_AGG_VARIABLE_{index}", sql_type) for index, sql_type in enumerate(functions.state_types)]
    store = Materialized(
        f"{step.id}-Aggregate-Materialize",
        key=key_serde,
        value=StateSerde(states),
        retention=_retention_ms(assembly, step) if is_last else _stated_retention_ms(step),
    )
    grouping: dict[str, Any] = {"key": key_serde, "value": StateSerde(layout), "name": f"{step.id}-GroupBy"}
    add, undo, result = functions.add, functions.undo, functions.result
    table: Table[Any, Any]
    if isinstance(flow, StreamFlow):
        table = _aggregate_stream(assembly, step, assembly.stream(flow, f"{step.id}-Prepare").group_by_key(**grouping), functions, store)
    else:
        table = flow.table.group_by(_table_selector(flow.layout, layout, group_key, report_null), **grouping).aggregate(
            functions.initial, lambda key, row, state: add(state, row), lambda key, row, state: undo(state, row), store, name=step.id
        )
    if step.window is not None and store.retention != _stated_retention_ms(step):
        _keep_backfilled_windows(table, step.window.size.ms + step.grace_ms)
    if any(map(is_distinct_count, step.calls)):
        add_member_store(table, f"{step.id}-Distinct")
    stored = TableFlow(table, states, View(f"{step.id}-Aggregate-Materialize"))
    if step.window is None:
        return assembly.derive(stored, step, lambda key, state: key + result(state), step.shape.columns)
    return assembly.derive(stored, step, lambda key, state: (*key.key, key.start, key.end, *result(state)), step.shape.columns)


def _stated_retention_ms(step: Aggregate) -> int | None:
    return None if step.window is None or step.window.retention is None else step.window.retention.ms


def _retention_ms(assembly: Assembly, step: Aggregate) -> int | None:
    """How long the store keeps the windows of the query's result. None keeps them only while they are open."""
    root = assembly.steps[0]
    if step.window is None or step.window.retention is not None or not isinstance(root, Write) or root.window_retention_ms is None:
        return _stated_retention_ms(step)
    return max(root.window_retention_ms, step.window.size.ms + step.grace_ms)


def _keep_backfilled_windows(table: Table[Any, Any], open_ms: int) -> None:
    """The retention of the query's topic counts from a write, so that of its store has to as well."""
    assert isinstance(table.step, ProcessorStep)
    assert isinstance(table.step.operator, TableOperator)
    assert isinstance(table.step.operator.store, SegmentedSpec)
    table.step.operator.store.open_ms = open_ms


def _group_stream(step: Aggregate, flow: StreamFlow, group_key: Callable[[Row], Any], report_null: Callable[[Row, Row], None]) -> None:
    chain = flow.chain
    chain.drop_nulls()
    if step.repartitions:
        chain.add(f"key = {chain.bind(group_key)}(row)", "if None in key:", f"    {chain.bind(report_null)}(key, row)", "    return")
        chain.changes_key = True
    else:
        # The aggregation drops a record without a key.
        chain.add("if key is None or key == (None,):", f"    {chain.bind(report_null)}((None,), row)")
    if chain.changes_key or flow.stream.needs_repartition:
        flow.prune(referenced(step.calls))


def _table_selector(
    layout: Sequence[Column], kept: Sequence[Column], group_key: Callable[[Row], Any], report_null: Callable[[Row, Row], None]
) -> Callable[[Row], Any]:
    pick = picker(layout, (column.name for column in kept))

    def select(row: Row) -> tuple[Row | None, Row | None]:
        key = group_key(row)
        if None in key:
            report_null(key, row)
            return None, None
        return key, pick(row)

    return select


def _aggregate_stream(assembly: Assembly, step: Aggregate, grouped: Any, functions: Any, store: Materialized) -> Table[Any, Any]:
    """An aggregate that fails stops the query. Skipping the row would publish a wrong result."""
    initial, add, merge = functions.initial, functions.add, functions.merge
    arguments: list[Callable[..., Any]] = [initial, functions.add_row]
    if any(isinstance(outer, Derived) and step in outer.walk() for outer in assembly.steps):
        # Streams reports the initial value as the old value of a new group, and an enclosing aggregation would subtract it.
        arguments = [lambda: None, lambda key, row, state: add(initial() if state is None else state, row)]
    merger: Callable[..., Any] | None = None
    if (window := step.window) is not None:
        if window.kind == "SESSION":
            windows = session(window.size.ms, grace=step.grace_ms)
            merger = lambda key, first, second: second if first is None else merge(first, second)  # noqa: E731
        else:
            windows = hopping(window.size.ms, (window.advance or window.size).ms, grace=step.grace_ms)
        grouped = grouped.windowed_by(windows, emit="close" if step.emits_final else "update")
    table: Table[Any, Any] = grouped.aggregate(*arguments, store, merger=merger, name=step.id)
    return table
