"""Decides which columns of a table may appear in the description of its structure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from odradek.connect.cdc.common.selection import Selection
from odradek.connect.data.database_table import Table


class ShownColumns(NamedTuple):
    """`listed` has the columns of the events. No index, constraint, default or view may use a `withheld` one, which can be masked."""

    table: Table
    listed: frozenset[str]
    withheld: frozenset[str]
    # Those that the source publishes as text, whatever their type.
    as_text: frozenset[str]

    @classmethod
    def of(
        cls, table: Table, lineage: Sequence[Table], columns: Collection[str], selection: Selection, *, is_exposed: bool
    ) -> ShownColumns:
        """With `is_exposed`, a migration may have given any column the values of an excluded one."""
        listed = frozenset(() if is_exposed else (name for name in columns if selection.has_column(lineage, name)))
        masked = {name for name in listed if selection.mask(lineage, name)}
        as_text = frozenset(name for name in listed if selection.is_text(lineage, name))
        return cls(table, listed, frozenset(columns) - listed | masked, as_text)

    @property
    def is_complete(self) -> bool:
        return not self.withheld

    def may_use(self, columns: Iterable[str]) -> bool:
        """A column that is newer than this decision may not be used either."""
        return all(name in self.listed and name not in self.withheld for name in columns)
