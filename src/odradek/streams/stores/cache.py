"""The cache between a typed store and its backend. It also writes the changelog. mypyc compiles this module."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, TypeVar, final

from mypy_extensions import mypyc_attr

from odradek.client import Header
from odradek.streams.errors import StoreError
from odradek.streams.records import RawRecord
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.store import FlushListener, StoreContext

T = TypeVar("T")

_TIMESTAMP: Final = struct.Struct(">q")
_pack_timestamp: Final = _TIMESTAMP.pack
# The memory of an entry apart from its key and value: the dict slot, the `Entry` and the object headers.
_ENTRY_BYTES: Final = 200
# Objects can grow with each update, so they are measured again after this many updates per key.
_UPDATES_PER_MEASUREMENT: Final = 6
_NO_HEADERS: Final[Sequence[Header]] = ()
_DENSE_UPDATES_PER_KEY: Final = 16


# An entry refers only to bytes, immutable values and input records, so the garbage collector need not track it.
@final
@mypyc_attr(acyclic=True)
class Entry:
    """The cached state of one key. It is valid until the cache next evicts or forgets entries."""

    __slots__ = ("data", "headers", "held", "key", "order", "record", "size", "timestamp")

    def __init__(self, key: bytes, held: Any, timestamp: int) -> None:
        self.key = key
        # None if the key has no value.
        self.held = held
        self.timestamp = timestamp
        self.size = 0
        # The number of the key's last update since the last flush, or 0 if there is none. The other attributes describe that update.
        self.order = 0
        self.record: RawRecord | None = None
        self.headers = _NO_HEADERS
        # The serialized value, if it is known.
        self.data: bytes | None = None


@final
@mypyc_attr(acyclic=True)
class _Flushed:
    """An update to forward. It is a copy, because a listener may update the same key again."""

    __slots__ = ("changelog_key", "headers", "held", "old", "record", "timestamp")

    def __init__(self, entry: Entry, changelog_key: bytes, old: bytes | None) -> None:
        self.changelog_key = changelog_key
        self.old = old
        self.held = entry.held
        self.timestamp = entry.timestamp
        self.record = entry.record
        self.headers = entry.headers


def stored_form(value: bytes | None, timestamp: int) -> bytes | None:
    """The bytes that the backend holds for a value."""
    return None if value is None else _pack_timestamp(timestamp) + value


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
        self._entries: dict[bytes, Entry] = {}
        self._dirty: list[Entry] = []
        self._clean_bytes = self._dirty_bytes = self._update_count = self._unmeasured_updates = 0
        self._hides_updates = False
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
        entry = self.entry(key)
        if self._hides_updates and entry.order:
            stored = self._stored(key)
            return None if stored is None else self.decoded(stored)
        value = self.value_of(entry)
        return None if value is None else (value, entry.timestamp)

    def entry(self, key: bytes) -> Entry:
        """Look a key up once, for `value_of` and `update`."""
        entry = self._entries.get(key)
        return self._load(key) if entry is None else entry

    def value_of(self, entry: Entry) -> Any:
        held, decode = entry.held, self._decode
        return held if held is None or self._holds_objects else decode(held)

    def as_flushed(self, read: Callable[..., T]) -> Callable[..., T]:
        """Wrap a function that reads this store, so that it does not see the updates that the listener has not received yet."""

        def read_flushed(*arguments: Any) -> T:
            was_hiding, self._hides_updates = self._hides_updates, True
            try:
                return read(*arguments)
            finally:
                self._hides_updates = was_hiding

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
        entry = self._entries.get(key)
        if entry is not None and entry.order and not self._hides_updates:
            return self._serialized(entry)
        stored = self._stored(key)
        return None if stored is None else stored[8:]

    def _stored(self, key: bytes) -> bytes | None:
        """What the backend held at the last flush."""
        overwritten = self._overwritten
        return overwritten[key] if overwritten is not None and key in overwritten else self._backend.get(key)

    def _load(self, key: bytes) -> Entry:
        stored = None if key.endswith(self._fully_cached_suffixes) else self._stored(key)
        if stored is None:
            entry = Entry(key, None, -1)
        else:
            entry = Entry(key, self._decode(stored[8:]) if self._holds_objects else stored[8:], _TIMESTAMP.unpack_from(stored)[0])
        entry.size = _size(key, stored)
        self._entries[key] = entry
        self._clean_bytes += entry.size
        return entry

    def decoded(self, stored: bytes) -> tuple[Any, int]:
        return self._decode(stored[8:]), _TIMESTAMP.unpack_from(stored)[0]

    def _put_through(self, key: bytes, value: Any, timestamp: int, data: bytes | None) -> None:
        if data is None and value is not None:
            data = self._encode(value)
        self._backend.put(key, stored_form(data, timestamp))
        self._context.log(self._changelog_key(key), data, self._task.timestamp if data is None else timestamp)
        entry = self._entries.get(key)
        if entry is not None:
            size = _size(key, data)
            self._clean_bytes += size - entry.size
            entry.held, entry.timestamp, entry.size = (value if self._holds_objects else data), timestamp, size

    def put(self, key: bytes, value: Any, timestamp: int, data: bytes | None = None) -> None:
        """`data` is stored in place of the serialized value."""
        if not self._is_cached:
            self._put_through(key, value, timestamp, data)
        elif (entry := self._entries.get(key)) is not None:
            self.update(entry, value, timestamp, data)
        else:
            # The entry is added last: if serializing fails, it must not hide the backend's value.
            entry = Entry(key, None, -1)
            self.update(entry, value, timestamp, data)
            self._entries[key] = entry

    def update(self, entry: Entry, value: Any, timestamp: int, data: bytes | None = None) -> None:
        if not self._is_cached:
            self._put_through(entry.key, value, timestamp, data)
            return
        task = self._task
        if entry.order and self._holds_objects:
            entry.held, entry.data, entry.record = value, data, task.record
            self._unmeasured_updates += 1
        else:
            # Serializing an object here measures it, and reports a value of the wrong type while its record is still in process.
            if data is None and value is not None:
                data = self._encode(value)
            if not entry.order:
                self._dirty.append(entry)
                self._clean_bytes -= entry.size
                entry.size = 0
            entry.held, entry.data, entry.record = (value if self._holds_objects else data), data, task.record
            self._measure(entry)
        self._update_count += 1
        entry.order, entry.timestamp, entry.headers = self._update_count, (task.timestamp if value is None else timestamp), task.headers
        if self._overwritten is not None:
            self._write_early(entry, self._overwritten)

    def _measure(self, entry: Entry) -> None:
        """An update keeps its input record alive, so that counts too."""
        size, record = _size(entry.key, entry.data), entry.record
        if record is not None and (value := record.value) is not None:
            size += len(value)
        self._dirty_bytes += size - entry.size
        entry.size = size

    def _serialized(self, entry: Entry) -> bytes | None:
        if entry.data is None and entry.held is not None:
            entry.data = self._encode(entry.held)
        return entry.data

    def _write_early(self, entry: Entry, overwritten: dict[bytes, bytes | None]) -> None:
        if entry.key not in overwritten:
            overwritten[entry.key] = self._backend.get(entry.key)
        self._backend.put(entry.key, stored_form(self._serialized(entry), entry.timestamp))

    def scan(self, start: bytes, end: bytes | None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over keys and stored values, including the cached updates."""
        if self._overwritten is None:
            self._overwritten = {}
            for entry in self._dirty:
                self._write_early(entry, self._overwritten)
        return iterate(self._backend, start, end, reverse)

    def has_updates(self) -> bool:
        return bool(self._dirty) and self._listener is not None

    def flush(self) -> bool:
        if not self._dirty:
            self._overwritten = None
            return False
        # The whole flush reaches the backend before any listener runs, because a downstream operator may read or write this store.
        flushed = self._write_updates()
        task, listener, public_key, decode = self._task, self._listener, self._public_key, self._decode
        if listener is not None:
            saved, holds_bytes, sends_old = task.save(), not self._holds_objects, self._sends_old
            for update in flushed:
                task.timestamp, task.record, task.headers = update.timestamp, update.record, update.headers
                new, old = update.held, update.old
                if holds_bytes and new is not None:
                    new = decode(new)
                listener(public_key(update.changelog_key), (new, decode(old[8:]) if sends_old and old is not None else None, True))
            task.load(saved)
        return True

    def _write_updates(self) -> list[_Flushed]:
        """Write to the backend and the changelog. Returns the updates to forward, with the previous stored values where needed."""
        context, dirty, to_changelog_key = self._context, self._dirty, self._changelog_key
        has_listener, sends_old, topic, partition = self._listener is not None, self._sends_old, context.topic, self._task.partition
        writes: list[tuple[bytes, bytes | None]] = []
        flushed: list[_Flushed] = []
        changelog: list[Any] = self._task.output if context.is_logged else []
        for entry in _in_order(dirty, self._update_count):
            key, data = entry.key, self._serialized_later(entry)
            old = self._stored(key) if has_listener and (data is None or sends_old) else None
            # A key that was created and deleted between two flushes leaves no trace.
            if data is not None or old is not None or not has_listener:
                changelog_key = to_changelog_key(key)
                writes.append((key, stored_form(data, entry.timestamp)))
                changelog.append((topic, partition, changelog_key, data, entry.timestamp, _NO_HEADERS, None))
                flushed.append(_Flushed(entry, changelog_key, old))
            entry.order, entry.record, entry.headers, entry.data, entry.size = 0, None, _NO_HEADERS, None, _size(key, data)
            self._clean_bytes += entry.size
        self._dirty, self._overwritten = [], None
        self._dirty_bytes = self._update_count = self._unmeasured_updates = 0
        self._backend.write(writes)
        return flushed

    def _serialized_later(self, entry: Entry) -> bytes | None:
        """The update's record is no longer in process, so an error has to name it."""
        try:
            return self._serialized(entry)
        except Exception as error:
            record = entry.record
            source = "a punctuator" if record is None else f"offset {record.offset} of {record.topic}-{record.partition}"
            raise StoreError(f"cannot serialize the value that {source} produced for {self._context.topic}: {error}") from error

    def assume_absent(self, suffix: bytes) -> None:
        """Declare that no stored key has this suffix, as for a new window. Misses skip the backend until such a key is evicted."""
        if self._context.is_cached:
            self._fully_cached_suffixes = (*self._fully_cached_suffixes[-3:], suffix)

    def size_bytes(self) -> int:
        if self._unmeasured_updates > _UPDATES_PER_MEASUREMENT * len(self._dirty):
            for entry in self._dirty:
                self._serialized_later(entry)
                self._measure(entry)
            self._unmeasured_updates = 0
        return self._clean_bytes + self._dirty_bytes

    def evict(self) -> None:
        """Flush if updates take most of the space, and forget the older half of the other entries."""
        if self._dirty_bytes > self._clean_bytes:
            self.flush()
        clean = [entry for entry in self._entries.values() if not entry.order]
        self._forget(clean[: (len(clean) + 1) // 2])

    def forget_before(self, first_key: bytes) -> None:
        """Forget what was read below a key, after that range was deleted from the backend."""
        self._forget([entry for key, entry in self._entries.items() if key < first_key and not entry.order])

    def invalidate(self) -> None:
        """Forget what was read, after the backend was changed directly."""
        self._entries, self._clean_bytes, self._fully_cached_suffixes = {entry.key: entry for entry in self._dirty}, 0, ()

    def _forget(self, entries: list[Entry]) -> None:
        for entry in entries:
            del self._entries[entry.key]
            self._clean_bytes -= entry.size
            if entry.key.endswith(self._fully_cached_suffixes):
                self._fully_cached_suffixes = tuple([one for one in self._fully_cached_suffixes if not entry.key.endswith(one)])


@final
class CacheReader:
    """Reads by keys that are not serialized. A call has the signature of a table's lookup."""

    __slots__ = ("_cache", "_encode_key")

    def __init__(self, cache: StoreCache, encode_key: Callable[[Any], bytes]) -> None:
        self._cache = cache
        self._encode_key = encode_key

    def __call__(self, key: Any, as_of: object = None) -> tuple[Any, int] | None:
        encode_key = self._encode_key
        return self._cache.get(encode_key(key))

    def value(self, key: Any) -> Any:
        """The latest value, or None."""
        encode_key = self._encode_key
        return self._cache.value_of(self._cache.entry(encode_key(key)))


def _size(key: bytes, data: bytes | None) -> int:
    return _ENTRY_BYTES + len(key) + (0 if data is None else len(data))


def _in_order(dirty: list[Entry], update_count: int) -> list[Entry]:
    """Sort entries by their last updates. Dense numbers serve as list positions, which is faster than comparing them."""
    if update_count > _DENSE_UPDATES_PER_KEY * len(dirty):
        return sorted(dirty, key=lambda entry: entry.order)
    slots: list[Entry | None] = [None] * update_count
    for entry in dirty:
        slots[entry.order - 1] = entry
    return [one for one in slots if one is not None]
