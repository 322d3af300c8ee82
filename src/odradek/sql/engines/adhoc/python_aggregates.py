"""Runs the aggregates that only Python implements, such as user aggregates. DuckDB has no interface for those, so functions emulate one."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, final

import pyarrow as pa

from odradek.sql.engines.adhoc.program import Program, Sql
from odradek.sql.engines.adhoc.run import BATCH_ROWS, size_of
from odradek.sql.engines.duck.storage import rows_of, tuple_storage
from odradek.sql.language.codegen.writer import EvaluationError
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.values import hashable
from odradek.sql.language.types.sql_types import BIGINT, STRING, ArrayType, Field, Row, StructType

_GROUP_BYTES: Final = 100


@final
class PythonAggregate:
    def __init__(self, label: str, accumulator: Accumulator, arguments: Sequence[Sql], program: Program) -> None:
        self._label = label
        self._accumulator = accumulator
        self._arguments = arguments
        self._program = program

    def over_lists(self, collect: Callable[[str], str]) -> Sql:
        """DuckDB collects each group's arguments into a list, which Python folds. This works in every context, but holds all values."""
        fields = tuple(Field(f"f{index}", one.type or STRING) for index, one in enumerate(self._arguments))
        packed = ", ".join(f"{field.name} := {one.text}" for field, one in zip(fields, self._arguments, strict=True)) or "f0 := NULL"
        load = tuple_storage([field.type for field in fields]).load

        def fold(group: Any) -> Any:
            state = self._accumulator.initial()
            for start in range(0, len(group), BATCH_ROWS):
                self._program.run.check()
                for values in group.slice(start, BATCH_ROWS).to_pylist():
                    state = self._add(state, load(values))
            return state

        lists = Sql(collect(f"struct_pack({packed})"), ArrayType(StructType(fields)))
        return self._results(lists, lambda group: fold(group.values if group.is_valid else ()))

    def incremental(self, keys: Sequence[Sql]) -> Sql:
        """Python updates one state per group, and DuckDB passes on its number. Each row must arrive once, in order, and have one group."""
        inputs, width, initial = [*keys, *self._arguments], len(keys), self._accumulator.initial
        self._program.has_ordered_callbacks = True
        numbers: dict[object, int] = {}
        states: list[Any] = []
        row_count = measured_at = reserved_bytes = 0

        def update(table: pa.Table) -> Iterator[int]:
            nonlocal row_count, measured_at, reserved_bytes
            with self._reporting():
                for row in rows_of(table, [one.type for one in inputs]):
                    if (number := numbers.setdefault(tuple(map(hashable, row[:width])), len(states))) == len(states):
                        states.append(initial())
                    states[number] = self._add(states[number], row[width:])
                    yield number
            # The growing interval keeps the total cost of measuring linear.
            if (row_count := row_count + len(table)) > measured_at + measured_at // 4:
                size_bytes = sum(map(size_of, states)) + sum(map(size_of, numbers)) + _GROUP_BYTES * len(states)
                self._program.run.reserve(size_bytes - reserved_bytes, self._label, "Group by fewer values, or add a WHERE condition.")
                measured_at, reserved_bytes = row_count, size_bytes

        group = Sql(f"max({self._program.call(update, inputs, BIGINT, is_volatile=True).text})", BIGINT)
        return self._results(group, lambda number: states[number.as_py()] if number.is_valid else initial())

    def _add(self, state: Any, values: Row) -> Any:
        return self._accumulator.add(state, *values) if self._accumulator.accepts_null or None not in values else state

    def _results(self, group: Sql, state_of: Callable[[pa.Scalar], Any]) -> Sql:
        accumulator = self._accumulator

        def result(state: Any) -> Any:
            if accumulator.caveat is not None and (caveat := accumulator.caveat(state)):
                self._program.run.report_fault(f"{self._label}: {caveat}.")
            return state if accumulator.result is None else accumulator.result(state)

        def compute(table: pa.Table) -> Iterator[Any]:
            with self._reporting():
                yield from (result(state_of(one)) for one in table.column(0))

        return self._program.call(compute, [group], self._accumulator.result_type)

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            raise EvaluationError(f"Error computing aggregate {self._label}: {error}") from error
