"""Finds out for how long an unreadable record could affect a view.

    SELECT page, count(*) FROM clicks WHERE rowtime > now() - interval '15 minutes' GROUP BY page

The timestamp of a truncated record is known, so it matters for 15 minutes. Each path from the reader to a step with other state has some
conditions. A record is harmless once every path has a condition that rejects it, going by the columns that can be read.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import inf
from typing import Any, Final, TypeAlias, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.views.operators.clock import bound_function, bound_test
from odradek.sql.engines.views.plan import ClockStep, ReadStep, Stage, Step, ViewPlan
from odradek.sql.engines.views.problems import FAILED, RowProblems
from odradek.sql.engines.views.relations import Variable, in_order, variables_in
from odradek.sql.engines.views.stages import compile_stages
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.codegen.compiler import EvaluationError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.rows.partial_rows import partial_reader
from odradek.sql.language.types.sql_types import Row
from odradek.streams.processors.pacer import Pacer
from odradek.streams.records import RawRecord

# Takes a record and the current time, and returns the time from which a condition rejects the record.
_Test: TypeAlias = Callable[[RawRecord, int], float]

_HORIZON_MS: Final = 3_650 * DAY_MS


@final
class Relevance:
    def __init__(self, plan: ViewPlan, step: ReadStep, formats: Formats, functions: Functions) -> None:
        self._plan, self._source, self._formats, self._functions = plan, step.source.definition, formats, functions
        # The step that keeps a table's latest rows follows its reader.
        start = step if step.source.key is None else plan.steps[step.number]
        self._given = frozenset(start.columns)
        self._paths = list(self._paths_from(start, (), ()))

    def expiry_ms(self, record: RawRecord, now_ms: int) -> int | None:
        """Return the time from which the record cannot affect the result. It is `now_ms` or less if that has come, and None for never."""
        times = [min((test(record, now_ms) for test in tests), default=inf) for tests in self._paths]
        latest = max(times, default=inf)
        return None if latest == inf else int(latest)

    def _paths_from(self, producer: Step, earlier: Sequence[Stage], earlier_tests: Sequence[_Test]) -> Iterator[Sequence[_Test]]:
        for step in self._plan.steps:
            for flow in (flow for rows in step.inputs for flow in rows.flows if flow.producer is producer):
                stages, tests = list(earlier), list(earlier_tests)
                for stage in flow.stages:
                    if stage.kind == "filter":
                        tests.append(partial(_filter_expiry, self._evaluator([*stages, stage], [])))
                    elif stage.kind == "compute":
                        stages.append(stage)
                if isinstance(step, ClockStep) and step.is_filter:
                    if step.is_bounded:
                        tests.append(_ClockExpiry(step, self._evaluator(stages, [step.value]), self._functions))
                    yield from self._paths_from(step, stages, tests)
                else:
                    yield tests

    def _evaluator(self, stages: Sequence[Stage], columns: Sequence[Variable]) -> Callable[[RawRecord], list[Row] | None]:
        """Return the function from a record to the rows that pass the filter among `stages`, or to None if that is unknown."""
        needed, kept = set(columns), list[Stage]()
        for stage in reversed(stages):
            if stage.target is None or stage.target in needed:
                needed = (needed - {stage.target}) | variables_in(stage.expression)
                kept.insert(0, stage)
        if not needed <= self._given or any(is_volatile(stage.expression, self._functions) for stage in kept):
            return lambda record: None
        given, counts = in_order(needed), Counter[str]()
        read = partial_reader(self._source, self._formats, [column.name for column in given])
        transform = compile_stages(given, kept, columns, (), self._functions, RowProblems(counts, lambda _: None, ""), Pacer())

        def evaluate(record: RawRecord) -> list[Row] | None:
            if (row := read(record)) is None:
                return None
            counts.clear()
            changes = transform([(row, 1)])
            return None if counts[FAILED] else [changed for changed, _ in changes]

        return evaluate


def _filter_expiry(evaluate: Callable[[RawRecord], list[Row] | None], record: RawRecord, now_ms: int) -> float:
    return 0 if evaluate(record) == [] else inf


@final
class _ClockExpiry:
    def __init__(self, step: ClockStep, evaluate: Callable[[RawRecord], list[Row] | None], functions: Functions) -> None:
        self._evaluate, self._slack_ms = evaluate, step.slack_ms or 0
        self._bound_at, bound_type = bound_function(step, functions)
        self._test = bound_test(">=" if step.operator == "=" else step.operator, step.value, bound_type, functions, None)

    def __call__(self, record: RawRecord, now_ms: int) -> float:
        if not (rows := self._evaluate(record)):
            return inf
        ((value,),) = rows
        if value is None:
            return 0
        times_ms, has_passed = range(now_ms - self._slack_ms, now_ms + _HORIZON_MS), partial(self._has_passed, value)
        if has_passed(times_ms[0]):
            return now_ms
        index = bisect_left(times_ms, True, key=has_passed)
        # The bound can fall, but not below the value that it had `slack_ms` earlier.
        return times_ms[index] + self._slack_ms if index < len(times_ms) else inf

    def _has_passed(self, value: Any, time_ms: int) -> bool:
        try:
            return self._test((value, self._bound_at(time_ms))) is False
        except EvaluationError:
            return False
