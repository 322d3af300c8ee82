"""Runs the filters and projections of a flow on columns, as far as that gives the result of the loop in `views/stages.py`.

    SELECT upper(country), cents FROM clicks WHERE cents > 500

Arrow evaluates `cents > 500`. It has no exact `upper`, so the generated code evaluates that, once for each distinct country.

Nothing here reports an error. If an expression fails for any row, the whole batch goes to the loop, which counts and logs the failures.
The loop also gets the rows that reach a stage with a user function, or with a result that a column cannot hold.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import UTC
from typing import Any, NamedTuple, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.arrays import arrow_of, exact_array, flags_of, python_type_of
from odradek.sql.engines.adhoc.kernels import kernel_of
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.views.columns.batches import columns_at, rows_at, rows_of
from odradek.sql.engines.views.columns.groups import group_rows
from odradek.sql.engines.views.plan import Flow, Stage
from odradek.sql.engines.views.relations import SingleValue, Variable, in_order, variables_in
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.codegen.writer import Writer
from odradek.sql.language.expressions.checker import check_value
from odradek.sql.language.expressions.typed import Typed
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.sql_types import BOOLEAN, Row
from odradek.streams.processors.pacer import Pacer


class Staged(NamedTuple):
    """If `is_finished`, the batch is the flow's output. Otherwise it is the part of the input that the loop has to process."""

    batch: ColumnBatch
    is_finished: bool


@final
class ColumnStages:
    """`columns` are those of the flow's output."""

    def __init__(self, flow: Flow, columns: Sequence[Variable], functions: Functions, pacer: Pacer) -> None:
        self._width = len(flow.producer.columns)
        self._expressions: list[_Expression] = []
        # The positions of the output's columns, or None if the loop has to run some stages.
        self._output: list[int] | None = None
        slots, next_slot = slots_of(flow.producer.columns), self._width
        for stage in flow.stages:
            if not _is_supported(stage, functions):
                # The loop computes these columns again.
                while self._expressions and not self._expressions[-1].is_filter:
                    self._expressions.pop()
                return
            if stage.target is not None and isinstance(stage.expression, Variable):
                slots[stage.target] = slots[stage.expression]
                continue
            self._expressions.append(_Expression(stage, slots, functions, pacer))
            if stage.target is not None:
                slots[stage.target] = next_slot
                next_slot += 1
        self._output = [slots[column] for column in columns]

    def apply(self, given: ColumnBatch) -> Staged:
        batch = given
        for expression in self._expressions:
            values = expression.evaluate(batch)
            if values is None:
                return Staged(given, is_finished=False)
            if expression.is_filter:
                batch = rows_at(batch, np.flatnonzero(flags_of(values.is_valid()) & flags_of(values)))
            else:
                batch = ColumnBatch(batch.row_count, [*batch.arrays, values])
        if self._output is None:
            return Staged(columns_at(batch, range(self._width)), is_finished=False)
        return Staged(columns_at(batch, self._output), is_finished=True)


def _is_supported(stage: Stage, functions: Functions) -> bool:
    kind, expression, target = stage
    if kind == "repeat" or isinstance(expression, SingleValue) or is_volatile(expression, functions):
        return False
    if target is not None and isinstance(expression, Variable):
        return storage_of(expression.type) == storage_of(target.type)
    return target is None or python_type_of(target.type) is not None


@final
class _Expression:
    def __init__(self, stage: Stage, slots: dict[Variable, int], functions: Functions, pacer: Pacer) -> None:
        self.is_filter = stage.target is None
        self._type = BOOLEAN if stage.target is None else stage.target.type
        inputs = in_order(variables_in(stage.expression))
        self._positions = [slots[variable] for variable in inputs]
        self._names = [str(position) for position in range(len(inputs))]
        node = check_value(stage.expression, scope_of(slots_of(inputs), functions))
        self._kernel = kernel_of(node, is_utc=functions.dialect.zone is UTC) if inputs else None
        self._evaluate_rows = _compile_loop(node, pacer, is_filter=self.is_filter)

    def evaluate(self, batch: ColumnBatch) -> pa.Array | None:
        """Return None if the expression fails for a row, or a result does not fit a column."""
        inputs = columns_at(batch, self._positions)
        if self._kernel is not None:
            with suppress(pa.ArrowException):
                values = self._kernel(pa.RecordBatch.from_arrays(inputs.arrays, self._names))
                if isinstance(values, pa.Array) and values.type == storage_of(self._type).arrow:
                    return values
        groups = group_rows(inputs)
        try:
            results = self._evaluate_rows(rows_of(rows_at(inputs, groups.members)))
        except Exception:  # The loop meets the same error, and reports it.
            return None
        distinct = exact_array(results, self._type)
        return None if distinct is None else distinct.take(arrow_of(groups.numbers))


def _compile_loop(node: Typed, pacer: Pacer, *, is_filter: bool) -> Callable[[Iterable[Row]], list[Any]]:
    """Without an error handler, the generated code raises its errors, and takes no sample of text."""
    writer = Writer(None)
    with writer.function(["rows"]) as name:
        writer.line("result = []")
        with writer.block("for row in rows:"):
            writer.line(f"if {writer.constant(pacer)}.is_due: {writer.constant(pacer.pause)}()")
            value = writer.value(node, as_test=is_filter)
            writer.line(f"result.append(True if {value.test} else False)" if is_filter else f"result.append({value.full})")
        writer.line("return result")
    function: Callable[[Iterable[Row]], list[Any]] = writer.finish(name)
    return function
