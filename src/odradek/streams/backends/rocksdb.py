"""A task's stores in one RocksDB database, through rocksdict.

Uncommitted writes stay in memory, where reads find them first. A commit writes them and the checkpoint as one atomic batch. The worker
commits early when `uncommitted_bytes` grows large.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from functools import cache
from itertools import islice
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, final

import rocksdict
from sortedcontainers import SortedDict  # type: ignore[import-untyped]

from odradek.streams.backends.database import CorruptDatabase
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import Backend

DIRECTORY_NAME: Final = "rocksdb"
# The keys of a store start with its name and a zero byte, so this key belongs to no store.
_CHECKPOINT_KEY: Final = b"\0checkpoint"
# The block cache is shared by all databases of a process.
_BLOCK_CACHE_BYTES: Final = 32 << 20
_WRITE_BUFFER_BYTES: Final = 16 << 20
_OPEN_FILES_MAX: Final = 256
_BLOOM_BITS_PER_KEY: Final = 10
# The memory of an uncommitted entry apart from its key and value.
_ENTRY_BYTES: Final = 160
_UNKNOWN: Final[Any] = object()


@final
class RocksDatabase:
    """Implements `Database`. rocksdict raises plain `Exception`, so each call into it is wrapped separately."""

    snapshots: Final = None

    def __init__(self, directory: Path, stores: Collection[str]) -> None:
        self.is_corrupt = False
        self.uncommitted_bytes = 0
        self._path = directory / DIRECTORY_NAME
        # None marks a deleted key. These entries are newer than the deleted ranges, which are sorted and disjoint.
        self._writes = SortedDict()
        self._deleted: list[tuple[bytes, bytes]] = []
        try:
            self._files = rocksdict.Rdict(str(self._path), _options())
        except Exception as error:
            raise self._failure(error) from error

    @property
    def is_commit_wasteful(self) -> bool:
        return False

    def start_loading(self) -> None:
        """RocksDB sorts all writes anyway."""

    def backend(self, store: str) -> RocksBackend:
        return RocksBackend(self, store.encode())

    def checkpoint(self) -> bytes | None:
        return self.get(_CHECKPOINT_KEY)

    def commit(self, checkpoint: bytes) -> None:
        batch = rocksdict.WriteBatch(raw_mode=True)
        for start, end in self._deleted:
            batch.delete_range(start, end)
        for key, value in self._writes.items():
            if value is None:
                batch.delete(key)
            else:
                batch.put(key, value)
        batch.put(_CHECKPOINT_KEY, checkpoint)
        try:
            self._files.write(batch)
        except Exception as error:
            raise self._failure(error) from error
        self.rollback()

    def rollback(self) -> None:
        self._writes.clear()
        self._deleted.clear()
        self.uncommitted_bytes = 0

    def close(self) -> None:
        self.rollback()
        with suppress(Exception):
            self._files.close()

    def get(self, key: bytes) -> bytes | None:
        """Read a full key."""
        value: Any = self._writes.get(key, _UNKNOWN)
        if value is _UNKNOWN:
            try:
                value = None if self._deleted and self._deleted_range(key) else self._files.get(key)
            except Exception as error:
                raise self._failure(error) from error
        found: bytes | None = value
        return found

    def put(self, key: bytes, value: bytes | None) -> None:
        """Write or delete a full key."""
        previous = self._writes.get(key, _UNKNOWN)
        self.uncommitted_bytes += len(value or b"") + (_ENTRY_BYTES + len(key) if previous is _UNKNOWN else -len(previous or b""))
        self._writes[key] = value

    def delete_range(self, start: bytes, end: bytes) -> None:
        """Delete the full keys with start <= key < end."""
        if start >= end:
            return
        for key in list(self._writes.irange(start, end, (True, False))):
            del self._writes[key]
        first = bisect_right(self._deleted, start, key=itemgetter(1))
        last = bisect_right(self._deleted, end, key=itemgetter(0))
        merged = [(start, end), *self._deleted[first:last]]
        self._deleted[first:last] = [(min(low for low, _ in merged), max(high for _, high in merged))]
        self.uncommitted_bytes += _ENTRY_BYTES

    def entries(self, start: bytes, end: bytes, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
        """The entries with start <= full key < end. Nothing may be written during the iteration."""
        writes = self._writes
        uncommitted = ((key, writes[key]) for key in writes.irange(start, end, (True, False), reverse))
        committed = (entry for entry in self._committed(start, end, reverse) if entry[0] not in writes)
        return (entry for entry in heapq.merge(uncommitted, committed, key=itemgetter(0), reverse=reverse) if entry[1] is not None)

    def _committed(self, start: bytes, end: bytes, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
        try:
            cursor = self._files.iter()
            seek, step = (cursor.seek_for_prev, cursor.prev) if reverse else (cursor.seek, cursor.next)
            seek(end if reverse else start)
            if reverse and cursor.valid() and cursor.key() == end:
                step()
            while cursor.valid() and start <= (key := cursor.key()) < end:
                deleted = self._deleted_range(key)
                if deleted is None:
                    yield key, cursor.value()
                    step()
                elif reverse and key == deleted[0]:
                    step()
                else:
                    seek(deleted[0] if reverse else deleted[1])
            cursor.status()
        except Exception as error:
            raise self._failure(error) from error

    def _deleted_range(self, key: bytes) -> tuple[bytes, bytes] | None:
        index = bisect_right(self._deleted, key, key=itemgetter(0)) - 1
        return self._deleted[index] if index >= 0 and key < self._deleted[index][1] else None

    def _failure(self, error: Exception) -> StoreError:
        if str(error).startswith("Corruption"):
            self.is_corrupt = True
            return CorruptDatabase(f"the state database {self._path} is damaged: {error}; it is restored when the task starts again")
        return StoreError(f"the state database {self._path} failed: {error}")


@final
class RocksBackend(Backend):
    """Implements `Backend` with the keys that start with the store's name."""

    def __init__(self, database: RocksDatabase, name: bytes) -> None:
        self._database = database
        self._prefix = name + b"\0"
        self._end = name + b"\1"

    def get(self, key: bytes) -> bytes | None:
        return self._database.get(self._prefix + key)

    def put(self, key: bytes, value: bytes | None) -> None:
        self._database.put(self._prefix + key, value)

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        for key, value in entries:
            self._database.put(self._prefix + key, value)

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        found = self._database.entries(self._prefix + start, self._end if end is None else self._prefix + end, reverse)
        return [(key[len(self._prefix) :], value) for key, value in islice(found, limit)]

    def delete_range(self, start: bytes, end: bytes) -> None:
        self._database.delete_range(self._prefix + start, self._prefix + end)


def _options() -> rocksdict.Options:
    table = rocksdict.BlockBasedOptions()
    table.set_block_cache(_block_cache())
    table.set_bloom_filter(_BLOOM_BITS_PER_KEY, False)
    # Otherwise indexes and filters would grow with the state, outside of the cache.
    table.set_cache_index_and_filter_blocks(True)
    options = rocksdict.Options(raw_mode=True)
    options.create_if_missing(True)
    options.set_block_based_table_factory(table)
    options.set_write_buffer_size(_WRITE_BUFFER_BYTES)
    options.set_max_open_files(_OPEN_FILES_MAX)
    options.set_keep_log_file_num(2)
    return options


@cache
def _block_cache() -> rocksdict.Cache:
    return rocksdict.Cache(_BLOCK_CACHE_BYTES)
