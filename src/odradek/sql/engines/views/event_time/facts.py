"""What the planner knows about the time columns of some changes: upper bounds on their differences, in microseconds.

    WATERMARK - ts <= 0                 no later record precedes the watermark
    ts - window_start <= 5 minutes      from DATE_BIN
    WATERMARK - window_start <= 5 minutes   follows, and is the *lag* of window_start

A bound holds if neither column is NULL. A bound between two columns holds for all rows, but a lag only for the changes still to come.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.sql.engines.views.event_time.lateness import UNITS_US
from odradek.sql.engines.views.plan import Closing
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.types.sql_types import BIGINT, SqlType

# Stands for the watermark in a bound. The planner numbers its variables from 0.
WATERMARK: Final = Variable("WATERMARK", number=-1, type=BIGINT)


class Shift(NamedTuple):
    """A value of `type` that counts in `unit_us`, and is from `least_us` to `most_us` after a column."""

    column: Variable
    type: SqlType | None
    unit_us: int
    least_us: float = 0
    most_us: float = 0

    def moved(self, least_us: float, most_us: float) -> Shift:
        return self._replace(least_us=self.least_us + least_us, most_us=self.most_us + most_us)


@final
@dataclass
class TimeFacts:
    # By two columns, the most by which the first can be later.
    bounds_us: dict[tuple[Variable, Variable], int] = field(default_factory=dict)
    # The integer columns that hold times.
    units_us: dict[Variable, int] = field(default_factory=dict)
    never_null: set[Variable] = field(default_factory=set)
    always_null: set[Variable] = field(default_factory=set)

    def unit_us(self, column: Variable) -> int | None:
        return UNITS_US.get(column.type) or self.units_us.get(column)

    def bound_us(self, first: Variable, second: Variable) -> int | None:
        return 0 if first == second else self.bounds_us.get((first, second))

    def lag_us(self, column: Variable) -> int | None:
        """The most by which a column of a later change can precede the watermark."""
        return self.bounds_us.get((WATERMARK, column)) if column in self.never_null else None

    def lags_us(self, columns: Iterable[Variable]) -> dict[Variable, int]:
        return {column: lag_us for column in columns if (lag_us := self.lag_us(column)) is not None}

    def closing(self, columns: Iterable[Variable]) -> Closing | None:
        """Choose the column by which a row is closed soonest. The first one wins unless another is known to be better."""
        lags_us = self.lags_us(columns)

        def is_no_later(first: Variable, second: Variable) -> bool:
            bound_us = self.bound_us(first, second)
            return bound_us is not None and bound_us + lags_us[first] <= lags_us[second]

        best = next(iter(lags_us), None)
        if best is None:
            return None
        for column in lags_us:
            if is_no_later(column, best) and not is_no_later(best, column):
                best = column
        unit_us = self.unit_us(best)
        assert unit_us is not None, "only times have bounds"
        return Closing(best, unit_us, lags_us[best])

    def add_column(self, column: Variable, shift: Shift) -> None:
        """The new column is NULL exactly if `shift.column` is."""
        source = shift.column
        for other, bound_us in self._bounds_from(source).items():
            self._tighten(column, other, bound_us + shift.most_us)
        for other, bound_us in self._bounds_to(source).items():
            self._tighten(other, column, bound_us - shift.least_us)
        if column.type not in UNITS_US:
            self.units_us[column] = shift.unit_us
        self.copy_nullness(source, column)

    def copy_nullness(self, source: Variable, column: Variable) -> None:
        for columns in (self.never_null, self.always_null):
            if source in columns:
                columns.add(column)

    def add_bound(self, first: Variable, second: Variable, bound_us: float) -> None:
        """Add a bound and all that follow from it. Neither column may be NULL."""
        after = self._bounds_from(second)
        for earlier, first_us in self._bounds_to(first).items():
            for later, second_us in after.items():
                self._tighten(earlier, later, first_us + bound_us + second_us)

    def _bounds_from(self, column: Variable) -> dict[Variable, int]:
        return {column: 0} | {second: bound_us for (first, second), bound_us in self.bounds_us.items() if first == column}

    def _bounds_to(self, column: Variable) -> dict[Variable, int]:
        return {column: 0} | {first: bound_us for (first, second), bound_us in self.bounds_us.items() if second == column}

    def _tighten(self, first: Variable, second: Variable, bound_us: float) -> None:
        if first != second and bound_us < self.bounds_us.get((first, second), math.inf):
            self.bounds_us[first, second] = int(bound_us)

    def within(self, columns: Iterable[Variable]) -> TimeFacts:
        """Return a copy for rows that have only these columns."""
        kept = {*columns, WATERMARK}
        bounds_us = {pair: bound_us for pair, bound_us in self.bounds_us.items() if kept.issuperset(pair)}
        units_us = {column: unit_us for column, unit_us in self.units_us.items() if column in kept}
        return TimeFacts(bounds_us, units_us, self.never_null & kept, self.always_null & kept)

    def with_lags(self, lags_us: dict[Variable, int]) -> TimeFacts:
        """Return a copy for other changes of the same rows, of which only these lags are known."""
        bounds_us = {pair: bound_us for pair, bound_us in self.bounds_us.items() if pair[0] != WATERMARK}
        facts = TimeFacts(bounds_us, dict(self.units_us), set(self.never_null), set(self.always_null))
        for column, lag_us in lags_us.items():
            facts.add_bound(WATERMARK, column, lag_us)
        return facts

    def joined(self, other: TimeFacts) -> TimeFacts:
        """Return the facts of rows that have the columns of both."""
        never_null, always_null = self.never_null | other.never_null, self.always_null | other.always_null
        return TimeFacts(self.bounds_us | other.bounds_us, self.units_us | other.units_us, never_null, always_null)


def common_facts(cases: Sequence[TimeFacts]) -> TimeFacts:
    """Return what holds for the rows of all cases."""
    if not cases:
        return TimeFacts()
    never_null = set.intersection(*(case.never_null for case in cases))
    common = TimeFacts(never_null=never_null, always_null=set.intersection(*(case.always_null for case in cases)))
    for column, unit_us in (entry for case in cases for entry in case.units_us.items()):
        if all(case.units_us.get(column) == unit_us or column in case.always_null for case in cases):
            common.units_us[column] = unit_us
    for pair in dict.fromkeys(pair for case in cases for pair in case.bounds_us):
        bounds_us = [case.bounds_us.get(pair, math.inf) for case in cases if case.always_null.isdisjoint(pair)]
        has_units = all(column == WATERMARK or common.unit_us(column) for column in pair)
        if has_units and (bound_us := max(bounds_us, default=math.inf)) < math.inf:
            common.bounds_us[pair] = int(bound_us)
    return common
