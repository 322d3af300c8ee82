"""The stored collections of a sequencer. Their memory does not grow with their size."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Generic, Protocol, TypeVar, final

import msgspec

from odradek.changes.packing import pack, unpack

T = TypeVar("T")

# A restarted connector repeats the transactions since its last stored offset, which is at most a minute old by default.
REMEMBERED_TRANSACTIONS: Final = 1_000_000


class SortedEntries(Protocol):
    def scan(self, start: bytes, end: bytes, limit: int, /) -> list[tuple[bytes, bytes]]: ...


class Section(Protocol):
    """The entries of one purpose. All keys start with `prefix`. To write, set a key of `writes`; None deletes."""

    prefix: bytes
    writes: dict[bytes, bytes | None]

    def get(self, key: bytes) -> bytes | None: ...

    def synced(self) -> SortedEntries: ...


class Cursor(msgspec.Struct, array_like=True):
    """The numbers of a queue's first chunk and of its next new one, and the index of the first item in its chunk."""

    head: int = 0
    tail: int = 0
    index: int = 0


@final
class Queue(Generic[T]):
    """Items in stored chunks, of which the first is in memory. The owner stores the cursor."""

    def __init__(self, chunks: Section, name: object, cursor: Cursor, decode: Callable[[bytes], tuple[int, str, list[T]]]) -> None:
        self._chunks, self._prefix, self._cursor, self._decode = chunks, chunks.prefix + pack(name), cursor, decode
        self.first: T | None = None
        # The number of the arrival that had the first item, and the text that came with it.
        self.arrival, self.note = 0, ""
        self._items: list[T] = []
        self._load()

    def append(self, arrival: int, note: str, items: list[T]) -> None:
        if items:
            self._chunks.writes[self._prefix + self._cursor.tail.to_bytes(8)] = pack((arrival, note, items))
            self._cursor.tail += 1
            if self.first is None:
                self.arrival, self.note, self._items, self.first = arrival, note, items, items[0]

    def pop(self) -> None:
        cursor = self._cursor
        cursor.index += 1
        if cursor.index < len(self._items):
            self.first = self._items[cursor.index]
            return
        # Most chunks are consumed before they are written, and need no tombstone.
        if self._chunks.writes.pop(key := self._prefix + cursor.head.to_bytes(8), None) is None:
            self._chunks.writes[key] = None
        cursor.head, cursor.index = cursor.head + 1, 0
        self._load()

    def _load(self) -> None:
        self.first, self._items = None, []
        if self._cursor.head < self._cursor.tail:
            data = self._chunks.get(self._prefix + self._cursor.head.to_bytes(8))
            assert data is not None, "the cursor is committed with the chunks"
            self.arrival, self.note, self._items = self._decode(data)
            self.first = self._items[self._cursor.index]


@final
class FinishedTransactions:
    """Recognizes repeated records. A restored database uses its transaction ids again, but at later times."""

    def __init__(self, by_id: Section, by_number: Section) -> None:
        self._by_id, self._by_number = by_id, by_number
        self._unsaved: list[tuple[int, str]] = []

    def add(self, transaction: str, number: int, source_ms: int) -> None:
        self._by_id.writes[self._by_id.prefix + pack(transaction)] = pack((number, source_ms))
        self._unsaved.append((number, transaction))

    def number_of(self, transaction: str, source_ms: int) -> int | None:
        """Return the transaction's position in the commit order, or None if it has not finished."""
        found: Any = self._by_id.get(self._by_id.prefix + pack(transaction))
        number, latest_ms = (None, 0) if found is None else unpack(found)
        return number if source_ms <= latest_ms else None

    def save(self) -> None:
        """List the new ids by number, and forget as many old ones."""
        if not self._unsaved:
            return
        lists, newest = self._by_number, self._unsaved[-1][0]
        lists.writes[lists.prefix + newest.to_bytes(8)] = pack(self._unsaved)
        end = lists.prefix + max(newest - REMEMBERED_TRANSACTIONS, 0).to_bytes(8)
        for key, data in lists.synced().scan(lists.prefix, end, len(self._unsaved) + 1):
            lists.writes[key] = None
            for number, transaction in unpack(data):
                if self.number_of(transaction, 0) == number:
                    self._by_id.writes[self._by_id.prefix + pack(transaction)] = None
        self._unsaved = []
