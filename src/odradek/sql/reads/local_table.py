"""Reads a table without waiting, while all its partitions run on this event loop."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, final

from odradek.sql.copies.view_copy import stored_row
from odradek.sql.running.runner import Running
from odradek.sql.types.sql_types import Row
from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.query.store_follower import StorePartition
from odradek.streams.stores.indexed import IndexedSpec, IndexedStore, matching_keys
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.topology.copartitioning import store_source

_TIMESTAMP_BYTES: Final = 8


@final
class LocalTable:
    """A read returns None if a partition is missing, or if the view's thread is using it. The methods raise StoreError."""

    def __init__(self, running: Running, partition_count: int) -> None:
        assert running.query.table is not None
        assert running.codec is not None
        self.codec = running.codec
        self.instance = running.instance
        self.has_snapshots = running.has_snapshots
        self._access = running.query.table
        self._partition_count = partition_count
        self._partitioner = store_source(running.instance.topology, self._access.store).partitioner

    def _stores(self, *, include_computing: bool = False) -> dict[int, KeyValueStore[Any, Any]]:
        stores: dict[int, Any] = {}
        for worker in self.instance.loop_workers(include_computing=include_computing):
            stores |= worker.local_stores(self._access.store)
        return stores if len(stores) == self._partition_count else {}

    def partitions(self, *, include_computing: bool = False) -> list[StorePartition]:
        """All partitions of a view, or none. They are valid until the next `await`. With `include_computing`, they must not be read."""
        snapshots: dict[int, Snapshots] = {}
        if self.has_snapshots:
            for worker in self.instance.loop_workers(include_computing=include_computing):
                snapshots |= worker.local_snapshots(self._access.store)
            if len(snapshots) < self._partition_count:
                return []
        stores = sorted(self._stores(include_computing=include_computing).items())
        return [StorePartition(store, snapshots.get(number)) for number, store in stores if isinstance(store, IndexedStore)]

    def get(self, key: Row) -> list[Row] | None:
        serialized = self.codec.encode_key(key)
        values = self._snapshot_values(serialized) if self.has_snapshots else self._store_values(serialized)
        if values is None:
            return None
        rows = [self._access.row(key, self.codec.decode_value(value)) for value in values]
        return [row for row in rows if row is not None]

    def _store_values(self, key: bytes) -> list[bytes] | None:
        stores = self._stores()
        if not stores:
            return None
        expected = 0 if len(stores) == 1 else self._partitioner(key, len(stores))
        if (value := _visible_value(stores.pop(expected), key)) is not None:
            return [value]
        # A table that is not repartitioned keeps the partitions of its source, whose producer may not use Java's partitioner.
        return [value for _, store in sorted(stores.items()) if (value := _visible_value(store, key)) is not None]

    def _snapshot_values(self, key: bytes) -> list[bytes] | None:
        partitions, values = self.partitions(), []
        for partition in partitions:
            with partition.visible() as backend:
                if (stored := backend.get(key)) is not None:
                    values.append(stored[_TIMESTAMP_BYTES:])
        return values if partitions else None

    def find(self, index_id: str, ranges: Sequence[tuple[bytes, bytes]], rows_max: int) -> list[Row] | None:
        """Return the rows in an index's ranges, in the order of their keys. None also means too many rows, or an incomplete index."""
        partitions = self.partitions()
        found: dict[bytes, bytes] = {}
        for partition in partitions:
            with partition.visible() as backend:
                keys = matching_keys(backend, index_id, ranges, rows_max - len(found))
                if keys is None:
                    return None
                found |= backend.get_many(keys)
        return [stored_row(self.codec, key, found[key]) for key in sorted(found)] if partitions else None

    def is_selective(self, index_id: str, ranges: Sequence[tuple[bytes, bytes]], rows_max: int) -> bool:
        """Whether an index is complete, and has at most this many rows in its ranges."""
        for partition in self.partitions():
            keys = matching_keys(partition.store.synced(), index_id, ranges, rows_max)
            if keys is None:
                if index_id not in partition.store.indexes.progress and isinstance(self.codec.spec, IndexedSpec):
                    # The index of the key is built only once a read has needed it.
                    self.codec.spec.missed.add(index_id)
                return False
            rows_max -= len(keys)
        return True


def _visible_value(store: KeyValueStore[Any, Any], key: bytes) -> bytes | None:
    if not isinstance(store, IndexedStore):
        return store.cache.serialized(key)
    stored = store.synced().get(key)
    return None if stored is None else stored[_TIMESTAMP_BYTES:]
