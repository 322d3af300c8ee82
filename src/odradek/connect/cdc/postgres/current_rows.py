"""Reads single rows while streaming, for values that the WAL does not have. Every call blocks.

A row can be newer than the change that it completes. The changes in between follow, so the topic still ends with the current state.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final, final

from odradek.connect.cdc.common.capture import wait_briefly
from odradek.connect.cdc.common.envelope import UNCHANGED, UnconvertibleValue
from odradek.connect.cdc.postgres.envelope import TableRecords
from odradek.connect.cdc.postgres.generated import generated_values
from odradek.connect.cdc.postgres.pgoutput import Values
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.cdc.postgres.visibility import Visibility
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

KEYS_PER_QUERY_MAX: Final = 500
_MAY_SELECT: Final = "SELECT has_table_privilege(CAST(%s AS oid), 'SELECT')"


@final
class CurrentRows:
    """Applies the publication's filters, as a snapshot does."""

    def __init__(self, tables: Tables, replication: Replication, visibility: Visibility | None) -> None:
        """With `visibility`, a query waits until it sees the streamed transactions."""
        self._tables, self._replication, self._visibility = tables, replication, visibility
        self._captured: dict[int, CapturedTable] | None = None
        self._unreadable: set[int] = set()

    def forget_tables(self) -> None:
        """Call it when a table or its partitions may have changed."""
        self._captured = None
        self._unreadable.clear()

    def find(self, table: TableRecords, key_columns: Sequence[str], row: Values) -> Values | None:
        """The current row with the key of `row`; None if there is none, or if the table cannot be read."""
        key = {name: row[table.positions[name]] for name in key_columns}
        if not key or UNCHANGED in key.values():
            return None
        rows = self._select(table, key_columns, [tuple(key.values())])
        return rows[0] if len(rows) == 1 else None

    def find_all(self, table: TableRecords, rows: Sequence[Values]) -> list[Values | None]:
        """`find` for many rows of a table with a primary key."""
        positions = [table.positions[name] for name in table.key_columns]
        keys = [tuple(row[position] for position in positions) for row in rows]
        wanted = [key for key in dict.fromkeys(keys) if UNCHANGED not in key]
        found = {}
        for start in range(0, len(wanted), KEYS_PER_QUERY_MAX):
            for row in self._select(table, table.key_columns, wanted[start : start + KEYS_PER_QUERY_MAX]):
                found[tuple(row[position] for position in positions)] = row
        return [found.get(key) for key in keys]

    def _select(self, table: TableRecords, key_columns: Sequence[str], keys: Sequence[Values]) -> list[Values]:
        connection = self._replication.connection
        if self._captured is None:
            self._captured = {one.table.id: one for one in self._tables.captured(connection)}
        if table.table.id not in self._captured or table.table.id in self._unreadable:
            return []
        if self._visibility is not None and not wait_briefly(self._visibility.is_complete):
            raise ConnectionError("a streamed transaction is not visible yet; it may be waiting for a synchronous standby")
        try:
            rows: list[Values] = [*self._tables.rows_by_key(connection, self._captured[table.table.id], table.layout, key_columns, keys)]
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error):
                raise
            self._unreadable.add(table.table.id)
            log.warning(
                "cannot read the rows that complete a table's changes",
                extra={
                    "table": str(table.table),
                    "reason": reason_of(error),
                    "help": "unavailable.value.mode=reselect and DEFERRABLE keys need SELECT on the table",
                },
            )
            return []
        if self._tables.names_secret(connection, self._captured[table.table.id], table.field_names):
            self._unreadable.add(table.table.id)
            return []
        return rows

    def with_generated(self, table: TableRecords, row: Values) -> Values:
        """The row with the generated columns that the WAL lacks. Raises UnconvertibleValue."""
        if table.exposure:
            # The server's error could quote a secret.
            raise UnconvertibleValue(table.exposure)
        try:
            return (*row, *generated_values(self._replication.connection, table.layout.computed, table.positions, row))
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error):
                raise
            raise UnconvertibleValue(f"cannot compute a generated column of {table.table}: {reason_of(error)}.") from error

    def has_failed(self, table: TableRecords) -> bool:
        """Whether a query of this version of the table has failed, as after DDL."""
        return table.table.id in self._unreadable

    def may_read(self, table: TableRecords) -> bool:
        """Whether a value that was not found is gone, and not hidden from the connector's user."""
        try:
            self._tables.check_readable(self._replication.connection, table.table)
        except ConnectError:
            return False
        return not self.has_failed(table) or self._replication.run(_MAY_SELECT, table.table.id)[0][0] is not False

    def completed(self, table: TableRecords, row: Values) -> Values:
        """The row with the current values of its unchanged TOASTed columns, where they can be found."""
        if not table.lacks_values(row) or (current := self.find(table, table.key_columns, row)) is None:
            return row
        return tuple(new if old is UNCHANGED and new is not None else old for old, new in zip(row, current, strict=True))
