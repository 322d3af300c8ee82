"""Keeps the decoded columns of chunks in memory, within a size limit. `cached_scan.py` decides whether a query may use them."""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable, Mapping
from typing import Final, NamedTuple, final

import pyarrow as pa

from odradek.base.identifiers import TopicPartition
from odradek.sql.engines.adhoc.schema_lookups import LookupResults

# No query can use a column that has a deleted record, so this also limits how long such a record stays in memory.
IDLE_S_MAX: Final = 600
EXPIRY_INTERVAL_S: Final = 10
# Estimates of the memory of the objects around an array.
_COLUMN_BYTES: Final = 2048
_LOOKUP_BYTES: Final = 256


class ColumnKey(NamedTuple):
    partition: TopicPartition
    first_offset: int
    # Everything besides the records and the registry that determines the values.
    definition: Hashable


class CachedColumn(NamedTuple):
    array: pa.Array
    until_offset: int
    chunk_digest: bytes
    # The log state and the end offset of the scan that last fetched the chunk, or None if the state was unknown.
    fetched_at: Hashable
    lookups: LookupResults


class _Entry(NamedTuple):
    column: CachedColumn
    size_bytes: int
    used_at_s: float


@final
class ColumnCache:
    """All users share the cache, and any thread may call it."""

    def __init__(self, bytes_max: int, now_s: Callable[[], float] = time.monotonic) -> None:
        self.bytes_max = bytes_max
        self.size_bytes = 0
        self.now_s = now_s
        self._lock = threading.Lock()
        # The least recently used entry is first.
        self._entries: OrderedDict[ColumnKey, _Entry] = OrderedDict()

    def get(self, key: ColumnKey) -> CachedColumn | None:
        """This does not count as a use, because the column may be outdated. Call `keep` if it is valid."""
        with self._lock:
            entry = self._entries.get(key)
        return None if entry is None else entry.column

    def keep(self, columns: Mapping[ColumnKey, CachedColumn], scan_start_s: float) -> None:
        """Store or renew all of the columns, or none.

        This evicts nothing that was used since the scan started. A scan of more data than fits would otherwise evict each chunk before
        the next scan needs it.
        """
        sizes = {key: _size_of(column) for key, column in columns.items()}
        others_bytes_max = self.bytes_max - sum(sizes.values())
        if others_bytes_max < 0:
            return
        with self._lock:
            for key in columns:
                self._remove(key)
            self._evict(scan_start_s, others_bytes_max)
            if self.size_bytes <= others_bytes_max:
                for key, column in columns.items():
                    self._entries[key] = _Entry(column, sizes[key], self.now_s())
                    self.size_bytes += sizes[key]

    async def expire(self) -> None:
        with self._lock:
            self._evict(self.now_s() - IDLE_S_MAX, 0)

    def clear(self) -> None:
        with self._lock:
            self._entries.clear()
            self.size_bytes = 0

    def _evict(self, used_before_s: float, target_bytes: int) -> None:
        while self.size_bytes > target_bytes:
            key, entry = next(iter(self._entries.items()))
            if entry.used_at_s >= used_before_s:
                return
            self._remove(key)

    def _remove(self, key: ColumnKey) -> None:
        if key in self._entries:
            self.size_bytes -= self._entries.pop(key).size_bytes


def _size_of(column: CachedColumn) -> int:
    return int(column.array.get_total_buffer_size()) + _COLUMN_BYTES + _LOOKUP_BYTES * len(column.lookups)
