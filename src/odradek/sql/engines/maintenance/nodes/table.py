"""One use of a table or of another view, with only the columns that this use needs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from typing import Final, final

from odradek.sql.engines.maintenance.columns import changes_of
from odradek.sql.engines.maintenance.contract import Relation
from odradek.sql.engines.maintenance.keys import Positions, scale_normalizer
from odradek.sql.engines.maintenance.nodes.base import Bulk, Estimate, Node
from odradek.sql.engines.maintenance.work import OverBudget, Work
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.types.sql_types import Row

# Finding the changes of the used columns costs less than applying them, so it may exceed the budget by this factor.
_CHANGES_PER_BUDGETED_ROW: Final = 2


@final
class Table(Node):
    def __init__(self, work: Work, bulk: Bulk, read: ReadStep, columns: Sequence[Variable], step_id: str) -> None:
        super().__init__(work, bulk, columns, [], step_id)
        self.is_counted = True
        self.name = read.source.name
        self.column_names = tuple(column.name for column in columns)
        self._key = read.source.key or ()
        self._looked_up_by: dict[Positions, None] = {}

    @property
    def relation(self) -> Relation:
        return self.work.relations[self.name]

    def describe(self) -> str:
        lookups = "; ".join(self.names(by) or "a scan" for by in list(self._looked_up_by))
        text = f"[ TABLE ] {self.name}, columns: {', '.join(self.column_names) or 'none'} | stores: nothing"
        return f"{text} | looked up by: {lookups}" if lookups else text

    def input_rows(self) -> int:
        return self.relation.row_count

    def advance(self) -> None:
        change = self.work.changes.get(self.name)
        if change is None or not change.changed_count:
            return
        if change.changed_count > _CHANGES_PER_BUDGETED_ROW * self.work.rows_left:
            raise OverBudget
        self.changes = change.changes(self.column_names)
        self.work.spend(len(self.changes))
        for arrangement in self._arrangements.values():
            arrangement.add(self.changes)

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        types = [column.type for column in self.columns]
        for batch in self.relation.batches(self.column_names):
            yield from changes_of(batch, types, self.work.limits.batch_rows)

    def _named(self, by: Positions) -> tuple[str, ...]:
        return tuple(self.column_names[index] for index in by)

    def _usable(self, by: Positions) -> Positions:
        """Prefer the primary key, and then one selective column, so that views share few indexes."""
        scalars = tuple(sorted(index for index in by if not is_container(self.columns[index].type)))
        if self._key and set(self._key) <= set(self._named(scalars)):
            return tuple(self.column_names.index(name) for name in self._key)
        if len(scalars) < 2 or self.relation.is_indexed(self._named(scalars)):
            return scalars
        selective = [(index,) for index in scalars if self._estimate((index,)).read <= self.work.limits.group_rows_max]
        indexed = [column for column in selective if self.relation.is_indexed(self._named(column))]
        return min(indexed or selective, key=self._estimate, default=scalars)

    def _estimate(self, by: Positions) -> Estimate:
        rows = max(self.relation.rows_per_key(self._named(by)) if by else self.relation.row_count, 1)
        return Estimate(rows, rows)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        self._looked_up_by[by] = None
        if by:
            normalized_keys = list(map(scale_normalizer(self.columns, by), keys))
            return [(row, 1) for row in self.relation.find(self._named(by), normalized_keys, self.column_names, self.work.rows_left)]
        if self.relation.row_count > self.work.rows_left:
            raise OverBudget
        return [change for batch in self._scan(0) for change in batch]
