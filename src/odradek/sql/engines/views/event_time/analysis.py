"""Derives the facts of each step's output from those of its inputs, and sets the step's `closings`.

The changes of a step are a list of *cases*, such as the matched and the padded rows of an outer join. A later filter can rule one out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, final

from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.event_time.facts import WATERMARK, Shift, TimeFacts, common_facts
from odradek.sql.engines.views.event_time.lateness import UNITS_US
from odradek.sql.engines.views.event_time.shifts import Shifts
from odradek.sql.engines.views.event_time.steps import FinalStep, RetentionStep, SessionStep
from odradek.sql.engines.views.plan import (
    AggregateStep,
    Closing,
    ExplodeStep,
    Flow,
    Input,
    JoinStep,
    ReadStep,
    Step,
    TileStep,
    TopStep,
    WindowStep,
)
from odradek.sql.engines.views.relations import Call, SortKey, Variable, WindowCall
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.language.syntax.expressions import Comparison

_CASES_MAX: Final = 8


@final
class TimeAnalysis:
    def __init__(self, algebra: Algebra) -> None:
        self._shifts = Shifts(algebra)
        self._cases: dict[Step, list[TimeFacts]] = {}

    def facts(self, flows: Sequence[Flow], columns: Sequence[Variable]) -> TimeFacts:
        return common_facts(self._of_flows(flows, columns))

    def time_first(self, keys: Sequence[Variable], flows: Sequence[Flow]) -> Sequence[Variable]:
        """Reorder a step's keys, so that its closed groups are the first in its state."""
        closing = self.facts(flows, keys).closing(keys)
        return keys if closing is None else [closing.column, *(key for key in keys if key != closing.column)]

    def closes_both_inputs(self, step: JoinStep) -> bool:
        left, right = (self.facts(rows.flows, rows.columns) for rows in step.inputs)
        trial = replace(step)
        self._join(trial, left, right)
        return bool(trial.closings) and all(trial.closings)

    def add(self, step: Step) -> None:
        """Its producers must have been added."""
        inputs = [self._of_flows(rows.flows, rows.columns) for rows in step.inputs]
        match step:
            case JoinStep():
                cases = self._join(step, common_facts(inputs[0]), common_facts(inputs[1]))
            case AggregateStep():
                cases = [self._aggregate(step, common_facts(inputs[0]))]
            case SessionStep():
                facts = common_facts(inputs[0])
                closing = facts.closing([step.time])
                assert closing is not None, "the planner has checked that"
                cases = [_close_sessions(step, facts, _after_gap(closing, step.last_time, step.gap))]
            case TopStep() | WindowStep() | TileStep():
                cases = _ordered(step, inputs[0])
            case ExplodeStep():
                cases = inputs[0]
                for case in cases if len(step.calls) == 1 else ():
                    self._shifts.explode(case, step.columns[-1], step.calls[0])
            case RetentionStep() | FinalStep():
                step.closings, cases = (common_facts(inputs[0]).closing([step.time]),), [TimeFacts()]
            case StoredCallStep():
                cases = inputs[0]
                if (closing := common_facts(cases).closing(step.inputs[0].columns)) is not None:
                    step.closings = (closing,)
            case _:
                cases = [TimeFacts()]
        self._cases[step] = cases

    def _of_flows(self, flows: Sequence[Flow], columns: Sequence[Variable]) -> list[TimeFacts]:
        cases = [case.within(columns) for flow in flows for case in self._of_flow(flow)]
        return cases if len(cases) <= _CASES_MAX else [common_facts(cases)]

    def _of_flow(self, flow: Flow) -> list[TimeFacts]:
        producer = flow.producer
        # A source gains columns with each use.
        known = [_of_source(producer)] if isinstance(producer, ReadStep) else self._cases[producer]
        cases = [case.within(producer.columns) for case in known]
        for kind, expression, target in flow.stages:
            if kind == "filter":
                cases = [case for case in cases if self._shifts.filter(case, expression)]
            elif target is not None:
                for case in cases:
                    self._shifts.compute(case, target, expression)
        return cases

    def _aggregate(self, step: AggregateStep, facts: TimeFacts) -> TimeFacts:
        keys = step.inputs[0].keys
        output = facts.within(keys)
        if step.retention is not None:
            return output.with_lags({})
        if (closing := facts.closing(keys[:1])) is not None:
            step.closings = (closing,)
        elif (closing := _session_closing(step, facts)) is not None:
            return _close_sessions(step, facts, closing)
        return output

    def _join(self, step: JoinStep, left: TimeFacts, right: TimeFacts) -> list[TimeFacts]:
        """A row is needed for as long as a later change of the other input can match it."""
        left_rows, right_rows = step.inputs
        by_left, by_right = left.joined(right.with_lags({})), left.with_lags({}).joined(right)
        for condition in (*map(Comparison, step.comparisons, left_rows.keys, right_rows.keys), *step.conditions):
            self._shifts.filter(by_left, condition)
            self._shifts.filter(by_right, condition)
        closings = by_right.closing(left_rows.columns), by_left.closing(right_rows.columns)
        if any(closings):
            step.closings = closings
        cases = [] if step.join_kind == "MARK" else [common_facts([by_left, by_right])]
        if step.join_kind != "INNER":
            cases.append(_preserved(left, by_right, left_rows, right_rows))
        if step.join_kind == "FULL":
            cases.append(_preserved(right, by_left, right_rows, left_rows))
        return cases


