"""Gives ids to the tables and columns of a database that has only names, by following the DDL in its log. It does no I/O.

A table or a column that no statement has renamed or dropped has an id that derives from its name, so only the others are stored. Every id
of a table starts with the *epoch*. A new epoch makes readers find all tables and columns by their names again, so it follows every loss of
this state. Names are in lower case.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from odradek.changes.catalog import TableIdentity

# A restart repeats the statements since the last stored offset, which are far fewer.
APPLIED_MAX: Final = 500
_ID_BYTES: Final = 6


class ColumnChanges(NamedTuple):
    """The clauses of one statement, which take effect simultaneously."""

    table: str
    renamed: tuple[tuple[str, str], ...]
    dropped: tuple[str, ...]


class TableChange(NamedTuple):
    """The table was dropped if it has no new name."""

    table: str
    new_name: str | None


NameChange: TypeAlias = ColumnChanges | TableChange


class _Table(msgspec.Struct, frozen=True, array_like=True):
    id: str
    columns: dict[str, str] = {}


class Renames(msgspec.Struct, frozen=True):
    """Without an epoch, it knows nothing. `applied` has the ids of the last statements, and `count` numbers the new ids."""

    epoch: str = ""
    tables: dict[str, _Table] = {}
    applied: tuple[str, ...] = ()
    count: int = 0

    def identity(self, table: str, columns: Iterable[str]) -> TableIdentity | None:
        if not self.epoch:
            return None
        known = self._table(table.lower())
        return TableIdentity(f"{self.epoch}:{known.id}", {name: _column_id(known, name.lower()) for name in columns})

    def after(self, statement_id: str, changes: Sequence[NameChange]) -> Renames:
        if not (self.epoch and changes) or statement_id in self.applied:
            return self
        renames = self
        for change in changes:
            renames = renames._with_columns(change) if isinstance(change, ColumnChanges) else renames._with_table(change)
        return self if renames is self else replace(renames, applied=(*self.applied, statement_id)[-APPLIED_MAX:])

    def _table(self, name: str) -> _Table:
        return self.tables.get(name) or _Table(_digest(name))

    def _with_columns(self, change: ColumnChanges) -> Renames:
        table, count = self._table(change.table), self.count + 1
        freed: Collection[str] = [*change.dropped, *(old for old, _ in change.renamed)]
        columns = table.columns | {name: _digest(f"{name} {count}") for name in freed}
        columns |= {new: _column_id(table, old) for old, new in change.renamed}
        return replace(self, tables=self.tables | {change.table: _Table(table.id, columns)}, count=count)

    def _with_table(self, change: TableChange) -> Renames:
        if change.new_name is None and change.table not in self.tables:
            # A later table of that name is found by its names anyway.
            return self
        count = self.count + 1
        tables = self.tables | {change.table: _Table(_digest(f"{change.table} {count}"))}
        if change.new_name is not None:
            tables[change.new_name] = self._table(change.table)
        return replace(self, tables=tables, count=count)


def _column_id(table: _Table, name: str) -> str:
    return table.columns.get(name) or _digest(name)


def _digest(text: str) -> str:
    """An id must not show the former name of a column, which may have been excluded."""
    return blake2b(text.encode(), digest_size=_ID_BYTES).hexdigest()
