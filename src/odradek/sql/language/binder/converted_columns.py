"""Converts the columns of a bound query to the source types that a set operation or a comparison has chosen."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from odradek.changes.source_types import SourceType
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.label_terms import labels_of_column
from odradek.sql.language.binder.scalars import ScalarBinder, field_value, operand_of
from odradek.sql.language.database_types.calls import with_arrays
from odradek.sql.language.database_types.casts import unified
from odradek.sql.language.database_types.collations import final_type
from odradek.sql.language.database_types.columns import SourceDatabases
from odradek.sql.language.database_types.operands import Value
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression
from odradek.sql.language.types.sql_types import STRING

_ALIAS: Final = "(converted)"


def fields_of(query: tree.Query) -> list[tree.Field]:
    """New fields for a reader of the query."""
    typed_columns = enumerate(zip(query.columns, query.source_types, strict=True))
    return [tree.Field(column.type, source_type=kind, labels=labels_of_column(query, index)) for index, (column, kind) in typed_columns]


def as_projection(query: tree.Query) -> tree.Select:
    """Return a SELECT with the same rows, whose outputs can be replaced without affecting another clause."""
    if isinstance(query, tree.Select) and not query.distinct:
        return query
    fields = fields_of(query)
    return tree.Select(
        columns=query.columns,
        types=query.types,
        source_types=query.source_types,
        is_declared=query.is_declared,
        has_text_times=query.has_text_times,
        position=query.position,
        ordered_text=tree.OrderedText((), ()),
        sources=[tree.FromItem(alias=_ALIAS, relation=query, fields=fields)],
        starred=[_ALIAS],
        outputs=[field_value(ColumnRef(column.name, _ALIAS), field) for column, field in zip(query.columns, fields, strict=True)],
    )


def column_operand(projection: tree.Select, index: int) -> Value:
    """A column that is NULL has no type yet."""
    value = operand_of(projection.outputs[index])
    return value if projection.types[index] is not None else value._replace(is_constant=True, sql_type=STRING)


def with_outputs(query: tree.Query, projection: tree.Select, lowered: Sequence[Expression], functions: Functions) -> tree.Query:
    """`projection` is `as_projection(query)`, and `lowered` has an expression of each of its outputs."""
    pairs = list(zip(projection.outputs, lowered, strict=True))
    if all(written is output.written for output, written in pairs):
        return query
    outputs = [ScalarBinder.like(output, functions).derived(output, written) for output, written in pairs]
    types = [output.type for output in outputs]
    columns = (replace(column, type=sql_type or column.type) for column, sql_type in zip(projection.columns, types, strict=True))
    return replace(projection, outputs=outputs, types=types, columns=tuple(columns))


def with_common_types(
    parts: Sequence[tree.Query], databases: SourceDatabases, functions: Functions
) -> tuple[Sequence[tree.Query], list[SourceType | None]]:
    """Return the parts of a set operation, and the source type of each of its columns. Raises SqlError."""
    width = len(parts[0].columns)
    if any(len(part.columns) != width for part in parts) or not any(kind for part in parts for kind in part.source_types):
        return parts, [None] * width
    projections = list(map(as_projection, parts))
    columns, kinds = [], []
    for index in range(width):
        values = with_arrays("UNION", [column_operand(projection, index) for projection in projections])
        databases.observe("UNION", values)
        nodes, result = unified(values, databases.default_collation())
        columns.append(nodes)
        kinds.append(final_type(result, databases.default_collation()))
    rows = zip(*columns, strict=True)
    return [with_outputs(part, projection, row, functions) for part, projection, row in zip(parts, projections, rows, strict=True)], kinds
