"""The store of a table whose keys expire: a key-value store with an index of its rows by timestamp.

The changelog is that of a plain table, so only the local layout differs. The index does not depend on the TTL. The store finds the rows
that are due, and `processors/key_expiry.py` deletes them.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar, final

from odradek.streams.durations import TIME_MAX
from odradek.streams.stores.backend import Backend, iterate
from odradek.streams.stores.key_value import KeyValueSpec, KeyValueStore
from odradek.streams.stores.store import StoreContext

K = TypeVar("K")
V = TypeVar("V")

# A backend key is `_ROW` and the key, or `_INDEX`, the row's timestamp and the key.
_ROW: Final = b"\0"
_INDEX: Final = b"\1"
_TIME: Final = struct.Struct(">q")
_INDEXED: Final = b"\1"


@dataclass(kw_only=True, eq=False)
class ExpiringSpec(KeyValueSpec):
    # Without a transaction, a crash must not keep the deletion in the changelog but lose the tombstone downstream.
    holds_results = True

    ttl_ms: int

    @property
    def local_layout(self) -> str:
        return "expiry index"

    def fits_entries(self, backend: Backend) -> bool:
        return all(backend.get(_index_key(key[1:], stored)) == _INDEXED for key, stored in backend.scan(b"", None, 1))

    def open(self, context: StoreContext) -> ExpiringStore[Any, Any]:
        return ExpiringStore(self, context)


@final
class ExpiringStore(KeyValueStore[K, V]):
    """A row has expired once the clock has reached its timestamp plus `ttl_ms`. The clock is committed with the offsets."""

    def __init__(self, spec: ExpiringSpec, context: StoreContext) -> None:
        self._rows = _IndexedRows(context.backend)
        super().__init__(spec, replace(context, backend=self._rows))
        self.ttl_ms = spec.ttl_ms
        self._metadata = context.task.offset_metadata
        self._clock_name = f"expiry:{zlib.crc32(spec.name.encode()):08x}"
        # A lower bound for the timestamps of the cached updates, which the index does not have yet.
        self._earliest_cached = TIME_MAX

    @property
    def clock(self) -> int:
        return self._metadata.get(self._clock_name, -1)

    def advance_clock(self, time: int) -> None:
        if time > self.clock:
            self._metadata[self._clock_name] = time

    def has_expired(self, row_timestamp: int, as_of: int = -1) -> bool:
        """Whether a row has expired by the clock, or by the timestamp of a record that is ahead of the clock."""
        return row_timestamp + self.ttl_ms <= max(as_of, self.clock)

    def timestamp_of(self, key: bytes) -> int | None:
        """The timestamp of a serialized key's row, even if it has expired."""
        entry = self.cache.entry(key)
        return None if entry.held is None else entry.timestamp

    def note_write(self, timestamp: int) -> None:
        """Call this after writing to the cache directly."""
        if timestamp < self._earliest_cached:
            self._earliest_cached = timestamp

    def put(self, key: K, value: V | None, timestamp: int | None = None) -> None:
        super().put(key, value, timestamp)
        self.note_write(self._context.task.timestamp if timestamp is None else timestamp)

    def flush(self) -> bool:
        self._earliest_cached = TIME_MAX
        return super().flush()

    def may_have_expired_rows(self) -> bool:
        return min(self._rows.earliest, self._earliest_cached) + self.ttl_ms <= self.clock

    def expired_rows(self) -> Iterator[tuple[K, int]]:
        """Yield the keys and timestamps of the expired rows, oldest first. The caller must delete each one, but may stop early."""
        if self.has_expired(self._earliest_cached):
            # Starting a scan makes the cache write its updates to the backend, without forwarding them.
            self.cache.scan(b"", b"")
            self._earliest_cached = TIME_MAX
        for key, indexed_timestamp in self._rows.take_through(self.clock - self.ttl_ms):
            # The cache can have a newer row, whose flush corrects the index.
            timestamp = self.timestamp_of(key)
            if timestamp is not None and max(timestamp, 0) == indexed_timestamp:
                yield self._decode_key(key), indexed_timestamp


@final
class _IndexedRows(Backend):
    """The rows of a backend. Each write also moves the row's index entry."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # The index entries before this key were taken, and a cached deletion will remove them. `earliest` is the key's timestamp.
        self._next_index_key = _INDEX
        self.earliest = 0

    def get(self, key: bytes) -> bytes | None:
        return self._backend.get(_ROW + key)

    def put(self, key: bytes, value: bytes | None) -> None:
        self.write([(key, value)])

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        rows = {_ROW + key: stored for key, stored in entries}
        replaced = self._backend.get_many(list(rows))
        index: dict[bytes, bytes | None] = {_index_key(key[1:], stored): None for key, stored in replaced.items()}
        added = [_index_key(key[1:], stored) for key, stored in rows.items() if stored is not None]
        index.update(dict.fromkeys(added, _INDEXED))
        self._backend.write([*rows.items(), *index.items()])
        if added and min(added) < self._next_index_key:
            self._continue_at(min(added))

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        found = self._backend.scan(_ROW + start, _INDEX if end is None else _ROW + end, limit, reverse)
        return [(key[1:], stored) for key, stored in found]

    def delete_range(self, start: bytes, end: bytes) -> None:
        raise NotImplementedError("a key-value store deletes no ranges")

    def take_through(self, last_timestamp: int) -> Iterator[tuple[bytes, int]]:
        """Yield the keys and timestamps of the index entries up to a timestamp. No later call yields the same entries."""
        for index_key, _ in iterate(self._backend, self._next_index_key, None):
            self._continue_at(index_key)
            if self.earliest > last_timestamp:
                return
            self._next_index_key += b"\0"
            yield index_key[1 + _TIME.size :], self.earliest
        self._continue_at(_INDEX + _TIME.pack(TIME_MAX))

    def _continue_at(self, index_key: bytes) -> None:
        self._next_index_key = index_key
        self.earliest = _TIME.unpack_from(index_key, 1)[0]


def _index_key(key: bytes, stored: bytes) -> bytes:
    """A stored value starts with its timestamp. A negative one, which only a processor can write, is indexed as 0."""
    timestamp = stored[: _TIME.size]
    return _INDEX + (timestamp if timestamp < b"\x80" else bytes(_TIME.size)) + key
