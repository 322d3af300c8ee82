"""What every node can do: advance, look rows up, and scan.

Nodes advance after their inputs, and lookups and scans always read the new version. The former rows are the new ones minus the changes.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.maintenance.arrangement import Arrangement
from odradek.sql.engines.maintenance.keys import KeyOf, Positions, by_key, key_function, negated
from odradek.sql.engines.maintenance.saved_state import ArrangementState, NodeState, StateMismatch
from odradek.sql.engines.maintenance.work import NodeProblems, Work
from odradek.sql.engines.views.encoding import Change, consolidator
from odradek.sql.engines.views.operators.accumulators import Partial
from odradek.sql.engines.views.plan import AggregateStep, Step, TopStep
from odradek.sql.engines.views.relations import Call, Variable
from odradek.sql.engines.views.state import Section
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import Row

# A lookup wastes nothing while it reads at most this many rows for each row that it returns.
_ROWS_READ_PER_ROW: Final = 8


class Estimate(NamedTuple):
    """The rows that a lookup of one key reads, and those that it returns. It reads infinitely many if it needs an arrangement."""

    read: float
    returned: float


NEEDS_ARRANGEMENT: Final = Estimate(math.inf, 10)


class Bulk(Protocol):
    """Computes all rows of a node, in DuckDB where it can. All weights are positive. None means that only `rows` is available."""

    def rows(self, node: Node) -> Iterator[list[Change]]: ...

    def rows_where(self, node: Node, condition: Expression) -> Iterator[list[Change]]:
        """Yield at least the rows that satisfy a condition."""

    def ranked_values(self, node: Node, step: AggregateStep, call: Call, limit: int | None) -> Iterator[list[tuple[Change, int]]] | None:
        """Yield each group's distinct inputs of a call, as rows whose other columns are NULL.

        With a limit, each has its DENSE_RANK in the order of the call, and those with a greater rank are omitted.
        """

    def grouped_rows(self, node: Node, step: Step) -> Iterator[list[Change]] | None:
        """Yield the input of a step group by group. Rows that cannot affect the result of a small group may be missing."""

    def first_rows(self, node: Node, step: TopStep, count: int) -> Iterator[list[Change]] | None:
        """Yield the first `count` rows in the order of a step."""

    def partial_states(self, node: Node, step: AggregateStep, *, skips_values: bool = False) -> Iterator[list[Partial]] | None:
        """Yield each group of an aggregate once, with its state. `skips_values` omits the calls that store values."""


@dataclass
class _Access:
    """How a node finds its rows by some columns. It searches by the `usable` ones, and filters by the others."""

    usable: Positions
    key_of: KeyOf
    usable_part: KeyOf
    estimate: Estimate
    needs_arrangement: bool
    wasted_rows: int = 0


class Node:
    def __init__(self, work: Work, bulk: Bulk, columns: Sequence[Variable], inputs: Sequence[Node], step_id: str) -> None:
        self.work = work
        self.bulk = bulk
        self.columns = columns
        self.inputs = inputs
        self.step_id = step_id
        self._number = work.node_count
        work.node_count += 1
        # The most nodes through which a lookup or a scan passes.
        self.height: int = 1 + max((source.height for source in inputs), default=0)
        self.problems = NodeProblems(work.log, step_id)
        # Whether `problems` covers all rows. The first complete scan counts them.
        self.is_counted = False
        # False if the rows have values that are not of their columns' types, and so cannot be sent to DuckDB.
        self.fits_columns = True
        # The net changes that have led to the current version.
        self.changes: list[Change] = []
        self.consolidate = consolidator([column.type for column in columns])
        self._accesses: dict[Positions, _Access] = {}
        self._arrangements: dict[Positions, Arrangement] = {}
        # The lookups that an earlier process has found to need their arrangements.
        self._arranged_lookups: set[Positions] = set()
        self._changes_by: dict[Positions, dict[Row, list[Change]]] = {}

    def walk(self) -> Iterator[Node]:
        """Yield the nodes of this subtree, each after its inputs."""
        for child in self.inputs:
            yield from child.walk()
        yield self

    def section(self, purpose: str) -> Section:
        return self.work.scratch.section(f"{self._number} {purpose}")

    def start(self) -> None:
        """Load the state, unless it is about to be restored."""
        if self.work.saved_dimensions is None:
            self.load()

    # Restarts

    def save(self) -> NodeState:
        """Return what the node has besides its sections. A subclass adds its own fields."""
        arrangements = [
            ArrangementState(by, arrangement.row_count, self._needs_arrangement(by)) for by, arrangement in self._arrangements.items()
        ]
        counts = dict(self.problems.counts)
        return NodeState(signature=self._signature(), problem_counts=counts, is_counted=self.is_counted, arrangements=arrangements)

    def restore(self, state: NodeState) -> None:
        """This takes the place of `load`. Raises StateMismatch."""
        if state.signature != self._signature():
            raise StateMismatch(f"it has {state.signature} in place of {self._signature()}")
        self.problems.counts.update(state.problem_counts)
        self.is_counted = state.is_counted
        for saved in state.arrangements:
            self._arrangements[saved.by] = self._new_arrangement(saved.by)
            self._arrangements[saved.by].row_count = saved.row_count
            if saved.serves_lookups:
                self._arranged_lookups.add(saved.by)

    def _needs_arrangement(self, by: Positions) -> bool:
        return self._accesses[by].needs_arrangement if by in self._accesses else by in self._arranged_lookups

    def _signature(self) -> str:
        columns = ", ".join(f"{column.name} {column.type}" for column in self.columns)
        return f"{type(self).__name__} {self._number} of {self.step_id} ({columns})"

    # What subclasses define

    def load(self) -> None:
        """Build the state. The inputs are already loaded."""

    def input_rows(self) -> int:
        """The rows of tables and of state that a scan reads."""
        return sum(source.input_rows() for source in self.inputs)

    def is_due(self, now_ms: int) -> bool:
        return False

    def describe(self) -> str:
        raise NotImplementedError

    def _advance(self) -> list[Change]:
        raise NotImplementedError

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        """`sign` is that for `problems`."""
        raise NotImplementedError

    def _usable(self, by: Positions) -> Positions:
        """Return those of the columns by which `_find` can search."""
        raise NotImplementedError

    def _estimate(self, by: Positions) -> Estimate:
        raise NotImplementedError

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        """Return exactly the rows with these keys, with positive weights. No problem may be counted."""
        raise NotImplementedError

    # Changes

    def advance(self) -> None:
        if changes := self._advance():
            self.changes = self.consolidate(changes)
            for arrangement in self._arrangements.values():
                arrangement.add(self.changes)

    def forget_changes(self) -> None:
        self.changes = []
        self._changes_by.clear()

    def changes_by(self, by: Positions) -> dict[Row, list[Change]]:
        if by not in self._changes_by:
            self._changes_by[by] = by_key(self.changes, self.key_function(by))
        return self._changes_by[by]

    # Scans

    def scan(self) -> Iterator[list[Change]]:
        """Compute all rows in Python. The inputs may still come from DuckDB."""
        if not self.is_counted:
            self.problems.counts.clear()
        for batch in self._scan(int(not self.is_counted)):
            self.work.spend(len(batch))
            if batch:
                yield batch
        self.is_counted = True

    def count_problems(self) -> None:
        """Count the problems of a subtree that no scan has read, because only lookups needed it."""
        if not all(node.is_counted for node in self.walk()):
            for _ in self.bulk.rows(self):
                pass

    # Lookups

    def key_function(self, by: Positions) -> KeyOf:
        return self._access(by).key_of

    def estimate(self, by: Positions) -> Estimate:
        return self._access(by).estimate

    def _access(self, by: Positions) -> _Access:
        if by not in self._accesses:
            usable = self._usable(by)
            estimate = self._estimate(usable)
            needs_arrangement = len(usable) < len(by) and estimate.read > self.work.limits.group_rows_max
            if needs_arrangement:
                estimate = NEEDS_ARRANGEMENT
            elif by and not usable:
                estimate = Estimate(estimate.read, min(estimate.returned, 1))
            needs_arrangement |= by in self._arranged_lookups
            usable_part = picker([by.index(position) for position in usable])
            self._accesses[by] = _Access(usable, key_function(self.columns, by), usable_part, estimate, needs_arrangement)
        return self._accesses[by]

    def lookup(self, by: Positions, keys: Set[Row]) -> list[Change]:
        """Return the current rows whose columns `by` have one of these keys. NULL matches NULL. Raises OverBudget."""
        if not keys:
            return []
        work, access = self.work, self._access(by)
        received_by_caller, work.rows_received = work.rows_received, 0
        if access.needs_arrangement:
            rows = self.arrangement(by).find(keys, work.rows_left)
            work.spend(len(rows) + len(keys))
        else:
            rows = self._search(access, by, keys)
        work.rows_received = received_by_caller + len(rows)
        return rows

    def _search(self, access: _Access, by: Positions, keys: Set[Row]) -> list[Change]:
        work = self.work
        if access.usable == by:
            rows = found = self._find(by, keys)
        else:
            found = self._find(access.usable, set(map(access.usable_part, keys)))
            rows = [change for change in found if access.key_of(change[0]) in keys]
        work.spend(len(found) + len(keys))
        wasted_rows = max(work.rows_received, len(found)) - _ROWS_READ_PER_ROW * len(rows) - work.limits.hot_rows_min * len(keys)
        if wasted_rows > 0:
            # An arrangement pays off once the lookups have wasted as much as building it costs.
            access.wasted_rows += wasted_rows
            access.needs_arrangement = access.wasted_rows > self.input_rows() // _ROWS_READ_PER_ROW
        return rows

    def lookup_former(self, by: Positions, keys: Set[Row]) -> list[Change]:
        """Like `lookup`, for the version before the changes."""
        return self.former(self.lookup(by, keys), by, keys)

    def former(self, rows: list[Change], by: Positions, keys: Set[Row]) -> list[Change]:
        """Take the changes back from the result of a lookup."""
        if not self.changes:
            return rows
        changed = self.changes_by(by)
        undone = [change for key in keys if key in changed for change in changed[key]]
        return self.consolidate(rows + negated(undone)) if undone else rows

    def arrangement(self, by: Positions) -> Arrangement:
        """Store the rows by these columns from now on. That happens once, so it does not count against the budget of a change."""
        if by not in self._arrangements:
            arrangement = self._new_arrangement(by)
            with self.work.budget():
                for batch in self.bulk.rows(self):
                    arrangement.add(batch)
            self._arrangements[by] = arrangement
        return self._arrangements[by]

    def _new_arrangement(self, by: Positions) -> Arrangement:
        return Arrangement(self.section(f"by {by}"), self.columns, by)

    def arranged_by(self) -> list[str]:
        return [self.names(by) for by in list(self._arrangements)]

    def names(self, by: Positions) -> str:
        return ", ".join(self.columns[index].name for index in by)
