"""Reports what the routine forms of ALTER TABLE have changed, for a source with `table.catalog`. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import final

from odradek.connect.cdc.common.capture import LogPosition, Shape
from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.common.log_news import LogNews
from odradek.connect.cdc.mysql.column_clauses import ColumnClause, column_clause
from odradek.connect.cdc.mysql.partition_bounds import PartitionBounds
from odradek.connect.cdc.mysql.statements import altering_clauses, unquoted
from odradek.connect.data.database_table import Table


@final
class Migrations:
    """The watch compares a column's types between two checks. That is enough if all statements in between declare the later type."""

    def __init__(self, news: LogNews) -> None:
        self._news = news
        self.bounds = PartitionBounds()
        # By the lower-case names of table and column. It is empty from a statement until the next check.
        self._current: dict[tuple[str, str], Declaration] = {}
        self._unchecked: list[tuple[Table, ColumnClause]] = []
        # The columns that were added in a form that the catalog did not confirm.
        self._unconfirmed: set[tuple[str, str]] = set()

    def on_statement(self, table: Table, sql: str, position: LogPosition) -> bool:
        """Call it for all DDL on a captured table. Returns whether the statement's whole effect on rows is reported."""
        clauses = altering_clauses(sql)
        match clauses:
            case [["drop" | "truncate", "partition", *first], *others]:
                self._on_emptied(table, [unquoted(clause[-1]) for clause in (first, *others)], position)
                return True
            case [["add" | "reorganize", "partition", *_], *_]:
                self.bounds.forget({unquoted(token) for clause in clauses for token in clause})
                return False
        if clauses and all(map(_adds_check, clauses)):
            return True
        self.bounds.forget()
        self._current = {}
        clauses = [clause for clause in clauses if clause[:2] not in (["add", "index"], ["add", "key"])]
        columns = [column for column in map(column_clause, clauses) if column is not None]
        self._unchecked += [(table, column) for column in columns]
        if not columns or len(columns) < len(clauses) or not all(column.is_plain for column in columns):
            return False
        self._news.note_constants(table, {column.name: column.value for column in columns if column.is_added})
        return True

    def _on_emptied(self, table: Table, partitions: Sequence[str], position: LogPosition) -> None:
        for name in partitions:
            self._news.note_changed_rows(table, self.bounds.rows(table, name, position), "partitions were dropped or truncated")
        self.bounds.forget(partitions)

    def on_shapes(self, shapes: Iterable[Shape]) -> None:
        self._current = {
            (str(shape.table).lower(), name.lower()): declared for shape in shapes for name, declared in shape.declarations.items()
        }

    def note_retyped(self) -> None:
        """It follows the check of a poll's statements."""
        unchecked, self._unchecked = self._unchecked, []
        for table, column in unchecked:
            key = str(table).lower(), column.name
            if self._current and key not in self._current:
                # It is excluded, or a later statement has dropped or renamed it.
                continue
            if key in self._current and key not in self._unconfirmed and column.declares(self._current[key]):
                continue
            if column.is_added and column.value is None:
                self._unconfirmed.add(key)
            else:
                self._unconfirmed.discard(key)
                self._news.note_reason(table, "a column was redefined more than once")


def _adds_check(clause: Sequence[str]) -> bool:
    """A check changes no row, although its condition can have words such as NOT NULL."""
    match clause:
        case ["add", "check", "(", *_] | ["add", "constraint", "check", "(", *_] | ["add", "constraint", _, "check", "(", *_]:
            return True
    return False
