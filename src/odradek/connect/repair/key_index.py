"""Matches the rows of a table with the last record of each key in its topic, on disk. Every call blocks.

A key is identified by its partition and its bytes, as in compaction. Entries are only appended and then sorted once, because random
inserts would be slow beyond the cache. SQLite unlinks its temporary files when it creates them, so a kill leaves none.
"""

from __future__ import annotations

import json
import sqlite3
import threading
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final, final

from odradek.connect.repair.state import Comparison

CACHE_KIB: Final = 8 << 10
LISTED_KEYS_MAX: Final = 1_000
LISTED_CHARACTERS_MAX: Final = 100_000
_TABLES: Final = f"""
    PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};
    CREATE TABLE entries (id, part, position, in_table, in_topic, label);
    CREATE TABLE changed (id PRIMARY KEY) WITHOUT ROWID"""
# With max(), SQLite takes the plain columns from the entry that has the maximum.
_MATCH: Final = """
    CREATE TABLE differences AS
    SELECT id, part, last, label, CASE WHEN in_topic IS NULL THEN 'missing' WHEN wanted IS NULL THEN 'extra' ELSE 'different' END AS kind
    FROM (SELECT id, part, max(position) AS last, in_topic, avg(in_table) AS wanted, label FROM entries GROUP BY id)
    WHERE in_topic IS NOT wanted AND id NOT IN changed;
    CREATE INDEX by_offset ON differences (kind, part, last, id)"""


def key_id(partition: int, key: bytes) -> bytes:
    return blake2b(partition.to_bytes(4) + key, digest_size=16).digest()


@final
class KeyIndex:
    """A digest stands for a row's content, and must be exact as a float. A label is a key's text for the user."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.executescript(_TABLES)
        self._matching = threading.Lock()

    def close(self) -> None:
        """It ends a `match` in another thread."""
        while not self._matching.acquire(timeout=0.01):
            self._database.interrupt()
        self._database.close()
        self._matching.release()

    def add_rows(self, rows: Iterable[tuple[bytes, int, int | None, str]]) -> None:
        """The ID, partition, digest and label of each."""
        self._database.executemany("INSERT INTO entries VALUES (?, ?, -1, ?, NULL, ?)", rows)

    def add_records(self, records: Iterable[tuple[bytes, int, int, int | None, str]]) -> None:
        """The ID, partition, offset, digest and label of each. A delete has no digest."""
        self._database.executemany("INSERT INTO entries VALUES (?, ?, ?, NULL, ?, ?)", records)

    def add_changed(self, ids: Iterable[bytes]) -> None:
        """Exclude keys that the stream has written since the scan started. It also applies after `match`."""
        self._database.executemany("INSERT OR IGNORE INTO changed VALUES (?)", zip(ids))

    def match(self) -> None:
        with self._matching:
            self._database.executescript(_MATCH)

    def extra_ranges(self) -> list[tuple[int, int, int]]:
        """The partitions that have keys which the table lacks, each with the range of those records."""
        return self._database.execute("SELECT part, min(last), max(last) + 1 FROM differences WHERE kind = 'extra' GROUP BY 1").fetchall()

    def extra_offsets(self, partition: int, first: int, last: int) -> set[int]:
        sql = "SELECT last FROM differences WHERE kind = 'extra' AND part = ? AND last BETWEEN ? AND ? AND id NOT IN changed"
        return {offset for (offset,) in self._database.execute(sql, (partition, first, last))}

    def missing_labels(self, count: int) -> Iterator[list[str]]:
        """The labels of the rows that the topic lacks, in batches."""
        sql = "SELECT label FROM entries WHERE position < 0 AND id IN (SELECT id FROM differences WHERE kind = 'missing')"
        cursor = self._database.execute(sql)
        while rows := cursor.fetchmany(count):
            yield [label for (label,) in rows]

    def extra_labels(self, count: int) -> Iterator[list[str]]:
        """The labels of the keys that only the topic has, in batches and in order."""
        cursor = self._database.execute("SELECT label FROM differences WHERE kind = 'extra' ORDER BY label")
        while rows := cursor.fetchmany(count):
            yield [label for (label,) in rows]

    def comparison(self, rows: int) -> Comparison:
        counts = dict(self._database.execute("SELECT kind, count(*) FROM differences GROUP BY 1"))
        ((changed,),) = self._database.execute("SELECT count(*) FROM changed")
        keys, size = [], 0
        sql = "SELECT label, kind, part, nullif(last, -1) FROM differences ORDER BY length(label), label, kind LIMIT ?"
        for found in self._database.execute(sql, (LISTED_KEYS_MAX,)):
            size += len(json.dumps(found[0]))
            if size <= LISTED_CHARACTERS_MAX:
                keys.append(dict(zip(("key", "difference", "partition", "offset"), found, strict=True)))
        return Comparison(rows, changed=changed, keys=json.dumps(keys), **counts)
