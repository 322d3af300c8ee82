"""Compares the column types with which a view was planned with those that its inputs have now. Only the columns that it reads count."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from odradek.changes.source_types import split_database_collation, without_descriptions
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import DOUBLE, NUMERIC, is_number, nested_types
from odradek.sql.runtime.ddl.view_query import view_plan_of


class RetypedColumn(NamedTuple):
    relation: Source
    planned: Column
    current: Column


def read_steps(view: ViewPlan) -> list[ReadStep]:
    return [step for step in view.steps if isinstance(step, ReadStep)]


def retyped_columns(query: PersistentQuery, catalog: Catalog) -> Iterator[RetypedColumn]:
    """The columns of declared inputs that have another type now, or other labels."""
    plan = view_plan_of(query)
    for name in plan.planned_inputs:
        current = catalog.sources.get(name)
        if current is None:
            continue
        for before in plan.used_columns(name):
            after = current.schema.column(before.name)
            if after is not None and _full_type(before) != _full_type(after):
                yield RetypedColumn(current, before, after)


def _full_type(column: Column) -> tuple[object, str]:
    """`superseded_collations` compares the descriptions of collations."""
    source_type, _ = split_database_collation(column.source_type)
    return column.type, without_descriptions(source_type or "")


def has_wider_topic_column(query: PersistentQuery, facts: Facts) -> bool:
    """Whether an undeclared topic now has wider numbers. Any other record that does not fit makes the view wrong when it reads it."""
    for step in read_steps(view_plan_of(query).view):
        if step.source.is_declared:
            continue
        try:
            stream = facts.inferred_stream(step.source.topic)
            if stream is not None:
                stream = facts.resampled(stream, facts.view_health(query.id).unreadable_offsets)
        except SqlError:
            # Retention has deleted all records, so the topic shows no types.
            continue
        for planned in _used_columns(step):
            current = None if stream is None else stream.schema.column(planned.name)
            if current is not None and is_number(planned.type) and _is_wider(current, planned):
                return True
    return False


def with_earlier_columns(stream: Source, earlier: ViewPlan) -> Source:
    """Give an undeclared JSON topic the columns that a view reads, at least as wide. A sample can lack the records that showed them."""
    columns = {column.name: column for column in stream.schema.columns}
    for step in read_steps(earlier):
        source = step.source.definition
        if step.source.is_declared or source.topic != stream.topic or {source.value_format.name, stream.value_format.name} != {"JSON"}:
            continue
        for planned in _used_columns(step):
            if planned.part == "value" and (planned.name not in columns or _is_wider(planned, columns[planned.name])):
                columns[planned.name] = planned
    headers_last = sorted(columns.values(), key=lambda column: column.part == "headers")
    return replace(stream, schema=Schema(tuple(headers_last)))


def has_other_input_types(old: ViewPlan, new: ViewPlan) -> bool:
    """Whether two plans read a column of a topic with different types."""
    old_types = {(step.source.topic, column.name): column.type for step in read_steps(old) for column in _used_columns(step)}
    new_types = {(step.source.topic, column.name): column.type for step in read_steps(new) for column in _used_columns(step)}
    return any(old_types[name] != new_types[name] for name in old_types.keys() & new_types.keys())


def _used_columns(step: ReadStep) -> list[Column]:
    names = {column.name for column in step.columns}
    return [column for column in step.source.definition.schema.columns if column.name in names]


def _is_wider(column: Column, other: Column) -> bool:
    """Among inferred types, a numeric holds the numbers that a double would round."""
    if NUMERIC in nested_types(other.type) and DOUBLE in nested_types(column.type):
        return False
    return (column.type, other.type) == (NUMERIC, DOUBLE) or (
        column.type != other.type and common_type(column.type, other.type) == column.type
    )
