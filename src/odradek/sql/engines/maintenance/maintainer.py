"""Maintains one view: applies a change while that is cheaper than recomputing the view, and otherwise recomputes it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from math import ceil
from pathlib import Path
from typing import Final, final

from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.maintenance.building import build_tree
from odradek.sql.engines.maintenance.bulk.evaluation import Evaluation
from odradek.sql.engines.maintenance.contract import Changed, ChangedInParts, InputChange, PartialChange, Recomputed, Relation
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.row_wise import Stages, StoredRows, Union
from odradek.sql.engines.maintenance.saved_state import MaintainerState, StateMismatch
from odradek.sql.engines.maintenance.scratch import Scratch, ScratchImage
from odradek.sql.engines.maintenance.work import Lessons, OverBudget, Work
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.plan import AggregateStep, ReadStep, ViewPlan
from odradek.sql.language.functions.registry import Functions
from odradek.streams.processors.pacer import Pacer

_DEFAULT_LIMITS: Final = Limits()
# In the time in which a change handles one row, a recomputation reads this many in DuckDB, or compares this many results.
_INPUT_ROWS_PER_ROW: Final = 16
_RESULT_ROWS_PER_ROW: Final = 2
# The methods were chosen for the sizes at the last recomputation, so another one follows when an input has grown by this factor.
_GROWTH_MAX: Final = 4


def can_maintain(plan: ViewPlan) -> bool:
    """Whether all inputs are tables, and the result is a function of their rows."""
    has_stream = any(isinstance(step, ReadStep) and step.source.key is None for step in plan.steps)
    has_retention = any(isinstance(step, AggregateStep) and step.retention is not None for step in plan.steps)
    return not (has_stream or has_retention)


@final
class Maintainer:
    """The maps are by `ReadStep.source.name`. The methods block, and one thread at a time calls them.

    After an exception, only `recompute`, `restore` and `close` may be called.

    `functions` must have the view's settings and the plan's revision. Temporary files go to `directory`. The DuckDB jobs of one `user`
    share a database. Long work offers pauses to `pacer`, which can cancel it by raising an exception.
    """

    def __init__(
        self,
        plan: ViewPlan,
        functions: Functions,
        *,
        directory: Path,
        log: Callable[[ProcessingFailure], None],
        pacer: Pacer | None = None,
        user: str = "",
        limits: Limits = _DEFAULT_LIMITS,
    ) -> None:
        assert can_maintain(plan)
        self._plan = plan
        self._functions = functions
        self._directory = directory
        self._log = log
        self._pacer = pacer or Pacer()
        self._user = user
        self._limits = limits
        self._lessons = Lessons()
        self._work: Work | None = None
        # Each node follows its inputs, so the last one has the result.
        self._nodes: list[Node] = []
        self._step_counts: Counter[str] = Counter()
        self._recomputed_sizes: dict[str, int] = {}
        self._budget_rows = 0

    @property
    def problem_counts(self) -> Mapping[str, int]:
        """What makes the latest result wrong, under the names of `views.problems`."""
        total: Counter[str] = Counter()
        for node in self._nodes:
            if node.problems.counts:
                total.update(node.problems.counts)
        return +total

    @property
    def step_counts(self) -> Mapping[str, int]:
        """The changes that each step has produced, by step id."""
        return {step.id: self._step_counts[step.id] for step in self._plan.steps}

    def recompute(self, inputs: Mapping[str, Relation], now_ms: int) -> Recomputed:
        """Forget all state, and compute the result."""
        work = self._new_work()
        work.relations, work.now_ms = {name: inputs[name] for name in self._plan.sources}, now_ms
        self._recomputed_sizes = {name: relation.row_count for name, relation in work.relations.items()}
        evaluation = Evaluation(work, self._directory, self._user)
        root = build_tree(self._plan, work, evaluation)
        if self._has_failing_facts(work):
            return self.recompute(inputs, now_ms)
        self._nodes = list(root.walk())
        return Recomputed(self._counted(evaluation.result(root), work))

    def _new_work(self) -> Work:
        self.close()
        scratch = Scratch(self._directory, self._limits.state_memory_bytes)
        self._work = Work(self._functions, self._limits, scratch, self._pacer, self._log, self._lessons)
        return self._work

    def save(self) -> tuple[MaintainerState, ScratchImage]:
        """Return the state of the latest result. See `Scratch.save`."""
        work = self._work
        assert work is not None, "it has a result"
        nodes = [node.save() for node in self._nodes]
        scratch, image = work.scratch.save()
        state = MaintainerState(
            now_ms=work.now_ms,
            budget_rows=self._budget_rows,
            recomputed_sizes=self._recomputed_sizes,
            step_counts=dict(self._step_counts),
            stored_steps=sorted(self._lessons.stored_steps),
            has_failing_facts=self._lessons.has_failing_facts,
            dimensions=work.dimensions,
            nodes=nodes,
            scratch=scratch,
        )
        return state, image

    def restore(self, state: MaintainerState, file: Path) -> None:
        """Continue where `save` was called, with the chunks of its image in `file`. Raises StateMismatch, StoreError and OSError."""
        self._lessons = Lessons(set(state.stored_steps), state.has_failing_facts)
        work = self._new_work()
        work.scratch.restore(state.scratch, file)
        work.now_ms, work.saved_dimensions = state.now_ms, iter(state.dimensions)
        nodes = list(build_tree(self._plan, work, Evaluation(work, self._directory, self._user)).walk())
        work.saved_dimensions = None
        if len(nodes) != len(state.nodes):
            raise StateMismatch(f"it has {len(state.nodes)} nodes instead of {len(nodes)}")
        for node, node_state in zip(nodes, state.nodes, strict=True):
            node.restore(node_state)
        self._nodes = nodes
        self._budget_rows = state.budget_rows
        self._recomputed_sizes = state.recomputed_sizes
        self._step_counts = Counter(state.step_counts)

    def _counted(self, batches: Iterator[ColumnBatch | list[Change]], work: Work) -> Iterator[ColumnBatch | list[Change]]:
        """Yield the result, and then derive the budget of a change from what it has cost."""
        result_rows = 0
        for batch in batches:
            result_rows += batch.row_count if isinstance(batch, ColumnBatch) else len(batch)
            yield batch
        assert all(node.is_counted for node in self._nodes)
        self._step_counts[self._plan.steps[-1].id] += result_rows
        cost = work.rows_spent + sum(self._recomputed_sizes.values()) // _INPUT_ROWS_PER_ROW + result_rows // _RESULT_ROWS_PER_ROW
        self._budget_rows = self._limits.change_rows_min + cost
        work.relations = {}

    def advance(self, inputs: Mapping[str, InputChange], now_ms: int) -> Changed | ChangedInParts | Recomputed:
        """Apply the changes, or recompute the result if that is cheaper."""
        relations = {name: inputs[name].after for name in self._plan.sources}
        work = self._work
        if work is None or self._has_outgrown(relations) or self._is_ahead_of(now_ms):
            return self.recompute(relations, now_ms)
        work.now_ms = max(now_ms, work.now_ms)
        changed_count = sum(change.changed_count for change in inputs.values())
        changed_bytes = sum(change.changed_bytes for change in inputs.values())
        part_count = min(ceil(max(changed_count / self._limits.part_rows, changed_bytes / self._limits.part_bytes)), changed_count)
        if part_count <= 1:
            with suppress(OverBudget):
                self._advance_nodes(work, inputs, self._budget_rows)
                return Changed(self._take_changes(work))
        elif changed_count <= self._budget_rows:
            return ChangedInParts(self._advance_in_parts(work, inputs, part_count))
        return self.recompute(relations, work.now_ms)

    def _advance_in_parts(self, work: Work, inputs: Mapping[str, InputChange], part_count: int) -> Iterator[list[Change]]:
        parts = {name: change.parts(part_count) for name, change in inputs.items()}
        spent_rows = 0
        for number in range(1, part_count + 1):
            part = {name: next(remaining) for name, remaining in parts.items()}
            spent_rows += self._advance_nodes(work, part, self._budget_rows - spent_rows)
            expected_rows = spent_rows / number * (part_count - number)
            if expected_rows > self._budget_rows:
                raise OverBudget
            yield self._take_changes(work)

    def _advance_nodes(self, work: Work, changes: Mapping[str, PartialChange], budget_rows: int) -> int:
        """Return the rows that count against the budget. Raises OverBudget."""
        work.relations = {name: changes[name].after for name in self._plan.sources}
        work.changes = changes
        budget_rows = min(budget_rows, self._limits.change_rows_max)
        with work.budget(budget_rows):
            for node in self._nodes:
                node.advance()
            spent_rows = budget_rows - work.rows_left
        if self._has_failing_facts(work):
            raise OverBudget
        return spent_rows

    def _has_failing_facts(self, work: Work) -> bool:
        """A split aggregate also evaluates the facts that no dimension matches. Their failures must not count, so it stays whole then."""
        is_failing = any(any(problems.counts.values()) for problems in work.early_problems)
        self._lessons.has_failing_facts |= is_failing
        return is_failing

    def _has_outgrown(self, relations: Mapping[str, Relation]) -> bool:
        smallest = self._limits.hot_rows_min
        return any(relation.row_count > _GROWTH_MAX * max(self._recomputed_sizes[name], smallest) for name, relation in relations.items())

    def _take_changes(self, work: Work) -> list[Change]:
        changes = self._nodes[-1].changes
        self._step_counts[self._plan.steps[-1].id] += len(changes)
        for node in self._nodes:
            if node.changes and not isinstance(node, Stages | StoredRows | Union):
                self._step_counts[node.step_id] += len(node.changes)
            node.forget_changes()
        # The caller decides how long a version stays in memory.
        work.relations, work.changes = {}, {}
        return changes

    def is_due(self, now_ms: int) -> bool:
        """Whether the clock alone may have changed the result."""
        return self._plan.uses_clock and (self._is_ahead_of(now_ms) or any(node.is_due(now_ms) for node in self._nodes))

    def _is_ahead_of(self, now_ms: int) -> bool:
        """Whether the clock was set back too far to wait for it. The steps can only move forward in time."""
        return self._plan.uses_clock and self._work is not None and self._work.now_ms > now_ms + CLOCK_DIFFERENCE_MS_MAX

    def explain(self) -> str:
        """Return the steps as a tree, with what each stores and looks up."""
        result, nodes = self._plan.steps[-1], self._nodes
        if not nodes:
            return self._plan.explain()
        first_line = f" > [ {result.kind} ] {result.describe()} | stores: the rows of the result"
        return f"{first_line} | changes: {self._step_counts[result.id]}\n" + "".join(self._lines(nodes[-1], 1))

    def _lines(self, node: Node, depth: int) -> Iterator[str]:
        text = node.describe()
        if arranged_by := node.arranged_by():
            text = f"{text or '[ PROJECT ]'} | also stores its rows by: {'; '.join(arranged_by)}"
        if text:
            changes = "" if isinstance(node, Stages | Union) else f" | changes: {self._step_counts[node.step_id]}"
            yield f"{'  ' * depth} > {text}{changes}\n"
        for child in node.inputs:
            yield from self._lines(child, depth + bool(text))

    def close(self) -> None:
        if self._work is not None:
            self._work.scratch.close()
            self._work.relations, self._work.changes = {}, {}
        # The nodes are in reference cycles, so their changes would stay in memory until a full collection.
        for node in self._nodes:
            node.forget_changes()
        self._work = None
        self._nodes = []
