"""SQLite, with sorted runs for the stores that need them."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.streams.backends.sorted_runs.backend import RunsBackend
from odradek.streams.backends.sorted_runs.run import Run
from odradek.streams.backends.sorted_runs.run_filter import RunFilter
from odradek.streams.backends.sqlite import COLUMNS, SqliteBackend, SqliteDatabase
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import Backend

# A reader that ignores runs and blocks would see outdated entries. It takes the first row for the checkpoint, finds a changelog there that
# no task has, and therefore restores the state.
_FOREIGN_CHECKPOINT: Final = json.dumps([["", 0, "with sorted runs", "", "", 0]]).encode()


class RunsDatabase(SqliteDatabase):
    """The runs and their list are tables of the same database, so they commit and roll back with the checkpoint."""

    def __init__(self, directory: Path, stores: Collection[str]) -> None:
        self._stores: dict[str, RunsBackend] = {}
        super().__init__(directory, stores)

    def backend(self, store: str) -> Backend:
        if store not in self._stores:
            self._stores[store] = RunsBackend(self, self._store_table(store))
        return self._stores[store]

    def checkpoint(self) -> bytes | None:
        rows = self.query("SELECT data FROM checkpoint WHERE id = 0")
        return rows[0][0] if rows else None

    def commit(self, checkpoint: bytes) -> None:
        super().commit(checkpoint)
        for backend in self._stores.values():
            backend.on_commit()

    def rollback(self) -> None:
        super().rollback()
        for backend in self._stores.values():
            backend.load_runs()

    def failure(self, error: sqlite3.Error | OSError) -> StoreError:
        """Nothing may be written after a failure."""
        self._stores = {}
        return super().failure(error)

    def close(self) -> None:
        """Save the filters, so that a restart need not read all keys of the runs."""
        if any(backend.committed_filter for backend in self._stores.values()):
            # The next process can also build them again.
            with suppress(StoreError):
                self._save_filters()
        self._stores = {}
        super().close()

    def _save_filters(self) -> None:
        self.rollback()
        self.query("CREATE TABLE IF NOT EXISTS filters (base TEXT PRIMARY KEY, slots BLOB NOT NULL)")
        for name, backend in self._stores.items():
            if (run_filter := backend.committed_filter) is not None:
                self.query("INSERT OR REPLACE INTO filters VALUES (?, ?)", self._store_table(name).table, run_filter.slots)
        self.query("COMMIT")

    def take_filter(self, base: SqliteBackend) -> RunFilter | None:
        """Its deletion commits with the store's next writes, which the saved filter would miss."""
        if not self.has_table("filters"):
            return None
        rows = self.query("SELECT slots FROM filters WHERE base = ?", base.table)
        self.query("DELETE FROM filters WHERE base = ?", base.table)
        return RunFilter(bytearray(rows[0][0])) if rows else None

    def has_table(self, name: str) -> bool:
        return bool(self.query("SELECT 1 FROM sqlite_master WHERE name = ?", name))

    def deter_plain_readers(self) -> None:
        """Call this before an entry is stored outside its store's table."""
        self.query("INSERT OR IGNORE INTO checkpoint VALUES (-1, ?)", _FOREIGN_CHECKPOINT)

    def saved_runs(self, base: SqliteBackend) -> list[Run]:
        """Return the runs of a store's table, from the oldest to the newest."""
        if not self.has_table("runs"):
            return []
        rows = self.query("SELECT name, entry_count FROM runs WHERE base = ? ORDER BY position", base.table)
        return [Run(self, self._cursor, name, entry_count) for name, entry_count in rows]

    def save_runs(self, base: SqliteBackend, runs: Sequence[Run]) -> None:
        self.query("CREATE TABLE IF NOT EXISTS runs (base TEXT, position INTEGER, name TEXT, entry_count INTEGER)")
        self.deter_plain_readers()
        self.query("DELETE FROM runs WHERE base = ?", base.table)
        for position, run in enumerate(runs):
            self.query("INSERT INTO runs VALUES (?, ?, ?, ?)", base.table, position, run.table, run.entry_count)

    def new_run(self, base: SqliteBackend, runs: Sequence[Run]) -> Run:
        """Return an empty run. Tables are reused, because each change of the schema invalidates all prepared statements."""
        used_names = {run.table for run in runs}
        names = (f"{base.table}_run_{number}" for number in range(len(runs) + 1))
        name = next(name for name in names if name not in used_names)
        self.query(f"CREATE TABLE IF NOT EXISTS {name} ({COLUMNS}) WITHOUT ROWID")
        return Run(self, self._cursor, name, 0)
