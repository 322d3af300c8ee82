"""Gives each row of a table without a primary key its own record key, so that its compacted topic has equal rows as often as it does.

The key is the row's digest and a number. With n equal rows, the numbers are 0 to n - 1: an insert takes the next, and a delete the last.
That needs the exact counts at the position of the stream. They are in a temporary file, so they are rebuilt at each start.
The digest omits an added column while it has its missing value, so that older rows keep their keys.
"""

from __future__ import annotations

import pickle
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, final

from odradek.changes.catalog import ROW_KEY
from odradek.connect.cdc.common.envelope import row_digest
from odradek.connect.cdc.repair.added_columns import AddedColumns
from odradek.connect.data.record import ConnectRecord

CACHE_KIB: Final = 1 << 10
_TABLES: Final = f"""
    PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};
    CREATE TABLE counts (digest PRIMARY KEY, count, row_id) WITHOUT ROWID;
    CREATE TABLE rows (id INTEGER PRIMARY KEY, digest, change, content, source)"""
_ADD: Final = """
    INSERT INTO counts VALUES (?, ?, ?)
    ON CONFLICT (digest) DO UPDATE SET count = count + excluded.count, row_id = coalesce(row_id, excluded.row_id)"""
_NEXT_COUNTS: Final = "SELECT digest, count FROM counts WHERE digest >= ? AND digest != ? ORDER BY digest LIMIT ?"
_CHANGES: Final = {"r": 1, "c": 1, "d": -1}


@final
class RowCounts:
    """The rows of one table. It first collects a snapshot and the changes that the stream has meanwhile, and `settle` combines them.

    Every call blocks.
    """

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._database.executescript(_TABLES)
        self.is_settled = False

    def close(self) -> None:
        self._database.close()

    def add_snapshot(self, records: Sequence[ConnectRecord]) -> None:
        for record in records:
            row_id = self._store(record, None)
            self._database.execute(_ADD, (record.key[ROW_KEY], 1, row_id))

    def add_published(self, keys: Iterable[str]) -> None:
        """Count rows by the keys that they have in the topic."""
        self._database.executemany(_ADD, ((digest_of(key), 1, None) for key in keys))

    def _store(self, record: ConnectRecord, source: bytes | None) -> int | None:
        content = pickle.dumps(_row_of(record))
        values = record.key[ROW_KEY], _CHANGES[record.value["op"]], content, source
        return self._database.execute("INSERT INTO rows VALUES (NULL, ?, ?, ?, ?)", values).lastrowid

    def apply(self, event: ConnectRecord) -> bool:
        """Count a change, and complete its key once the counts are settled. False if it contradicts them."""
        change = _CHANGES.get(event.value["op"])
        if change is None:
            return False
        if not self.is_settled:
            self._store(event, pickle.dumps(event.value["source"]))
            return True
        digest = event.key[ROW_KEY]
        before = self._count(digest)
        after = before + change
        if after < 0:
            return False
        if after:
            self._database.execute(_ADD, (digest, change, None))
        else:
            self._database.execute("DELETE FROM counts WHERE digest = ?", (digest,))
        # A delete shares this object with its tombstone.
        event.key[ROW_KEY] = f"{digest}-{min(before, after)}"
        return True

    def _count(self, digest: str) -> int:
        found = self._database.execute("SELECT count FROM counts WHERE digest = ?", (digest,)).fetchone()
        return int(found[0]) if found else 0

    def settle(self, is_in_snapshot: Callable[[Mapping[str, Any], Mapping[str, Any]], bool]) -> bool:
        """Call it once the stream has passed the snapshot, with a test of a change's `source` and row. False if they contradict."""
        for row_id, digest, change, content, source in self._database.execute("SELECT * FROM rows WHERE source NOT NULL"):
            if not is_in_snapshot(pickle.loads(source), pickle.loads(content)):
                self._database.execute(_ADD, (digest, change, row_id if change > 0 else None))
        self._database.execute("DELETE FROM counts WHERE count = 0")
        self.is_settled = True
        return self._database.execute("SELECT 1 FROM counts WHERE count < 0").fetchone() is None

    def has(self, key: str) -> bool:
        digest, _, number = key.partition("-")
        return int(number) < self._count(digest)

    def keys(self, count: int, *, first_digest: str = "") -> Iterator[list[str]]:
        """The keys of the rows in batches, ordered by digest. Those that change meanwhile may be missing or outdated."""
        last, batch = "", list[str]()
        while rows := self._database.execute(_NEXT_COUNTS, (last or first_digest, last, count)).fetchall():
            last = rows[-1][0]
            for digest, equal_rows in rows:
                for number in range(equal_rows):
                    batch.append(f"{digest}-{number}")
                    if len(batch) == count:
                        yield batch
                        batch = []
        yield batch

    def row(self, key: str) -> dict[str, Any] | None:
        """None if the stream has deleted the row, or has published it."""
        digest, _, number = key.partition("-")
        sql = "SELECT content FROM counts JOIN rows ON id = row_id WHERE counts.digest = ? AND count > ?"
        found = self._database.execute(sql, (digest, int(number))).fetchone()
        return None if found is None else pickle.loads(found[0])

    def drop_snapshot(self) -> None:
        """Keep only the collected changes, for another attempt."""
        self._database.execute("DELETE FROM counts")
        self._database.execute("DELETE FROM rows WHERE source IS NULL")

    def drop_rows(self) -> None:
        """Keep only the counts."""
        self._database.execute("DELETE FROM rows")


