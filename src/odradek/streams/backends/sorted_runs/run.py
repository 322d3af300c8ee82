"""A sorted run, and the merging of runs into an older table."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final, final

from odradek.streams.backends.external_sort import Write
from odradek.streams.backends.sqlite import SqliteBackend, SqliteDatabase

# The value of a deleted key in a run. No stored value equals it, because those are bytes.
TOMBSTONE: Final[object] = 0
# One step of a merge copies at most this many entries. The pages that they change should fit into the page cache together.
STEP_ENTRIES: Final = 4_096


@final
class Run(SqliteBackend):
    """A table of writes that are newer than the store's own table. Its reads return `TOMBSTONE` for a deleted key."""

    def __init__(self, database: SqliteDatabase, cursor: sqlite3.Cursor, table: str, entry_count: int) -> None:
        super().__init__(database, cursor, table)
        # An estimate, which only decides when to merge.
        self.entry_count = entry_count

    def _deletion(self, key_count: int) -> str:
        return f"INSERT INTO {self.table} VALUES {', '.join([f'(?, {TOMBSTONE})'] * key_count)}"

    def write(self, entries: Iterable[Write]) -> None:
        """A run is small, so even a load is not staged."""
        try:
            self._write_sorted(sorted(entries, key=itemgetter(0)))
        except sqlite3.Error as error:
            raise self._database.failure(error) from error

    def copy_to(self, target: SqliteBackend, start: bytes, end: bytes | None) -> int:
        """Apply the entries with start <= key < end to an older table, and return their number."""
        condition, bounds = ("key >= ?", (start,)) if end is None else ("key >= ? AND key < ?", (start, end))
        self._database.query(f"{target.insert_into} SELECT key, value FROM {self.table} WHERE {condition}", *bounds)
        count = self._cursor.rowcount
        if count and not isinstance(target, Run):
            deleted_keys = f"SELECT key FROM {self.table} WHERE {condition} AND value = {TOMBSTONE}"
            self._database.query(f"DELETE FROM {target.table} WHERE key IN ({deleted_keys})", *bounds)
        return count

    def clear(self) -> None:
        self._database.query(f"DELETE FROM {self.table}")


@final
class Merge:
    """Applies runs to the table that precedes them, one key range at a time, so that each of its pages is written once.

    The runs stay unchanged, and hide the copied entries. A merge can therefore be abandoned after any step, and start again.
    """

    def __init__(self, target: SqliteBackend, sources: Sequence[Run]) -> None:
        """`sources` are ordered from the oldest to the newest."""
        self.sources = sources
        self.is_complete = False
        self._target = target
        self._start = b""

    def step(self) -> int:
        """Return the number of copied entries."""
        quota = max(STEP_ENTRIES // len(self.sources), 1)
        ends = (run.key_after(self._start, quota) for run in self.sources)
        end = min(filter(None, ends), default=None)
        count = sum([run.copy_to(self._target, self._start, end) for run in self.sources])
        if end is None:
            self.is_complete = True
        else:
            self._start = end
        return count
