"""Lowers the functions and operators whose result depends on the letters of a PostgreSQL locale."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.sql.errors import NotSupported
from odradek.sql.language.database_types.operands import Value, as_array, call
from odradek.sql.language.functions.source.letter_case import case_rules
from odradek.sql.language.syntax.expressions import Arithmetic, Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import STRING

_CASE_FUNCTIONS: Final = ("LOWER", "UPPER", "INITCAP")
_CASELESS_LIKE: Final = ("~~*", "!~~*")
_PATTERN_OPERATORS: Final = ("~", "!~", "~*", "!~*")


def is_text_literal(node: Expression) -> bool:
    return isinstance(node, Literal) and node.type == STRING and node.value is not None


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
            raise NotSupported(message, node.position, "Write a condition for each pattern.")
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
