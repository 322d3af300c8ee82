"""Plans a view over streams with watermarks: chooses the time by which its rows close, or explains why they never do."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.event_time.analysis import TimeAnalysis
from odradek.sql.engines.views.event_time.facts import TimeFacts
from odradek.sql.engines.views.event_time.lateness import UNITS_US
from odradek.sql.engines.views.event_time.steps import timed_steps
from odradek.sql.engines.views.lowering import Ending, Lowering
from odradek.sql.engines.views.plan import ClockStep, Flow, JoinStep, ReadStep, Step, upstream_sources
from odradek.sql.engines.views.relations import Relation, Variable, in_order
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Watermark
from odradek.sql.language.types.sql_types import BIGINT

_NEVER_FINAL: Final = "EMIT ON WINDOW CLOSE needs rows that stop changing, but"


class TimedPlan(NamedTuple):
    """`watermark` is what the order of a final view's rows guarantees."""

    steps: Sequence[Step]
    watermark: Watermark | None = None


def plan_with_watermarks(
    relation: Relation,
    keys: Sequence[Variable] | None,
    values: Sequence[Variable],
    algebra: Algebra,
    *,
    is_final: bool,
    retention_ms: int | None,
) -> TimedPlan | None:
    """Return None if no step would use a watermark, or if the rows have no time for the retention. Raises SqlError."""
    outputs, ending = [*(keys or ()), *values], None
    if is_final or retention_ms is not None:
        time = _closing_time(relation, outputs, algebra, is_final=is_final)
        if time is None:
            return None
        ending = Ending(time, is_final, retention_ms)
    analysis = TimeAnalysis(algebra)
    lowering = Lowering(algebra, analysis)
    lowering.finish(relation, keys, values, ending)
    timed = timed_steps(lowering.steps)
    if not timed:
        return None
    for step in lowering.steps:
        if isinstance(step, ReadStep) and step not in timed:
            step.time = None
    if ending is None or not is_final:
        return TimedPlan(lowering.steps)
    (rows,), (closing,) = lowering.steps[-1].inputs, lowering.steps[-1].closings
    assert closing is not None, "the time was chosen for its lag"
    return TimedPlan(lowering.steps, _watermark(analysis.facts(rows.flows, rows.columns), outputs, ending.time, closing.lag_us))


def _closing_time(relation: Relation, outputs: Sequence[Variable], algebra: Algebra, *, is_final: bool) -> Variable | None:
    """The SELECT list need not have that column. A retention prefers one that it has."""
    hidden = [column for column in in_order(relation.columns) if column.type in (*UNITS_US, BIGINT) and column not in outputs]
    columns, analysis = [*outputs, *hidden], TimeAnalysis(algebra)
    trial = Lowering(algebra, analysis)
    trial.finish(relation, None, columns)
    facts = analysis.facts(trial.steps[-1].inputs[0].flows, columns)
    closing = (None if is_final else facts.closing(outputs)) or facts.closing(columns)
    if closing is None and is_final:
        raise _never_final(trial.steps, analysis)
    return None if closing is None else closing.column


def _never_final(steps: Sequence[Step], analysis: TimeAnalysis) -> SqlError:
    for source in (step.source for step in steps if isinstance(step, ReadStep) and step.time is None):
        if source.key is None:
            return SqlError(f"{_NEVER_FINAL} {source.name} has no watermark.", hint=f"First {source.watermark_advice}.")
    for step in steps[:-1]:
        can_lose_time = (step.bounding_clause or step.uses_clock) and any(read.time for read in upstream_sources(step))
        if not can_lose_time or analysis.facts([Flow(step)], step.columns).closing(step.columns):
            continue
        if isinstance(step, ClockStep):
            hint = "Compare the times of the records instead, as in p.ts <= o.ts + INTERVAL '15 minutes'."
            return SqlError(f"{_NEVER_FINAL} a condition on NOW() changes them without a record.", hint=hint)
        if isinstance(step, JoinStep) and step.join_kind == "FULL" and step.closings and all(step.closings):
            # Its rows close, but each of its two times can be NULL.
            continue
        if not isinstance(step, JoinStep) or all(read.time for read in upstream_sources(step)):
            message = f"{_NEVER_FINAL} a later record can always change the rows of the step {step.kind} ({step.describe()})."
            return SqlError(message, hint=f"Use {step.bounding_clause}.")
    for source in (step.source for step in steps if isinstance(step, ReadStep) and step.time is None):
        hint = "Join it in the query that reads this view, or read its versions from a stream with ASOF JOIN."
        if source.definition.view is not None:
            hint = "Give that view EMIT ON WINDOW CLOSE, its time as a column, and one partition, or write its query as a subquery."
        return SqlError(f"{_NEVER_FINAL} a row of {source.name} can change at any time.", hint=hint)
    hint = "Keep a time that is never NULL in all parts of the query, such as COALESCE(a.ts, b.ts) after a FULL JOIN."
    return SqlError(f"{_NEVER_FINAL} no time of the result follows the watermark.", hint=hint)


def _watermark(facts: TimeFacts, outputs: Sequence[Variable], time: Variable, lag_us: int) -> Watermark | None:
    """Final rows are written in the order of `time`, so a column that stays close to it is nearly in order."""
    times = [column for column in outputs if column in facts.never_null and (column.type in UNITS_US or facts.unit_us(column) == 1_000)]
    spreads_us, lags_us = {}, {}
    for column in times:
        ahead_us, back_us = facts.bound_us(column, time), facts.bound_us(time, column)
        if ahead_us is not None and back_us is not None:
            spreads_us[column.name] = ahead_us + back_us
            lags_us[column.name] = lag_us + back_us
    if not spreads_us:
        return None
    best = next(column for column in times if spreads_us.get(column.name) == min(spreads_us.values()))
    related = [
        (column.name, -back_us, facts.bound_us(column, best))
        for column in times
        if column.name != best.name and (back_us := facts.bound_us(best, column)) is not None
    ]
    return Watermark(best.name, -(-spreads_us[best.name] // 1_000), tuple(related), -(-lags_us[best.name] // 1_000))
