"""Makes expressions over a text column with a `source_type` give the source database's result, or rejects them.

Such a column has the text that the database prints, so selecting it is always right. Adapting an expression twice changes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeAlias
from uuid import UUID

from odradek.sql.errors import Position, SqlError
from odradek.sql.syntax import expressions as ast
from odradek.sql.syntax.expressions import Expression, FunctionCall, Literal, children, rewrite
from odradek.sql.syntax.queries import AnalyticCall, InSubquery, OrderItem, Over, Select, SelectExpression
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import STRING

# Returns the column if the expression is a reference to one.
ColumnOf: TypeAlias = Callable[[Expression], Column | None]

_PADDED: Final = re.compile(r"char\((\d+)\)")
_SORTED_AS_TEXT: Final = ("", "uuid", "char")
_ORDERING_OPERATORS: Final = ("<", "<=", ">", ">=")
_ORDERING_FUNCTIONS: Final = frozenset({"MIN", "MAX", "GREATEST", "LEAST"})
# These take any type, and use only its printed form or whether it is null.
_PRINTING_FUNCTIONS: Final = frozenset({"COUNT", "CONCAT", "CONCAT_WS", "ARRAY_AGG"})
# PostgreSQL casts the arguments of these to text.
_TEXT_FUNCTIONS: Final = frozenset(
    {
        "LOWER", "UPPER", "INITCAP", "LENGTH", "CHAR_LENGTH", "SUBSTRING", "SUBSTR", "LEFT", "RIGHT", "TRIM", "BTRIM", "LTRIM", "MD5",
        "STRING_AGG",
    }
)  # fmt: skip
_HINTS: Final = {
    "enum": "Order its values with CASE, or cast it to text for their alphabetical order.",
    "citext": "Use lower({name}) to ignore case, or cast it to text.",
    "char": "Use rtrim({name}), which is its value without the padding.",
}
_OTHER_HINT: Final = "Use concat({name}) to treat it as the text that the database prints."


def adapted(expression: Expression, column_of: ColumnOf) -> Expression:
    """Raises SqlError for a use whose result could differ from the source's."""

    def adapt(node: Expression) -> Expression:
        result = rewrite(node, lambda child: None if child is node else adapt(child))
        for operand in list(children(result)):
            column = column_of(operand)
            if column is not None and column.source_type is not None:
                result = _adapted_use(result, operand, column, column_of)
        return result

    return adapt(expression)


def adapted_select(select: Select, columns: Iterable[Column]) -> Select:
    """Adapt a SELECT that only filters and projects one source, whose names have not been bound."""
    typed = {column.name: column for column in columns if column.source_type}
    if not typed:
        return select

    def column_of(node: Expression) -> Column | None:
        return typed.get(node.name) if isinstance(node, ast.ColumnRef) else None

    items = [
        replace(item, expression=adapted(item.expression, column_of)) if isinstance(item, SelectExpression) else item
        for item in select.items
    ]
    return replace(select, items=tuple(items), where=select.where and adapted(select.where, column_of))


def check_sort_keys(keys: Iterable[Expression], column_of: ColumnOf) -> None:
    for key in keys:
        column = column_of(key)
        if column is not None and _family(column) not in _SORTED_AS_TEXT:
            raise _unsupported(key.position, column, "sorted")


def check_group_keys(keys: Iterable[Expression], column_of: ColumnOf) -> None:
    for key in keys:
        column = column_of(key)
        if column is not None and _family(column) == "citext":
            raise _unsupported(key.position, column, "grouped")


def check_set_operation(parts: Iterable[Sequence[Column]], sorted_indexes: Collection[int], *, compares_rows: bool) -> None:
    """`parts` has the columns of each side."""
    for index, columns in enumerate(zip(*parts, strict=True)):
        has_one_type = len({column.source_type for column in columns}) == 1
        for column in columns:
            family = _family(column)
            if index in sorted_indexes and family not in _SORTED_AS_TEXT:
                raise _unsupported(None, column, "sorted")
            if (family == "citext" and compares_rows) or (family == "char" and not has_one_type):
                raise _unsupported(None, column, "used in this set operation")


