"""Writes many rows to MySQL or MariaDB in each statement, for the JDBC sinks and for the copies of `CREATE SINK`. Every call blocks.

Values are SQL literals. A statement that fails changes nothing, so a bisection finds the rows that the database rejects.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, final

from odradek.connect.connectors.batching import rejected_items, request_ranges

STATEMENT_CHARACTERS: Final = 1 << 20
NULL: Final = "NULL"
_DELETED_KEYS_MAX: Final = 1_000

# Runs a statement. It can return why the database has rejected a value, instead of raising an error.
Execute: TypeAlias = Callable[[str], str | None]


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


@final
class MySqlWriter:
    def __init__(self, execute: Execute, *name: str) -> None:
        """`name` is that of the table, after any database."""
        self._execute, self._table = execute, ".".join(map(quoted, name))

    def insert(self, columns: Sequence[str], rows: Sequence[Sequence[str]], updated: Sequence[str]) -> list[tuple[int, str]]:
        """A row that has the unique key of an existing one changes its `updated` columns. Without any, it is a duplicate.

        Return the positions of the rejected rows, with their problems.
        """
        start = f"INSERT INTO {self._table} ({', '.join(map(quoted, columns))}) VALUES ("
        changes = ", ".join(f"{name} = VALUES({name})" for name in map(quoted, updated))
        end = f") ON DUPLICATE KEY UPDATE {changes}" if updated else ")"
        return self._write(start, "),(", list(map(",".join, rows)), end, len(rows))

    def delete(self, key: Sequence[str], keys: Sequence[Sequence[str]]) -> None:
        """NULL matches NULL. A key that the database rejects is skipped, because no row can have it."""
        names = list(map(quoted, key))
        listed, conditions = [], []
        for literals in keys:
            if len(names) == 1 and literals[0] != NULL:
                listed.append(literals[0])
            else:
                conditions.append(" AND ".join(map("{} <=> {}".format, names, literals)))
        start = f"DELETE FROM {self._table} WHERE "
        self._write(f"{start}{names[0]} IN (", ",", listed, ")", _DELETED_KEYS_MAX)
        self._write(start, " OR ", conditions, "", _DELETED_KEYS_MAX)

    def _write(self, start: str, separator: str, parts: Sequence[str], end: str, count_max: int) -> list[tuple[int, str]]:
        def attempt(positions: Sequence[int]) -> str | None:
            return self._execute(start + separator.join(parts[positions[0] : positions[-1] + 1]) + end)

        statements = request_ranges(parts, count_max=count_max, size_max=STATEMENT_CHARACTERS)
        return [rejection for positions in statements for rejection in rejected_items(positions, attempt)]
