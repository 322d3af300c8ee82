"""The versioned key-value store, which keeps the history of each key for as-of reads (KIP-889).

The backend has four areas, told apart by the first key byte: the latest value of each key, the older versions and all tombstones, an
index of the times at which versions were superseded, and the stream time. The index makes expiry cost one step per expired version.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Generic, NamedTuple, TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord
from odradek.streams.serdes.primitives import BYTES
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.cache import StoreCache
from odradek.streams.stores.store import FlushListener, StateStore, StoreContext, StoreSpec

K = TypeVar("K")
V = TypeVar("V")

_LATEST, _HISTORY, _SUPERSEDED, _STREAM_TIME = b"\0", b"\1", b"\2", b"\3"
_TOMBSTONE, _VALUE = b"\0", b"\1"
_TIME = struct.Struct(">q")
_EXPIRY_INTERVAL_MS_MIN = 1000
_DAY_MS = 86_400_000


@dataclass(kw_only=True, eq=False)
class VersionedSpec(StoreSpec):
    kind = "versioned"
    has_retention = True

    history_ms: int

    def open(self, context: StoreContext) -> VersionedStore[Any, Any]:
        return VersionedStore(self, context)

    @property
    def retained_ms(self) -> int:
        return self.history_ms

    def changelog_defaults(self, additional_retention_ms: int) -> dict[str, str]:
        return {"cleanup.policy": "compact", "min.compaction.lag.ms": str(min(self.history_ms + _DAY_MS, TIME_MAX))}


class Version(NamedTuple, Generic[V]):
    """A value and the interval in which it was valid. `valid_to` is exclusive, and None for the latest version."""

    value: V
    timestamp: int
    valid_to: int | None


class VersionedStore(StateStore, Generic[K, V]):
    """Accepts writes and answers as-of reads back to the stream time minus the history retention. Latest versions never expire."""

    def __init__(self, spec: VersionedSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context, self._backend, self._history_ms = context, context.backend, spec.history_ms
        keys, values = context.serde_use(is_key=True), context.serde_use(is_key=False)
        self.encode_key, self._decode_key = spec.key_serde.encoder(keys), spec.key_serde.decoder(keys)
        self._encode, self._decode = spec.value_serde.encoder(values), spec.value_serde.decoder(values)
        self._latest = StoreCache(replace(context, is_logged=False, is_cached=False), BYTES, bytes, bytes)
        self._stream_time = self._stored_time()
        self._saved_stream_time = self._stream_time
        self._next_expiry = 0
        # Restoration has expired the versions before this time.
        self._restored_start = 0

    def _stored_time(self) -> int:
        stored = self._backend.get(_STREAM_TIME)
        return -1 if stored is None else int(_TIME.unpack(stored)[0])

    def reload(self) -> None:
        self._stream_time = self._saved_stream_time = self._stored_time()
        self._latest.invalidate()

    def get(self, key: K, as_of: int | None = None) -> V | None:
        """Return the latest value, or the one that was valid at `as_of`."""
        found = self.read(key, as_of)
        return None if found is None else found[0]

    def read(self, key: K, as_of: int | None = None) -> tuple[V, int] | None:
        """Like `get`, but return the value and its timestamp."""
        key_bytes = self.encode_key(key)
        latest = self._latest.get(_LATEST + key_bytes)
        if latest is not None and (as_of is None or latest[1] <= as_of):
            return self._decode(latest[0]), latest[1]
        if as_of is None or as_of < max(0, self._history_start()):
            return None
        prefix = _history_prefix(key_bytes)
        for entry, stored in self._backend.scan(prefix, prefix + _TIME.pack(as_of) + b"\0", 1, True):
            if stored != _TOMBSTONE:
                return self._decode(stored[1:]), _time_of(entry)
        return None

    def versions(self, key: K, start: int = 0, end: int = TIME_MAX) -> list[Version[V]]:
        """Return the retained versions that were valid at some time from `start` to `end`, both inclusive, oldest first."""
        key_bytes = self.encode_key(key)
        prefix = _history_prefix(key_bytes)
        entries = [(_time_of(entry), stored) for entry, stored in iterate(self._backend, prefix, prefix + b"\x80")]
        if latest := self._latest.get(_LATEST + key_bytes):
            entries.append((latest[1], _VALUE + latest[0]))
        start = max(start, self._history_start())
        ends = [*(timestamp for timestamp, _ in entries[1:]), None]
        return [
            Version(self._decode(stored[1:]), timestamp, valid_to)
            for (timestamp, stored), valid_to in zip(entries, ends, strict=False)
            if stored != _TOMBSTONE and timestamp <= end and (valid_to is None or valid_to > start)
        ]

    def range(self, start: K | None = None, end: K | None = None, *, reverse: bool = False) -> Iterator[tuple[K, V]]:
        """Iterate over the latest values from `start` to `end`, both inclusive."""
        first = _LATEST if start is None else _LATEST + self.encode_key(start)
        last = _HISTORY if end is None else _LATEST + self.encode_key(end) + b"\0"
        for key, stored in iterate(self._backend, first, last, reverse):
            yield self._decode_key(key[1:]), self._decode(self._latest.decoded(stored)[0])

    def serialized_range(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the serialized keys and latest values with start <= key < end."""
        for key, stored in iterate(self._backend, _LATEST + start, _HISTORY if end is None else _LATEST + end):
            yield key[1:], self._latest.decoded(stored)[0]

    def items(self) -> Iterator[tuple[K, V]]:
        return self.range()

    def put(self, key: K, value: V | None, timestamp: int | None = None) -> bool | None:
        """Add a version; None is a deletion. The timestamp defaults to that of the record in process. Returns what `write` returns."""
        return self.write(key, value, self._context.task.timestamp if timestamp is None else timestamp)

    def delete(self, key: K, timestamp: int | None = None) -> V | None:
        """Delete a key from `timestamp` on, and return the value that it had at that time."""
        timestamp = self._context.task.timestamp if timestamp is None else timestamp
        existing = self.get(key, timestamp)
        return None if self.write(key, None, timestamp) is None else existing

    def write(self, key: K, value: V | None, timestamp: int, data: bytes | None = None) -> bool | None:
        """Return whether this is now the latest version of the key, or None if it is older than the history retention."""
        if timestamp < 0:
            raise ValueError(f"a version of store {self.name} cannot have the negative timestamp {timestamp}")
        if timestamp < self._history_start():
            # Java logs a rejected write. Compaction would then keep it in place of the key's real value, so we do not.
            self._context.task.drop(self.name, "late")
            return None
        key_bytes = self.encode_key(key)
        if data is None and value is not None:
            data = self._encode(value)
        self._context.log(key_bytes, data, timestamp)
        is_latest = self._insert(key_bytes, data, timestamp)
        if self._advance_time(timestamp):
            self._expire(0, keeps_tombstones=False)
        return is_latest

    def _history_start(self) -> int:
        return min(self._stream_time, self.time_limit) - self._history_ms

    def _insert(self, key: bytes, data: bytes | None, timestamp: int) -> bool:
        backend, prefix, latest = self._backend, _history_prefix(key), self._latest.get(_LATEST + key)
        entry = prefix + _TIME.pack(timestamp)
        valid_to = None
        if latest is None or timestamp < latest[1]:
            following = backend.scan(entry + b"\0", prefix + b"\x80", 1)
            valid_to = _time_of(following[0][0]) if following else latest[1] if latest else None
        elif timestamp > latest[1]:
            backend.put(prefix + _TIME.pack(latest[1]), _VALUE + latest[0])
        if valid_to is None:
            self._latest.put(_LATEST + key, data, timestamp)
        if valid_to is not None or data is None:
            backend.put(entry, _TOMBSTONE if data is None else _VALUE + data)
        elif latest is None:
            # The value replaces a tombstone with the same timestamp, if there is one.
            backend.put(entry, None)
        backend.put(_SUPERSEDED + _TIME.pack(timestamp) + key, b"")
        return valid_to is None

    def _advance_time(self, timestamp: int) -> bool:
        """Return whether an expiry is due."""
        is_due = timestamp > self._stream_time and timestamp >= self._next_expiry
        self._stream_time = max(self._stream_time, timestamp)
        return is_due

    def _expire(self, start: int, *, keeps_tombstones: bool) -> None:
        """For each write that has left the history retention, delete the versions before it, and the write itself if it is a tombstone."""
        self._next_expiry = self._stream_time + max(self._history_ms // 4, _EXPIRY_INTERVAL_MS_MIN)
        backend, end = self._backend, _SUPERSEDED + _TIME.pack(max(start, self._history_start()))
        for index_key, _ in iterate(backend, _SUPERSEDED + _TIME.pack(start), end):
            prefix = _history_prefix(index_key[9:])
            entry = prefix + index_key[1:9]
            is_tombstone = backend.get(entry) == _TOMBSTONE
            backend.delete_range(prefix, entry + b"\0" if is_tombstone and not keeps_tombstones else entry)
            if keeps_tombstones and not is_tombstone:
                backend.put(index_key, None)
        if not keeps_tombstones:
            backend.delete_range(_SUPERSEDED, end)

    def forward_on_flush(self, listener: FlushListener, sends_old: bool) -> bool:
        return False

    def row_id(self, key: Any) -> bytes:
        return self.encode_key(key)

    def restore(self, records: Iterable[RawRecord]) -> None:
        """A write that was accepted under an earlier watermark can be older than the history, and still be its key's latest version.

        So every record applies, and the tombstones that such a record could undo stay until the next write expires them. Only with
        Java's rule is an old record one that Java has logged and rejected.
        """
        follows_java = self._context.follows_java
        for record in records:
            timestamp = record.timestamp_ms
            if record.key is None or timestamp < (max(0, self._history_start()) if follows_java else 0):
                continue
            self._insert(record.key, record.value, timestamp)
            if self._advance_time(timestamp):
                self._expire(self._restored_start, keeps_tombstones=not follows_java)
                self._restored_start = max(self._restored_start, self._history_start())
        self._latest.invalidate()
        self.flush()

    def flush(self) -> bool:
        if self._saved_stream_time != self._stream_time:
            self._backend.put(_STREAM_TIME, _TIME.pack(self._stream_time))
            self._saved_stream_time = self._stream_time
        return False

    def cache_bytes(self) -> int:
        return self._latest.size_bytes()

    def evict(self) -> None:
        self._latest.evict()


def _history_prefix(key: bytes) -> bytes:
    return _HISTORY + len(key).to_bytes(4) + key


def _time_of(entry: bytes) -> int:
    return int.from_bytes(entry[-8:])
