"""Finds the steps of a plan in which the expiry of a window would change a row that stays.

An aggregate with a retention retracts its old windows, and the next steps cannot tell that from a deletion. That is right for a step that
combines only rows of the same window, such as a rank per hour, because its results expire with them. A running total over the hours would
shrink instead. The analysis needs only the steps, so it also covers stored plans, and views that read other views.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, final

from odradek.sql.engines.views.clock.clock_bounds import lookback_ms
from odradek.sql.engines.views.event_time.steps import RetentionStep
from odradek.sql.engines.views.plan import AggregateStep, ClockStep, Flow, Input, JoinStep, ReadStep, Step, TileStep, TopStep, WindowStep
from odradek.sql.engines.views.relations import Retention, Variable
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, Literal
from odradek.sql.language.types.sql_types import BIGINT, DATE, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, is_number

# The name of the mark with which `late_expiry` hides expired rows. Stored plans have it.
RETAINED: Final = "within the retention"
# A cast between types of times can add the offset of a time zone.
_ZONE_OFFSET_MS_MAX: Final = 14 * 3_600_000


@dataclass(frozen=True)
class Expiry:
    """Rows expire by `retention`, which is that of the view `source`, or of the plan itself if that is None."""

    retention: Retention
    source: str | None
    # Rows that agree in any of these columns expire together.
    times: frozenset[Variable]
    # The columns that bound the retention's time, each with the most by which it can be later.
    leads_ms: Mapping[Variable, int]

    @property
    def origin(self) -> tuple[Retention, str | None]:
        return self.retention, self.source

    def within(self, columns: Iterable[Variable]) -> Expiry:
        """The same expiry for rows that have only these columns. The variables get the names that they have there."""
        listed = list(columns)
        leads_ms = {column: self.leads_ms[column] for column in listed if column in self.leads_ms}
        return replace(self, times=frozenset(column for column in listed if column in self.times), leads_ms=leads_ms)

    def with_copy(self, column: Variable, copy: Variable, lead_ms: int = 0, *, is_exact: bool = True) -> Expiry:
        """`copy` is computed from `column`. If it is exact, different values of the column give different copies."""
        if column not in self.leads_ms:
            return self
        times = self.times | {copy} if is_exact and column in self.times else self.times
        return replace(self, times=times, leads_ms={**self.leads_ms, copy: self.leads_ms[column] + lead_ms})


class Expiries(NamedTuple):
    """How the rows of a plan's result expire, and the expiries that would change other rows."""

    of_result: Sequence[Expiry]
    harmful: Sequence[Expiry]


# Takes the topic of a view, and returns the expiries of its rows.
ExpiriesOf = Callable[[str], Sequence[Expiry]]


def find_expiries(steps: Sequence[Step], expiries_of: ExpiriesOf = lambda topic: ()) -> Expiries:
    analysis = _Analysis(expiries_of)
    for step in steps:
        analysis.add(step)
    return Expiries(analysis.by_step[steps[-1]], analysis.harmful)


