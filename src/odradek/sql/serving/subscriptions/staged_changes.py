"""Decoded records that wait for the end of their transaction. They are on disk, so its size does not affect memory."""

from __future__ import annotations

import pickle
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from typing import Final, NamedTuple, final

from odradek.client import ConsumerRecord
from odradek.sql.language.rows.change_rows import ChangeRow
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.followers.followed_rows import BATCH_ROWS, FollowedRows
from odradek.sql.serving.subscriptions.position import Offsets
from odradek.sql.user_threads import UserThread

_SLICE_BYTES: Final = 1 << 20


class StagedChange(NamedTuple):
    """`json` is the new row as subscribers get it."""

    partition: int
    offset: int
    change: ChangeRow
    json: bytes | None


@final
class ChangeDecoder:
    def __init__(self, rows: FollowedRows, to_json: Callable[[Row], bytes], thread: UserThread) -> None:
        self._rows = rows
        self._to_json = to_json
        self._thread = thread

    async def decode(
        self, records: Sequence[ConsumerRecord], on_event: Callable[[ConsumerRecord, object], None] | None = None
    ) -> list[StagedChange]:
        """Skip the unreadable records. The thread calls `on_event` with the change event of each other one. Raises SqlError."""
        changes = []

        def decode_slice(part: Sequence[ConsumerRecord]) -> None:
            for record in part:
                change = self._rows.evaluate(record)
                if change is None:
                    continue
                if on_event is not None:
                    on_event(record, self._rows.last_event)
                row = change[1]
                changes.append(StagedChange(record.partition, record.offset, change, None if row is None else self._to_json(row)))

        await self._thread.in_slices(decode_slice, records, lambda: None)
        return changes


@final
class StagedChanges:
    def __init__(self, database: sqlite3.Connection) -> None:
        database.execute("CREATE TABLE staged (partition INTEGER, offset INTEGER, data BLOB, PRIMARY KEY (partition, offset))")
        self._database = database

    def add(self, changes: Iterable[StagedChange]) -> None:
        entries = ((partition, offset, pickle.dumps((change, json))) for partition, offset, change, json in changes)
        self._database.executemany("INSERT INTO staged VALUES (?, ?, ?)", entries)

    def take_until(self, ends: Offsets) -> Iterator[list[StagedChange]]:
        """Remove the changes before these offsets, and yield them in slices."""
        for partition, end in enumerate(ends):
            while changes := self._oldest(partition, end):
                self._database.execute("DELETE FROM staged WHERE partition = ? AND offset <= ?", [partition, changes[-1].offset])
                yield changes

    def _oldest(self, partition: int, end: int) -> list[StagedChange]:
        query = "SELECT offset, data FROM staged WHERE partition = ? AND offset < ? ORDER BY offset LIMIT ?"
        changes = []
        size_bytes = 0
        with closing(self._database.execute(query, [partition, end, BATCH_ROWS])) as entries:
            for offset, data in entries:
                changes.append(StagedChange(partition, offset, *pickle.loads(data)))
                size_bytes += len(data)
                if size_bytes >= _SLICE_BYTES:
                    break
        return changes
