"""Marks the rows that a call converts to JSON. The engine has no record type, so a row is a value only there."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from odradek.sql.errors import Position
from odradek.sql.language.syntax.expressions import ArrayConstructor, ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.types.sql_types import STRING

# Its arguments are the name and the value of each field in turn, and its result is a struct.
JSON_ROW: Final = "JSON_ROW"
TO_JSON_FUNCTIONS: Final = frozenset(
    {
        "TO_JSON", "TO_JSONB", "JSON_AGG", "JSONB_AGG", "JSON_OBJECT_AGG", "JSONB_OBJECT_AGG", "JSON_BUILD_OBJECT", "JSONB_BUILD_OBJECT",
        "JSON_BUILD_ARRAY", "JSONB_BUILD_ARRAY", "ROW_TO_JSON", "ARRAY_TO_JSON", JSON_ROW,
    }
)  # fmt: skip


def json_row(fields: Iterable[tuple[str, Expression]], position: Position | None) -> FunctionCall:
    arguments = [argument for name, value in fields for argument in (Literal(name, STRING), value)]
    return FunctionCall(JSON_ROW, tuple(arguments), position=position)


def with_json_rows(call: Expression) -> Expression:
    if isinstance(call, FunctionCall | AnalyticCall) and call.name in TO_JSON_FUNCTIONS:
        return replace(call, arguments=tuple(map(_marked, call.arguments)))
    return call


def _marked(argument: Expression) -> Expression:
    match argument:
        case ColumnRef():
            return replace(argument, may_be_row=True)
        # PostgreSQL would expand `t.*` to several fields.
        case FunctionCall("ROW", items) if not any(isinstance(item, ColumnRef) and item.name == "*" for item in items):
            return json_row(((f"f{number}", _marked(item)) for number, item in enumerate(items, 1)), argument.position)
        case FunctionCall("ARRAY_AGG") | AnalyticCall("ARRAY_AGG"):
            return replace(argument, arguments=tuple(map(_marked, argument.arguments)))
        case ArrayConstructor(items):
            return replace(argument, items=tuple(map(_marked, items)))
    return argument
