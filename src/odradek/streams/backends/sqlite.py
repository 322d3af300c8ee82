"""A task's stores as tables of one SQLite database.

A write transaction is always open. SQLite spills its pages to the write-ahead log, so uncommitted state of any size needs no more memory
than the page cache.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import batched, chain
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

from odradek.streams.backends.database import CorruptDatabase
from odradek.streams.backends.external_sort import ExternalSort, Write
from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import Backend

FILE_NAME: Final = "state.sqlite"
_PAGE_CACHE_KIB: Final = 4_096
_PRAGMAS: Final = (
    "journal_mode=WAL",
    # A power loss can undo the latest commits but cannot tear one, and the changelog has what was undone.
    "synchronous=NORMAL",
    f"cache_size=-{_PAGE_CACHE_KIB}",
)
# The write-ahead log is checkpointed at this share of the database's pages, within these limits. Its size is reviewed every few commits.
_LOG_SHARE: Final = 0.125
_LOG_PAGES_MIN: Final = 1_024
_LOG_PAGES_MAX: Final = 4_096
_COMMITS_PER_REVIEW: Final = 32
# No constraint can abort an INSERT, so SQLite needs no statement journal, which would copy each page that the statement changes.
COLUMNS: Final = "key BLOB NOT NULL ON CONFLICT FAIL PRIMARY KEY ON CONFLICT REPLACE, value BLOB NOT NULL ON CONFLICT FAIL"
# A restoration is committed when it has sorted as much as the database holds, within these limits.
_LOAD_BYTES_MIN: Final = 256 << 20
_LOAD_BYTES_MAX: Final = 2 << 30
_ROWS_PER_CHUNK: Final = 256
_VALUE: Final = itemgetter(1)
_KEYS_PER_PAGE: Final = 4_096
# Many keys are first looked up as one range, which is nearly empty while rows arrive in key order.
_RANGE_KEYS_MIN: Final = 128
_KEYS_PER_RANGE_ENTRY: Final = 16
# Each size is one prepared statement.
_PARAMETER_COUNTS: Final = (256, 64, 16, 4)
_CACHED_STATEMENTS: Final = 512
_DAMAGED: Final = frozenset({sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB})


class SqliteDatabase:
    """Implements `Database`, and writes each entry in place."""

    uncommitted_bytes: Final = 0

    def __init__(self, directory: Path, stores: Collection[str], *, is_shared: bool = False) -> None:
        """Only a shared database has snapshots, which are further connections."""
        self.snapshots = Snapshots(lambda: SqliteDatabase(directory, (), is_shared=True), time.monotonic) if is_shared else None
        self.is_corrupt = False
        self._path = directory / FILE_NAME
        self._failure: str | None = None
        self._backends: dict[str, SqliteBackend] = {}
        # How much a load may sort before it is committed; zero if there is no load.
        self.load_bytes = 0
        self.directory = directory
        self.commit_count = 0
        try:
            # A worker's thread and its event loop take turns with the connection.
            self._connection = sqlite3.connect(
                self._path, isolation_level=None, timeout=0, check_same_thread=False, cached_statements=_CACHED_STATEMENTS
            )
            # A cursor that outlives `close` would keep the file locked, so all statements share this one.
            self._cursor = self._connection.cursor()
        except sqlite3.Error as error:
            raise StoreError(f"the state database {self._path} cannot be opened: {error}") from error
        self._run(
            # The task's directory is locked, and an exclusive connection needs neither shared memory nor a lock per transaction.
            f"PRAGMA locking_mode={'NORMAL' if is_shared else 'EXCLUSIVE'}",
            *(f"PRAGMA {pragma}" for pragma in _PRAGMAS),
            "BEGIN",
            "CREATE TABLE IF NOT EXISTS checkpoint (id INTEGER PRIMARY KEY, data BLOB NOT NULL)",
            *(f"CREATE TABLE IF NOT EXISTS {_table(name)} ({COLUMNS}) WITHOUT ROWID" for name in stores),
            "COMMIT",
            "BEGIN",
        )

    def backend(self, store: str) -> Backend:
        return self._store_table(store)

    def _store_table(self, store: str) -> SqliteBackend:
        return self._backends.setdefault(store, SqliteBackend(self, self._cursor, _table(store)))

    def _limit_log(self) -> None:
        pages = min(max(int(_LOG_SHARE * self.query("PRAGMA page_count")[0][0]), _LOG_PAGES_MIN), _LOG_PAGES_MAX)
        size_bytes = pages * self.query("PRAGMA page_size")[0][0]
        self._run(f"PRAGMA wal_autocheckpoint={pages}", f"PRAGMA journal_size_limit={2 * size_bytes}")

    def start_loading(self) -> None:
        if not self.load_bytes:
            size_bytes = self.query("PRAGMA page_count")[0][0] * self.query("PRAGMA page_size")[0][0]
            self.load_bytes = min(max(size_bytes, _LOAD_BYTES_MIN), _LOAD_BYTES_MAX)

    @property
    def is_commit_wasteful(self) -> bool:
        return 0 < sum(one.staged.size_bytes for one in self._backends.values() if one.staged is not None) < self.load_bytes

    def _end_loading(self) -> None:
        self.load_bytes = 0
        for backend in self._backends.values():
            backend.discard_staged()

    def checkpoint(self) -> bytes | None:
        rows = self.query("SELECT data FROM checkpoint")
        return rows[0][0] if rows else None

    def commit(self, checkpoint: bytes) -> None:
        for backend in self._backends.values():
            backend.apply_staged()
        self._end_loading()
        self.query("INSERT OR REPLACE INTO checkpoint VALUES (0, ?)", checkpoint)
        if self.commit_count % _COMMITS_PER_REVIEW == 0:
            self._limit_log()
        self.commit_count += 1
        self._run("COMMIT", "BEGIN")
        if self.snapshots is not None:
            self.snapshots.expire()

    def rollback(self) -> None:
        self._end_loading()
        self._run("ROLLBACK", "BEGIN")

    def close(self) -> None:
        if self.snapshots is not None:
            self.snapshots.close()
        self._end_loading()
        with suppress(sqlite3.Error):
            self._cursor.close()
        with suppress(sqlite3.Error):
            self._connection.close()

    def _run(self, *statements: str) -> None:
        for statement in statements:
            self.query(statement)

    def query(self, statement: str, *parameters: object) -> list[Any]:
        """Execute a statement and return its rows."""
        try:
            return self._cursor.execute(statement, parameters).fetchall()
        except sqlite3.Error as error:
            raise self.failure(error) from error

    def damage(self, cause: str) -> StoreError:
        """Like `failure`, for damage that SQLite has not noticed."""
        self.is_corrupt = True
        return self.failure(sqlite3.DatabaseError(cause))

    def failure(self, error: sqlite3.Error | OSError) -> StoreError:
        """Close the database: SQLite may have ended the transaction, and would then commit each later write without a checkpoint."""
        self.close()
        # Later calls fail only because the database is closed, so they repeat the first cause.
        cause = self._failure = self._failure or str(error)
        self.is_corrupt |= getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGED
        if self.is_corrupt:
            return CorruptDatabase(f"the state database {self._path} is damaged: {cause}; it is restored when the task starts again")
        return StoreError(f"the state database {self._path} failed: {cause}")


class SqliteBackend(Backend):
    """Implements `Backend` with one table."""

    def __init__(self, database: SqliteDatabase, cursor: sqlite3.Cursor, table: str) -> None:
        self._database = database
        self._cursor = cursor
        self.table = table
        self._select = f"SELECT value FROM {table} WHERE key = ?"
        # The writes of a load, until something depends on them.
        self.staged: ExternalSort | None = None
        self._delete = self._deletion(1)

    @cached_property
    def insert_into(self) -> str:
        """A table from before release 0.5 has no conflict clauses."""
        has_clauses = self._database.query("SELECT 1 FROM sqlite_master WHERE name = ? AND instr(sql, ?)", self.table, COLUMNS)
        return f"{'INSERT' if has_clauses else 'INSERT OR REPLACE'} INTO {self.table}"

    @cached_property
    def _insert(self) -> str:
        return f"{self.insert_into} VALUES (?, ?)"

    def get(self, key: bytes) -> bytes | None:
        if self.staged is not None:
            self.apply_staged()
        try:
            row = self._cursor.execute(self._select, (key,)).fetchone()
        except sqlite3.Error as error:
            raise self._database.failure(error) from error
        return None if row is None else row[0]

    def get_many(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        self.apply_staged()
        ordered = sorted(keys)
        if len(ordered) >= _RANGE_KEYS_MIN:
            limit = len(ordered) // _KEYS_PER_RANGE_ENTRY
            in_range = dict(self.scan(ordered[0], ordered[-1] + b"\0", limit))
            if len(in_range) < limit:
                return {key: in_range[key] for key in filter(in_range.__contains__, ordered)}
        found: dict[bytes, bytes] = {}
        for chunk in _parameter_lists(ordered):
            wanted = ", ".join(["(?)"] * len(chunk))
            found.update(self._database.query(f"SELECT key, value FROM (VALUES {wanted}) CROSS JOIN {self.table} ON key = column1", *chunk))
        return found

    def scan_many(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[tuple[bytes, bytes]]:
        if len(ranges) == 1:
            return self.scan(*ranges[0], limit)
        self.apply_staged()
        found: list[tuple[bytes, bytes]] = []
        for chunk in _parameter_lists(chain.from_iterable(ranges)):
            wanted = ", ".join(["(?, ?)"] * (len(chunk) // 2))
            statement = f"SELECT key, value FROM (VALUES {wanted}) CROSS JOIN {self.table} ON key >= column1 AND key < column2 LIMIT ?"
            found += self._database.query(statement, *chunk, limit - len(found))
            if len(found) == limit:
                # These need not be the first entries, and ORDER BY would read all the others.
                return super().scan_many(ranges, limit)
        return sorted(found)

    def scan_each(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[list[tuple[bytes, bytes]]]:
        self.apply_staged()
        first_keys = f"SELECT key FROM {self.table} WHERE key >= column1 AND key < column2 ORDER BY key LIMIT ?"
        pages: dict[bytes, list[tuple[bytes, bytes]]] = {start: [] for start, _ in ranges}
        for chunk in _parameter_lists(chain.from_iterable(ranges)):
            wanted = ", ".join(["(?, ?)"] * (len(chunk) // 2))
            statement = f"SELECT column1, key, value FROM (VALUES {wanted}) CROSS JOIN {self.table} ON key IN ({first_keys})"
            for start, key, value in self._database.query(statement, *chunk, limit):
                pages[start].append((key, value))
        return list(map(sorted, pages.values()))

    def put(self, key: bytes, value: bytes | None) -> None:
        if self.staged is not None:
            self.write([(key, value)])
            return
        try:
            if value is None:
                self._cursor.execute(self._delete, (key,))
            else:
                self._cursor.execute(self._insert, (key, value))
        except sqlite3.Error as error:
            raise self._database.failure(error) from error

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        try:
            if self._database.load_bytes:
                self.staged = self.staged or ExternalSort(self._database.directory)
                self.staged.add(entries)
            else:
                # The sort is stable, so the last write of a key still wins. Sorted keys touch each page once.
                self._write_sorted(sorted(entries, key=itemgetter(0)))
        except (sqlite3.Error, OSError) as error:
            raise self._database.failure(error) from error

    def _write_sorted(self, entries: Iterable[Write]) -> None:
        for chunk in batched(entries, _ROWS_PER_CHUNK, strict=False):
            inserted: Iterable[Write] = chunk
            if not all(map(_VALUE, chunk)):
                latest = dict(chunk)
                for keys in _parameter_lists([key for key, value in latest.items() if value is None]):
                    self._cursor.execute(self._deletion(len(keys)), keys)
                inserted = [entry for entry in latest.items() if entry[1] is not None]
            for parameters in _parameter_lists(chain.from_iterable(inserted)):
                self._cursor.execute(self._insert + ", (?, ?)" * (len(parameters) // 2 - 1), parameters)

    def _deletion(self, key_count: int) -> str:
        return f"DELETE FROM {self.table} WHERE key IN (?{', ?' * (key_count - 1)})"

    def apply_staged(self) -> None:
        if self.staged is not None:
            try:
                self._write_sorted(self.staged.merged())
            except (sqlite3.Error, OSError) as error:
                raise self._database.failure(error) from error
            # A store that reads or expires entries while it is restored gains nothing from delayed commits.
            self._database.load_bytes = min(self._database.load_bytes, 1)
            self.discard_staged()

    def discard_staged(self) -> None:
        staged, self.staged = self.staged, None
        if staged is not None:
            with suppress(OSError):
                staged.close()

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        self.apply_staged()
        condition, bounds = ("key >= ?", (start,)) if end is None else ("key >= ? AND key < ?", (start, end))
        statement = f"SELECT key, value FROM {self.table} WHERE {condition} ORDER BY key {'DESC' if reverse else 'ASC'} LIMIT ?"
        return self._database.query(statement, *bounds, limit)

    def key_pages(self) -> Iterator[list[bytes]]:
        self.apply_staged()
        start = b""
        while rows := self._database.query(f"SELECT key FROM {self.table} WHERE key >= ? ORDER BY key LIMIT ?", start, _KEYS_PER_PAGE):
            yield [key for (key,) in rows]
            start = rows[-1][0] + b"\0"

    def key_after(self, start: bytes, count: int) -> bytes | None:
        """Return the key that follows the first `count` entries from `start` on."""
        self.apply_staged()
        rows = self._database.query(f"SELECT key FROM {self.table} WHERE key >= ? ORDER BY key LIMIT 1 OFFSET ?", start, count)
        return rows[0][0] if rows else None

    def count(self, count_max: int) -> int:
        """Return the number of entries, or `count_max` if there are more."""
        self.apply_staged()
        count: int = self._database.query(f"SELECT count(*) FROM (SELECT 1 FROM {self.table} LIMIT ?)", count_max)[0][0]
        return count

    def delete_range(self, start: bytes, end: bytes) -> None:
        self.apply_staged()
        self._database.query(f"DELETE FROM {self.table} WHERE key >= ? AND key < ?", start, end)


def _parameter_lists(values: Iterable[Any]) -> Iterator[list[bytes]]:
    parameters, start = list(values), 0
    while remaining := len(parameters) - start:
        count = next((one for one in _PARAMETER_COUNTS if one <= remaining), remaining)
        yield parameters[start : start + count]
        start += count


def _table(store: str) -> str:
    """Table names ignore case and store names do not. Hexadecimal digits also need no quoting."""
    return f"store_{store.encode().hex()}"
