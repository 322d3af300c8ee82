"""Finds the values of a column that a condition can be true for, as ranges of an index's bytes. The ranges may be too wide."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.views.encoding import END
from odradek.sql.engines.views.indexes import IndexedColumn, TextKey, value_encoder
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.catalog.model import RESERVED_NAMES
from odradek.sql.language.expressions.standard_casts import exact_type, is_implicit
from odradek.sql.language.functions.standard.source_values import TEXT_KEY_FUNCTIONS
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column
from odradek.sql.serving.reads.lookups.known_values import Condition, Known

# From the first bytes to before the second.
Range: TypeAlias = tuple[bytes, bytes]
# Ascending and disjoint, or None if the values of this run do not limit the column.
Ranges: TypeAlias = list[Range] | None

MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_LOWEST: Final = b"\1"
NULL: Final = b"\2"
_INTEGERS: Final = (t.INTEGER, t.BIGINT)
_UNITS_PER_DAY: Final[dict[t.SqlType, int]] = {t.DATE: 1, t.TIMESTAMP: DAY_MS, t.TIMESTAMP_US: DAY_MS * 1_000}
_INSTANTS: Final = (*_UNITS_PER_DAY, t.TIMESTAMP_TZ)
# Doubles distinguish all integers below this.
_EXACT_DOUBLE_MAX: Final = 10**15


class Limit(NamedTuple):
    """`ranges` takes the prefix of a run. With `is_equality`, each range has one value, so the next column can narrow it."""

    ranges: Callable[[t.Row], Ranges]
    is_equality: bool


def indexed_column(expression: e.Expression, condition: Condition) -> IndexedColumn | None:
    """Return what an index would have to store in order to have the values of an expression."""
    match expression:
        case e.FunctionCall(function, (text, e.Literal(str(source_type)))) if function in TEXT_KEY_FUNCTIONS:
            name = condition.column_of(text)
            return None if name is None else IndexedColumn(name, TextKey(function, source_type))
    name = condition.column_of(expression)
    return None if name is None else IndexedColumn(name)


def all_of(limits: Sequence[Limit]) -> Limit:
    if len(limits) == 1:
        return limits[0]

    def ranges(prefix: t.Row) -> Ranges:
        found: Ranges = None
        for limit in limits:
            parts = limit.ranges(prefix)
            if parts is not None:
                found = parts if found is None else _intersection(found, parts)
        return found

    return Limit(ranges, any(limit.is_equality for limit in limits))


def _any_of(alternatives: Sequence[Limit | None]) -> Limit | None:
    limits = [limit for limit in alternatives if limit is not None]
    if len(limits) < len(alternatives):
        return None
    return Limit(lambda prefix: union(limit.ranges(prefix) for limit in limits), all(limit.is_equality for limit in limits))


def _intersection(left: list[Range], right: list[Range]) -> list[Range]:
    parts, reached = [], b""
    # Each side is disjoint, so a range can only overlap one of the other side.
    for start, end in sorted([*left, *right]):
        if start < reached:
            parts.append((start, min(end, reached)))
        reached = max(reached, end)
    return parts


def union(alternatives: Iterable[Ranges]) -> Ranges:
    given: list[Range] = []
    for ranges in alternatives:
        if ranges is None:
            return None
        given += ranges
    parts: list[Range] = []
    for start, end in sorted(given):
        if parts and start < parts[-1][1]:
            parts[-1] = parts[-1][0], max(end, parts[-1][1])
        else:
            parts.append((start, end))
    return parts


def _keeps_digits(source: t.SqlType, target: t.SqlType) -> bool:
    if isinstance(target, t.DecimalType):
        return (exact := exact_type(source)) is not None and exact.scale <= target.scale
    return is_implicit(source, target) and target not in (t.TIME, t.TIMESTAMP)


def _has_null_rule(node: e.Expression) -> bool:
    return isinstance(node, e.Comparison | e.Between | e.InList) or (isinstance(node, e.Arithmetic) and node.operator == "||")


def _between(operator: str, low: bytes, high: bytes, *, is_exact: bool) -> list[Range]:
    """Column values before `low` are less than a constant, and those from `high` are greater. With `is_exact`, the others equal it."""
    if operator == "=":
        return [(low, high)]
    if operator[0] == "<":
        return [(_LOWEST, low if operator == "<" and is_exact else high)]
    return [(high if operator == ">" and is_exact else low, NULL)]


@final
class ColumnRanges:
    """What one condition implies for one column, or for its `text_key`."""

    def __init__(self, column: Column, condition: Condition, text_key: TextKey | None = None) -> None:
        self._indexed = IndexedColumn(column.name, text_key)
        self._column = column
        self._condition = condition
        self._encode = value_encoder(column.type)

    def limit(self) -> Limit | None:
        """Return None if the condition does not limit the column."""
        return self._of(self._condition.expression)

    def _of(self, condition: e.Expression) -> Limit | None:
        match condition:
            case e.Comparison(operator, e.FunctionCall("SORT_KEY", (left,)), e.FunctionCall("SORT_KEY", (right,))):
                return self._of(e.Comparison(operator, left, right))
            case e.Comparison(operator, left, right) if operator in MIRRORED:
                return self._of_side(left, operator, right) or self._of_side(right, MIRRORED[operator], left)
            case e.Logical("OR", left, right):
                return _any_of([self._of(left), self._of(right)])
            case e.Logical("AND", left, right):
                sides = [side for side in map(self._of, (left, right)) if side is not None]
                return all_of(sides) if sides else None
            case e.Between(operand, low, high):
                return self._of(e.Logical("AND", e.Comparison(">=", operand, low), e.Comparison("<=", operand, high)))
            case e.InList(operand, values) if self._is_column(operand):
                return self._listed(values)
            case e.FunctionCall("ANY", (e.Literal("="), operand, array)) if self._is_column(operand):
                return self._in_array(array)
            case e.IsNull(operand, negated) if self._condition.column_of(operand) == self._column.name:
                ranges = [(_LOWEST, NULL) if negated else (NULL, NULL + END)]
                return Limit(lambda _: ranges, is_equality=not negated)
            case e.Like(operand, pattern, None | "\\") | e.Arithmetic("~~", operand, pattern) if self._is_column(operand):
                return self._like(pattern) if self._column.type == t.STRING else None
            case e.Comparison("IS NOT DISTINCT FROM", left, e.Literal(value) as right) if value is not None:
                return self._of(e.Comparison("=", left, right))
            case e.ColumnRef() | e.Not(e.ColumnRef()) if self._column.type == t.BOOLEAN:
                flag = condition.operand if isinstance(condition, e.Not) else condition
                return self._of(e.Comparison("=", flag, e.Literal(flag is condition, t.BOOLEAN)))
        return None

    def _is_column(self, expression: e.Expression) -> bool:
        return indexed_column(expression, self._condition) == self._indexed

    def _of_side(self, side: e.Expression, operator: str, other: e.Expression) -> Limit | None:
        """The binder writes out the cast of a column to the constant's type."""
        if isinstance(side, e.Cast) and self._is_column(side.operand) and _keeps_digits(self._column.type, side.type):
            known = self._known(other)
            return self._compared(operator, other) if known and known.type == side.type else None
        text_key = self._indexed.text_key
        if text_key is not None and operator == "=" and self._condition.column_of(side) == self._column.name:
            # Equal texts have equal keys.
            return self._compared("=", e.FunctionCall(text_key.function, (other, e.Literal(text_key.source_type, t.STRING))))
        return self._compared(operator, other) if self._is_column(side) else None

    def _listed(self, values: Sequence[e.Expression]) -> Limit | None:
        """A list has one type, so a double in it changes how the other values compare."""
        types = {known.type for value in values if (known := self._known(value))} - {None}
        if t.DOUBLE in types and len(types) > 1 and self._column.type != t.DOUBLE:
            return None
        return _any_of([self._compared("=", value) for value in values])

    def _in_array(self, array: e.Expression) -> Limit | None:
        is_untyped = isinstance(array, e.Literal) and array.type == t.STRING
        known = self._known(e.Cast(array, t.ArrayType(self._column.type)) if is_untyped else array)
        if known is None or not isinstance(known.type, t.ArrayType):
            return None
        item_type = known.type.item

        def ranges(prefix: t.Row) -> Ranges:
            items = [e.Cast(e.Literal(item, item_type), item_type) for item in known.evaluate(prefix) or ()]
            limit = _any_of([self._compared("=", item) for item in items])
            return None if limit is None else limit.ranges(prefix)

        def own_ranges(prefix: t.Row) -> Ranges:
            starts = {self._encode(item) for item in known.evaluate(prefix) or () if item is not None}
            return [(start, start + END) for start in sorted(starts)]

        return Limit(own_ranges if self._is_own_type(item_type) else ranges, is_equality=True)

    def _like(self, pattern: e.Expression) -> Limit | None:
        known = self._known(pattern)
        if known is None or known.type != t.STRING:
            return None

        def ranges(prefix: t.Row) -> Ranges:
            fixed_text = re.split(r"[%_\\]", known.evaluate(prefix) or "", maxsplit=1)[0]
            start = self._encode(fixed_text).removesuffix(b"\0\0")
            # Unlike `start + END`, this end does not look like that of a single value, which further columns could narrow.
            return [(start, start + END + END)] if fixed_text else None

        return Limit(ranges, is_equality=False)

    def _is_own_type(self, given: t.SqlType | None) -> bool:
        return given == self._column.type or (self._column.type in _INTEGERS and given in _INTEGERS)

    def _compared(self, operator: str, operand: e.Expression) -> Limit | None:
        known, own, encode = self._known(operand), self._column.type, self._encode
        if known is None:
            return None
        if known.type is None:
            return Limit(lambda _: [], operator == "=")
        if t.units_per_ms(own) > 1 and not all(isinstance(node, e.Literal | e.Cast | e.Parameter) for node in e.walk(operand)):
            # The comparison converts between time units.
            return None
        if not self._is_own_type(known.type):
            return self._converted(operator, operand, known)
        evaluate, is_exact = known.evaluate, own not in (t.DOUBLE, t.NUMERIC)

        def ranges(prefix: t.Row) -> Ranges:
            value = evaluate(prefix)
            if value is None:
                return []
            start = encode(value)
            return _between(operator, start, start + END, is_exact=is_exact)

        return Limit(ranges, operator == "=")

    def _converted(self, operator: str, operand: e.Expression, known: Known) -> Limit | None:
        own, encode = self._column.type, self._encode
        cast = self._known(e.Cast(operand, own)) if self._is_cast_adjacent(known.type) else None
        if cast is None:
            return None
        # Around a change of the offset, local times are not in the order of their instants.
        is_local = known.type == t.TIMESTAMP_TZ and self._condition.scope.functions.dialect.zone_name != "UTC"

        def ranges(prefix: t.Row) -> Ranges:
            given = known.evaluate(prefix)
            if given is None:
                return []
            if known.type == t.DOUBLE and not self._is_exact_double(given):
                return None
            try:
                low = high = cast.evaluate(prefix)
            except SqlError:
                return None
            if low is None:
                return None
            if is_local and abs(low) < 2**62:
                low, high = low - _UNITS_PER_DAY[own], high + _UNITS_PER_DAY[own]
            return _between(operator, encode(low), encode(high) + END, is_exact=False)

        return Limit(ranges, operator == "=" and not is_local)

    def _is_exact_double(self, value: Any) -> bool:
        own = self._column.type
        scale = own.scale if isinstance(own, t.DecimalType) else 0
        return bool(abs(value) < _EXACT_DOUBLE_MAX / 10**scale)

    def _is_cast_adjacent(self, given: t.SqlType | None) -> bool:
        """Whether no value of the column lies between a constant and its cast to the column's type."""
        own = self._column.type
        if given == t.STRING:
            # Text is compared with a window's bounds as a time.
            return self._column.name not in RESERVED_NAMES or own != t.BIGINT
        if given == t.DOUBLE:
            return isinstance(own, t.DecimalType) or own in _INTEGERS
        return (
            all(t.is_number(kind) or kind == t.NUMERIC for kind in (own, given))
            or (own in _INSTANTS and given in _INSTANTS)
            or {own, given} == {t.TIME, t.TIME_US}
        )

    def _known(self, expression: e.Expression) -> Known | None:
        # Under ksqlDB's rules, which some queries over a view follow, these treat NULL differently.
        if not semantics_of(self._condition.scope.functions).is_always_three_valued and any(map(_has_null_rule, e.walk(expression))):
            return None
        return self._condition.known(expression)
