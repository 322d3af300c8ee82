"""Builds the joins of a topology. A joined row is the left row followed by the right row."""

from __future__ import annotations

import operator
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any

from odradek.sql.engines.streaming.flow import Assembly, Flow, StreamFlow, TableFlow
from odradek.sql.engines.streaming.ordered_join import ordered_join
from odradek.sql.engines.streaming.serdes import FormatSerde, StateSerde
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.plan import Derived, Join, Step, first_source
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.streams import Serde, Table


def side_serde(assembly: Assembly, side: Step, layout: Sequence[Column]) -> Serde[Any]:
    """Return the serde for the stored rows of a join's input: as in ksqlDB, the format of its source, if that can hold them."""
    spec, formats = first_source(side).value_format, assembly.env.formats
    stores_exactly = any(isinstance(step, Join) and step.stores_exactly for step in assembly.steps)
    if stores_exactly or any(isinstance(step, Derived) for step in side.walk()):
        return StateSerde(layout)
    try:
        properties = {name: value for name, value in spec.properties.items() if name != "schemaId"}
        spec = format_spec(spec.name, properties, columns=len(layout), is_key=False)
        formats.validate(spec, layout, False)
    except SqlError:
        return StateSerde(layout)
    return FormatSerde(formats, spec, layout)


def join(assembly: Assembly, step: Join, left: Flow, right: Flow, needed: Collection[str]) -> Flow:
    if isinstance(left, TableFlow):
        assert isinstance(right, TableFlow)
        return _join_tables(assembly, step, left, right)
    if isinstance(right, StreamFlow):
        right.prune(needed)
    if isinstance(right, StreamFlow) or left.chain.changes_key or left.stream.needs_repartition:
        left.prune(needed)
    stream, joiner = assembly.stream(left, f"{step.id}-Left"), _joiner(step, left, right)
    options: dict[str, Any] = {
        "key": assembly.key_serde(step.shape),
        "value": side_serde(assembly, step.left, left.layout),
        "name": step.id,
    }
    other: Any
    if isinstance(right, TableFlow):
        other = right.table
    else:
        assert step.within is not None
        other, before, after = assembly.stream(right, f"{step.id}-Right"), step.within.before, step.within.after
        options |= {"before": before.ms, "after": after.ms, "other_value": side_serde(assembly, step.right, right.layout)}
        options |= {"grace": step.grace_ms, "eager": step.within.grace is None}
        if step.kind == "RIGHT":
            stream, other = other, stream
            options["value"], options["other_value"] = options["other_value"], options["value"]
        if step.swaps_within:
            options |= {"before": after.ms, "after": before.ms}
    flow = StreamFlow(_method(stream, step)(other, joiner, **options), _layout(step, left, right))
    flow.chain.add(assembly.counting(step))
    return flow


def join_in_order(assembly: Assembly, step: Join, left: StreamFlow, updates: StreamFlow, needed: Collection[str]) -> Flow:
    """Join a stream with the table that has these updates."""
    left.prune(needed)
    updates.prune(needed)
    flow = StreamFlow(ordered_join(assembly, step, left, updates, _joiner(step, left, updates)), _layout(step, left, updates))
    flow.chain.add(assembly.counting(step))
    return flow


def _join_tables(assembly: Assembly, step: Join, left: TableFlow, right: TableFlow) -> TableFlow:
    joiner, layout = _joiner(step, left, right), _layout(step, left, right)
    first, second = (right.table, left.table) if step.kind == "RIGHT" else (left.table, right.table)
    table: Table[Any, Any]
    if step.foreign_key is None:
        table = _method(first, step)(second, joiner, name=step.id)
    else:
        compute = compile_value(step.foreign_key, assembly.scope(left.layout), assembly.on_error(step))
        first, second = replace(first, value_serde=StateSerde(left.layout)), replace(second, value_serde=StateSerde(right.layout))
        table = _method(first, step)(
            second, joiner, on=lambda row: None if (key := compute(row)) is None else (key,), value=StateSerde(layout)
        )
    return assembly.derive(TableFlow(table, layout, None), step, lambda key, row: row, layout)


def _method(handle: Any, step: Join) -> Callable[..., Any]:
    """A RIGHT join is a LEFT join of the swapped sides."""
    method: Callable[..., Any] = handle.join if step.kind == "INNER" else handle.outer_join if step.kind == "FULL" else handle.left_join
    return method


def _layout(step: Join, left: Flow, right: Flow) -> list[Column]:
    return [*left.layout, *right.layout, *(step.shape.columns[-1:] if step.has_synthetic_key else ())]


def _joiner(step: Join, left: Flow, right: Flow) -> Callable[..., Row]:
    no_left, no_right, is_windowed = (None,) * len(left.layout), (None,) * len(right.layout), step.shape.window is not None
    if step.kind == "INNER" and not step.has_synthetic_key:
        return operator.add
    if step.kind == "LEFT" and not step.has_synthetic_key:
        return lambda first, second: first + (second or no_right)

    def joined(key: Any, first: Row | None, second: Row | None) -> Row:
        if step.kind == "RIGHT":
            first, second = second, first
        row = (first or no_left) + (second or no_right)
        return row + ((key.key if is_windowed and key else key) or (None,)) if step.has_synthetic_key else row

    return joined
