"""The key-value store."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from operator import index
from typing import Any, Generic, TypeVar

from odradek.streams.records import RawRecord
from odradek.streams.stores.backend import prefix_end
from odradek.streams.stores.cache import StoreCache, stored_form
from odradek.streams.stores.store import FlushListener, StateStore, StoreContext, StoreSpec

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")


@dataclass(kw_only=True, eq=False)
class KeyValueSpec(StoreSpec):
    kind = "key-value"

    def open(self, context: StoreContext) -> KeyValueStore[Any, Any]:
        return KeyValueStore(self, context)


class KeyValueStore(StateStore, Generic[K, V]):
    """A map, sorted by the serialized keys. Modifying a value that was read or written does not change the store."""

    def __init__(self, spec: StoreSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context = context
        use = context.serde_use(is_key=True)
        self.encode_key, self._decode_key = spec.key_serde.encoder(use), spec.key_serde.decoder(use)
        self.cache = StoreCache(context, spec.value_serde, bytes, self._decode_key)

    def get(self, key: K) -> V | None:
        found = self.cache.get(self.encode_key(key))
        return None if found is None else found[0]

    def put(self, key: K, value: V | None, timestamp: int | None = None) -> None:
        """Set a key; None deletes it. The timestamp defaults to that of the record in process."""
        self.cache.put(self.encode_key(key), value, self._context.task.timestamp if timestamp is None else index(timestamp))

    def put_if_absent(self, key: K, value: V) -> V | None:
        """Set a key unless it has a value, and return the value that it had."""
        existing = self.get(key)
        if existing is None:
            self.put(key, value)
        return existing

    def delete(self, key: K) -> V | None:
        """Delete a key, and return the value that it had."""
        existing = self.get(key)
        self.put(key, None)
        return existing

    def range(self, start: K | None = None, end: K | None = None, *, reverse: bool = False) -> Iterator[tuple[K, V]]:
        """Iterate over the entries from `start` to `end`, both inclusive. The store may be modified meanwhile."""
        return self._entries(
            b"" if start is None else self.encode_key(start), None if end is None else self.encode_key(end) + b"\0", reverse
        )

    def items(self) -> Iterator[tuple[K, V]]:
        return self.range()

    def prefix_scan(self, prefix: bytes | str) -> Iterator[tuple[K, V]]:
        """Iterate over the entries whose serialized key starts with `prefix`."""
        start = prefix.encode() if isinstance(prefix, str) else prefix
        return self._entries(start, prefix_end(start), False)

    def _entries(self, start: bytes, end: bytes | None, reverse: bool) -> Iterator[tuple[K, V]]:
        for key, stored in self.cache.scan(start, end, reverse):
            yield self._decode_key(key), self.cache.decoded(stored)[0]

    def read(self, key: K, as_of: int | None = None) -> tuple[V, int] | None:
        """Return the value and its timestamp."""
        return self.cache.get(self.encode_key(key))

    def serialized(self, key: K) -> bytes | None:
        return self.cache.serialized(self.encode_key(key))

    def write(self, key: K, value: V | None, timestamp: int, data: bytes | None = None) -> bool:
        self.cache.put(self.encode_key(key), value, timestamp, data)
        return True

    def write_serialized(self, keys: Sequence[bytes], values: Sequence[bytes | None], timestamp: int) -> None:
        """Write to the backend and the changelog, past the cache. A listener of the cache does not receive these updates."""
        context, task = self._context, self._context.task
        self.cache.flush()
        self.cache.invalidate()
        prefix = stored_form(b"", timestamp)
        assert prefix is not None
        context.backend.write(zip(keys, [None if value is None else prefix + value for value in values], strict=True))
        if context.is_logged:
            task.output += zip(repeat(context.topic), repeat(task.partition), keys, values, repeat(timestamp), repeat(()), repeat(None))

    def forward_on_flush(self, listener: FlushListener, sends_old: bool) -> bool:
        return not self._context.emits_each and self.cache.forward_on_flush(listener, sends_old)

    def as_forwarded(self, read: Callable[..., T]) -> Callable[..., T]:
        """Wrap a function that reads this store, so that it sees only the updates that were forwarded."""
        return read if self._context.emits_each else self.cache.as_flushed(read)

    def restore(self, records: Iterable[RawRecord]) -> None:
        self._context.backend.write([(each.key, stored_form(each.value, each.timestamp_ms)) for each in records if each.key is not None])
        self.cache.invalidate()

    def flush(self) -> bool:
        return self.cache.flush()

    def reload(self) -> None:
        self.cache.invalidate()

    def row_id(self, key: Any) -> bytes:
        return self.encode_key(key)

    def has_updates(self) -> bool:
        return self.cache.has_updates()

    def cache_bytes(self) -> int:
        return self.cache.size_bytes()

    def evict(self) -> None:
        self.cache.evict()
