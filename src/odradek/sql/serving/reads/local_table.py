"""Reads a table without waiting, while all its partitions run on this event loop."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from operator import itemgetter
from typing import Any, final

from odradek.sql.engines.columnar.view_copy import stored_row
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.running.runner import Running
from odradek.sql.serving.reads.lookups.index_order import read_entries
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.query.store_follower import StorePartition
from odradek.streams.stores.backend import Backend
from odradek.streams.stores.indexed import IndexedSpec, IndexedStore, has_index, index_entries, matching_keys
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.topology.copartitioning import store_source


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
            stores |= worker.stores.visible(self._access.store) or {}
        return stores if len(stores) == self._partition_count else {}

    def partitions(self, *, include_computing: bool = False) -> list[StorePartition]:
        """All partitions of a view, or none. They are valid until the next `await`. With `include_computing`, they must not be read."""
        snapshots: dict[int, Snapshots] = {}
        if self.has_snapshots:
            for worker in self.instance.loop_workers(include_computing=include_computing):
                snapshots |= worker.stores.snapshots(self._access.store)
            if len(snapshots) < self._partition_count:
                return []
        stores = sorted(self._stores(include_computing=include_computing).items())
        return [StorePartition(store, snapshots.get(number)) for number, store in stores if isinstance(store, IndexedStore)]

    def get(self, keys: Sequence[Row]) -> list[Row] | None:
        """Return the rows of these keys, with their ROWTIME."""
        if self.has_snapshots:
            return self._from_snapshots(keys)
        stores = self._stores()
        if not stores:
            return None
        rows: list[Row] = []
        for key in keys:
            serialized = self.codec.encode_key(key)
            expected = 0 if len(stores) == 1 else self._partitioner(serialized, len(stores))
            found = [_visible_entry(stores[expected], key, serialized)]
            if found[0] is None:
                # A table that is not repartitioned keeps the partitions of its source, whose producer may not use Java's partitioner.
                found = [_visible_entry(store, key, serialized) for number, store in sorted(stores.items()) if number != expected]
            for value, timestamp in filter(None, found):
                row = self._access.row(key, value, timestamp)
                if row is not None:
                    rows.append((*row, timestamp))
        return rows

    def _from_snapshots(self, keys: Sequence[Row]) -> list[Row] | None:
        partitions, rows = self.partitions(), []
        for serialized in map(self.codec.encode_key, keys):
            for partition in partitions:
                with partition.visible() as backend:
                    if (stored := backend.get(serialized)) is not None:
                        rows.append(stored_row(self.codec, serialized, stored))
        return rows if partitions else None

    def find(self, read: IndexRead, rows_max: int) -> list[Row] | None:
        """Return the rows in an index's ranges, in the order of their keys. None also means too many rows, or an incomplete index."""
        if read.first is not None:
            return self._first_rows(read, rows_max)
        partitions = self.partitions()
        found: dict[bytes, bytes] = {}
        for partition in partitions:
            with partition.visible() as backend:
                keys = matching_keys(backend, read.layout.id, read.ranges, rows_max - len(found))
                if keys is None:
                    return None
                found |= backend.get_many(keys)
        return [stored_row(self.codec, key, found[key]) for key in sorted(found)] if partitions else None

    def _first_rows(self, read: IndexRead, rows_max: int) -> list[Row] | None:
        index_id, partitions = read.layout.id, self.partitions()
        with ExitStack() as stack:
            backends = [stack.enter_context(partition.visible()) for partition in partitions]
            if not backends or not all(has_index(backend, index_id) for backend in backends):
                self._note_missed(index_id, partitions)
                return None

            def scan(start: bytes, end: bytes, count: int, reverse: bool) -> list[tuple[bytes, bytes, Backend]]:
                found = [
                    (*entry, backend) for backend in backends for entry in index_entries(backend, index_id, start, end, count, reverse)
                ]
                return sorted(found, key=itemgetter(0), reverse=reverse)[:count]

            entries = read_entries(scan, read.ranges, read.first, rows_max)
            if entries is None:
                return None
            stored: dict[bytes, bytes] = {}
            for backend in backends:
                stored |= backend.get_many([key for _, key, owner in entries if owner is backend])
        return [stored_row(self.codec, key, stored[key]) for _, key, _ in entries]

    def _note_missed(self, index_id: str, partitions: Sequence[StorePartition]) -> None:
        """The index of the key is built only once a read has needed it."""
        is_missing = any(index_id not in partition.store.indexes.progress for partition in partitions)
        if is_missing and isinstance(self.codec.spec, IndexedSpec):
            self.codec.spec.missed.add(index_id)

    def has_many(self, index_id: str, ranges: Sequence[tuple[bytes, bytes]], rows_max: int) -> bool:
        """Whether an index is complete, and has more than this many rows in its ranges."""
        is_complete = all(partition.store.indexes.progress.get(index_id, b"") is None for partition in self.partitions())
        return is_complete and not self.is_selective(index_id, ranges, rows_max)

    def is_selective(self, index_id: str, ranges: Sequence[tuple[bytes, bytes]], rows_max: int) -> bool:
        """Whether an index is complete, and has at most this many rows in its ranges."""
        for partition in self.partitions():
            keys = matching_keys(partition.store.synced(), index_id, ranges, rows_max)
            if keys is None:
                self._note_missed(index_id, [partition])
                return False
            rows_max -= len(keys)
        return True


def _visible_entry(store: KeyValueStore[Any, Any], key: Row, serialized: bytes) -> tuple[Any, int] | None:
    if not isinstance(store, IndexedStore):
        return store.read(key)
    stored = store.synced().get(serialized)
    return None if stored is None else store.cache.decoded(stored)
