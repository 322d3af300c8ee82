"""The cache between a typed store and its backend. It also writes the changelog. mypyc compiles this module."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, TypeAlias, TypeVar, final

from odradek.client import Header
from odradek.streams.errors import StoreError
from odradek.streams.records import OutputRecord, RawRecord
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.store import FlushListener, StoreContext

T = TypeVar("T")

_TIMESTAMP: Final = struct.Struct(">q")
# The memory of an entry apart from its key and value: the dict slot, the tuple and the object headers.
_ENTRY_BYTES: Final = 200
# Objects can grow with each update, so they are measured again after this many updates per key.
_UPDATES_PER_MEASUREMENT: Final = 6

# The held value, its timestamp, and the entry's size.
_Entry: TypeAlias = tuple[Any, int, int]
_ABSENT: _Entry = (None, -1, 0)
# The held value, its timestamp, and the input record and headers of the last update.
_Update: TypeAlias = tuple[Any, int, RawRecord | None, Sequence[Header]]


def stored_form(value: bytes | None, timestamp: int) -> bytes | None:
    """The bytes that the backend holds for a value."""
    return None if value is None else _TIMESTAMP.pack(timestamp) + value


@final
class StoreCache:
    """Maps backend keys to timestamped values.

    Immutable values are held as objects and serialized only to measure or flush them. Mutable values are held as bytes, so every read
    returns a new object and no caller can change the store's state by accident. With caching enabled, only the last update of a key
    between two flushes reaches the changelog and the listener, in the order of those last updates. Otherwise every update is written
    immediately.

    `changelog_key` converts a backend key, and `public_key` deserializes a changelog key.
    """

    def __init__(
        self, context: StoreContext, serde: Serde[Any], changelog_key: Callable[[bytes], bytes], public_key: Callable[[bytes], Any]
    ) -> None:
        self._context, self._task, self._backend = context, context.task, context.backend
        self._changelog_key, self._public_key = changelog_key, public_key
        use = context.serde_use(is_key=False)
        self._encoder: Any = serde.encoder(use)
        self._decode = serde.decoder(use)
        self._holds_objects = serde.is_immutable and not context.serializes_each_write
        self._clean: dict[bytes, _Entry] = {}
        self._dirty: dict[bytes, _Update] = {}
        self._clean_bytes = self._dirty_bytes = self._unmeasured_updates = 0
        # A scan needs the updates in the backend. From the first scan until the next flush they are written there immediately, and
        # this dict remembers what the backend held before.
        self._overwritten: dict[bytes, bytes | None] | None = None
        self._fully_cached_suffixes: tuple[bytes, ...] = ()
        self._listener: FlushListener | None = None
        self._sends_old = False
        self._is_cached = context.is_cached

    def _encode(self, value: Any) -> bytes:
        encoder = self._encoder
        data = encoder(value)
        return data if type(data) is bytes else bytes(memoryview(data))

    def forward_on_flush(self, listener: FlushListener, sends_old: bool) -> bool:
        self._listener, self._sends_old = listener, sends_old
        return self._context.is_cached

    def get(self, key: bytes) -> tuple[Any, int] | None:
        row = self.lookup(key)
        return None if row[0] is None else row

    def lookup(self, key: bytes) -> tuple[Any, int]:
        """Like `get`, but a missing key has the value None."""
        update = self._dirty.get(key)
        if update is not None:
            held, timestamp = update[0], update[1]
        else:
            entry = self._clean.get(key)
            held, timestamp, _ = self._load(key) if entry is None else entry
        return (held if held is None or self._holds_objects else self._decode(held)), timestamp

    def reader(self, encode_key: Callable[[Any], bytes]) -> Callable[..., tuple[Any, int] | None]:
        """Return `get` for keys that are not serialized, with the signature of a table's lookup."""

        def read(key: Any, as_of: object = None) -> tuple[Any, int] | None:
            return self.get(encode_key(key))

        return read

    def as_flushed(self, read: Callable[..., T]) -> Callable[..., T]:
        """Wrap a function that reads this store, so that it does not see the updates that the listener has not received yet."""

        def read_flushed(*arguments: Any) -> T:
            dirty, self._dirty = self._dirty, {}
            try:
                return read(*arguments)
            finally:
                self._dirty = dirty

        return read_flushed

    def check(self, value: Any) -> None:
        """If a handler may skip the record in process, raise the error that writing the value would raise."""
        if self._context.serializes_each_write and value is not None:
            self._encode(value)

    def copy(self, value: Any) -> Any:
        """Return the value as a read would, so that it shares no mutable object with the original."""
        return value if value is None or self._holds_objects else self._decode(self._encode(value))

    def serialized(self, key: bytes) -> bytes | None:
        """The value's bytes as they were written, which can differ from a new serialization if another program wrote them."""
        if key in self._dirty:
            return self._serialized(self._dirty[key][0])
        stored = self._backend.get(key)
        return None if stored is None else stored[8:]

    def _load(self, key: bytes) -> _Entry:
        if key.endswith(self._fully_cached_suffixes):
            return _ABSENT
        overwritten = self._overwritten
        stored = overwritten[key] if overwritten and key in overwritten else self._backend.get(key)
        if stored is None:
            entry: _Entry = None, -1, _ENTRY_BYTES + len(key)
        else:
            held = self._decode(stored[8:]) if self._holds_objects else stored[8:]
            entry = held, _TIMESTAMP.unpack_from(stored)[0], _ENTRY_BYTES + len(key) + len(stored)
        self._clean[key] = entry
        self._clean_bytes += entry[2]
        return entry

    def decoded(self, stored: bytes) -> tuple[Any, int]:
        return self._decode(stored[8:]), _TIMESTAMP.unpack_from(stored)[0]

    def _put_through(self, key: bytes, value: Any, timestamp: int) -> None:
        data = None if value is None else self._encode(value)
        self._backend.put(key, stored_form(data, timestamp))
        self._context.log(self._changelog_key(key), data, self._task.timestamp if data is None else timestamp)
        previous = self._clean.get(key)
        if previous is not None:
            size = _ENTRY_BYTES + len(key) + len(data or b"")
            self._clean[key] = (value if self._holds_objects else data), timestamp, size
            self._clean_bytes += size - previous[2]

    def put(self, key: bytes, value: Any, timestamp: int) -> None:
        if not self._is_cached:
            self._put_through(key, value, timestamp)
            return
        task, dirty = self._task, self._dirty
        if value is None:
            held, timestamp = None, task.timestamp
        else:
            held = value if self._holds_objects else self._encode(value)
        previous = dirty.pop(key, None)
        if previous is None:
            # Serializing an object here measures it, and reports a value of the wrong type while its record is still in process.
            data, record = self._encode(held) if self._holds_objects and held is not None else held, task.record
            self._dirty_bytes += _ENTRY_BYTES + len(key) + len(data or b"") + (0 if record is None else len(record.value or b""))
        elif self._holds_objects:
            self._unmeasured_updates += 1
        else:
            self._dirty_bytes += len(held or b"") - len(previous[0] or b"")
        dirty[key] = held, timestamp, task.record, task.headers
        if self._overwritten is not None:
            self._write_early(key, self._overwritten)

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

    def has_updates(self) -> bool:
        return bool(self._dirty) and self._listener is not None

    def flush(self) -> bool:
        dirty, overwritten = self._dirty, self._overwritten or {}
        self._overwritten = None
        if not dirty:
            return False
        self._dirty, self._dirty_bytes, self._unmeasured_updates = {}, 0, 0
        # The whole flush reaches the backend before any listener runs, because a downstream operator may read or write this store.
        flushed = self._write_updates(dirty, overwritten)
        task, listener, public_key, decode = self._task, self._listener, self._public_key, self._decode
        if listener is not None:
            saved, holds_bytes, sends_old = task.save(), not self._holds_objects, self._sends_old
            for changelog_key, update, old in flushed:
                new, task.timestamp, task.record, task.headers = update
                if holds_bytes and new is not None:
                    new = decode(new)
                listener(public_key(changelog_key), (new, decode(old[8:]) if sends_old and old is not None else None, True))
            task.load(saved)
        return True

    def _write_updates(
        self, dirty: dict[bytes, _Update], overwritten: dict[bytes, bytes | None]
    ) -> list[tuple[bytes, _Update, bytes | None]]:
        """Write to the backend and the changelog. Returns the updates to forward, with the previous stored values where needed."""
        context, clean, to_changelog_key, pack = self._context, self._clean, self._changelog_key, _TIMESTAMP.pack
        has_listener, sends_old, topic, partition = self._listener is not None, self._sends_old, context.topic, self._task.partition
        writes: list[tuple[bytes, bytes | None]] = []
        flushed: list[tuple[bytes, _Update, bytes | None]] = []
        changelog: list[OutputRecord] = self._task.output if context.is_logged else []
        for (key, update), data in zip(dirty.items(), self._serialized_updates(dirty), strict=True):
            timestamp, old, size = update[1], None, _ENTRY_BYTES + len(key) + len(data or b"")
            if has_listener and (data is None or sends_old):
                old = overwritten[key] if key in overwritten else self._backend.get(key)
            self._clean_bytes += size - clean.pop(key, _ABSENT)[2]
            clean[key] = update[0], timestamp, size
            # A key that was created and deleted between two flushes leaves no trace.
            if data is not None or old is not None or not has_listener:
                changelog_key = to_changelog_key(key)
                writes.append((key, None if data is None else pack(timestamp) + data))
                changelog.append((topic, partition, changelog_key, data, timestamp, (), None))
                flushed.append((changelog_key, update, old))
        self._backend.write(writes)
        return flushed

    def _serialized_updates(self, dirty: dict[bytes, _Update]) -> list[bytes | None]:
        if not self._holds_objects:
            return [update[0] for update in dirty.values()]
        results: list[bytes | None] = []
        for held, _, record, _ in dirty.values():
            try:
                results.append(None if held is None else self._encode(held))
            except Exception as error:
                source = "a punctuator" if record is None else f"offset {record.offset} of {record.topic}-{record.partition}"
                raise StoreError(f"cannot serialize the value that {source} produced for {self._context.topic}: {error}") from error
        return results

    def assume_absent(self, suffix: bytes) -> None:
        """Declare that the backend has no key with this suffix, as for a new window. Until an eviction, misses then skip the backend."""
        if self._context.is_cached:
            self._fully_cached_suffixes = (*self._fully_cached_suffixes[-3:], suffix)

    def size_bytes(self) -> int:
        dirty = self._dirty
        if self._unmeasured_updates > _UPDATES_PER_MEASUREMENT * len(dirty):
            self._dirty_bytes = sum(len(data or b"") for data in self._serialized_updates(dirty))
            self._dirty_bytes += sum(
                _ENTRY_BYTES + len(key) + len((record and record.value) or b"") for key, (_, _, record, _) in dirty.items()
            )
            self._unmeasured_updates = 0
        return self._clean_bytes + self._dirty_bytes

    def evict(self) -> None:
        """Flush if updates take most of the space, and forget the older half of the other entries."""
        if self._dirty_bytes > self._clean_bytes:
            self.flush()
        self._fully_cached_suffixes = ()
        self._keep(dict(islice(self._clean.items(), (len(self._clean) + 1) // 2, None)))

    def forget_before(self, first_key: bytes) -> None:
        """Forget what was read below a key, after that range was deleted from the backend."""
        self._keep({key: entry for key, entry in self._clean.items() if key >= first_key})

    def _keep(self, entries: dict[bytes, _Entry]) -> None:
        self._clean, self._clean_bytes = entries, sum(entry[2] for entry in entries.values())

    def invalidate(self) -> None:
        """Forget what was read, after the backend was changed directly."""
        self._clean, self._clean_bytes, self._fully_cached_suffixes = {}, 0, ()
