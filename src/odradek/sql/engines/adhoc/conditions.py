"""Derives from WHERE conditions which partitions, offsets and timestamps a scan can skip.

Bounds only ever widen what a condition selects. The condition itself is still tested on every row that the scan returns.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final, final

from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import columns_in, is_volatile
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.codegen.compiler import compile_predicate, compile_value
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.iso_time import parse_timestamp
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Between, Cast, ColumnRef, Comparison, Expression, InList
from odradek.sql.language.types.sql_types import DATE, INTEGER, TIME, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, is_standard_only

_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_LARGEST: Final = (1 << 63) - 1
_DAY_MS: Final = 86_400_000


@final
@dataclass(frozen=True, slots=True)
class Span:
    """The integers from `first` to `last`, both included. None means that the side is open."""

    first: int | None = None
    last: int | None = None

    def __contains__(self, value: int) -> bool:
        return (self.first is None or value >= self.first) and (self.last is None or value <= self.last)

    def __str__(self) -> str:
        return " ".join([*([f"from {self.first}"] if self.first is not None else []), *([f"to {self.last}"] * (self.last is not None))])


@final
@dataclass(frozen=True, slots=True)
class Bounds:
    """The records that a scan must return. `has_partition` is None if all partitions are needed."""

    has_partition: Callable[[int], bool] | None = None
    offsets: Span = Span()
    timestamps: Span = Span()
    # For choosing an index: what the rows must meet, the alias of their source there, and whether text may compare as a time.
    conditions: Sequence[Expression] = ()
    alias: str = ""
    has_text_times: bool = False
    functions: Functions | None = None


def bounds_of(conditions: Sequence[Expression], alias: str, functions: Functions, *, has_text_times: bool) -> Bounds:
    """Derive the bounds of the source called `alias` from conditions that all its rows must meet."""
    conditions = [one for one in conditions if not is_volatile(one, functions, with_user_functions=False)]
    partition = ColumnRef("ROWPARTITION", alias)
    # In the ksqlDB dialect, the sources whose text can hold times are also those whose filters are three-valued.
    scope = Scope(lambda node: (0, INTEGER) if node == partition else None, functions, standard=has_text_times)
    tests = []
    for condition in conditions:
        if columns_in(condition) == {partition}:
            # A condition with a subquery does not compile, and gives no bound.
            with suppress(SqlError):
                tests.append(compile_predicate(condition, scope, lambda *_: None))
    has_partition = (lambda index: all(test((index,)) for test in tests)) if tests else None
    offsets, timestamps = (_span_of(conditions, ColumnRef(name, alias), scope) for name in ("ROWOFFSET", "ROWTIME"))
    return Bounds(has_partition, offsets, timestamps, conditions, alias, has_text_times, functions)


def _span_of(conditions: Sequence[Expression], column: ColumnRef, scope: Scope) -> Span:
    firsts: list[int] = []
    lasts: list[int] = []
    for condition in conditions:
        for operator, operands in _comparisons(condition, column):
            values = [_number(operand, column, scope) for operand in operands]
            if None in values:
                continue
            if operator in ("=", ">", ">="):
                firsts.append(math.floor(min(values)) + (operator == ">"))
            if operator in ("=", "<", "<="):
                lasts.append(math.ceil(max(values)) - (operator == "<"))
    return Span(min(max(firsts), _LARGEST) if firsts else None, min(lasts, default=None))


def _comparisons(condition: Expression, column: ColumnRef) -> Iterator[tuple[str, Sequence[Expression]]]:
    """Yield the operators with which a condition compares a column, each with the values of which one must match."""
    match condition:
        case Comparison(operator, left, right) if operator in _MIRRORED and left == column:
            yield operator, [right]
        case Comparison(operator, left, right) if operator in _MIRRORED and right == column:
            yield _MIRRORED[operator], [left]
        case Between(operand, low, high) if operand == column:
            yield ">=", [low]
            yield "<=", [high]
        case InList(operand, values) if operand == column and values:
            yield "=", values


def _number(expression: Expression, column: ColumnRef, scope: Scope) -> Any:
    """Evaluate a constant bound. Return None if it is not constant or not a finite number."""
    if columns_in(expression):
        return None
    uses_session_zone = semantics_of(scope.functions).uses_session_zone
    try:
        value = compile_value(expression, scope)(())
        if isinstance(value, str) and column.name == "ROWTIME":
            if uses_session_zone and "-" not in value[1:]:
                return None
            return _number(Cast(expression, TIMESTAMP_TZ), column, scope) if uses_session_zone else parse_timestamp(value)
        sql_type = type_of(expression, scope)
        if value is not None and uses_session_zone and sql_type in (DATE, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ):
            return Decimal(compile_value(Cast(expression, TIMESTAMP_TZ), scope)(())) / 1000
    except SqlError, ValueError:
        return None
    if value is None or sql_type == TIME or is_standard_only(sql_type):
        return None
    if sql_type == DATE:
        return value * _DAY_MS
    return value if isinstance(value, int | float | Decimal) and math.isfinite(value) else None
