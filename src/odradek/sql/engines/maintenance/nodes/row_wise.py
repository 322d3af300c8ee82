"""The nodes that treat each row alone: filters and projections, table functions, UNION ALL, and stored rows."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from functools import cached_property
from typing import Final, final

from odradek.sql.engines.maintenance.arrangement import Arrangement
from odradek.sql.engines.maintenance.keys import Positions
from odradek.sql.engines.maintenance.nodes.base import Bulk, Estimate, Node
from odradek.sql.engines.maintenance.saved_state import NodeState
from odradek.sql.engines.maintenance.work import Work
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.plan import ExplodeStep, Stage
from odradek.sql.engines.views.relations import Variable
from odradek.sql.engines.views.stages import compile_stages, scope_of, slots_of
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import Row

# The share of the rows that a filter is assumed to keep.
FILTER_SHARE: Final = 0.4
_VALUES_PER_ROW: Final = 4


def origins(given: Sequence[Variable], stages: Sequence[Stage]) -> dict[Variable, int]:
    """Return the position of each variable that is a given column, or another name for one."""
    slots = slots_of(given)
    for _, expression, target in stages:
        if target is not None and isinstance(expression, Variable) and expression in slots:
            slots[target] = slots[expression]
        elif target is not None:
            slots.pop(target, None)
    return slots


def is_alias(stage: Stage) -> bool:
    return stage.kind == "compute" and isinstance(stage.expression, Variable)


class RowWise(Node):
    """`copied` maps each position that repeats a column of the input to that column's position."""

    def __init__(self, source: Node, columns: Sequence[Variable], copied: Mapping[int, int], share: float, step_id: str) -> None:
        super().__init__(source.work, source.bulk, columns, [source], step_id)
        self.source = source
        self.copied = copied
        self._share = share

    def _apply(self, changes: list[Change]) -> list[Change]:
        raise NotImplementedError

    def _applied(self, changes: list[Change], sign: int) -> list[Change]:
        if not changes:
            return []
        self.problems.sign = sign
        return self._apply(changes)

    def _advance(self) -> list[Change]:
        return self._applied(self.source.changes, 1)

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        for batch in self.bulk.rows(self.source):
            yield self._applied(batch, sign)

    def _usable(self, by: Positions) -> Positions:
        by_origin = {self.copied[position]: position for position in by if position in self.copied}
        return tuple(by_origin.values())

    def _in_source(self, by: Positions) -> Positions:
        return tuple([self.copied[position] for position in by])

    def _estimate(self, by: Positions) -> Estimate:
        read, returned = self.source.estimate(self._in_source(by))
        return Estimate(read, returned * self._share)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        return self._applied(self.source.lookup(self._in_source(by), keys), 0)


@final
class Stages(RowWise):
    def __init__(
        self, source: Node, stages: Sequence[Stage], columns: Sequence[Variable], sorted_text: Sequence[Variable], step_id: str
    ) -> None:
        slots = origins(source.columns, stages)
        copied = {position: slots[column] for position, column in enumerate(columns) if column in slots}
        super().__init__(source, columns, copied, FILTER_SHARE ** sum(stage.kind == "filter" for stage in stages), step_id)
        self.stages = stages
        self.sorted_text = sorted_text
        self.only_renames = all(map(is_alias, stages))
        self.is_counted = self.only_renames

    def describe(self) -> str:
        conditions = [format_expression(stage.expression) for stage in self.stages if stage.kind == "filter"]
        return f"[ FILTER ] {' AND '.join(conditions)}" if conditions else ""

    @cached_property
    def _compiled(self) -> Callable[[list[Change]], list[Change]]:
        work = self.work
        return compile_stages(self.source.columns, self.stages, self.columns, self.sorted_text, work.functions, self.problems, work.pacer)

    def _apply(self, changes: list[Change]) -> list[Change]:
        result = self._compiled(changes)
        if self.stages and any(stage.kind == "repeat" for stage in self.stages):
            return [change for change in result if change[1]]
        return result


@final
class Explode(RowWise):
    def __init__(self, source: Node, step: ExplodeStep) -> None:
        super().__init__(source, step.columns, {index: index for index in range(len(source.columns))}, _VALUES_PER_ROW, step.id)
        self._step = step
        scope = scope_of(slots_of(source.columns), self.work.functions)
        self._values = compile_table_functions(step.calls, scope, self.problems.on_error).rows

    def describe(self) -> str:
        return f"[ {self._step.kind} ] {self._step.describe()} | stores: nothing"

    def _apply(self, changes: list[Change]) -> list[Change]:
        return [change for batch in self._batches(changes, self.problems.sign) for change in batch]

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        for batch in self.bulk.rows(self.source):
            yield from self._batches(batch, sign)

    def _batches(self, changes: list[Change], sign: int) -> Iterator[list[Change]]:
        batch: list[Change] = []
        for row, weight in changes:
            self.problems.sign, self.problems.weight = sign, weight
            exploded = [(row + values, weight) for values in self._values(row)]
            self.work.spend(len(exploded))
            batch += exploded
            if len(batch) >= self.work.limits.batch_rows:
                yield batch
                batch = []
        yield batch


@final
class Union(Node):
    def __init__(self, parts: Sequence[Node], step_id: str) -> None:
        super().__init__(parts[0].work, parts[0].bulk, parts[0].columns, parts, step_id)
        self.is_counted = True

    def describe(self) -> str:
        return "[ UNION ] | stores: nothing"

    def _advance(self) -> list[Change]:
        return [change for part in self.inputs for change in part.changes]

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        for part in self.inputs:
            yield from self.bulk.rows(part)

    def _usable(self, by: Positions) -> Positions:
        return by

    def _estimate(self, by: Positions) -> Estimate:
        estimates = [part.estimate(by) for part in self.inputs]
        return Estimate(sum(estimate.read for estimate in estimates), sum(estimate.returned for estimate in estimates))

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        return [change for part in self.inputs for change in part.lookup(by, keys)]


@final
class StoredRows(Node):
    """Keeps the rows of its input, so that no lookup or scan reaches that."""

    def __init__(self, work: Work, bulk: Bulk, source: Node | None, step_id: str) -> None:
        """Without a source, there is one row without columns."""
        super().__init__(work, bulk, source.columns if source else [], [source] if source else [], step_id)
        self.is_counted = True
        self.height = 0
        self._rows = Arrangement(self.section("rows"), self.columns, ())

    def describe(self) -> str:
        return "[ ROWS ] | stores: the rows of its input" if self.inputs else "[ VALUES ] one row | stores: nothing"

    def input_rows(self) -> int:
        return self._rows.row_count

    def load(self) -> None:
        for batch in self.bulk.rows(self.inputs[0]) if self.inputs else [[((), 1)]]:
            self._rows.add(batch)

    def save(self) -> NodeState:
        state = super().save()
        state.stored_count = self._rows.row_count
        return state

    def restore(self, state: NodeState) -> None:
        super().restore(state)
        self._rows.row_count = state.stored_count or 0

    def _advance(self) -> list[Change]:
        changes = [change for source in self.inputs for change in source.changes]
        if changes:
            self._rows.add(changes)
        return changes

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        return self._rows.batches(self.work.limits.batch_rows)

    def _usable(self, by: Positions) -> Positions:
        return ()

    def _estimate(self, by: Positions) -> Estimate:
        return Estimate(self._rows.row_count, self._rows.row_count)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        return self._rows.find(keys, self.work.rows_left)
