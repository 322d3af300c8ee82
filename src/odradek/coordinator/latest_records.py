"""Keeps the latest non-transactional record for each key, whether or not the log has been compacted. Compiled by mypyc."""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from mypy_extensions import i64

from odradek.records.key_values import KeyValue, RecordCursor


@final
class LatestRecords:
    """The last record of each key, in the order of their offsets."""

    __slots__ = ("_by_key",)

    def __init__(self) -> None:
        self._by_key: dict[bytes | None, KeyValue] = {}

    def take_batch(self, data: bytes, begin: i64, end: i64, record_count: i64, base_offset: i64, first_offset: i64) -> None:
        """See `Gatherer.take_batch`."""
        cursor = RecordCursor(data, begin, end, record_count, base_offset)
        while cursor.advance():
            if cursor.offset >= first_offset:
                self.take((cursor.offset, cursor.key(), cursor.value()))

    def take(self, record: KeyValue) -> None:
        key = record[1]
        # A repeated key moves to the end.
        self._by_key.pop(key, None)
        self._by_key[key] = record

    def forget(self, key: bytes) -> None:
        """Drop the record for a key that was superseded elsewhere."""
        self._by_key.pop(key, None)

    def others(self) -> Iterable[KeyValue]:
        """Return the retained records in offset order."""
        return self._by_key.values()
