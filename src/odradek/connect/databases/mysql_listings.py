"""Reads information_schema without losing a table that is being altered. Its functions block.

An ALTER TABLE that copies the rows ends with two renames, and MariaDB omits the table between them. The table would then seem dropped, or
seem to have no columns or keys. SHOW CREATE TABLE waits for those renames, but for no other lock.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final, final

from odradek.connect.data.database_table import Table
from odradek.connect.databases.mysql_errors import DENIED, INVALID_VIEW, UNKNOWN

# Each read can meet the renames of a further statement.
READS_MAX: Final = 6
# The renames take a few milliseconds. Nothing shows them to a reader that does not know the table's name.
FIRST_READS_APART_S: Final = 0.1


@final
class Listings:
    """It remembers the tables in each query's last result, and repeats the query while one of them exists but is omitted."""

    def __init__(self, sleep: Callable[[float], object] = time.sleep) -> None:
        self._sleep = sleep
        self._listed: dict[str, set[Table]] = {}

    def rows(self, connection: Any, sql: str, parameters: Sequence[Any] | None = None, expected: Collection[Table] = ()) -> list[Any]:
        """Each row must start with a schema and a table name. `expected` has further tables that should have rows."""
        if sql not in self._listed and not expected:
            # A first result has no earlier one that would reveal an omission, so it gets one.
            self._listed[sql] = _tables_in(query_rows(connection, sql, parameters))
            self._sleep(FIRST_READS_APART_S)
        awaited = {*self._listed.get(sql, ()), *expected}
        for _ in range(READS_MAX):
            rows = query_rows(connection, sql, parameters)
            listed = _tables_in(rows)
            existing = {table for table in awaited - listed if _may_exist(connection, table)}
            if not existing:
                break
            awaited = existing | listed
        self._listed[sql] = listed
        return rows


def _tables_in(rows: Sequence[Any]) -> set[Table]:
    return {Table(0, row[0], row[1]) for row in rows}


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
        if error.args[0] not in {*UNKNOWN, *DENIED, INVALID_VIEW}:
            raise
        return error.args[0] not in UNKNOWN
    return True


def query_rows(connection: Any, sql: str, parameters: Sequence[Any] | None = None) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)
        return list(cursor.fetchall())
