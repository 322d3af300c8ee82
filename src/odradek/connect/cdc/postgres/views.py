"""Decides which views of a database a source publishes, and which of them have a definition. It does no I/O.

A definition names columns and relations, and can have constants that they are compared with. It is therefore published only if everything
that the view reads is, directly and through other views.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, final

from msgspec.structs import replace

from odradek.changes.catalog import CatalogView
from odradek.changes.structure import Structure
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.shown_columns import ShownColumns
from odradek.connect.data.database_table import Table

_READS_OTHERS: Final = "it reads a relation that the source does not follow"
_READS_HIDDEN: Final = "it uses a column that the source excludes or masks"
_MATERIALIZED: Final = "it is a materialized view, whose rows are not in the database's log"
# PostgreSQL can print an alias for each column of a table, also for those that the view does not use.
_COLUMN_ALIASES: Final = re.compile(r'[\w"] [\w"]+\(([^()]*)\)')


@final
class ViewGraph:
    """The arguments have the rows of `structure_queries`, by the OID of their view. `shown` has the captured tables."""

    def __init__(
        self,
        views: Sequence[Any],
        inputs: Mapping[int, Sequence[Any]],
        routines: Mapping[int, Sequence[Any]],
        shown: Mapping[int, ShownColumns],
        selection: Selection,
    ) -> None:
        self._views = {view.id: view for view in views}
        self._inputs, self._routines, self._shown, self._selection = inputs, routines, shown, selection
        self._readers: dict[int, set[int]] = defaultdict(set)
        for view_id, rows in inputs.items():
            for row in rows:
                self._readers[row.input_id].add(view_id)
        # The captured tables that each view reads.
        self._tables: dict[int, set[str]] = defaultdict(set)
        for table_id in self._readers.keys() & shown.keys():
            for view_id in self.using([table_id]):
                self._tables[view_id].add(str(shown[table_id].table))
        self._selected = set(filter(self._is_selected, self._views))
        self._reading_others = self.using(self._readers.keys() - shown.keys() - self._selected)
        self._reading_hidden = self.using(filter(self._uses_hidden_column, self._views))

    def using(self, relation_ids: Iterable[int]) -> set[int]:
        """The views among these relations, and those that read one of them at any depth."""
        found = set(relation_ids)
        pending = list(found)
        while pending:
            readers = self._readers.get(pending.pop(), set()) - found
            found |= readers
            pending += readers
        return found & self._views.keys()

    def _is_selected(self, view_id: int) -> bool:
        """A list of tables need not name the views over them."""
        view = Table(view_id, self._views[view_id].schema_name, self._views[view_id].name)
        if self._selection.target([view]) is not None:
            return True
        return bool(self._tables[view_id]) and self._selection.has_schema(view.schema) and not self._selection.excludes_table(view)

    def _uses_hidden_column(self, view_id: int) -> bool:
        for row in self._inputs.get(view_id, ()):
            table = self._shown.get(row.input_id)
            if table is None or table.is_complete:
                continue
            if self._views[view_id].has_whole_row or (row.column_name is not None and not table.may_use([row.column_name])):
                return True
        return False

    @property
    def printable(self) -> set[int]:
        """The views whose columns and definitions are needed."""
        return self._selected - self._reading_others - self._reading_hidden

    def described(self, structures: Mapping[int, Structure], definitions: Mapping[int, Sequence[Any]]) -> dict[int, CatalogView]:
        """By OID."""
        described = {}
        for view_id in self._selected:
            row, printed = self._views[view_id], next(iter(definitions.get(view_id, ())), None)
            tables = tuple(sorted(self._tables[view_id]))
            view = CatalogView(row.schema_name, row.name, tables, view_id in self._reading_others, row.is_materialized)
            if view.reads_others:
                view = replace(view, problem=_READS_OTHERS)
            elif printed is None or not printed.definition or view_id not in structures or self._names_hidden(view_id, printed.definition):
                view = replace(view, problem=_READS_HIDDEN)
            else:
                view = replace(view, definition=printed.definition, pretty_definition=printed.pretty_definition)
                view = replace(view, structure=structures[view_id], problem=self._problem(view_id))
            described[view_id] = view
        return described

    def _names_hidden(self, view_id: int, definition: str) -> bool:
        aliases = {name.strip(' "') for names in _COLUMN_ALIASES.findall(definition) for name in names.split(",")}
        tables = (self._shown[row.input_id] for row in self._inputs.get(view_id, ()) if row.input_id in self._shown)
        return any(not aliases.isdisjoint(table.withheld) for table in tables)

    def _problem(self, view_id: int) -> str:
        """A function of the SQL server could have the name of the user's, but another result."""
        if self._views[view_id].is_materialized:
            return _MATERIALIZED
        routines = self._routines.get(view_id)
        return f"it uses {routines[0].name}, which is defined only in the database" if routines else ""
