"""Caches the indexes of remote segments on the local disk, so that lookups are file searches (`RemoteIndexCache.java`).

As in Kafka, they are stored in `remote-log-index-cache` of the first log directory, as `<start offset>_<segment id>.<suffix>`. The least
recently used are evicted first. The cache is cleared at startup, because a crash may have left partial files. If the disk has no space for
an index, it is used from memory.
"""

from __future__ import annotations

from collections import OrderedDict
from threading import Lock
from typing import Final, NamedTuple, final

from odradek.base.clock import Clock
from odradek.base.identifiers import uuid_to_text
from odradek.storage.files.filesystem import File, FileSystem
from odradek.storage.tiered.reading.read_only_file import BytesInMemory
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import IndexType, SegmentStore

INDEX_CACHE_DIRECTORY: Final = "remote-log-index-cache"
NO_LIMIT: Final = -1


class _CachedIndex(NamedTuple):
    size: int
    used_ms: int


@final
class RemoteIndexCache:
    """The index cache, which owns `directory`. Thread-safe.

    `bytes_max` is `remote.log.index.file.cache.total.size.bytes`, and `unused_max_ms` is `remote.log.index.file.cache.ttl.ms`.
    """

    __slots__ = ("_clock", "_directory", "_filesystem", "_indexes", "_lock", "_size", "_store", "bytes_max", "unused_max_ms")

    def __init__(
        self, store: SegmentStore, filesystem: FileSystem, directory: str, clock: Clock, *, bytes_max: int, unused_max_ms: int = NO_LIMIT
    ) -> None:
        self._store = store
        self._filesystem = filesystem
        self._directory = directory
        self._clock = clock
        self._lock = Lock()
        # By path, most recently used last.
        self._indexes: OrderedDict[str, _CachedIndex] = OrderedDict()
        self._size = 0
        self.bytes_max = bytes_max
        self.unused_max_ms = unused_max_ms

    def begin_empty(self) -> None:
        """Remove the files of an earlier run.

        Raises:
            OSError: the disk failed.
        """
        self._filesystem.remove_tree(self._directory)
        self._filesystem.make_directories(self._directory)

    def open(self, segment: RemoteSegment, index: IndexType) -> File:
        """Open an index as it was when the segment was copied.

        Raises:
            StoreError: it is not cached, and could not be read from the store.
        """
        path = f"{self._directory}/{segment.start_offset}_{uuid_to_text(segment.segment_id)}.{index.value}"
        with self._lock:
            cached = self._open_cached(path)
        if cached is not None:
            return cached
        data = self._store.read_index(segment, index)
        with self._lock:
            return self._open_cached(path) or self._keep(path, data)

    def _open_cached(self, path: str) -> File | None:
        known = self._indexes.get(path)
        if known is None:
            return None
        try:
            file = self._filesystem.open(path)
        except OSError:
            # The file was removed, or too many files are open. Fall back to the store.
            self._forget(path)
            return None
        self._indexes[path] = _CachedIndex(known.size, self._clock.monotonic_ms())
        self._indexes.move_to_end(path)
        return file

    def _keep(self, path: str, data: bytes) -> File:
        self._indexes[path] = _CachedIndex(len(data), self._clock.monotonic_ms())
        self._size += len(data)
        try:
            self._filesystem.write_bytes(path, data, sync=False)
            file = self._filesystem.open(path)
        except OSError:
            self._forget(path)
            return BytesInMemory(data)
        self._evict()
        return file

    def _evict(self) -> None:
        """Evict indexes over the size or age limit. Readers that have one open are not affected."""
        now_ms = self._clock.monotonic_ms()
        while self._indexes:
            path, oldest = next(iter(self._indexes.items()))
            is_old = self.unused_max_ms >= 0 and now_ms - oldest.used_ms > self.unused_max_ms
            if not is_old and self._size <= self.bytes_max:
                return
            self._forget(path)

    def _forget(self, path: str) -> None:
        self._size -= self._indexes.pop(path).size
        try:
            self._filesystem.unlink(path)
        except OSError:
            # The file uses disk space until the next start, and is rewritten if it is needed again.
            return
