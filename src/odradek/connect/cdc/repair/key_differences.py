"""Matches the rows of a table with the latest record of each key in its topic. Every call blocks."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final, final

from odradek.connect.cdc.repair.state import Comparison
from odradek.services.upstream.latest_records import LatestRecords

CACHE_KIB: Final = 8 << 10
LISTED_KEYS_MAX: Final = 1_000
LISTED_CHARACTERS_MAX: Final = 100_000
EXTRA: Final = "extra"
DIFFERENT: Final = "different"
# The digest of a record whose row the scan of the table need not have found.
UNCOVERED: Final = -1
_TABLES: Final = """
    CREATE TABLE rows (id, part, digest, label); CREATE TABLE changed (id PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE stored (part, position, value); CREATE TABLE wanted (id)"""
_LOOKUP_INDEXES: Final = "CREATE INDEX by_id ON differences (id, kind, part, last); CREATE INDEX by_position ON stored (part, position)"
_LOOKUP: Final = """
    SELECT id, kind, (SELECT value FROM stored WHERE stored.part = differences.part AND position = last)
    FROM wanted CROSS JOIN differences USING (id) WHERE id NOT IN changed"""
_MATCH: Final = f"""
    CREATE TABLE differences AS
    WITH entries (id, part, position, in_table, in_topic, label) AS (
        SELECT id, part, -1, digest, NULL, label FROM rows UNION ALL SELECT key, partition, position, NULL, value, tag FROM latest)
    SELECT id, part, last, label, CASE WHEN in_topic IS NULL THEN 'missing' WHEN wanted IS NULL THEN 'extra' ELSE 'different' END AS kind
    FROM (SELECT id, part, max(position) AS last, in_topic, avg(in_table) AS wanted, label FROM entries GROUP BY id)
    WHERE in_topic IS NOT wanted AND id NOT IN changed AND NOT (wanted IS NULL AND in_topic = {UNCOVERED});
    CREATE INDEX by_offset ON differences (kind, part, last, id)"""


def key_id(partition: int, key: bytes) -> bytes:
    """A key is identified by its partition and its bytes, as in compaction."""
    return blake2b(partition.to_bytes(4) + key, digest_size=16).digest()


@final
class KeyDifferences:
    """The caller appends the topic's `records`, with their offsets. An entry's value is a digest, and its tag a label.

    A digest stands for a row's content, and must be exact as a float. A delete has none. A label is a key's text for the user.
    """

    def __init__(self, records: LatestRecords) -> None:
        self.records, self._database = records, records.database
        self._database.executescript(_TABLES)

    def add_rows(self, rows: Iterable[tuple[bytes, int, int | None, str]]) -> None:
        """The ID, partition, digest and label of each."""
        self._database.executemany("INSERT INTO rows VALUES (?, ?, ?, ?)", rows)

    def add_changed(self, ids: Iterable[bytes]) -> None:
        """Exclude keys that the stream has written since the scan started. It also applies after `match`."""
        self._database.executemany("INSERT OR IGNORE INTO changed VALUES (?)", zip(ids))

    def match(self) -> None:
        self.records.compact(then=_MATCH)

    def ranges(self, kind: str) -> list[tuple[int, int, int]]:
        """The partitions that have records with this kind of difference, each with the range of those records."""
        return self._database.execute(
            "SELECT part, min(last), max(last) + 1 FROM differences WHERE kind = ? GROUP BY 1", (kind,)
        ).fetchall()

    def offsets(self, kind: str, partition: int, first: int, last: int) -> set[int]:
        sql = "SELECT last FROM differences WHERE kind = ? AND part = ? AND last BETWEEN ? AND ? AND id NOT IN changed"
        return {offset for (offset,) in self._database.execute(sql, (kind, partition, first, last))}

    def has_differing_rows(self) -> bool:
        return self._database.execute("SELECT 1 FROM differences WHERE kind IN ('missing', 'different')").fetchone() is not None

    def has_missing_rows(self) -> bool:
        return self._database.execute("SELECT 1 FROM differences WHERE kind = 'missing'").fetchone() is not None

    def oldest_row_ms(self) -> int | None:
        """The earliest timestamp of a key's latest record, apart from deletes."""
        oldest_ms: int | None = self._database.execute("SELECT min(time_ms) FROM latest WHERE value NOT NULL").fetchone()[0]
        return oldest_ms

    def add_stored(self, values: Iterable[tuple[int, int, bytes]]) -> None:
        """The partition, offset and value of records that differ."""
        self._database.executemany("INSERT INTO stored VALUES (?, ?, ?)", values)

    def prepare_lookups(self) -> None:
        """It can run in another thread."""
        self.records.compact(then=_LOOKUP_INDEXES)

    def differences_of(self, ids: Iterable[bytes]) -> dict[bytes, tuple[str, bytes | None]]:
        """For those of the keys that differ, the kind of difference and the stored value. It needs `prepare_lookups`."""
        self._database.execute("DELETE FROM wanted")
        self._database.executemany("INSERT INTO wanted VALUES (?)", zip(sorted(ids)))
        return {key: (kind, value) for key, kind, value in self._database.execute(_LOOKUP)}

    def missing_labels(self, count: int) -> Iterator[list[str]]:
        """The labels of the rows that the topic lacks, in batches."""
        sql = "SELECT label FROM rows WHERE id IN (SELECT id FROM differences WHERE kind = 'missing')"
        cursor = self._database.execute(sql)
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
