"""Turns relations into steps. A step receives only the columns that are needed, and rows are repartitioned only if they must be."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, final

from odradek.sql.engines.views.algebra import EQUALITIES, Algebra
from odradek.sql.engines.views.clock.clock_tests import without_clock
from odradek.sql.engines.views.event_time.analysis import TimeAnalysis
from odradek.sql.engines.views.event_time.hopping import with_shared_windows
from odradek.sql.engines.views.event_time.session_planning import WholeSessions, session_ends, whole_sessions
from odradek.sql.engines.views.event_time.steps import FinalStep, IntervalJoinStep, RetentionStep, SessionStep
from odradek.sql.engines.views.plan import (
    COLLECTED_ROWS_MAX,
    RANK_MAX,
    STEPS_MAX,
    TILES_MAX,
    WINDOW_ROWS_MAX,
    AggregateStep,
    ClockStep,
    ExplodeStep,
    Flow,
    Input,
    JoinStep,
    ReadStep,
    ResultStep,
    Stage,
    Step,
    TableStep,
    TileStep,
    TopStep,
    WindowStep,
    too_many_steps,
)
from odradek.sql.engines.views.relations import (
    Aggregate,
    Call,
    ClockTest,
    Compute,
    Concatenation,
    Explode,
    Filter,
    Join,
    Rank,
    Recomputed,
    Relation,
    Repeat,
    Retention,
    Scan,
    Variable,
    WindowCall,
    Windowed,
    in_order,
    unsupported,
    unsupported_correlation,
    variables_in,
)
from odradek.sql.engines.views.stored_calls import StoredCallStep, user_calls
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.syntax.expressions import Comparison, Expression
from odradek.sql.language.types.sql_types import BOOLEAN

_RECOMPUTED: Final = "on rows that a subquery or a second window reads again"


class RetentionOfChangingRows(SqlError):
    def __init__(self) -> None:
        message = "A materialized view does not support a retention by the times of rows that can change, such as those of a table."
        super().__init__(message, hint="Group by a time of a stream, or filter the rows with a condition on NOW().")


@dataclass(frozen=True)
class _Changes:
    flows: Sequence[Flow]
    # Each of these keys selects the task that has a row.
    placements: Sequence[tuple[Variable, ...]] = ()
    is_append_only: bool = False

    @property
    def is_from_reader(self) -> bool:
        return any(isinstance(flow.producer, ReadStep) for flow in self.flows)

    def placements_within(self, keys: Sequence[Variable]) -> list[tuple[Variable, ...]]:
        return [one for one in self.placements if set(one) <= set(keys)]

    def followed_by(self, stages: Sequence[Stage]) -> _Changes:
        return replace(self, flows=[Flow(producer, (*earlier, *stages)) for producer, earlier in self.flows])

    def grouped(self, keys: Sequence[Variable], others: Set[Variable]) -> Input:
        """Return an input in which the rows with equal keys reach one task."""
        return Input(self.flows, [*keys, *in_order(others - set(keys))], len(keys), bool(self.placements_within(keys)), self.is_append_only)


class Ending(NamedTuple):
    """What happens to a row of the result once the watermark has closed its `time`."""

    time: Variable
    is_final: bool
    retention_ms: int | None


@final
class Lowering:
    """With `times`, the steps use the watermarks of their sources."""

    def __init__(self, algebra: Algebra, times: TimeAnalysis | None = None) -> None:
        self.steps: list[Step] = []
        self._times = times
        self._algebra = algebra
        # All uses of a source share its steps.
        self._sources: dict[tuple[str, str], Step] = {}
        # The bytes of a row break the ties of ROW_NUMBER, so all uses of a rank must read the same columns to keep the same rows.
        self._ranked_columns: dict[Variable, frozenset[Variable]] = {}
        self._is_recomputed = False

    def finish(self, relation: Relation, keys: Sequence[Variable] | None, values: Sequence[Variable], ending: Ending | None = None) -> None:
        """Add all steps. `keys` is None if the result can have duplicates."""
        columns = [*(keys or ()), *values]
        known = None
        while known != self._ranked_columns:
            known, self.steps, self._sources = dict(self._ranked_columns), [], {}
            changes = self._lower(relation, frozenset(columns if ending is None else [*columns, ending.time]))
        if ending is not None:
            retention = None if ending.retention_ms is None else Retention(ending.time, ending.retention_ms)
            if ending.is_final:
                rows = replace(changes.grouped(values if keys is None else keys, set()), columns=[*columns, ending.time])
                self._add(FinalStep([rows], columns, keys is not None, False, ending.time, retention))
                return
            assert retention is not None, "an ending has a purpose"
            kept = list(dict.fromkeys([*columns, ending.time]))
            rows = Input(changes.flows, kept, len(kept), not changes.is_from_reader, changes.is_append_only)
            changes = _Changes(self._add(RetentionStep([rows], kept, retention)), changes.placements)
        rows = replace(changes.grouped(values if keys is None else keys, set()), columns=columns)
        producer = rows.flows[0].producer
        replaces_rows = isinstance(producer, TableStep | AggregateStep) or (isinstance(producer, TopStep) and producer.has_single_entries)
        is_ordered = keys is not None and rows.is_local and replaces_rows
        self._add(ResultStep([rows], columns, keys is not None, is_ordered))

    def is_append_only(self, relation: Relation, columns: Iterable[Variable]) -> bool:
        """This adds steps, so it needs an instance of its own."""
        return self._lower(relation, frozenset(columns)).is_append_only

    def _add(self, step: Step) -> list[Flow]:
        if len(self.steps) == STEPS_MAX:
            raise too_many_steps()
        step.number = len(self.steps) + 1
        step.is_unbounded = step.source.key is None if isinstance(step, ReadStep) else step.has_unbounded_input and not step.is_bounded
        self.steps.append(step)
        if self._times is not None:
            self._times.add(step)
        return [Flow(step)]

    def _time_first(self, keys: Sequence[Variable], changes: _Changes) -> Sequence[Variable]:
        return keys if self._times is None else self._times.time_first(keys, changes.flows)

    def _lower(self, relation: Relation, needed: frozenset[Variable]) -> _Changes:
        if missing := in_order(needed - relation.columns):
            raise unsupported_correlation(f"in this position ({missing[0].name})", missing[0].position)
        if isinstance(relation, Compute):
            relation = replace(relation, values={target: value for target, value in relation.values.items() if target in needed})
        relation = without_clock(relation, self._algebra)
        match relation:
            case Scan():
                return self._scan(relation, needed)
            case Filter():
                return self._staged(relation.input, needed, [Stage("filter", one) for one in relation.conditions])
            case Compute():
                stages = [Stage("compute", value, target) for target, value in relation.values.items()]
                return self._staged(relation.input, needed.difference(relation.values), stages)
            case Repeat():
                return self._staged(relation.input, needed, [Stage("repeat", relation.count)])
            case Recomputed():
                before, self._is_recomputed = self._is_recomputed, True
                changes, self._is_recomputed = self._lower(relation.input, needed), before
                return changes
            case Concatenation():
                parts = [self._lower(part, needed) for part in relation.parts]
                return _Changes([flow for part in parts for flow in part.flows], (), all(part.is_append_only for part in parts))
            case Explode():
                return self._explode(relation, needed)
            case Aggregate():
                return self._aggregate(relation, needed)
            case Rank():
                return self._rank(relation, needed)
            case Windowed():
                return self._window(relation, needed)
            case ClockTest():
                return self._clock_test(relation, needed)
            case Join():
                return self._join(relation, needed)
        return _Changes(self._add(Step([], [])), [()], is_append_only=True)

    def _staged(self, relation: Relation, needed: frozenset[Variable], stages: Sequence[Stage]) -> _Changes:
        expressions = [stage.expression for stage in stages]
        changes = self._lower(relation, needed | variables_in(*expressions))
        return self._with_stages(changes, needed, stages)

    def _with_stages(self, changes: _Changes, needed: frozenset[Variable], stages: Sequence[Stage]) -> _Changes:
        """The stages are filters, or they compute columns that do not depend on each other."""
        stored = [stage for stage in stages if self._needs_stored_results([stage.expression], changes.is_append_only)]
        plain = [stage for stage in stages if stage not in stored]
        changes = changes.followed_by(plain)
        if not stored:
            return changes
        expressions = [stage.expression for stage in stored]
        columns = in_order(needed.union(filter(None, (stage.target for stage in plain)), variables_in(*expressions)))
        if targets := [stage.target for stage in stored if stage.target is not None]:
            return self._stored_calls(changes, columns, dict(zip(targets, expressions, strict=True)), has_table_functions=False)
        test = all_of(expressions)
        passes = self._algebra.variable_for(test, BOOLEAN)
        return self._stored_calls(changes, columns, {passes: test}, has_table_functions=False).followed_by([Stage("filter", passes)])

    def _stored_calls(
        self, changes: _Changes, columns: list[Variable], values: Mapping[Variable, Expression], *, has_table_functions: bool
    ) -> _Changes:
        rows = Input(changes.flows, columns, len(columns), not changes.is_from_reader, changes.is_append_only)
        return replace(changes, flows=self._add(StoredCallStep([rows], [*columns, *values], list(values.values()), has_table_functions)))

    def _needs_stored_results(self, expressions: Sequence[Expression], is_append_only: bool) -> bool:
        if self._is_recomputed:
            self._check_repeatable(expressions, _RECOMPUTED)
        return not is_append_only and any(user_calls(expressions, self._algebra.functions))

    def _check_repeatable(self, expressions: Iterable[Expression], place: str) -> None:
        """These expressions are computed twice, and a user function may have another result the second time."""
        for call in user_calls(expressions, self._algebra.functions):
            hint = "Apply it in the query that reads the view, or in another materialized view that this one reads."
            raise unsupported(f"the user function {call.name} {place}", hint, call.position)

    def _scan(self, scan: Scan, needed: frozenset[Variable]) -> _Changes:
        source, is_table = scan.source, scan.source.key is not None
        if (source.name, source.topic) not in self._sources:
            # Later uses extend this list.
            columns = list(scan.key)
            read, time = ReadStep([], columns, source), source.definition.event_time
            if self._times is not None and time is not None:
                read.time = next(variable for variable in scan.variables if variable.name == time.name)
                columns.append(read.time)
            flows = self._add(read)
            if is_table:
                self._add(TableStep([Input(flows, columns, len(columns), is_local=False, is_append_only=False)], columns))
            self._sources[source.name, source.topic] = self.steps[-1]
        step, used = self._sources[source.name, source.topic], [one for one in scan.variables if one in needed]
        by_name = {one.name: one for one in step.columns}
        step.columns.extend(one for one in used if one.name not in by_name)
        aliases = tuple(Stage("compute", by_name[one.name], one) for one in used if by_name.get(one.name, one) != one)
        return _Changes([Flow(step, aliases)], [scan.key] * is_table, not is_table)

    def _explode(self, explode: Explode, needed: frozenset[Variable]) -> _Changes:
        if self._times is not None:
            explode = with_shared_windows(explode, self._algebra)
        calls = list(explode.values.values())
        columns = in_order(needed.difference(explode.values) | variables_in(*calls))
        changes = self._lower(explode.input, frozenset(columns))
        if self._needs_stored_results(calls, changes.is_append_only):
            return self._stored_calls(changes, columns, explode.values, has_table_functions=True)
        rows = Input(changes.flows, columns, len(columns), not changes.is_from_reader, changes.is_append_only)
        return replace(changes, flows=self._add(ExplodeStep([rows], [*columns, *explode.values], calls)))

    def _aggregate(self, aggregate: Aggregate, needed: frozenset[Variable]) -> _Changes:
        if self._times is not None:
            needed = needed.union(session_ends(aggregate))
        keys, calls = aggregate.keys, {result: call for result, call in aggregate.calls.items() if result in needed}
        if (sessions := whole_sessions(aggregate, calls)) is not None and (grouped := self._sessions(sessions)) is not None:
            return grouped
        arguments = frozenset(one for call in calls.values() for one in call.inputs)
        changes = self._lower(aggregate.input, arguments.union(keys))
        if self._is_recomputed:
            self._check_repeatable(filter(None, (call.folded for call in calls.values())), _RECOMPUTED)
        keys = self._time_first(keys, changes)
        if aggregate.retention is not None and not changes.is_append_only:
            raise RetentionOfChangingRows
        step = AggregateStep(
            [changes.grouped(keys, arguments)], [*keys, *calls], list(calls.values()), aggregate.is_total, aggregate.retention
        )
        return _Changes(self._add(step), changes.placements_within(keys) or [tuple(keys)])

    def _sessions(self, sessions: WholeSessions) -> _Changes | None:
        """Add no step and return None, unless the rows are append-only and a watermark closes them."""
        if self._times is None:
            return None
        rows, keys, time, gap, start, last, calls = sessions
        columns = frozenset([*keys, time, *(column for call in calls.values() for column in call.inputs)])
        steps_before, sources_before = list(self.steps), dict(self._sources)
        changes = self._lower(rows, columns)
        if not changes.is_append_only or self._times.facts(changes.flows, [time]).closing([time]) is None:
            self.steps, self._sources = steps_before, sources_before
            return None
        step = SessionStep([changes.grouped(keys, columns)], [*keys, start, last, *calls], time, gap, list(calls.values()))
        return _Changes(self._add(step), changes.placements_within(keys) or [tuple(keys)])

    def _rank(self, rank: Rank, needed: frozenset[Variable]) -> _Changes:
        assert rank.last is not None
        if rank.last > RANK_MAX:
            raise LimitExceeded(f"A view can keep at most the top {RANK_MAX:,} rows.", hint="Apply the limit in the query that reads it.")
        keys, last = rank.partition, max(rank.last, 0)
        columns = (needed - {rank.rank}).union(keys, (key.variable for key in rank.order))
        if rank.function == "ROW_NUMBER":
            columns = self._ranked_columns[rank.rank] = columns.union(self._ranked_columns.get(rank.rank, ()))
        changes = self._lower(rank.input, columns)
        keys = self._time_first(keys, changes)
        rows = changes.grouped(keys, columns)
        step = TopStep([rows], [*rows.columns, rank.rank], rank.function, rank.order, rank.first, last, rank.rank in needed)
        if not (keys or rows.is_local or changes.is_from_reader):
            # Each task sends only its own top rows to the task that has the overall top.
            flows = self._add(replace(step, inputs=[replace(rows, is_local=True)], first=1, shows_rank=False))
            step.inputs = [replace(rows, flows=flows, is_append_only=False)]
        step.has_single_entries = step.keeps_first_row and not self._algebra.keeps_first_rules
        return _Changes(self._add(step), changes.placements if rows.is_local else [tuple(keys)])

    def _window(self, window: Windowed, needed: frozenset[Variable]) -> _Changes:
        if not (calls := {result: call for result, call in window.calls.items() if result in needed}):
            return self._lower(window.input, needed)
        keys, name = window.partition, next(iter(window.calls))
        columns = needed.difference(calls).union(keys, (key.variable for key in window.order), *(one.call.inputs for one in calls.values()))
        columns = self._ranked_columns[name] = columns.union(self._ranked_columns.get(name, ()))
        changes = self._lower(window.input, columns)
        keys = self._time_first(keys, changes)
        rows, collects = changes.grouped(keys, columns), any(one.call.function == "FOLD" for one in calls.values())
        limit = COLLECTED_ROWS_MAX if collects else WINDOW_ROWS_MAX
        step: Step = WindowStep([rows], [*rows.columns, *calls], window.order, list(calls.values()), limit)
        match list(calls.values()):
            case [WindowCall(Call("NTILE", constant=int() as count))] if 1 <= count <= TILES_MAX:
                step = TileStep([rows], step.columns, window.order, count)
        return _Changes(self._add(step), changes.placements if rows.is_local else [tuple(keys)])

    def _clock_test(self, test: ClockTest, needed: frozenset[Variable]) -> _Changes:
        columns = in_order(needed.difference([test.mark]) | {test.value})
        changes = self._lower(test.input, frozenset(columns))
        self._check_repeatable([test.bound], "in an expression of NOW()")
        rows = Input(changes.flows, columns, len(columns), not changes.is_from_reader, changes.is_append_only)
        outputs = [*columns, test.mark] if test.mark else columns
        step = ClockStep([rows], outputs, test.value, test.operator, test.bound, test.slack_ms, is_filter=test.mark is None)
        return _Changes(self._add(step), changes.placements)

    def _join(self, join: Join, needed: frozenset[Variable]) -> _Changes:
        algebra = self._algebra
        across = {one: found for one in join.conditions if (found := algebra.across(one, join.left.columns))}
        equalities = [one for one, found in across.items() if found.operator in EQUALITIES]
        indexed = equalities + [one for one in across if one not in equalities][:1]
        left, left_keys = algebra.compute(join.left, (across[one].left for one in indexed))
        right, right_keys = algebra.compute(join.right, (across[one].right for one in indexed))
        operators, width = [across[one].operator for one in indexed], len(equalities)
        conditions = [
            *list(map(Comparison, operators, left_keys, right_keys))[width:],
            *(one for one in join.conditions if one not in indexed),
        ]
        used = needed.difference([join.mark]) | variables_in(*conditions)
        inputs = []
        for side, keys, columns in ((left, left_keys, used & left.columns), (right, right_keys, used - left.columns)):
            changes = self._lower(side, columns.union(keys))
            inputs.append(replace(changes.grouped(keys, columns), key_width=width, is_local=tuple(keys[:width]) in changes.placements))
        is_append_only = all(one.is_append_only for one in inputs) and join.kind == "INNER"
        later = [condition for condition in conditions if self._needs_stored_results([condition], is_append_only)]
        if join.kind != "INNER":
            self._check_repeatable(later, "in this condition of an outer join or a subquery")
        conditions = [condition for condition in conditions if condition not in later]
        outputs = [*inputs[0].columns, *([join.mark] if join.mark else inputs[1].columns)]
        # The keys of a side that can be padded with NULLs do not show where a row is.
        placed = inputs if join.kind == "INNER" else [] if join.kind == "FULL" else inputs[:1]
        step = JoinStep(inputs, outputs, join.kind, operators, conditions, needed | variables_in(*later))
        if is_append_only and self._times is not None and self._times.closes_both_inputs(step):
            step = IntervalJoinStep(inputs, outputs, join.kind, operators, conditions, step.used)
        changes = _Changes(self._add(step), [tuple(one.keys) for one in placed], is_append_only)
        return self._with_stages(changes, needed, [Stage("filter", condition) for condition in later])
