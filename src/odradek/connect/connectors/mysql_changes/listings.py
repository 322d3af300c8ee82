"""Reads information_schema without losing a table that is being altered. Its functions block.

An ALTER TABLE that copies the rows ends with two renames, and MariaDB omits the table between them. The table would then seem dropped, or
seem to have no columns or keys. SHOW CREATE TABLE waits for those renames, but for no other lock.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final, final

from odradek.connect.connectors.cdc.selection import Table

# Each read can meet the renames of a further statement.
READS_MAX: Final = 6
# The errors for a missing database and table.
_UNKNOWN: Final = frozenset({1049, 1146})
# A denied database or table, and an invalid view.
_UNDESCRIBED: Final = frozenset({1044, 1142, 1143, 1356})


@final
class Listings:
    """It remembers the tables in each query's last result, and repeats the query while one of them exists but is omitted."""

    def __init__(self) -> None:
        self._listed: dict[str, set[Table]] = {}

    def rows(self, connection: Any, sql: str, parameters: Sequence[Any] | None = None, expected: Collection[Table] = ()) -> list[Any]:
        """Each row must start with a schema and a table name. `expected` has further tables that should have rows."""
        awaited = {*self._listed.get(sql, ()), *expected}
        for _ in range(READS_MAX):
            rows = query_rows(connection, sql, parameters)
            listed = {Table(0, row[0], row[1]) for row in rows}
            existing = {table for table in awaited - listed if _may_exist(connection, table)}
            if not existing:
                break
            awaited = existing | listed
        self._listed[sql] = listed
        return rows


def rows_of_table(connection: Any, sql: str, table: Table) -> list[Any]:
    """For a query whose parameters are the table's schema and name, and which should have rows."""
    for _ in range(READS_MAX):
        rows = query_rows(connection, sql, (table.schema, table.name))
        if rows or not _may_exist(connection, table):
            break
    return rows


def quoted(name: str) -> str:
    """An identifier for a statement with parameters."""
    return "`" + name.replace("`", "``").replace("%", "%%") + "`"


def _may_exist(connection: Any, table: Table) -> bool:
    try:
        query_rows(connection, f"SHOW CREATE TABLE {quoted(table.schema)}.{quoted(table.name)}", ())
    except connection.DatabaseError as error:
        if error.args[0] not in _UNKNOWN | _UNDESCRIBED:
            raise
        return error.args[0] not in _UNKNOWN
    return True


def query_rows(connection: Any, sql: str, parameters: Sequence[Any] | None = None) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)
        return list(cursor.fetchall())
