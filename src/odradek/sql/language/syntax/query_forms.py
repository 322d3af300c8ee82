"""Rewrites PostgreSQL's `ARRAY(query)`, `WITH TIES` and `json_to_record` as plain queries. The functions raise SqlError."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.syntax.cursor import stored_name
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, ColumnRef, Comparison, Expression, FunctionCall, Literal, walk
from odradek.sql.language.syntax.queries import (
    AnalyticCall,
    OrderItem,
    Over,
    Query,
    ScalarSubquery,
    Select,
    SelectExpression,
    Subquery,
    Union,
)
from odradek.sql.language.syntax.row_forms import RowForms
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, JSON, JSONB, STRING, ArrayType, DecimalType, Primitive, SqlType
from odradek.sql.sqlstates import SYNTAX_ERROR

RECORD_FUNCTIONS: Final = ("JSON_TO_RECORD", "JSONB_TO_RECORD", "JSON_TO_RECORDSET", "JSONB_TO_RECORDSET")
_EMPTY_ARRAY: Final = Literal("{}", STRING)
_ELEMENT: Final = ColumnRef("(element)")


def _sorted_expression(select: Select, key: Expression) -> Expression:
    """Replace the position or the name of a selected column with its expression."""
    if isinstance(key, Literal) and key.type == INTEGER and isinstance(key.value, int):
        expressions = [item.expression for item in select.items[: key.value] if isinstance(item, SelectExpression)]
        if not expressions or len(expressions) != key.value:
            raise NotSupported(f"ORDER BY {key.value} is not supported here.", key.position, "Write the column's name.")
        return expressions[-1]
    if isinstance(key, ColumnRef) and key.source is None:
        for item in select.items:
            if isinstance(item, SelectExpression) and (item.label or getattr(item.expression, "label", None)) == key.label:
                return item.expression
    return key


def array_of(query: Query, forms: RowForms) -> Expression:
    first = query
    while isinstance(first, Union):
        first = first.parts[0]
    item = first.items[0]
    if not isinstance(item, SelectExpression):
        raise NotSupported("`*` is not supported in ARRAY(query).", query.position, "Name the column.")
    if len(first.items) > 1:
        raise SqlError("The subquery of ARRAY must return one column.", query.position, sqlstate=SYNTAX_ERROR)
    if query == Select((item,), None) and isinstance(item.expression, FunctionCall) and item.expression.name == "EXPLODE":
        return FunctionCall("ARRAY_CAT", (*item.expression.arguments, _EMPTY_ARRAY))
    order = []
    for number, key in enumerate(query.order_by, 1):
        column = _ELEMENT
        if isinstance(query, Select) and not query.distinct and _sorted_expression(query, key.expression) != item.expression:
            forms.repeat([key.expression])
            column = ColumnRef(f"(key {number})")
            query = replace(query, items=(*query.items, SelectExpression(key.expression, column.name)))
        order.append(replace(key, expression=column))
    call = AnalyticCall("ARRAY_AGG", (_ELEMENT,), order_by=tuple(order), position=query.position)
    select = Select((SelectExpression(call),), Subquery(query, "(elements)", (_ELEMENT.name,)), position=query.position)
    return FunctionCall("COALESCE", (ScalarSubquery(select, position=query.position), _EMPTY_ARRAY))


def with_ties(query: Query, forms: RowForms) -> Query:
    """Replace the query's limit with a condition on the rank."""
    if not query.order_by:
        raise SqlError("WITH TIES cannot be specified without ORDER BY.", query.position, sqlstate=SYNTAX_ERROR)
    if isinstance(query, Union) or query.distinct or query.distinct_on or query.qualify or _multiplies_rows(query):
        raise NotSupported("WITH TIES is not supported for this query.", query.position, "Select from it as a subquery.")
    if not query.limit:
        return query
    keys: list[OrderItem] = [replace(key, expression=_sorted_expression(query, key.expression)) for key in query.order_by]
    forms.repeat(keys)
    rank = AnalyticCall("RANK", (), over=Over(order_by=tuple(keys)), position=query.position)
    last = min(query.limit + (query.offset or 0), 2**63 - 1)
    return replace(query, qualify=Comparison("<=", rank, Literal(last, BIGINT)), limit=None)


def _multiplies_rows(select: Select) -> bool:
    nodes = (node for item in select.items if isinstance(item, SelectExpression) for node in walk(item.expression))
    return any(isinstance(node, FunctionCall) and node.name == "EXPLODE" for node in nodes)


def records_of(call: FunctionCall, columns: Sequence[tuple[str, SqlType]]) -> Select:
    """`call` is one of `RECORD_FUNCTIONS`, and `columns` has the label and the type of each column."""
    kind, position = call.name.partition("_")[0], call.position
    array = replace(call, name=f"{kind}_ARRAY_ELEMENTS" if call.name.endswith("SET") else f"{kind}_RECORD")
    objects = FunctionCall("EXPLODE", (array,), position=position)
    items = []
    for label, sql_type in columns:
        value: Expression = FunctionCall("JSON_RECORD_FIELD", (_ELEMENT, Literal(label, STRING)), position=position)
        if isinstance(sql_type, ArrayType) and _is_scalar(sql_type.item):
            value = FunctionCall("JSON_RECORD_ITEMS", (value,), position=position)
        elif _is_scalar(sql_type):
            value = Arithmetic("#>>", value, _EMPTY_ARRAY, position=position)
        elif sql_type not in (JSON, JSONB):
            raise NotSupported(f"The type {sql_type} is not supported in {call.name.lower()}.", position, "Use jsonb.")
        items.append(SelectExpression(Cast(value, sql_type, position=position), stored_name(label), label))
    source = Select((SelectExpression(objects, _ELEMENT.name),), None, position=position)
    return Select(tuple(items), Subquery(source, "(elements)"), position=position)


def _is_scalar(sql_type: SqlType) -> bool:
    return isinstance(sql_type, Primitive | DecimalType) and sql_type not in (JSON, JSONB)
