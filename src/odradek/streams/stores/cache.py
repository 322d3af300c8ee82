"""The cache between a typed store and its backend. It also writes the changelog."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, TypeAlias

from odradek.records.record import Header
from odradek.streams.errors import FatalError, RecordError, StoreError
from odradek.streams.records import RawRecord
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.store import FlushListener, StoreContext

_TIMESTAMP = struct.Struct(">q")
# The memory of an entry apart from its key and value: the dict slot, the tuple and the object headers.
_ENTRY_BYTES = 200
_ABSENT = (None, -1)

# The held value, its timestamp, and the input record and headers of the last update.
_Update: TypeAlias = tuple[Any, int, RawRecord | None, Sequence[Header]]


def stored_form(value: bytes | None, timestamp: int) -> bytes | None:
    """The bytes that the backend holds for a value."""
    return None if value is None else _TIMESTAMP.pack(timestamp) + value


class StoreCache:
    """Maps backend keys to timestamped values.

    Immutable values are held as objects and serialized once per flush. Mutable values are held as bytes, so every read returns a new
    object and no caller can change the store's state by accident. With caching enabled, only the last update of a key between two
    flushes reaches the changelog and the listener, in the order of those last updates. Otherwise every update is written immediately.
    """

    def __init__(
        self, context: StoreContext, serde: Serde[Any], changelog_key: Callable[[bytes], bytes], public_key: Callable[[bytes], Any]
    ) -> None:
        self._context, self._task, self._backend = context, context.task, context.backend
        self._changelog_key, self._public_key = changelog_key, public_key
        use = context.serde_use(is_key=False)
        self._encode, self._decode = serde.encoder(use), serde.decoder(use)
        self._holds_objects = serde.is_immutable
        self._clean: dict[bytes, tuple[Any, int]] = {}
        self._dirty: dict[bytes, _Update] = {}
        self._clean_bytes = self._dirty_bytes = 0
        # A scan needs the updates in the backend. From the first scan until the next flush they are written there immediately, and
        # this dict remembers what the backend held before.
        self._overwritten: dict[bytes, bytes | None] | None = None
        self._listener: FlushListener | None = None
        self._sends_old = False
        self.put: Callable[[bytes, Any, int], None] = self._put_cached if context.is_cached else self._put_through

    def forward_on_flush(self, listener: FlushListener, sends_old: bool) -> bool:
        self._listener, self._sends_old = listener, sends_old
        return self._context.is_cached

    def get(self, key: bytes) -> tuple[Any, int] | None:
        entry = self._dirty.get(key) or self._clean.get(key) or self._load(key)
        held = entry[0]
        if held is None:
            return None
        return (held if self._holds_objects else self._decode(held)), entry[1]

    def serialized(self, key: bytes) -> bytes | None:
        """The value's bytes as they were written, which can differ from a new serialization if another program wrote them."""
        if key in self._dirty:
            return self._serialized(self._dirty[key][0])
        stored = self._backend.get(key)
        return None if stored is None else stored[8:]

    def _load(self, key: bytes) -> tuple[Any, int]:
        stored = self._backend.get(key)
        entry: tuple[Any, int] = _ABSENT
        if stored is not None:
            entry = self.decoded(stored) if self._holds_objects else (stored[8:], _TIMESTAMP.unpack_from(stored)[0])
        self._clean[key] = entry
        self._clean_bytes += _ENTRY_BYTES + len(key) + len(stored or b"")
        return entry

    def decoded(self, stored: bytes) -> tuple[Any, int]:
        return self._decode(stored[8:]), _TIMESTAMP.unpack_from(stored)[0]

    def _put_through(self, key: bytes, value: Any, timestamp: int) -> None:
        data = None if value is None else self._encode(value)
        self._backend.put(key, stored_form(data, timestamp))
        self._context.log(self._changelog_key(key), data, self._task.timestamp if data is None else timestamp)
        previous = self._clean.get(key)
        if previous is not None:
            self._clean[key] = (value if self._holds_objects else data), timestamp
            if not self._holds_objects:
                self._clean_bytes += len(data or b"") - len(previous[0] or b"")
            elif data is not None and len(data) > _ENTRY_BYTES:
                self._clean_bytes += len(data)

    def _put_cached(self, key: bytes, value: Any, timestamp: int) -> None:
        task, dirty = self._task, self._dirty
        if value is None:
            held, timestamp = None, task.timestamp
        else:
            held = value if self._holds_objects else self._encode(value)
        previous = dirty.pop(key, None)
        if previous is None:
            self._count_first_update(key, held)
        elif not self._holds_objects:
            self._dirty_bytes += len(held or b"") - len(previous[0] or b"")
        dirty[key] = held, timestamp, task.record, task.headers
        if self._overwritten is not None:
            self._write_early(key, self._overwritten)

    def _count_first_update(self, key: bytes, held: Any) -> None:
        # Serializing an object here measures it, and reports a value of the wrong type while its record is still in process.
        record = self._task.record
        retained = 0 if record is None else len(record.value or b"")
        self._dirty_bytes += _ENTRY_BYTES + len(key) + len(self._serialized(held) or b"") + retained

    def _serialized(self, held: Any) -> bytes | None:
        data: bytes | None = self._encode(held) if self._holds_objects and held is not None else held
        return data

    def _write_early(self, key: bytes, overwritten: dict[bytes, bytes | None]) -> None:
        if key not in overwritten:
            overwritten[key] = self._backend.get(key)
        held, timestamp, _, _ = self._dirty[key]
        self._backend.put(key, stored_form(self._serialized(held), timestamp))

    def scan(self, start: bytes, end: bytes | None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over keys and stored values, including the cached updates."""
        if self._overwritten is None:
            self._overwritten = {}
            for key in self._dirty:
                self._write_early(key, self._overwritten)
        return iterate(self._backend, start, end, reverse)

    def flush(self) -> bool:
        dirty, overwritten = self._dirty, self._overwritten or {}
        self._overwritten = None
        if not dirty:
            return False
        self._dirty, self._dirty_bytes = {}, 0
        # The whole flush reaches the backend before any listener runs, because a downstream operator may read or write this store.
        flushed = self._write_updates(dirty, overwritten)
        task, listener = self._task, self._listener
        if listener is not None:
            saved = task.save()
            for key, old in flushed:
                held, task.timestamp, task.record, task.headers = dirty[key]
                new = held if held is None or self._holds_objects else self._decode(held)
                listener(self._public_key(key), (new, self._decode(old[8:]) if old is not None and self._sends_old else None, True))
            task.load(saved)
        return True

    def _write_updates(self, dirty: dict[bytes, _Update], overwritten: dict[bytes, bytes | None]) -> list[tuple[bytes, bytes | None]]:
        """Write to the backend and the changelog. Returns the keys to forward, with their previous stored values where needed."""
        clean, log, changelog_key, has_listener = self._clean, self._context.log, self._changelog_key, self._listener is not None
        writes: list[tuple[bytes, bytes | None]] = []
        flushed: list[tuple[bytes, bytes | None]] = []
        for key, (held, timestamp, record, _) in dirty.items():
            try:
                data = self._serialized(held)
            except (FatalError, RecordError):
                raise
            except Exception as error:
                source = "a punctuator" if record is None else f"offset {record.offset} of {record.topic}-{record.partition}"
                raise StoreError(f"cannot serialize the value that {source} produced for {self._context.topic}: {error}") from error
            old = None
            if has_listener and (data is None or self._sends_old):
                old = overwritten[key] if key in overwritten else self._backend.get(key)
            previous = clean.pop(key, None)
            if previous is None:
                self._clean_bytes += _ENTRY_BYTES + len(key) + len(data or b"")
            elif not self._holds_objects:
                self._clean_bytes += len(data or b"") - len(previous[0] or b"")
            elif data is not None and (previous[0] is None or len(data) > _ENTRY_BYTES):
                self._clean_bytes += len(data)
            clean[key] = held, timestamp
            # A key that was created and deleted between two flushes leaves no trace.
            if data is not None or old is not None or not has_listener:
                writes.append((key, stored_form(data, timestamp)))
                log(changelog_key(key), data, timestamp)
                flushed.append((key, old))
        self._backend.write(writes)
        return flushed

    def size_bytes(self) -> int:
        return self._clean_bytes + self._dirty_bytes

    def evict(self) -> None:
        """Flush if updates take most of the space, and forget the older half of the other entries."""
        if self._dirty_bytes > self._clean_bytes:
            self.flush()
        self._keep(dict(islice(self._clean.items(), (len(self._clean) + 1) // 2, None)))

    def forget_before(self, first_key: bytes) -> None:
        """Forget what was read below a key, after that range was deleted from the backend."""
        self._keep({key: entry for key, entry in self._clean.items() if key >= first_key})

    def _keep(self, entries: dict[bytes, tuple[Any, int]]) -> None:
        self._clean = entries
        self._clean_bytes = sum(_ENTRY_BYTES + len(key) + len(self._serialized(entry[0]) or b"") for key, entry in entries.items())

    def invalidate(self) -> None:
        """Forget what was read, after the backend was changed directly."""
        self._clean, self._clean_bytes = {}, 0
