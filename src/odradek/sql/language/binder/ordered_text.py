"""Finds the text that a query compares by order. An executor can probe its values, and warn if they are all numbers."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.binder.scalars import ScalarBinder, operand_of
from odradek.sql.language.binder.tree import Scalar
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.text_order import DURATION, NUMBER
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Between, ColumnRef, Comparison, Expression, FunctionCall, Literal, walk
from odradek.sql.language.syntax.queries import AnalyticCall, Exists, InSubquery, ScalarSubquery
from odradek.sql.language.types.sql_types import STRING


def text_operands(expressions: Iterable[Expression], scalars: ScalarBinder) -> list[Scalar]:
    operands = dict.fromkeys(operand for expression in expressions for operand in compared_operands(expression))
    values = []
    for operand in operands:
        # An operand with an aggregate or a lambda's variable has no value in this clause.
        with suppress(SqlError):
            if _can_probe(operand, scalars.functions):
                values.append(scalars.value(operand))
    return [value for value in values if value.type == STRING and operand_of(value).is_plain]


def unprobed_text(value: Scalar, functions: Functions) -> list[Expression]:
    """The text that is compared by order with a number in quotes, and whose values no probe can examine."""
    found = []
    for operand in compared_operands(value.written, needs_literal=True):
        with suppress(SqlError):
            if not _is_repeatable(operand, functions) and type_of(operand, value.scope(functions)) == STRING:
                found.append(operand)
    return found


def compared_operands(expression: Expression, *, needs_literal: bool = False) -> Iterator[Expression]:
    """Yield what an expression sorts or compares by order, unless it is compared with a literal that is not a number."""
    for node in walk(expression):
        match node:
            case Comparison("<" | "<=" | ">" | ">=", left, right):
                operands: tuple[Expression, ...] = (left, right)
            case InSubquery(operand, _, "<" | "<=" | ">" | ">="):
                operands = (operand,)
            case Between(operand, low, high):
                operands = (operand, low, high)
            case FunctionCall("GREATEST" | "LEAST", arguments):
                operands = arguments
            case AnalyticCall():
                operands = tuple(item.expression for item in (*node.order_by, *(node.over.order_by if node.over else ())))
            case _:
                continue
        literals = [one for one in operands if isinstance(one, Literal)]
        if (literals or not needs_literal) and all(re.fullmatch(f"{NUMBER}|{DURATION}", str(one.value)) for one in literals):
            yield from operands


def _can_probe(operand: Expression, functions: Functions) -> bool:
    """A probe evaluates its operand again, also for rows that the query would skip, so the operand must have no side effects."""
    return ColumnRef in map(type, walk(operand)) and _is_repeatable(operand, functions)


def _is_repeatable(operand: Expression, functions: Functions) -> bool:
    kinds = set(map(type, walk(operand)))
    return kinds.isdisjoint((ScalarSubquery, InSubquery, Exists)) and not is_volatile(operand, functions)
