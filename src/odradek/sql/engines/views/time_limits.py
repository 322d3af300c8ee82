"""Finds out whether a view ignores all records of a stream up to a time, because of a condition on NOW() or a retention.

    SELECT page, count(*) FROM clicks WHERE ts > now() - interval '15 minutes' GROUP BY page

A *limit* is such a step, if its value rises with one column of the stream. If it drops a record, it then drops all older ones too. Each
path from the reader to the result needs a limit. A record affects only its own group, so a limit can also follow a step that groups by its
value. `relevance` answers the same question for one record that is at hand.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.clock.clock_bounds import slack_ms
from odradek.sql.engines.views.event_time.hopping import LAST_WINDOW
from odradek.sql.engines.views.event_time.lateness import UNITS_US
from odradek.sql.engines.views.event_time.steps import FinalStep, RetentionStep, expiry_of
from odradek.sql.engines.views.operators.clock import bound_function, bound_test
from odradek.sql.engines.views.plan import AggregateStep, ClockStep, ExplodeStep, ReadStep, Stage, Step, TopStep, ViewPlan, WindowStep
from odradek.sql.engines.views.relations import Variable, variables_in
from odradek.sql.engines.views.stages import scope_of
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.errors import SqlError
from odradek.sql.language.codegen.compiler import EvaluationError, compile_value
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Arithmetic, Expression, FunctionCall, IsNull, rewrite, walk
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, SqlType

_Limiting: TypeAlias = ClockStep | AggregateStep | RetentionStep | FinalStep

_UNITS_US: Final = UNITS_US | {BIGINT: 1_000, INTEGER: 1_000}
# Columns that each use the previous one twice would otherwise double an expression at every level.
_NODES_MAX: Final = 200
_FUTURE_MS_MAX: Final = 400 * DAY_MS


def in_units(duration_ms: int, sql_type: SqlType) -> int:
    """Rounds up. An integer counts as milliseconds."""
    return -(-duration_ms * 1_000 // _UNITS_US[sql_type])


class TimeLimit(NamedTuple):
    """`value` is what the step compares, as an expression of `column`. It never falls below its value for a time `slack` earlier."""

    step: _Limiting
    column: Variable
    value: Expression
    slack: int
    # The conditions that rows pass on their way to the step, or None if they are not all known.
    filters: frozenset[str] | None

    def evaluator(self, functions: Functions) -> Callable[[int], Any]:
        """The function raises EvaluationError."""
        compute = compile_value(self.value, scope_of({self.column: 0}, functions))
        return lambda time: compute((time,))


@dataclass(frozen=True)
class _Path:
    """`values` has the columns that follow from those of the stream."""

    values: Mapping[Variable, Expression]
    filters: frozenset[str] | None = frozenset()
    limits: tuple[TimeLimit, ...] = ()

    def inlined(self, expression: Expression) -> Expression | None:
        if not variables_in(expression) <= self.values.keys():
            return None
        result = rewrite(expression, lambda node: self.values[node] if isinstance(node, Variable) else None)
        return result if sum(1 for _ in walk(result)) <= _NODES_MAX else None

    def with_value(self, column: Variable, expression: Expression) -> _Path:
        value = self.inlined(expression)
        return self if value is None else replace(self, values={**self.values, column: value})

    def with_filter(self, condition: Expression) -> _Path:
        test = self.inlined(condition)
        return replace(self, filters=None if test is None or self.filters is None else self.filters | {format_expression(test)})

    def after(self, stages: Sequence[Stage]) -> _Path:
        path = self
        for _, expression, target in stages:
            path = path.with_filter(expression) if target is None else path.with_value(target, expression)
        return path

    def within_group(self, keys: Sequence[Variable]) -> _Path:
        return replace(self, values={key: self.values[key] for key in keys if key in self.values}, filters=None)

    def with_limit(self, step: _Limiting, compared: Variable, algebra: Algebra) -> _Path:
        value = self.values.get(compared)
        if value is None or len(variables_in(value)) != 1 or any(map(_replaces_null, walk(value))):
            return self
        (column,) = variables_in(value)
        with suppress(SqlError):
            if column.type in _UNITS_US and (slack := slack_ms(value, algebra, lambda node: node == column)) is not None:
                return replace(self, limits=(*self.limits, TimeLimit(step, column, value, in_units(slack, column.type), self.filters)))
        return self


def _replaces_null(node: Expression) -> bool:
    return isinstance(node, FunctionCall) and node.name in ("LEAST", "GREATEST")


def limits_by_path(plan: ViewPlan, read: ReadStep, functions: Functions) -> list[Sequence[TimeLimit]]:
    """A table has none, because an old record can hold its key's current row."""
    if read.source.key is not None:
        return [()]
    return list(_paths_from(plan, read, _Path({column: column for column in read.columns}), Algebra(functions)))


