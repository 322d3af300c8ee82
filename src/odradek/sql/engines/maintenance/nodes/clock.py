"""Compares a column with the clock. Lookups pass through it. It stores only the rows that the bound can still pass."""

from __future__ import annotations

from typing import Any, final

from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.row_wise import FILTER_SHARE, RowWise
from odradek.sql.engines.maintenance.nodes.stored import drained, resources_of
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.operators.clock import ClockTest
from odradek.sql.engines.views.plan import ClockStep
from odradek.sql.engines.views.state import Section
from odradek.sql.language.syntax.expressions import Comparison, Expression, IsNull, Literal, Logical
from odradek.sql.language.types.sql_types import DOUBLE


@final
class Clock(RowWise):
    def __init__(self, source: Node, step: ClockStep) -> None:
        copied = {index: index for index in range(len(source.columns))}
        super().__init__(source, step.columns, copied, FILTER_SHARE if step.is_filter else 1, step.id)
        self.step = step
        # Only the bound can fail, which the operator counts.
        self.is_counted = True
        self._sections: list[Section] = []
        self._operator = ClockTest(step, resources_of(self, self._sections))

    def describe(self) -> str:
        return f"[ {self.step.kind} ] {self.step.describe()} | stores: {self.step.state()}"

    @property
    def test(self) -> Expression:
        """The comparison at the current time."""
        return self._comparison(self.step.operator, self._operator.bound)

    def _comparison(self, operator: str, bound: Any) -> Expression:
        return Comparison(operator, self.step.value, Literal(bound, self._operator.bound_type))

    def load(self) -> None:
        self._tick()
        floor = self._operator.floor_value(self.work.now_ms)
        if floor is None or DOUBLE in (self.step.value.type, self._operator.bound_type):
            batches = self.bulk.rows(self.source)
        else:
            batches = self.bulk.rows_where(self.source, Logical("OR", self._comparison(">=", floor), IsNull(self.step.value)))
        for batch in batches:
            self._accepted(batch)

    def is_due(self, now_ms: int) -> bool:
        return self._operator.is_due(now_ms)

    def _tick(self) -> list[Change]:
        self.problems.sign = 1
        self._operator.advance_clock(self.work.now_ms)
        return self._output()

    def _accepted(self, changes: list[Change]) -> list[Change]:
        self._operator.accept(0, changes)
        return self._output()

    def _output(self) -> list[Change]:
        self.problems.sign = 0
        changes = [change for batch in drained(self._operator, self.work) for change in batch]
        for section in self._sections:
            section.synced()
        return changes

    def _advance(self) -> list[Change]:
        changes = self._tick()
        if self.source.changes:
            changes += self._accepted(self.source.changes)
        return changes

    def _apply(self, changes: list[Change]) -> list[Change]:
        self.problems.sign = 0
        return self._operator.tested(changes)
