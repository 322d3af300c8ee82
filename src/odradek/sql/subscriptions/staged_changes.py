"""Decoded records that wait for the end of their transaction. They are on disk, so its size does not affect memory."""

from __future__ import annotations

import pickle
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from typing import Final, NamedTuple, final

from odradek.sql.reads.followed_rows import BATCH_ROWS
from odradek.sql.rows.change_rows import ChangeRow
from odradek.sql.subscriptions.position import Offsets

_SLICE_BYTES: Final = 1 << 20


class StagedChange(NamedTuple):
    """`json` is the new row as subscribers get it."""

    partition: int
    offset: int
    change: ChangeRow
    json: bytes | None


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
