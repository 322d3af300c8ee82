"""Derives the facts of `facts` from expressions. An expression that is not understood adds none, so its step keeps its state."""

from __future__ import annotations

import math
from contextlib import suppress
from datetime import UTC
from typing import Any, Final, final

from odradek.sql.engines.views.algebra import MIRRORED, Algebra
from odradek.sql.engines.views.event_time.facts import Shift, TimeFacts
from odradek.sql.engines.views.event_time.lateness import DAY_US, UNITS_US
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.binder.conditions import conjuncts
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, Comparison, Expression, FunctionCall, Literal, walk
from odradek.sql.language.types.sql_types import BIGINT, DATE, INTEGER, INTERVAL, STRING, TIMESTAMP_TZ, SqlType

_HOUR_US: Final = 3_600_000_000
# The most by which local time differs from UTC, and by which a day or a month in a time zone differs from its usual length.
_ZONE_OFFSET_US: Final = 15 * _HOUR_US
_ZONE_CHANGE_US: Final = 2 * _HOUR_US
_LONGEST_US: Final = {
    **intervals.MICROSECONDS_IN,
    **{unit: days * DAY_US for unit, days in {"day": 1, "week": 7, "month": 31, "quarter": 92, "year": 366}.items()},
}


@final
class Shifts:
    def __init__(self, algebra: Algebra) -> None:
        self._algebra = algebra
        self._has_zone = algebra.functions.dialect.zone is not UTC

    def compute(self, facts: TimeFacts, column: Variable, value: Expression) -> None:
        match value:
            case Literal(constant) | Cast(Literal(None as constant)):
                (facts.always_null if constant is None else facts.never_null).add(column)
            case _ if (shift := self._shift(facts, value)) is not None:
                if UNITS_US.get(column.type, shift.unit_us) == shift.unit_us:
                    facts.add_column(column, shift)
            case Variable():
                facts.copy_nullness(value, column)

    def explode(self, facts: TimeFacts, column: Variable, call: FunctionCall) -> None:
        """The values of a series are between its two ends."""
        match call:
            case FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (start, end, *_)),)):
                first, last = self._shift(facts, start), self._shift(facts, end)
                if first is None or last is None or first[:3] != last[:3] or first.type != column.type:
                    return
                least_us, most_us = min(first.least_us, last.least_us), max(first.most_us, last.most_us)
                facts.add_column(column, first._replace(least_us=least_us, most_us=most_us))

    def filter(self, facts: TimeFacts, condition: Expression) -> bool:
        """Add what holds for the rows that satisfy a condition. Return False if there are none."""
        for part in conjuncts(condition):
            match part:
                case ast.IsNull(Variable() as column, is_negated):
                    (facts.never_null if is_negated else facts.always_null).add(column)
                case ast.Between(operand, low, high):
                    self._compare(facts, low, "<=", operand)
                    self._compare(facts, operand, "<=", high)
                case Comparison(operator, left, right) if operator in MIRRORED:
                    self._compare(facts, left, operator, right)
        return facts.never_null.isdisjoint(facts.always_null)

    def _compare(self, facts: TimeFacts, left: Expression, operator: str, right: Expression) -> None:
        if operator[0] == ">":
            left, operator, right = right, MIRRORED[operator], left
        first, second = self._shift(facts, left), self._shift(facts, right)
        if first is None or second is None:
            return
        if operator.startswith("IS") and facts.never_null.isdisjoint((first.column, second.column)):
            return
        has_same_unit = first.unit_us == second.unit_us
        if not has_same_unit and any(shift.type not in UNITS_US and shift.unit_us != 1_000 for shift in (first, second)):
            return
        facts.never_null |= {first.column, second.column}
        slack_us = self._zone_offset_us(first.type, second.type)
        gap_us = 0 if operator != "<" else first.unit_us if has_same_unit else 1
        facts.add_bound(first.column, second.column, second.most_us - first.least_us + slack_us - gap_us)
        if operator[0] != "<":
            facts.add_bound(second.column, first.column, first.most_us - second.least_us + slack_us)

    def _shift(self, facts: TimeFacts, node: Expression) -> Shift | None:
        """Return how an expression follows one column, if it is a time that does."""
        match node:
            case Variable():
                unit_us = facts.unit_us(node)
                return None if unit_us is None else Shift(node, node.type, unit_us)
            case Cast(operand, target_type) if target_type in UNITS_US:
                return self._converted(self._shift(facts, operand), target_type)
            case FunctionCall("FROM_UNIXTIME" | "UNIX_TIMESTAMP", (operand,)):
                return self._converted(self._shift(facts, operand), self._algebra.type(node))
            case FunctionCall("DATE_BIN", (stride, operand, _)):
                length = self._interval(stride)
                size_us = None if length is None or length[0] else length[1] * DAY_US + length[2]
                return self._truncated(self._shift(facts, operand), size_us, node)
            case FunctionCall("DATE_TRUNC", (Literal(str() as unit), operand)):
                size_us = _LONGEST_US.get(intervals.unit_named(unit))
                shift = self._truncated(self._shift(facts, operand), size_us, node)
                # A local day can be longer, and its midnight can occur twice.
                slack_us = _ZONE_CHANGE_US if self._has_zone and (size_us or 0) >= DAY_US else 0
                return None if shift is None else shift.moved(-slack_us, slack_us)
            case FunctionCall("COALESCE" | "GREATEST" as name, operands):
                return self._chosen(facts, name, operands, self._algebra.type(node))
            case Arithmetic("+" | "-" | "*" | "/" as operator, left, right):
                shift = self._shift(facts, left)
                if shift is None and operator in "+*":
                    shift, right = self._shift(facts, right), left
                return None if shift is None else self._calculated(shift, operator, right, self._algebra.type(node))
            # The first hopping window of `grouping.add_windows`, which is never before the epoch.
            case ast.Case(None, (ast.When(Comparison(">", time, overlap), Arithmetic("/", shifted) as number),), Literal(0)):
                shift = self._shift(facts, number)
                if shift is not None and shifted == Arithmetic("-", time, overlap) and shift.column in facts.never_null:
                    return shift.moved(0, math.inf)
        return None

    def _chosen(self, facts: TimeFacts, name: str, operands: tuple[Expression, ...], sql_type: SqlType | None) -> Shift | None:
        shifts = [self._shift(facts, operand) for operand in operands]
        shifts = [shift for shift in shifts if shift is None or shift.column not in facts.always_null]
        candidates = shifts[:1] if name == "COALESCE" else shifts
        usable = [shift for shift in candidates if shift is not None and shift.column in facts.never_null and shift.type == sql_type]
        if not usable:
            return None
        lags_us = facts.lags_us(shift.column for shift in usable)
        best = min(usable, key=lambda shift: lags_us.get(shift.column, math.inf) - shift.least_us)
        return best if name == "COALESCE" else best.moved(0, math.inf)

    def _converted(self, shift: Shift | None, target_type: SqlType | None) -> Shift | None:
        """An integer converts to and from a time as milliseconds."""
        unit_us = 1_000 if target_type == BIGINT else UNITS_US.get(target_type)
        if shift is None or unit_us is None or (shift.type not in UNITS_US and shift.unit_us != 1_000):
            return None
        offset_us, rounding_us = self._zone_offset_us(shift.type, target_type), max(unit_us - shift.unit_us, 0)
        # A negative time can be rounded up.
        rounding_up_us = rounding_us if target_type == BIGINT else 0
        return shift.moved(-offset_us - rounding_us, offset_us + rounding_up_us)._replace(type=target_type, unit_us=unit_us)

    def _zone_offset_us(self, first: SqlType | None, second: SqlType | None) -> int:
        instants = (TIMESTAMP_TZ, BIGINT)
        return _ZONE_OFFSET_US if self._has_zone and (first in instants) != (second in instants) else 0

    def _truncated(self, shift: Shift | None, size_us: int | None, node: Expression) -> Shift | None:
        if shift is None or size_us is None or size_us <= 0:
            return None
        shift = self._converted(shift, self._algebra.type(node))
        return None if shift is None else shift.moved(-max(size_us - shift.unit_us, 0), 0)

    def _calculated(self, shift: Shift, operator: str, operand: Expression, sql_type: SqlType | None) -> Shift | None:
        number = self._constant(operand, (INTEGER, BIGINT))
        if number is None:
            return self._after_interval(shift, operator, operand, sql_type) if operator in "+-" else None
        if sql_type != shift.type or sql_type not in (BIGINT, DATE):
            return None
        if operator in "+-":
            length_us = number * shift.unit_us * (1 if operator == "+" else -1)
            return shift.moved(length_us, length_us)
        if number <= 0 or sql_type == DATE:
            return None
        if operator == "*":
            return None if shift.unit_us % number else shift._replace(unit_us=shift.unit_us // number)
        rounding_us = shift.unit_us * (number - 1)
        return shift.moved(-rounding_us, rounding_us)._replace(unit_us=shift.unit_us * number)

    def _after_interval(self, shift: Shift, operator: str, operand: Expression, sql_type: SqlType | None) -> Shift | None:
        length, converted = self._interval(operand), self._converted(shift, sql_type)
        if length is None or converted is None:
            return None
        months, days, micros = (part if operator == "+" else -part for part in length)
        least_us, most_us = sorted((months * month_days + days) * DAY_US + micros for month_days in (28, 31))
        slack_us = _ZONE_CHANGE_US if self._has_zone and sql_type == TIMESTAMP_TZ and (months or days) else 0
        # The end of a month moves to the end of a shorter one, and a result is rounded to its unit.
        slack_us += 3 * DAY_US * bool(months) + converted.unit_us * bool(micros % converted.unit_us)
        return converted.moved(least_us - slack_us, most_us + slack_us)

    def _interval(self, node: Expression) -> tuple[int, int, int] | None:
        """Return the months, days and microseconds of a constant."""
        if isinstance(node, ast.Interval):
            days, micros = divmod(node.ms * 1_000, DAY_US) if node.ms > 0 else (0, node.ms * 1_000)
            return node.months, days, micros
        text = self._constant(node, (INTERVAL, STRING))
        with suppress(ValueError):
            return None if text is None else intervals.parts(text)
        return None

    def _constant(self, node: Expression, types: tuple[SqlType, ...]) -> Any:
        if any(isinstance(part, ast.ColumnRef | FunctionCall | ast.Interval) for part in walk(node)):
            return None
        return constant_value(node, self._algebra.functions) if self._algebra.type(node) in types else None
