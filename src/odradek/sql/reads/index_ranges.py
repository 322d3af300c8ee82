"""Finds the values of a column that a condition can be true for, as ranges of an index's bytes. The ranges may be too wide."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.binder.conditions import is_volatile
from odradek.sql.binder.semantics import semantics_of
from odradek.sql.catalog.model import RESERVED_NAMES
from odradek.sql.codegen.compiler import compile_value
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import check_value
from odradek.sql.expressions.scope import Scope
from odradek.sql.expressions.standard_casts import exact_type, is_implicit
from odradek.sql.expressions.typed import Constant
from odradek.sql.functions.registry import Functions
from odradek.sql.syntax import expressions as e
from odradek.sql.types import sql_types as t
from odradek.sql.types.schema import Column
from odradek.sql.views.encoding import END
from odradek.sql.views.indexes import value_encoder

# From the first bytes to before the second.
Range: TypeAlias = tuple[bytes, bytes]

_LOWEST: Final = b"\1"
_NULL: Final = b"\2"
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_INTEGERS: Final = (t.INTEGER, t.BIGINT)
_UNITS_PER_DAY: Final[dict[t.SqlType, int]] = {t.DATE: 1, t.TIMESTAMP: DAY_MS, t.TIMESTAMP_US: DAY_MS * 1_000}
_INSTANTS: Final = (*_UNITS_PER_DAY, t.TIMESTAMP_TZ)
# Doubles distinguish all integers below this.
_EXACT_DOUBLE_MAX: Final = 10**15


class Ranges(NamedTuple):
    """Ascending and disjoint. With `is_exact`, the condition is true for all values in them."""

    parts: list[Range]
    is_exact: bool


class _Bound(NamedTuple):
    """Column values below `low` are less than a constant, and those above `high` are greater. With `is_exact`, both equal it."""

    low: Any
    high: Any
    is_exact: bool = False


def intersection(left: Ranges, right: Ranges) -> Ranges:
    parts, reached = [], b""
    # Each side is disjoint, so a range can only overlap one of the other side.
    for start, end in sorted([*left.parts, *right.parts]):
        if start < reached:
            parts.append((start, min(end, reached)))
        reached = max(reached, end)
    return Ranges(parts, left.is_exact and right.is_exact)


def _union(alternatives: Iterable[Ranges | None]) -> Ranges | None:
    given: list[Range] = []
    is_exact = True
    for one in alternatives:
        if one is None:
            return None
        given += one.parts
        is_exact &= one.is_exact
    parts: list[Range] = []
    for start, end in sorted(given):
        if parts and start < parts[-1][1]:
            parts[-1] = parts[-1][0], max(end, parts[-1][1])
        else:
            parts.append((start, end))
    return Ranges(parts, is_exact)


def _keeps_digits(source: t.SqlType, target: t.SqlType) -> bool:
    if isinstance(target, t.DecimalType):
        return (exact := exact_type(source)) is not None and exact.scale <= target.scale
    return is_implicit(source, target) and target not in (t.TIME, t.TIMESTAMP)


def _has_null_rule(node: e.Expression) -> bool:
    return isinstance(node, e.Comparison | e.Between | e.InList) or (isinstance(node, e.Arithmetic) and node.operator == "||")


@final
class ColumnRanges:
    """`alias` qualifies the columns of the view."""

    def __init__(self, column: Column, alias: str, functions: Functions) -> None:
        self._column, self._alias, self._functions = column, alias, functions
        self._encode = value_encoder(column.type)

    def of(self, condition: e.Expression) -> Ranges | None:
        """Return None if the condition does not limit the column."""
        match condition:
            case e.Comparison(operator, e.FunctionCall("SORT_KEY", (left,)), e.FunctionCall("SORT_KEY", (right,))):
                return self.of(e.Comparison(operator, left, right))
            case e.Comparison(operator, left, right) if operator in _MIRRORED:
                return self._of_side(left, operator, right) or self._of_side(right, _MIRRORED[operator], left)
            case e.Logical("OR", left, right):
                return _union(map(self.of, (left, right)))
            case e.Logical("AND", left, right):
                sides = [side for side in map(self.of, (left, right)) if side is not None]
                return intersection(*sides) if len(sides) == 2 else Ranges(sides[0].parts, False) if sides else None
            case e.Between(operand, low, high):
                return self.of(e.Logical("AND", e.Comparison(">=", operand, low), e.Comparison("<=", operand, high)))
            case e.InList(operand, values) if self._is_column(operand):
                return self._listed(values)
            case e.FunctionCall("ANY", (e.Literal("="), operand, array)) if self._is_column(operand):
                return self._in_array(array)
            case e.IsNull(operand, negated) if self._is_column(operand):
                return Ranges([(_LOWEST, _NULL) if negated else (_NULL, _NULL + END)], True)
            case e.Like(operand, pattern, None | "\\") | e.Arithmetic("~~", operand, pattern) if self._is_column(operand):
                return self._like(pattern) if self._column.type == t.STRING else None
            case e.Comparison("IS NOT DISTINCT FROM", left, e.Literal(value) as right) if value is not None:
                return self.of(e.Comparison("=", left, right))
            case e.ColumnRef() | e.Not(e.ColumnRef()) if self._column.type == t.BOOLEAN:
                flag = condition.operand if isinstance(condition, e.Not) else condition
                return self.of(e.Comparison("=", flag, e.Literal(flag is condition, t.BOOLEAN)))
        return None

    def _is_column(self, expression: e.Expression) -> bool:
        return type(expression) is e.ColumnRef and expression.name == self._column.name and expression.source in (None, self._alias)

    def _of_side(self, side: e.Expression, operator: str, other: e.Expression) -> Ranges | None:
        """The binder of an ad hoc query writes out the cast of a column to the constant's type."""
        if isinstance(side, e.Cast) and self._is_column(side.operand) and _keeps_digits(self._column.type, side.type):
            constant = self._constant(other)
            found = self._compared(operator, other) if constant and constant[1] == side.type else None
            return found and Ranges(found.parts, False)
        return self._compared(operator, other) if self._is_column(side) else None

    def _listed(self, values: Sequence[e.Expression]) -> Ranges | None:
        """A list has one type, so a double in it changes how the other values compare."""
        types = {constant[1] for value in values if (constant := self._constant(value))} - {None}
        if t.DOUBLE in types and len(types) > 1 and self._column.type != t.DOUBLE:
            return None
        return _union(self._compared("=", value) for value in values)

    def _in_array(self, array: e.Expression) -> Ranges | None:
        is_untyped = isinstance(array, e.Literal) and array.type == t.STRING
        match self._constant(e.Cast(array, t.ArrayType(self._column.type)) if is_untyped else array):
            case list(items), t.ArrayType(item_type):
                found = _union(self._compared("=", e.Cast(e.Literal(item, item_type), item_type)) for item in items)
                return found and Ranges(found.parts, False)
        return None

    def _like(self, pattern: e.Expression) -> Ranges | None:
        match self._constant(pattern):
            case str(text), t.STRING if prefix := re.split(r"[%_\\]", text, maxsplit=1)[0]:
                start = self._encode(prefix).removesuffix(b"\0\0")
                # Unlike `start + END`, this end does not look like that of a single value, which further columns could narrow.
                return Ranges([(start, start + END + END)], False)
        return None

    def _compared(self, operator: str, operand: e.Expression) -> Ranges | None:
        if (constant := self._constant(operand)) is None:
            return None
        if constant[0] is None:
            return Ranges([], False)
        if (bound := self._bound(operand, *constant)) is None:
            return None
        low, high = self._encode(bound.low), self._encode(bound.high) + END
        start = _LOWEST if operator[0] == "<" else high if operator == ">" and bound.is_exact else low
        end = _NULL if operator[0] == ">" else low if operator == "<" and bound.is_exact else high
        # The filter warns if it orders text that holds numbers.
        return Ranges([(start, end)], bound.is_exact and (operator == "=" or self._column.type != t.STRING))

    def _bound(self, operand: e.Expression, value: Any, given: t.SqlType | None) -> _Bound | None:
        own = self._column.type
        if t.units_per_ms(own) > 1 and not all(isinstance(node, e.Literal | e.Cast) for node in e.walk(operand)):
            # The comparison converts between time units.
            return None
        if given == own or (own in _INTEGERS and given in _INTEGERS):
            return _Bound(value, value, own not in (t.DOUBLE, t.NUMERIC))
        if not self._is_cast_adjacent(value, given) or (cast := self._constant(e.Cast(operand, own))) is None or cast[0] is None:
            return None
        # Around a change of the offset, local times are not in the order of their instants.
        is_local = given == t.TIMESTAMP_TZ and self._functions.dialect.zone_name != "UTC" and abs(cast[0]) < 2**62
        return _Bound(cast[0] - _UNITS_PER_DAY[own], cast[0] + _UNITS_PER_DAY[own]) if is_local else _Bound(cast[0], cast[0])

    def _is_cast_adjacent(self, value: Any, given: t.SqlType | None) -> bool:
        """Whether no value of the column lies between a constant and its cast to the column's type."""
        own = self._column.type
        if given == t.STRING:
            # Text is compared with a window's bounds as a time.
            return self._column.name not in RESERVED_NAMES or own != t.BIGINT
        if given == t.DOUBLE:
            scale = own.scale if isinstance(own, t.DecimalType) else 0 if own in _INTEGERS else None
            return scale is not None and abs(value) < _EXACT_DOUBLE_MAX / 10**scale
        return (
            all(t.is_number(one) or one == t.NUMERIC for one in (own, given))
            or (own in _INSTANTS and given in _INSTANTS)
            or {own, given} == {t.TIME, t.TIME_US}
        )

    def _constant(self, expression: e.Expression) -> tuple[Any, t.SqlType | None] | None:
        """Return the value and the type, or None if the expression depends on the row or fails."""
        if isinstance(expression, e.Literal):
            return expression.value, expression.type
        # Under ksqlDB's rules, which some queries over a view follow, these treat NULL differently.
        if not semantics_of(self._functions).is_always_three_valued and any(map(_has_null_rule, e.walk(expression))):
            return None
        scope = Scope(lambda _: None, self._functions, standard=True)
        try:
            if isinstance(node := check_value(expression, scope), Constant):
                return node.value, node.type
            return None if is_volatile(expression, self._functions) else (compile_value(expression, scope)(()), node.type)
        except SqlError:
            return None