def _of_source(step: ReadStep) -> TimeFacts:
    """The reader drops the records without a time."""
    facts, time = TimeFacts(), step.time
    if time is None:
        return facts
    if time.type not in UNITS_US:
        facts.units_us[time] = 1_000
    facts.never_null.add(time)
    facts.add_bound(WATERMARK, time, 0)
    by_name = {column.name: column for column in step.columns}
    for name, least_us, most_us in step.source.related_times:
        if (column := by_name.get(name)) is not None:
            unit_us = UNITS_US.get(column.type, 1_000)
            facts.add_column(column, Shift(time, column.type, unit_us, least_us, float("inf") if most_us is None else most_us))
    return facts


def _preserved(own: TimeFacts, by_other: TimeFacts, rows: Input, other_rows: Input) -> TimeFacts:
    """A preserved row changes with its own input, and when it gains or loses a match."""
    facts = common_facts([own, by_other.within(rows.columns)])
    facts.always_null.update(other_rows.columns)
    return facts


def is_last_time(call: Call) -> bool:
    """Whether a call returns the greatest value of its argument, as the end of a session does."""
    return call.function == "FIRST" and [key[:2] for key in call.order] == [(call.arguments[0], True)]


def _session_closing(step: AggregateStep, facts: TimeFacts) -> Closing | None:
    """A group that has all rows of a session is closed once the gap after its last row has passed."""
    (flow, *others), keys = step.inputs[0].flows, step.inputs[0].keys
    window = flow.producer
    if others or not isinstance(window, WindowStep) or any(stage.kind != "compute" for stage in flow.stages):
        return None
    for start, (session, _, _) in zip(window.columns[-len(window.calls) :], window.calls, strict=True):
        if session.function != "SESSION" or start not in keys or not {start, *window.inputs[0].keys}.issuperset(keys):
            continue
        closing = facts.closing(session.arguments)
        for end, call in zip(step.columns[len(keys) :], step.calls, strict=True):
            if closing is not None and is_last_time(call) and call.arguments == session.arguments:
                return _after_gap(closing, end, int(session.constant or 0))
    return None


def _after_gap(closing: Closing, last_time: Variable, gap: int) -> Closing:
    """Takes the closing of the rows, and returns that of their sessions."""
    return Closing(last_time, closing.unit_us, closing.lag_us + gap * closing.unit_us, "sessions")


def _close_sessions(step: Step, facts: TimeFacts, closing: Closing) -> TimeFacts:
    """Takes the facts of the step's input, and returns those of its output."""
    step.closings = (closing,)
    output = facts.within(step.inputs[0].keys)
    output.units_us[closing.column] = closing.unit_us
    output.never_null.add(closing.column)
    output.add_bound(WATERMARK, closing.column, closing.lag_us)
    return output


def _ordered(step: TopStep | WindowStep | TileStep, cases: list[TimeFacts]) -> list[TimeFacts]:
    """A change affects only its own partition. In the order of time, it also leaves the earlier rows as they are."""
    facts, keys = common_facts(cases), step.inputs[0].keys
    lags_us, by_order = facts.lags_us(keys), _order_closing(step.order, facts)
    if (closing := facts.closing(keys[:1])) is not None:
        step.closings = (closing,)
    elif by_order is not None and isinstance(step, WindowStep) and all(map(_has_limited_reach, step.calls)):
        step.closings = (by_order._replace(kind="history"),)
    if by_order is not None and (distance := _distance_ahead(step)) is not None:
        lags_us[by_order.column] = by_order.lag_us + distance * by_order.unit_us
    return [case.with_lags(lags_us) for case in cases]


def _order_closing(order: Sequence[SortKey], facts: TimeFacts) -> Closing | None:
    return facts.closing([key.variable for key in order[:1] if not key.descending])


def _has_limited_reach(window_call: WindowCall) -> bool:
    call, frame, ignores_nulls = window_call
    if call.function in ("LAG", "LEAD") and ignores_nulls:
        return False
    return frame.end is not None and (frame.start is not None or window_call.is_running)


def _distance_ahead(step: TopStep | WindowStep | TileStep) -> int | None:
    """How far a result can depend on later rows, in the unit of the first sort key. None if there is no limit."""
    if not isinstance(step, WindowStep):
        return 0 if isinstance(step, TopStep) else None
    distance = 0
    for call, frame, _ in step.calls:
        direction = {"LAG": -1, "LEAD": 1}.get(call.function, 0)
        if frame.end is None or (frame.end > 0 and frame.unit != "RANGE") or direction * (call.constant or 0) > 0:
            return None
        distance = max(distance, -int(-frame.end // 1))
    return distance
