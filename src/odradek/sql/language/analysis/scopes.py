"""Connects the columns of a plan with the type checker and the code generator."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.sql.errors import SqlError
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, walk
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import SqlType
from odradek.sql.sqlstates import UNDEFINED_COLUMN


def scope_of(columns: Sequence[Column], functions: Functions) -> Scope:
    """Return the scope for rows that have these columns."""
    places = {column.name: (index, column.type) for index, column in enumerate(columns)}

    def resolve(expression: Expression) -> tuple[int, SqlType] | None:
        if not isinstance(expression, ColumnRef):
            return None
        if expression.name not in places:
            raise SqlError(f"Unknown column {expression.name}.", expression.position, sqlstate=UNDEFINED_COLUMN)
        return places[expression.name]

    return Scope(resolve, functions)


def required_type(expression: Expression, scope: Scope) -> SqlType:
    """Return the type of an expression that becomes a column."""
    sql_type = type_of(expression, scope)
    if sql_type is None:
        raise SqlError(
            "Can't infer a type of null. Please explicitly cast it to a required type, e.g. CAST(null AS VARCHAR).", expression.position
        )
    return sql_type


def referenced(expressions: Iterable[Expression]) -> set[str]:
    """Return the names of the columns that expressions use."""
    return {node.name for expression in expressions for node in walk(expression) if isinstance(node, ColumnRef)}