@final
class _Analysis:
    def __init__(self, expiries_of: ExpiriesOf) -> None:
        self._expiries_of = expiries_of
        self.by_step: dict[Step, list[Expiry]] = {}
        self.harmful: list[Expiry] = []

    def add(self, step: Step) -> None:
        """Its inputs must have been added."""
        expiries = [expiry.within(step.columns) for expiry in self._of_step(step)]
        # Self-joins would otherwise double the list at each level.
        self.by_step[step] = list({(expiry.origin, expiry.times): expiry for expiry in expiries}.values())

    def _of_step(self, step: Step) -> list[Expiry]:
        if isinstance(step, ReadStep):
            return self._of_source(step)
        if isinstance(step, JoinStep):
            return self._of_join(step)
        expiries = [expiry for rows in step.inputs for expiry in self._of_input(rows)]
        if isinstance(step, ClockStep):
            return [expiry for expiry in expiries if not _is_filtered_earlier(expiry, step)]
        if isinstance(step, AggregateStep | TopStep | WindowStep | TileStep):
            keys = step.inputs[0].keys
            self.harmful += [expiry for expiry in expiries if expiry.times.isdisjoint(keys)]
            expiries = [expiry for expiry in expiries if not expiry.times.isdisjoint(keys)]
        # The readers of final rows do not see their expiry.
        if isinstance(step, AggregateStep | RetentionStep) and step.retention is not None:
            time = step.retention.time
            expiries.append(Expiry(step.retention, None, frozenset([time]), {time: 0}))
        return expiries

    def _of_source(self, step: ReadStep) -> list[Expiry]:
        found = []
        # Final rows in order are read as a stream.
        for expiry in self._expiries_of(step.source.topic) if step.source.definition.view and step.source.key is not None else ():
            time_names = {time.name for time in expiry.times}
            lead_by_name = {column.name: lead_ms for column, lead_ms in expiry.leads_ms.items()}
            times = frozenset(column for column in step.columns if column.name in time_names)
            leads_ms = {column: lead_by_name[column.name] for column in step.columns if column.name in lead_by_name}
            found.append(Expiry(expiry.retention, step.source.name, times, leads_ms))
        return found

    def _of_input(self, rows: Input) -> list[Expiry]:
        by_flow = [[expiry.within(rows.columns) for expiry in self._of_flow(flow)] for flow in rows.flows]
        expiries = [expiry for found in by_flow for expiry in found]
        if len(by_flow) == 1:
            return expiries
        # The rows of a union expire together only if all of its parts have the same retention, as grouping sets do.
        if all(len(found) == 1 and found[0].origin == expiries[0].origin for found in by_flow):
            common = [column for column in rows.columns if all(_is_same_time(expiries[0], column, other, column) for other in expiries)]
            return [expiries[0].within(common)]
        return [expiry.within(()) for expiry in expiries]

    def _of_flow(self, flow: Flow) -> list[Expiry]:
        expiries = self.by_step[flow.producer]
        for stage in flow.stages:
            if stage.target is None:
                continue
            match stage.expression:
                case Variable() as column:
                    expiries = [expiry.with_copy(column, stage.target) for expiry in expiries]
                case Arithmetic("+", Variable() as column, Literal(int() as size_ms)) if column.type == BIGINT:
                    expiries = [expiry.with_copy(column, stage.target, size_ms) for expiry in expiries]
                case Cast(Variable() as column, target_type) if column.type == BIGINT and is_number(target_type):
                    expiries = [expiry.with_copy(column, stage.target, is_exact=False) for expiry in expiries]
                case Cast(Variable() as column, target_type) if target_type in (DATE, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ):
                    expiries = [expiry.with_copy(column, stage.target, _ZONE_OFFSET_MS_MAX, is_exact=False) for expiry in expiries]
        return expiries

    def _of_join(self, step: JoinStep) -> list[Expiry]:
        """A pair expires with either of its rows. But a preserved row that loses its match would stay, with NULLs or another mark."""
        left, right = map(self._of_input, step.inputs)
        pairs = list(zip(step.inputs[0].keys, step.inputs[1].keys, strict=True))
        if step.join_kind == "INNER" or (step.join_kind == "MARK" and step.columns[-1].name == RETAINED):
            for left_key, right_key in pairs:
                left = [expiry.with_copy(left_key, right_key) for expiry in left]
                right = [expiry.with_copy(right_key, left_key) for expiry in right]
            return left + right
        if step.join_kind == "FULL":
            self.harmful += left + right
            return []
        for expiry in right:
            if not any(_is_same_time(other, left_key, expiry, right_key) for other in left for left_key, right_key in pairs):
                self.harmful.append(expiry)
        return left


def _is_same_time(first: Expiry, first_column: Variable, second: Expiry, second_column: Variable) -> bool:
    """Whether rows with equal values in the two columns expire together. A window's start and its end do not."""
    if first.origin != second.origin or first_column not in first.times or second_column not in second.times:
        return False
    return first.leads_ms[first_column] == second.leads_ms[second_column]


def _is_filtered_earlier(expiry: Expiry, step: ClockStep) -> bool:
    """Whether a condition on NOW() removes each row before it can expire. A retention's horizon never follows a time after the clock."""
    if not step.is_filter or step.operator not in (">", ">=", "=") or step.value not in expiry.leads_ms:
        return False
    reach_ms = lookback_ms(step.bound)
    return reach_ms is not None and reach_ms + expiry.leads_ms[step.value] <= expiry.retention.span_ms