@final
class RowKeys:
    """The counts of a task's tables, by topic. The changes of a table without counts are withheld, or a repair deletes them."""

    def __init__(self, added_columns: Callable[[str], AddedColumns]) -> None:
        self._added_columns = added_columns
        self._counts: dict[str, RowCounts] = {}

    def start(self, topic: str) -> RowCounts:
        """Replace the counts of a table with empty ones."""
        self.forget(topic)
        self._counts[topic] = RowCounts()
        return self._counts[topic]

    def collect(self, topic: str) -> RowCounts:
        """Like `start`, but it keeps the changes that have been collected since the counts were last settled."""
        counts = self._counts.get(topic)
        if counts is None or counts.is_settled:
            return self.start(topic)
        counts.drop_snapshot()
        return counts

    def settled(self, topic: str) -> RowCounts | None:
        """The exact counts at the position of the stream, if they are known."""
        counts = self._counts.get(topic)
        return counts if counts is not None and counts.is_settled else None

    def omit_constants(self, event: ConnectRecord) -> None:
        """Correct the digest in an event's key."""
        constants = self._added_columns(event.topic).constants
        if not constants or event.value_schema is None:
            return
        row = _row_of(event)
        omitted = {constant.field for constant in constants.values() if ascii(row.get(constant.field)) == constant.printed}
        event.key[ROW_KEY] = row_digest(event.value_schema, row, omitted)

    def forget(self, topic: str) -> None:
        if (counts := self._counts.pop(topic, None)) is not None:
            counts.close()

    def close(self) -> None:
        for topic in list(self._counts):
            self.forget(topic)

    def complete(self, records: Sequence[ConnectRecord]) -> set[str]:
        """Count the changes of a poll, and complete their keys. Returns the topics whose counts are wrong."""
        wrong: set[str] = set()
        if not self._counts:
            return wrong
        for record in records:
            counts = self._counts.get(record.topic)
            if counts is None or record.value is None:
                continue
            has_row_key = ROW_KEY in (record.key or ())
            if has_row_key:
                self.omit_constants(record)
            if not (has_row_key and counts.apply(record)):
                wrong.add(record.topic)
        return wrong


def digest_of(key: str) -> str:
    return key.partition("-")[0]


def _row_of(event: ConnectRecord) -> dict[str, Any]:
    row: dict[str, Any] = event.value["after"] or event.value["before"] or {}
    return row
