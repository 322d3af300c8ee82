"""Runs the operators of `engines.views` on the scratch store, for the work that lookups cannot do cheaply."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Set
from typing import Any, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.maintenance.arrangement import Arrangement
from odradek.sql.engines.maintenance.keys import Positions
from odradek.sql.engines.maintenance.nodes.base import Estimate, Node
from odradek.sql.engines.maintenance.saved_state import NodeState
from odradek.sql.engines.maintenance.work import Work
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.operators.join import Join
from odradek.sql.engines.views.plan import JoinStep
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import Row


def resources_of(node: Node, sections: list[Section]) -> Resources:
    """For the node's only operator, whose sections are added to `sections`."""
    work = node.work

    def open_section(number: int) -> Section:
        sections.append(node.section(f"operator {number}"))
        return sections[-1]

    return Resources(work.functions, node.problems, open_section, lambda side, items: None, lambda: work.now_ms, work.pacer)


def drained(operator: Operator, work: Work) -> Iterator[list[Change]]:
    """Run all jobs of an operator, and yield its output. Raises OverBudget."""
    while True:
        if len(operator.output) >= work.limits.batch_rows or not operator.jobs:
            output, operator.output = operator.output, []
            yield output
            if not operator.jobs:
                return
        output_count = len(operator.output)
        cost = operator.work(operator.jobs.popleft())
        work.spend(max(cost, len(operator.output) - output_count))


@final
class StoredOperator:
    """An operator together with its output, which is arranged by `by`."""

    def __init__(self, node: Node, create: Callable[[Resources], Operator], by: Positions, kept: Positions | None = None) -> None:
        """`kept` selects the columns of the node among those of the operator."""
        self._pick = None if kept is None else picker(kept)
        self._work, self._problems = node.work, node.problems
        self._sections = [node.section("output")]
        self.output = Arrangement(self._sections[0], node.columns, by)
        self._operator = create(resources_of(node, self._sections))

    def initialize(self) -> None:
        self._problems.sign = 1
        self._operator.initialize()
        self._run(None)

    def add(self, side: int, items: list[Any], sign: int, changes: list[Change] | None = None) -> None:
        """Process items, and append the output to `changes`. Call `settle` after the last items."""
        self._problems.sign = sign
        self._operator.accept(side, items)
        self._run(changes)

    def settle(self, sign: int, changes: list[Change] | None = None) -> None:
        self._problems.sign = sign
        self._operator.settle()
        self._run(changes)

    def _run(self, changes: list[Change] | None) -> None:
        for batch in drained(self._operator, self._work):
            if self._pick is not None:
                batch = [(self._pick(row), weight) for row, weight in batch]
            self.output.add(batch)
            if changes is not None:
                changes += batch
            # Unwritten entries would not count as memory.
            for section in self._sections:
                section.synced()

    def drop(self) -> None:
        for section in self._sections:
            self._work.scratch.drop(section)


@final
class StoredJoin(Node):
    """A join on only an inequality, which needs sorted inputs, or an outer join whose hot key has exceeded the budget."""

    def __init__(self, left: Node, right: Node, step: JoinStep) -> None:
        # The operator skips the changes that affect only unused columns, so its output is right only in the others.
        kept = tuple(position for position, column in enumerate(step.columns) if column in step.used)
        super().__init__(left.work, left.bulk, [step.columns[position] for position in kept], [left, right], step.id)
        self.is_counted = True
        self._step = step
        self._stored = StoredOperator(self, lambda resources: Join(step, resources), (), kept)

    def describe(self) -> str:
        return f"[ JOIN ] {self._step.describe()} | stores: both inputs and its result"

    def input_rows(self) -> int:
        return self._stored.output.row_count

    def load(self) -> None:
        # The right input goes first, so that an outer join does not pad rows that have matches.
        for side in (1, 0):
            for batch in self.bulk.rows(self.inputs[side]):
                self._stored.add(side, batch, 1)

    def save(self) -> NodeState:
        state = super().save()
        state.stored_count = self._stored.output.row_count
        return state

    def restore(self, state: NodeState) -> None:
        super().restore(state)
        self._stored.output.row_count = state.stored_count or 0

    def _advance(self) -> list[Change]:
        changes: list[Change] = []
        for side in (1, 0):
            if self.inputs[side].changes:
                self._stored.add(side, self.inputs[side].changes, 1, changes)
        return changes

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        return self._stored.output.batches(self.work.limits.batch_rows)

    def _usable(self, by: Positions) -> Positions:
        return ()

    def _estimate(self, by: Positions) -> Estimate:
        return Estimate(self._stored.output.row_count, self._stored.output.row_count)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        return self._stored.output.find(keys, self.work.rows_left)
