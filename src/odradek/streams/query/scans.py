"""Answers a query from the stores of one worker. This runs in the worker's process, between two batches.

A query leaves no entries in a store's cache, because only processing evicts them, and it never flushes, because that would emit results.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, Final

from odradek.streams.backends.snapshots import SnapshotUse
from odradek.streams.errors import StoreError
from odradek.streams.query.model import CommitPending, Entry, InvalidQuery, Page, Query, StoreUnavailable, UnknownStore, Visit, first_page
from odradek.streams.serdes.serde import SerdeUse
from odradek.streams.stores.backend import Backend, iterate
from odradek.streams.stores.expiring import ExpiringStore
from odradek.streams.stores.indexed import FIRST_KEY, IndexedSpec, IndexedStore, matching_keys
from odradek.streams.stores.key_value import KeyValueSpec, KeyValueStore
from odradek.streams.stores.queryable import can_be_queried
from odradek.streams.stores.segmented import TIME, SegmentedSpec, SegmentedStore
from odradek.streams.stores.session import SessionStore
from odradek.streams.stores.store import StateStore, StoreSpec
from odradek.streams.stores.versioned import VersionedSpec, VersionedStore
from odradek.streams.topology.topology import Topology

if TYPE_CHECKING:
    from odradek.streams.runtime.worker import Worker

_TIMESTAMP_BYTES: Final = 8


class StoreCodec:
    """The serdes of a queryable store."""

    def __init__(self, topology: Topology, name: str) -> None:
        """Raises UnknownStore."""
        stores = queryable_stores(topology)
        if name not in stores:
            known = f"the stores are {', '.join(stores)}" if stores else 'only named stores can be queried, as in count("name")'
            raise UnknownStore(f"the application has no queryable store {name!r}; {known}")
        self.spec = spec = stores[name]
        keys, values = (SerdeUse(topology.changelog_topic(name), is_key) for is_key in (True, False))
        self.encode_key, self.decode_key = spec.key_serde.encoder(keys), spec.key_serde.decoder(keys)
        self.encode_value, self.decode_value = spec.value_serde.encoder(values), spec.value_serde.decoder(values)
        if (view := spec.view) is not None:
            decode = self.decode_value
            self.decode_value = lambda data: view(decode(data))


def queryable_stores(topology: Topology) -> dict[str, StoreSpec]:
    return {name: spec for name, spec in sorted(topology.stores.items()) if can_be_queried(spec)}


def read_page(worker: Worker, query: Query, partitions: Collection[int] | None) -> Page:
    """Read those of `partitions` that the worker has. None selects all that it has."""
    codec = StoreCodec(worker.topology, query.store)
    if query.has_times and isinstance(codec.spec, KeyValueSpec):
        raise InvalidQuery(f"{query.store} is a key-value store, so it cannot be queried by time")
    if query.has_times and isinstance(codec.spec, VersionedSpec) and query.key is None:
        raise InvalidQuery(f"{query.store} is a versioned store, so a query by time needs a key")
    if query.snapshot is not None:
        return _read_snapshots(worker, query, query.snapshot, partitions)
    local = worker.stores.visible(query.store, include_stale=query.allows_stale)
    if local is None:
        raise CommitPending(f"the store {query.store} is waiting for a commit; retry shortly")
    stores = {partition: store for partition, store in sorted(local.items()) if partitions is None or partition in partitions}
    return first_page(stores, [_scan(store, codec, query, partition) for partition, store in stores.items()], query.limit)


def _read_snapshots(worker: Worker, query: Query, use: SnapshotUse, partitions: Collection[int] | None) -> Page:
    wanted = {one: own for one, own in worker.stores.snapshots(query.store).items() if partitions is None or one in partitions}
    spec = worker.topology.stores[query.store]
    try:
        with ExitStack() as stack:
            scans = [_stored(stack.enter_context(own.reading(use, query.store)), spec, query, one) for one, own in wanted.items()]
            return first_page(wanted, scans, query.limit)
    except StoreError as error:
        raise StoreUnavailable(str(error)) from error


def _stored(backend: Backend, spec: StoreSpec, query: Query, partition: int) -> Iterator[Visit]:
    start, end = (query.key_from, query.key_before) if query.key is None else (query.key, query.key + b"\0")
    start = start if query.after is None else max(start, query.after + b"\0")
    for key, stored in _indexed(backend, spec, query, start, end) if isinstance(spec, IndexedSpec) else iterate(backend, start, end):
        yield key, Entry(key, partition, key, stored[_TIMESTAMP_BYTES:], timestamp=_timestamp(stored))


def _indexed(backend: Backend, spec: IndexedSpec, query: Query, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
    """The entries keep the order of their keys, so one whose sort key changes between two pages is neither repeated nor skipped."""
    if query.key == start and start >= FIRST_KEY:
        found = backend.get(start)
        return iter([] if found is None else [(start, found)])
    if query.index is not None:
        if (keys := matching_keys(backend, query.index, query.index_ranges)) is not None:
            wanted = (key for key in keys if start <= key and (end is None or key < end))
            return ((key, stored) for key in wanted if (stored := backend.get(key)) is not None)
        spec.missed.add(query.index)
    return iterate(backend, max(start, FIRST_KEY), end)


def _scan(store: StateStore, codec: StoreCodec, query: Query, partition: int) -> Iterator[Visit]:
    if isinstance(store, IndexedStore):
        return _stored(store.synced(), codec.spec, query, partition)
    if isinstance(store, KeyValueStore):
        visits = _key_values(store, query, partition)
        if isinstance(store, ExpiringStore):
            visits = _without_expired(store, visits)
    elif isinstance(store, VersionedStore):
        visits = _versions(store, codec, query, partition) if query.key is not None else _latest_versions(store, query, partition)
    else:
        assert isinstance(store, SegmentedStore)
        visits = _windows(store, codec, query, partition)
    return (visit for visit in visits if query.after is None or visit[0] > query.after)


def _key_values(store: KeyValueStore[Any, Any], query: Query, partition: int) -> Iterator[Visit]:
    if query.key is not None:
        if (value := store.cache.serialized(query.key)) is not None and (found := store.cache.get(query.key)) is not None:
            yield query.key, Entry(query.key, partition, query.key, value, timestamp=found[1])
        return
    for key, stored in store.cache.scan(max(query.key_from, query.after or b""), query.key_before):
        yield key, Entry(key, partition, key, stored[_TIMESTAMP_BYTES:], timestamp=_timestamp(stored))


def _without_expired(store: ExpiringStore[Any, Any], visits: Iterator[Visit]) -> Iterator[Visit]:
    """Deleting many expired rows takes several batches, between which queries run."""
    for position, entry in visits:
        has_expired = entry is not None and store.has_expired(entry.timestamp)
        yield position, None if has_expired else entry


def _timestamp(stored: bytes) -> int:
    return int.from_bytes(stored[:_TIMESTAMP_BYTES], signed=True)


def _windows(store: SegmentedStore[Any, Any], codec: StoreCodec, query: Query, partition: int) -> Iterator[Visit]:
    """Windows match by their start. Sessions match if they overlap the times; they are stored by their end."""
    assert isinstance(codec.spec, SegmentedSpec)
    time_from, time_to = query.times
    first = max(time_from, store.with_kept_windows(store.observed_time - codec.spec.retention_ms + 1))
    last = store.observed_time if isinstance(store, SessionStore) else min(time_to, store.observed_time)
    for segment in range(first // store.segment_ms, last // store.segment_ms + 1) if first <= last else ():
        start, end = _segment_range(store, query, segment, first, last)
        for position, stored in store.cache.scan(max(start, query.after or b""), end):
            key, suffix = store.split(position)
            window = store.windowed_key(position)
            is_match = first <= TIME.unpack_from(suffix)[0] and window.start <= time_to
            entry = Entry(position, partition, key, stored[_TIMESTAMP_BYTES:], window.start, window.end, _timestamp(stored))
            yield position, entry if is_match else None


def _segment_range(store: SegmentedStore[Any, Any], query: Query, segment: int, first: int, last: int) -> tuple[bytes, bytes | None]:
    def before(key: bytes) -> bytes:
        return store.backend_key(key, segment * store.segment_ms, b"")

    if query.key is not None:
        return before(query.key) + TIME.pack(first), before(query.key) + (last + 1).to_bytes(8)
    return before(query.key_from), TIME.pack(segment + 1) if query.key_before is None else before(query.key_before)


def _versions(store: VersionedStore[Any, Any], codec: StoreCodec, query: Query, partition: int) -> Iterator[Visit]:
    assert query.key is not None
    cache_bytes = store.cache_bytes()
    key = _decoded_key(codec, query.key)
    if query.has_times:
        versions = [tuple(version) for version in store.versions(key, *query.times)]
    else:
        versions = [(*latest, None)] if (latest := store.read(key)) else []
    # A versioned store caches only reads, so evicting emits nothing.
    if store.cache_bytes() > max(cache_bytes, 1 << 20):
        store.evict()
    for value, valid_from, valid_to in versions:
        position = TIME.pack(valid_from)
        yield position, Entry(position, partition, query.key, codec.encode_value(value), valid_from, valid_to)


def _latest_versions(store: VersionedStore[Any, Any], query: Query, partition: int) -> Iterator[Visit]:
    for key, value in store.serialized_range(max(query.key_from, query.after or b""), query.key_before):
        yield key, Entry(key, partition, key, value)


def _decoded_key(codec: StoreCodec, key: bytes) -> Any:
    try:
        return codec.decode_key(key)
    except Exception as error:
        raise InvalidQuery(f"the key is not valid for the store {codec.spec.name}: {error}") from error