def _family(column: Column) -> str:
    return (column.source_type or "").partition("(")[0]


def _adapted_use(node: Expression, operand: Expression, column: Column, column_of: ColumnOf) -> Expression:
    family, function = _family(column), node.name if isinstance(node, FunctionCall | AnalyticCall) else ""
    is_comparison = isinstance(node, ast.Comparison | ast.Between | ast.InList)
    if _is_ordering(node, function):
        check_sort_keys([operand], column_of)
    if isinstance(node, Over) or getattr(node, "distinct", False):
        check_group_keys([operand], column_of)
    if family == "uuid" and is_comparison:
        return _with_literals(node, _canonical_uuid)
    if family in ("uuid", "enum") or isinstance(node, ast.IsNull | OrderItem | Over) or function in _PRINTING_FUNCTIONS:
        return node
    if is_comparison:
        return _adapted_comparison(node, operand, column, column_of)
    if family == "char" and (isinstance(node, ast.Like) or function in ("RTRIM", "MIN", "MAX")):
        return node
    is_text_use = isinstance(node, ast.Cast) or function in _TEXT_FUNCTIONS or (isinstance(node, ast.Arithmetic) and node.operator == "||")
    if family == "char" and is_text_use:
        trimmed = FunctionCall("RTRIM", (operand, Literal(" ", STRING)), position=operand.position)
        return _with_children(node, lambda child: trimmed if child == operand else child)
    # The cast of an inet to text adds its netmask.
    if (family == "citext" and is_text_use) or (family != "inet" and isinstance(node, ast.Cast)):
        return node
    raise _unsupported(operand.position, column, "used in this expression")


def _is_ordering(node: Expression, function: str) -> bool:
    if isinstance(node, ast.Comparison | InSubquery):
        return node.operator in _ORDERING_OPERATORS
    return isinstance(node, ast.Between | OrderItem) or function in _ORDERING_FUNCTIONS


def _adapted_comparison(node: Expression, operand: Expression, column: Column, column_of: ColumnOf) -> Expression:
    """Equal values of one type have equal text, except in a citext."""
    padded = _PADDED.fullmatch(column.source_type or "")
    for other in children(node):
        other_column = column_of(other)
        has_same_type = other_column is not None and other_column.source_type == column.source_type
        if _family(column) == "citext" or not (has_same_type or (padded and _is_constant(other))):
            raise _unsupported(operand.position, column, "compared in this way")
    if padded is None:
        return node
    return _with_literals(node, lambda text: text.rstrip(" ").ljust(int(padded[1])))


def _is_constant(node: Expression) -> bool:
    """Drivers cast their parameters."""
    return isinstance(node.operand if isinstance(node, ast.Cast) else node, Literal)


def _with_literals(node: Expression, change: Callable[[str], str]) -> Expression:
    def changed(child: Expression) -> Expression:
        if isinstance(child, ast.Cast) and _is_constant(child):
            return replace(child, operand=changed(child.operand))
        if isinstance(child, Literal) and isinstance(child.value, str):
            return replace(child, value=change(child.value))
        return child

    return _with_children(node, changed)


def _with_children(node: Expression, change: Callable[[Expression], Expression]) -> Expression:
    return rewrite(node, lambda child: None if child is node else change(child))


def _canonical_uuid(text: str) -> str:
    with suppress(ValueError):
        return str(UUID(text))
    return text


def _unsupported(position: Position | None, column: Column, use: str) -> SqlError:
    name = column.standard_name
    message = f"The column {name} cannot be {use}: it has the type {column.source_type} in its source database, whose result could differ."
    return SqlError(message, position, _HINTS.get(_family(column), _OTHER_HINT).format(name=name))
