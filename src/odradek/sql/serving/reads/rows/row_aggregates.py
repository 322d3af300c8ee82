"""Computes aggregates and groups of a few rows, with the functions' own accumulators."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias, final

from odradek.sql.faults import INCOMPLETE
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.row_order import sources_in_order
from odradek.sql.language.binder.scalars import converted
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.codegen.writer import EvaluationError
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.aggregate_forms import InDuckDb
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import DOUBLE, STRING, Row
from odradek.sql.serving.reads.rows.row_expressions import Layout, NeedsDuckDb, RowCompiler
from odradek.sql.serving.reads.rows.row_runs import RowRun
from odradek.sql.serving.reads.rows.row_sorting import comparable, groups_of, identity_of, shown_row, sorter
from odradek.sql.sqlstates import OUT_OF_RANGE

# Takes the values of the operands in each row.
_Fold: TypeAlias = Callable[[RowRun, list[Row]], Any]

_SUMMING: Final = (InDuckDb.SUM, InDuckDb.MEAN)


@final
class Aggregate:
    """The constructor raises NeedsDuckDb for the statistics that have no accumulator. `input_order` breaks the ties of ORDER BY."""

    def __init__(self, call: tree.AggregateCall, layout: Layout, compiler: RowCompiler, input_order: Sequence[tree.SortKey] = ()) -> None:
        order_by = [*call.order_by, *input_order]
        operands = [converted(operand.value, operand.type or STRING) for operand in call.operands]
        self._operand_count = len(operands)
        self._label = format_expression(call.written)[:500]
        self._filter = None if call.filter is None else compiler.filter([call.filter], layout, "FILTER")
        self._values = compiler.row([*operands, *(key.value for key in order_by)], layout)
        self._sort = sorter(order_by, range(len(operands), len(operands) + len(order_by))) if order_by else None
        self._ordered = call.form.ordered_argument
        self._probe = None if self._ordered is None else compiler.text_probe([operands[self._ordered]])
        self._errors_end_query = semantics_of(compiler.functions).errors_end_query
        self._fold = _without_accumulator(call) if call.accumulator is None else self._accumulating(call, call.accumulator)

    def of(self, run: RowRun, rows: list[Row]) -> Any:
        if self._filter is not None:
            rows = run.evaluate(self._filter, rows)
        values = run.evaluate(self._values, rows)
        if self._sort is not None:
            values = [row[: self._operand_count] for row in self._sort(values)]
        if self._probe is not None and self._ordered is not None:
            self._probe(run, [row[self._ordered :] for row in values])
        return self._fold(run, values)

    def _accumulating(self, call: tree.AggregateCall, accumulator: Accumulator) -> _Fold:
        add, accepts_null, finish = accumulator.add, accumulator.accepts_null, accumulator.result
        checks_overflow = call.is_postgres_overload and call.form.in_duckdb in _SUMMING and call.result.type == DOUBLE
        # A closure over `self` would form a reference cycle.
        label, errors_end_query = self._label, self._errors_end_query

        def fold(run: RowRun, rows: list[Row]) -> Any:
            try:
                state = accumulator.initial()
                for values in rows:
                    if accepts_null or None not in values:
                        state = add(state, *values)
                result = state if finish is None else finish(state)
            except Exception as error:
                raise EvaluationError(f"Error computing aggregate {label}: {error}") from error
            if accumulator.caveat is not None and (caveat := accumulator.caveat(state)):
                if errors_end_query:
                    raise EvaluationError(f"Error computing aggregate {label}: {caveat}", sqlstate=INCOMPLETE)
                run.warnings.append(f"{label}: {caveat}.")
            if checks_overflow and result is not None and math.isinf(result) and all(math.isfinite(value or 0) for (value,) in rows):
                raise EvaluationError(f"Error computing aggregate {label}: value out of range", sqlstate=OUT_OF_RANGE)
            return result

        return fold


def _without_accumulator(call: tree.AggregateCall) -> _Fold:
    if call.distinct:
        raise NeedsDuckDb
    if call.form.in_duckdb is InDuckDb.COUNT_IF:
        return lambda _, rows: sum(value is True for (value,) in rows)
    if call.name == "ANY_VALUE":
        return lambda _, rows: next((value for (value,) in rows if value is not None), None)
    if call.form.in_duckdb is InDuckDb.VALUE_AT_EXTREME:
        key = comparable(call.operands[1].type) or (lambda value: value)
        choose = min if "MIN" in call.name else max
        return lambda _, rows: choose((row for row in rows if None not in row), key=lambda row: key(row[1]), default=(None,))[0]
    raise NeedsDuckDb


@final
class Groups:
    """Turns each group into its first row, followed by the values of `results`."""

    def __init__(self, select: tree.Select, grouping: tree.Grouping, layout: Layout, compiler: RowCompiler) -> None:
        if grouping.window_keys:
            raise NeedsDuckDb
        keys = list(dict.fromkeys(grouping.keys))
        self.results = [*(key.result for key in keys), *(call.result for call in grouping.calls)]
        self._width = layout.width
        self._keys = keys
        self._key_values = compiler.row([key.value for key in keys], layout)
        self._identity = identity_of([key.value.type for key in keys])
        self._shown = shown_row([key.value.type for key in keys])
        self._sets: Sequence[Sequence[tree.Computed]] = grouping.sets or [keys]
        self._calls: list[Aggregate | tree.GroupingCall] = []
        for call in grouping.calls:
            if isinstance(call, tree.GroupingCall):
                self._calls.append(call)
            else:
                # The rows of a join have the order of the source that it has read first, which may not be that of the arguments.
                input_order = sources_in_order(select, call)[0].order if len(select.sources) > 1 else ()
                self._calls.append(Aggregate(call, layout, compiler, input_order))

    def apply(self, run: RowRun, prefix: Row, rows: list[Row]) -> list[Row]:
        key_values = run.evaluate(self._key_values, rows) if self._keys else []
        results = []
        for members in self._sets:
            if not members:
                first = rows[0] if rows else prefix + (None,) * (self._width - len(prefix))
                results.append((*first, *[None] * len(self._keys), *self._computed(run, rows, members)))
                continue
            is_member = [key in members for key in self._keys]
            keys = key_values
            if not all(is_member):
                keys = [tuple(value if is_kept else None for value, is_kept in zip(row, is_member, strict=True)) for row in key_values]
            for group in groups_of(keys, zip(keys, rows, strict=True), self._identity):
                group_rows = [row for _, row in group]
                results.append((*group_rows[0], *self._shown([key for key, _ in group]), *self._computed(run, group_rows, members)))
        return results

    def _computed(self, run: RowRun, rows: list[Row], members: Sequence[tree.Computed]) -> list[Any]:
        return [call.of(run, rows) if isinstance(call, Aggregate) else _omitted_keys(call, members) for call in self._calls]


def _omitted_keys(call: tree.GroupingCall, members: Sequence[tree.Computed]) -> int:
    """The result of GROUPING has one bit for each key."""
    return sum(1 << bit for bit, key in enumerate(reversed(call.keys)) if key not in members)
