"""The latest record of each key in a topic, in a temporary file. SQLite unlinks it when it creates it, so a kill leaves none."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterable, Iterator
from typing import Any, Final, final

# A record's timestamp, its offset or its position in a database's log, its partition, a text for the caller, and its value.
Entry = tuple[int, int, int, str, Any]

_PAGE_BYTES: Final = 4_096
_TABLES: Final = f"""
    PRAGMA page_size = {_PAGE_BYTES}; PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;
    CREATE TABLE latest (key PRIMARY KEY, time_ms, position, partition, tag, value);
    CREATE TABLE appended (key, time_ms, position, partition, tag, value)"""
# With max(), SQLite takes the plain columns from the entry that has the maximum.
_COMPACT: Final = """
    REPLACE INTO latest SELECT key, time_ms, max(position), partition, tag, value FROM appended GROUP BY key; DELETE FROM appended;"""
_USED_BYTES: Final = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"


@final
class LatestRecords:
    """Every call blocks, and raises sqlite3.Error. A caller can query `database`, and add its own tables within the same limit."""

    def __init__(self, *, cache_kib: int = 2 << 10, bytes_max: int = 1 << 42) -> None:
        self.database = sqlite3.connect("", check_same_thread=False)
        self.database.executescript(f"{_TABLES}; PRAGMA cache_size = -{cache_kib}; PRAGMA max_page_count = {bytes_max // _PAGE_BYTES + 1}")
        self._compacting = threading.Lock()

    def close(self) -> None:
        """It ends a `compact` in another thread."""
        while not self._compacting.acquire(timeout=0.01):
            self.database.interrupt()
        self.database.close()
        self._compacting.release()

    def used_bytes(self) -> int:
        return int(self.database.execute(_USED_BYTES).fetchone()[0])

    def get(self, key: bytes | str) -> Entry | None:
        cursor = self.database.execute("SELECT time_ms, position, partition, tag, value FROM latest WHERE key = ?", (key,))
        return next(cursor, None)

    def put(self, key: bytes | str, entry: Entry) -> None:
        self.database.execute("REPLACE INTO latest VALUES (?, ?, ?, ?, ?, ?)", (key, *entry))

    def remove(self, key: bytes | str) -> None:
        self.database.execute("DELETE FROM latest WHERE key = ?", (key,))

    def append(self, records: Iterable[tuple[bytes, int, int, int, str, Any]]) -> None:
        """Each has a key and an entry, and counts only after `compact`. Beyond the cache, that is much faster than `put`."""
        self.database.executemany("INSERT INTO appended VALUES (?, ?, ?, ?, ?, ?)", records)

    def compact(self, then: str = "") -> None:
        """Keep the appended entry with the highest position for each key, and then run a script. It can run in another thread."""
        with self._compacting:
            self.database.executescript(_COMPACT + then)

    def values(self, count: int) -> Iterator[list[Any]]:
        """Those other than None, in batches. They are in the order of `put`, or of their keys after `compact`."""
        cursor = self.database.execute("SELECT value FROM latest WHERE value IS NOT NULL")
        while rows := cursor.fetchmany(count):
            yield [value for (value,) in rows]
