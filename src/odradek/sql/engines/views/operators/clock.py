"""Compares a column with a bound that follows the clock.

The rows are sorted by that column, so a tick visits only those between the old bound and the new one. The bound never returns below
the *floor*. The result for a row below it is therefore final, and that row is not stored.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.views.clock.clock_bounds import is_clock
from odradek.sql.engines.views.encoding import END, Change, consolidator, order_encoder, pack, row_decoder, tail_of, unpack, with_tail
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, cost_of
from odradek.sql.engines.views.plan import ClockStep
from odradek.sql.engines.views.problems import FAILED
from odradek.sql.engines.views.relations import SortKey, Variable
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.language.codegen.compiler import ErrorHandler, EvaluationError, compile_value
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Comparison, Expression
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, BYTES, Row, SqlType


def _readings(now_ms: int) -> dict[str, int]:
    """The value of a clock function, by its type."""
    days, time_ms = divmod(now_ms, DAY_MS)
    return {"TIMESTAMP": now_ms, "TIMESTAMP_TZ": now_ms * 1_000, "BIGINT": now_ms, "DATE": days, "INTEGER": days, "TIME": time_ms}


def bound_function(step: ClockStep, functions: Functions) -> tuple[Callable[[int], Any], SqlType]:
    """Return the function from a time to the step's bound, which raises EvaluationError, and the bound's type."""

    def reading(node: Expression) -> tuple[int, SqlType] | None:
        sql_type = type_of(node, scope_of({}, functions)) if is_clock(node) else None
        return None if sql_type is None else (list(_readings(0)).index(sql_type.base), sql_type)

    scope = Scope(reading, functions, standard=True)
    compute = compile_value(step.bound, scope)
    return lambda time_ms: compute(tuple(_readings(time_ms).values())), type_of(step.bound, scope) or step.value.type


def bound_test(
    operator: str, value: Variable, bound_type: SqlType, functions: Functions, on_error: ErrorHandler | None
) -> Callable[[Row], Any]:
    """Return the function that compares a value with a bound."""
    bound = Variable("BOUND", number=-1, type=bound_type)
    return compile_value(Comparison(operator, value, bound), scope_of(slots_of([value, bound]), functions), on_error)


@final
class ClockTest(Operator):
    """A job is a range of entries, and either the previous bound, or None to delete them."""

    def __init__(self, step: ClockStep, resources: Resources) -> None:
        super().__init__(step)
        rows, functions = step.inputs[0], resources.functions
        self._step, self._problems, self._index = step, resources.problems, rows.columns.index(step.value)
        self._rows, self._saved = resources.section(0), resources.section(1)
        self._decode, self._consolidate = row_decoder(rows.types), consolidator(rows.types)
        self._order = order_encoder([SortKey(step.value)], [step.value])
        self._bound_at, self.bound_type = bound_function(step, functions)
        self._test = bound_test(step.operator, step.value, self.bound_type, functions, self._problems.on_error)
        self._decode_bound = row_decoder([self.bound_type])
        saved = self._saved.synced().get(self._saved.prefix) or pack((0, None, self._rows.prefix, False))
        self.clock_ms, self._bound, self._floor, self._has_failed = row_decoder([BIGINT, self.bound_type, BYTES, BOOLEAN])(saved)

    def advance_clock(self, now_ms: int) -> None:
        """The clock never goes back, because the rows that have expired are gone."""
        if now_ms < (self.clock_ms or 0):
            return
        old = self._bound
        self.clock_ms, self._bound = now_ms, self._checked_bound(now_ms)
        if (passed := self._passed_range(old, self._bound)) is not None:
            self.jobs.append((*passed, pack((old,))))
        if (floor := self._floor_at(now_ms)) > self._floor:
            self.jobs.append((self._floor, floor, None))
            self._floor = floor
        self._saved.writes[self._saved.prefix] = pack((now_ms, self._bound, self._floor, self._has_failed))

    def _key(self, value: Any) -> bytes:
        return self._rows.prefix + self._order((value,))

    def _checked_bound(self, now_ms: int) -> Any:
        had_failed = self._has_failed
        try:
            bound, self._has_failed = self._bound_at(now_ms), False
        except EvaluationError as error:
            bound, self._has_failed = None, True
            if not had_failed:
                self._problems.on_error(str(error), error.__cause__, None)
        if had_failed and not self._has_failed:
            self._problems.count(FAILED, -1)
        return bound

    def _floor_at(self, now_ms: int) -> bytes:
        floor = self.floor_value(now_ms)
        return b"" if floor is None else self._key(floor)

    def floor_value(self, now_ms: int) -> Any:
        """Return the value below which no row is stored, or None."""
        with suppress(EvaluationError):
            if self._step.slack_ms is not None:
                return self._bound_at(now_ms - self._step.slack_ms)
        return None

    @property
    def bound(self) -> Any:
        return self._bound

    def is_due(self, now_ms: int) -> bool:
        """Whether a tick at this time may have any output, or change the count of failures."""
        if now_ms < (self.clock_ms or 0):
            return False
        try:
            bound = self._bound_at(now_ms)
        except EvaluationError:
            return not self._has_failed
        if self._has_failed:
            return True
        passed = self._passed_range(self._bound, bound)
        return passed is not None and bool(self._rows.synced().scan(*passed, 1))

    def _passed_range(self, old: Any, new: Any) -> tuple[bytes, bytes] | None:
        """Return the entries whose result can differ for two bounds."""
        if (old_key := self._key(old)) == (new_key := self._key(new)):
            return None
        # Every row compares differently with NULL and NaN.
        are_ordered = all(one is not None and one == one for one in (old, new))
        start, end = sorted((old_key, new_key)) if are_ordered else (self._rows.prefix, self._rows.prefix)
        return start, end + END

    def tested(self, changes: list[Change]) -> list[Change]:
        """Return the output for these rows at the current time, without storing them."""
        test, index, bound = self._test, self._index, self._bound
        if self._step.is_filter:
            return [change for change in changes if test((change[0][index], bound))]
        return [((*row, test((row[index], bound))), weight) for row, weight in changes]

    def accept(self, side: int, items: list[Change]) -> None:
        # Only IS [NOT] DISTINCT FROM can change its result for NULL.
        stores_null, deltas = self._step.operator.startswith("IS"), {}
        for row, weight in self._consolidate(items):
            value = row[self._index]
            self._emit(row, weight, self._test((value, self._bound)))
            if (value is not None or stores_null) and (key := self._key(value)) >= self._floor:
                deltas[with_tail(key, pack(row))] = weight
        self._rows.add_weights(deltas)

    def work(self, job: tuple[bytes, bytes, bytes | None]) -> int:
        start, end, previous = job
        page = self._rows.synced().scan(start, end, PAGE_ROWS)
        if previous is None:
            self._rows.writes.update({entry: None for entry, _ in page})
        else:
            (old_bound,) = self._decode_bound(previous)
            for entry, weight in page:
                row = self._decode(tail_of(entry))
                old, new = self._test((row[self._index], old_bound)), self._test((row[self._index], self._bound))
                if old != new:
                    self._emit(row, -unpack(weight), old)
                    self._emit(row, unpack(weight), new)
        if len(page) == PAGE_ROWS:
            self.jobs.appendleft((page[-1][0] + b"\0", end, previous))
        return sum(cost_of(entry) for entry, _ in page)

    def _emit(self, row: Row, weight: int, result: bool | None) -> None:
        if not self._step.is_filter:
            self.output.append(((*row, result), weight))
        elif result:
            self.output.append((row, weight))
