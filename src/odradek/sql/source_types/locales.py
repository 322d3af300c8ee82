"""Applies the collations of a PostgreSQL source to the text that a query computes, and to the functions that depend on a locale."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import reduce
from typing import Final

from odradek.changes.source_types import SourceType, sorts_by_code_point
from odradek.sql.errors import SqlError
from odradek.sql.functions.registry import Functions
from odradek.sql.functions.signatures import Generic, ParameterType
from odradek.sql.functions.source.letter_case import case_rules
from odradek.sql.source_types.operands import Value, as_array, call, is_null, merged_collation
from odradek.sql.syntax.expressions import Arithmetic, Case, Cast, Expression, FunctionCall, Literal
from odradek.sql.syntax.queries import AnalyticCall
from odradek.sql.syntax.standard_parser import PAIR_FUNCTIONS
from odradek.sql.types.sql_types import BYTES, STRING, ArrayType

_TEXT_OPERATORS: Final = ("->>", "#>>", "||")
_CASE_FUNCTIONS: Final = ("LOWER", "UPPER", "INITCAP")
_CASELESS_LIKE: Final = ("~~*", "!~~*")
_PATTERN_OPERATORS: Final = ("~", "!~", "~*", "!~*")


def is_text_literal(node: Expression) -> bool:
    return isinstance(node, Literal) and node.type == STRING and node.value is not None


def with_default_collation(value: Value, collation: str) -> Value:
    """For text that has no collation from a column or a COLLATE clause."""
    if value.type is not None or value.is_explicit or sorts_by_code_point(collation):
        return value
    return value._replace(type=SourceType("text", collation=collation))


def makes_text(node: Expression, functions: Functions) -> bool:
    """Whether the result is text, or an array of it, whatever the operands are. `||` counts, although it also joins other types."""
    match node:
        case Cast(_, target):
            return target in (STRING, ArrayType(STRING))
        case Arithmetic(operator):
            return operator in _TEXT_OPERATORS
        case Case(_, whens, default):
            results = [when.result for when in whens] + ([] if default is None else [default])
            return any(map(is_text_literal, results)) and all(is_text_literal(result) or is_null(result) for result in results)
        case FunctionCall(name) | AnalyticCall(name) if functions.kind(name) is not None:
            returned = [_element(signature.returns) for signature in functions.get(name).signatures]
            return name in PAIR_FUNCTIONS or (STRING in returned and all(kind in (STRING, BYTES) for kind in returned))
    return False


def _element(returned: ParameterType) -> ParameterType:
    if isinstance(returned, Generic) and returned.base == "ARRAY":
        return _element(returned.parts[0])
    return _element(returned.item) if isinstance(returned, ArrayType) else returned


def operand_collation(values: Sequence[Value], default: str) -> str:
    """The collation in which PostgreSQL applies a function to these operands."""
    if any(value.is_explicit for value in values):
        return "C"
    kinds = [value.type for value in values if value.type is not None]
    if any(kind.is_mysql for kind in kinds):
        return ""
    return reduce(merged_collation, (kind.collation for kind in kinds), "") or default


def in_collation(node: Expression, collation: str) -> Expression:
    """Rewrite an operator or a function whose result depends on the letters of a locale. Raises SqlError."""
    if case_rules(collation).is_simple:
        return node
    locale = Literal(collation, STRING)
    match node:
        case FunctionCall(name, (text,)) if name in _CASE_FUNCTIONS:
            return call(name, text, locale)
        case Arithmetic(operator, text, pattern) if operator in _CASELESS_LIKE:
            return replace(node, operator=operator[:-1], left=call("LOWER", text, locale), right=call("LOWER", pattern, locale))
        case FunctionCall("ANY" | "ALL", (Literal(str(operator)) as sign, text, patterns)) if operator in _CASELESS_LIKE:
            lowered = call("LOWER", text, locale), call("LOWER", as_array(Value(patterns)).node, locale)
            return replace(node, arguments=(replace(sign, value=operator[:-1]), *lowered))
        case FunctionCall("ANY" | "ALL", (Literal(operator), _, _)) if operator in _PATTERN_OPERATORS:
            message = f"{operator} cannot be used with {node.name} in the source's collation {collation}."
            raise SqlError(message, node.position, "Write a condition for each pattern.")
        case Arithmetic(operator, text, pattern) if operator in _PATTERN_OPERATORS:
            flags = Literal("i" if operator.endswith("*") else "", STRING)
            return replace(node, left=call("MATCHED_TEXT", text, pattern, flags, locale))
        case FunctionCall(name, (text, pattern, *others)) if name.startswith("REGEXP_") or _is_pattern_substring(node):
            has_flags = len(others) > (name == "REGEXP_REPLACE")
            checked = call("MATCHED_TEXT", text, pattern, others[-1] if has_flags else Literal("", STRING), locale)
            return replace(node, arguments=(checked, pattern, *others))
    return node


def _is_pattern_substring(node: FunctionCall) -> bool:
    return node.name == "SUBSTRING" and len(node.arguments) == 2 and is_text_literal(node.arguments[1])
