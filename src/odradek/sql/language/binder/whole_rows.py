"""Expands the whole row of a source, as in `row_to_json(t)`, to its columns."""

from __future__ import annotations

from contextlib import suppress

from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.binder.conditions import conjuncts
from odradek.sql.language.binder.names import Namespace
from odradek.sql.language.syntax.expressions import Case, ColumnRef, Comparison, Expression, IsNull, When
from odradek.sql.language.syntax.json_rows import json_row
from odradek.sql.language.syntax.queries import (
    AllColumns,
    Join,
    Relation,
    ScalarSubquery,
    Select,
    SelectExpression,
    SelectItem,
    SourceRef,
    Subquery,
)


def row_source(reference: ColumnRef, relation: Relation | None) -> SourceRef | Subquery | None:
    """Return the source in a FROM clause whose row a name means if it is not a column's."""
    if not reference.may_be_row or relation is None:
        return None
    if isinstance(relation, Join):
        return row_source(reference, relation.right) or row_source(reference, relation.left)
    alias = _alias(relation)
    return relation if (reference.source, reference.name) in ((None, alias), (alias, "*")) else None


def whole_row(reference: ColumnRef, relation: Relation | None, names: Namespace) -> Expression | None:
    """Return the row of `row_source` as an expression of resolved columns. Raises SqlError."""
    source = row_source(reference, relation)
    if source is None:
        return None
    values = [value for _, value in names.expand(AllColumns(_alias(source), position=reference.position))]
    if isinstance(source, Subquery) and source.is_scalar_function:
        return values[0]
    if isinstance(source, Subquery) and source.columns and _is_table_alias(source):
        # PostgreSQL ignores these aliases for a table, but not for a CTE.
        message = f"The whole row of `{source.alias}` is not supported, because it has column aliases."
        raise NotSupported(message, reference.position, "Rename the columns in a subquery.")
    labels = [column.standard_name for column in map(names.column, values) if column is not None]
    row = json_row(zip(labels, values, strict=True), reference.position)
    joins = _padding_joins(source, relation)
    if not joins:
        return row
    # An outer join makes the row itself NULL, which differs from a row of NULLs.
    witness = _compared_column(joins[-1], _alias(source), names)
    if witness is None:
        message = f"The whole row of `{_alias(source)}` is not supported in this outer join."
        raise NotSupported(message, reference.position, "Convert it to JSON in a subquery, and join that.")
    return Case(None, (When(IsNull(witness, True), row),), None, position=reference.position)


def named_fields(expression: Expression) -> tuple[ColumnRef, tuple[SelectItem, ...]] | None:
    """Return `r` and the items of `(SELECT r FROM (SELECT a AS x, t.*) r)`, which is how PostgreSQL's users name the fields of a row."""
    match expression:
        case ScalarSubquery(
            Select((SelectExpression(ColumnRef(name, None) as row),), Subquery(Select(items) as inner, alias, ())) as outer
        ):
            has_no_clauses = outer == Select(outer.items, outer.source) and inner == Select(items, None)
            return (row, items) if has_no_clauses and name == alias else None
    return None


def _alias(source: SourceRef | Subquery) -> str | None:
    return source.alias or source.name if isinstance(source, SourceRef) else source.alias


def _is_table_alias(source: Subquery) -> bool:
    """The parser reads `t AS x (a, b)` as a subquery of `t AS x`."""
    query = source.query
    return isinstance(query, Select) and isinstance(query.source, SourceRef) and query.source.alias == source.alias


def _padding_joins(source: SourceRef | Subquery, relation: Relation | None) -> list[Join]:
    """Return the joins that can add NULLs in place of the source's row, from the last to the first."""
    joins: list[Join] = []
    while isinstance(relation, Join):
        if relation.right is source:
            return [*joins, relation] if relation.kind in ("LEFT", "FULL") else joins
        if relation.kind in ("RIGHT", "FULL"):
            joins.append(relation)
        relation = relation.left
    return joins


def _compared_column(join: Join, alias: str | None, names: Namespace) -> ColumnRef | None:
    """Return a column of the optional source that is not NULL in any row that the join has matched."""
    if join.kind == "FULL":
        return None
    operands: list[Expression] = []
    if join.kind == "LEFT":
        operands += [ColumnRef(name, alias) for name in join.using or ()]
    for condition in conjuncts(join.condition):
        if isinstance(condition, Comparison) and not condition.operator.startswith("IS"):
            operands += [condition.left, condition.right]
    for operand in operands:
        with suppress(SqlError):
            column = names.bind(operand) if isinstance(operand, ColumnRef) else None
            if isinstance(column, ColumnRef) and column.source == alias:
                return column
    return None