def _paths_from(plan: ViewPlan, producer: Step, earlier: _Path, algebra: Algebra) -> Iterator[Sequence[TimeLimit]]:
    for step in plan.steps:
        for flow in (flow for rows in step.inputs for flow in rows.flows if flow.producer is producer):
            path = earlier.after(flow.stages)
            if len(step.inputs[0].flows) > 1 or isinstance(step, ClockStep | StoredCallStep):
                path = replace(path, filters=None)
            if isinstance(step, ClockStep) and step.is_bounded:
                path = path.with_limit(step, step.value, algebra)
            elif isinstance(step, AggregateStep | RetentionStep | FinalStep) and step.retention is not None:
                path = path.with_limit(step, step.retention.time, algebra)
            elif isinstance(step, ExplodeStep):
                path = _exploded(path, step)
            if isinstance(step, ClockStep | ExplodeStep | StoredCallStep):
                yield from _paths_from(plan, step, path, algebra)
            elif isinstance(step, AggregateStep | TopStep | WindowStep):
                yield from _paths_from(plan, step, path.within_group(step.inputs[0].keys), algebra)
            else:
                yield path.limits


def _exploded(path: _Path, step: ExplodeStep) -> _Path:
    """The last of a record's hopping windows is the one that expires last."""
    for call in step.calls:
        path = path.with_filter(call)
    match step.calls:
        case [FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (_, last)),))] if step.columns[-1].name == "WINDOW":
            return path.with_value(step.columns[-1], last)
        case [FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (_, Variable() as last, _)),))] if last.name == LAST_WINDOW:
            return path.with_value(step.columns[-1], last)
        case [FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (Arithmetic("+", FunctionCall() as first, shift), time, slide)),))]:
            if first.name == "DATE_BIN" and first.arguments[0] == shift == slide:
                return path.with_value(step.columns[-1], replace(first, arguments=(slide, time, first.arguments[2])))
    return path


def is_past_clock(limit: TimeLimit, time: int, now_ms: int, functions: Functions) -> bool:
    """Whether a condition on NOW() rejects all records up to this time, from now on."""
    step = limit.step
    assert isinstance(step, ClockStep)
    bound_at, bound_type = bound_function(step, functions)
    test = bound_test(">=" if step.operator == "=" else step.operator, step.value, bound_type, functions, None)
    try:
        return test((limit.evaluator(functions)(time + limit.slack), bound_at(now_ms - (step.slack_ms or 0)))) is False
    except EvaluationError:
        return False


def is_past_retention(limit: TimeLimit, time: int, running: TimeLimit, newest_window: int, now_ms: int, functions: Functions) -> bool:
    """Whether a retention deletes the windows of all records up to this time.

    It is measured from the newest window, which only a running view knows. `running` is the limit of that view, whose newest record must
    also reach this step.
    """
    step = limit.step
    assert isinstance(step, AggregateStep)
    assert step.retention is not None
    if limit.filters is None or running.filters is None or not limit.filters <= running.filters:
        return False
    window_of, running_window_of = limit.evaluator(functions), running.evaluator(functions)
    times = range(time, in_units(now_ms + _FUTURE_MS_MAX, limit.column.type))
    window_type = step.retention.time.type
    try:
        newest_time = time + bisect_left(times, newest_window, key=running_window_of) - running.slack
        newest = min(window_of(newest_time - limit.slack), in_units(now_ms, window_type) - 1)
        return bool(window_of(time + limit.slack) < newest - in_units(step.retention.span_ms, window_type))
    except EvaluationError, TypeError:
        # A window can be NULL.
        return False


def is_past_watermark(limit: TimeLimit, time: int, watermark_ms: int, functions: Functions) -> bool:
    """Whether a retention deletes the rows of all records up to this time, once a watermark that is not in the future has closed them."""
    step = limit.step
    assert isinstance(step, RetentionStep | FinalStep)
    expiry = expiry_of(step)
    try:
        return bool(limit.evaluator(functions)(time + limit.slack) < expiry.bound(watermark_ms))
    except EvaluationError, TypeError:
        return False


def drops_null_times(limit: TimeLimit) -> bool:
    """The retention of an aggregate keeps the group without a time."""
    return isinstance(limit.step, ClockStep) or format_expression(IsNull(limit.column, negated=True)) in (limit.filters or ())
