"""Gives a step with `closings` its closer, and its operator if only plans with watermarks have that step."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from odradek.sql.engines.views.encoding import pack
from odradek.sql.engines.views.event_time.closers import Closer, GroupCloser, HistoryCloser, RowCloser, SessionCloser, StoredRows
from odradek.sql.engines.views.event_time.interval_join import IntervalJoin
from odradek.sql.engines.views.event_time.results import FinalResult, Retaining
from odradek.sql.engines.views.event_time.session_aggregate import SessionAggregate
from odradek.sql.engines.views.event_time.steps import FinalStep, IntervalJoinStep, RetentionStep, SessionStep
from odradek.sql.engines.views.event_time.time_index import TimeIndex
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.operators.join import Join
from odradek.sql.engines.views.operators.stored_calls import StoredCalls
from odradek.sql.engines.views.operators.window import Window
from odradek.sql.engines.views.plan import AggregateStep, Step, WindowStep
from odradek.sql.engines.views.publisher import Publisher
from odradek.sql.engines.views.state import Section

# The section of the time index of each input. Operators and the scheduler use the numbers above these.
_INDEXES: Final = (-5, -6)


def timed_operator(step: Step, resources: Resources, publisher: Publisher) -> Operator | None:
    """Return None unless the step is one of `steps`."""
    match step:
        case FinalStep():
            return FinalResult(step, resources, publisher)
        case RetentionStep():
            return Retaining(step, resources)
        case IntervalJoinStep():
            return IntervalJoin(step, resources)
        case SessionStep():
            return SessionAggregate(step, resources)
    return None


def closer_of(step: Step, operator: Operator, opened: Mapping[int, Section], open_section: Callable[[int], Section]) -> Closer | None:
    """`opened` has the operator's sections by their numbers."""
    if not step.closings:
        return None
    if isinstance(operator, Closer):
        return operator
    indexes = [TimeIndex(open_section(number)) for number in _INDEXES[: len(step.inputs)]]
    if isinstance(operator, Join):
        return RowCloser(step, [StoredRows(side.entries, side.entry_of) for side in operator.sides], indexes)
    if isinstance(operator, StoredCalls):
        return RowCloser(step, [StoredRows(opened[0], lambda row: operator.entry_of(pack(row)))], indexes)
    (closing,) = step.closings
    assert closing is not None, "only a join has an input without one"
    if closing.kind == "sessions" and isinstance(step, AggregateStep):
        return SessionCloser(step, closing, list(opened.values()), indexes[0])
    if closing.kind == "history" and isinstance(step, WindowStep) and isinstance(operator, Window):
        return HistoryCloser(step, closing, operator, indexes[0])
    return GroupCloser(step, closing, opened)
