"""What the nodes of one view share from one recomputation to the next: the inputs, the state, the budget and the counts of problems."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, final

from odradek.sql.engines.maintenance.contract import PartialChange, Relation
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.maintenance.scratch import Scratch
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.problems import RowProblems
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.functions.registry import Functions
from odradek.streams.processors.pacer import Pacer

# SQLite accepts this as a limit, also after one is added.
_UNLIMITED: Final = sys.maxsize // 2


class OverBudget(Exception):
    """Recomputing the view is cheaper than applying the change. The state is unusable afterwards."""


@final
class NodeProblems(RowProblems):
    """Set `sign` before evaluating rows: 1 for new rows, -1 for a former result, and 0 for rows that are already counted."""

    def __init__(self, log: Callable[[ProcessingFailure], None], step_id: str) -> None:
        self.counts: Counter[str] = Counter()
        self.sign = 0
        super().__init__(self.counts, lambda failure: log(failure) if self.sign > 0 else None, step_id)

    def count(self, name: str, amount: int) -> None:
        if self.sign:
            super().count(name, self.sign * amount)


@dataclass
class Lessons:
    """What a maintainer has learned about its data. Unlike the state, this outlasts a recomputation."""

    # The steps for which looking up one key has exceeded the budget.
    stored_steps: set[str] = field(default_factory=set)
    # Set once an expression has failed for a fact that was aggregated before its join with a dimension.
    has_failing_facts: bool = False


@final
class Work:
    def __init__(
        self,
        functions: Functions,
        limits: Limits,
        scratch: Scratch,
        pacer: Pacer,
        log: Callable[[ProcessingFailure], None],
        lessons: Lessons,
    ) -> None:
        self.functions = functions
        self.limits = limits
        self.scratch = scratch
        self.pacer = pacer
        self.log = log
        self.lessons = lessons
        self.matches_nan = semantics_of(functions).orders_nan
        # The version that lookups and scans read, and the changes that have led to it.
        self.relations: Mapping[str, Relation] = {}
        self.changes: Mapping[str, PartialChange] = {}
        self.now_ms = 0
        self.rows_left = _UNLIMITED
        # The rows that Python has handled, in changes and in scans.
        self.rows_spent = 0
        # The rows that the innermost running lookup has received from the nodes below it.
        self.rows_received = 0
        self.job_count = 0
        # The stages of split aggregates, which do not see the same rows as the plan's stages.
        self.early_problems: list[NodeProblems] = []
        self.node_count = 0
        # See `MaintainerState.dimensions`.
        self.dimensions: list[list[int]] = []
        # Set while a tree is built for a saved state. It then repeats that tree's choices, and loads nothing.
        self.saved_dimensions: Iterator[list[int]] | None = None

    def spend(self, rows: int) -> None:
        """Raises OverBudget."""
        self.rows_spent += rows
        self.rows_left -= rows
        if self.rows_left < 0:
            raise OverBudget
        if self.pacer.is_due:
            self.pacer.pause()

    @contextmanager
    def budget(self, rows: int = _UNLIMITED) -> Iterator[None]:
        outer_rows, self.rows_left = self.rows_left, rows
        try:
            yield
        finally:
            self.rows_left = outer_rows
