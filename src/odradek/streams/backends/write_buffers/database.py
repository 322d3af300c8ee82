"""The default database of a task: SQLite with sorted runs, behind a write buffer for each store."""

from __future__ import annotations

import threading
from collections.abc import Collection
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Final, final

from odradek.streams.backends.sorted_runs.database import RunsDatabase
from odradek.streams.backends.write_buffers.blocks import Blocks, stored_prefixes
from odradek.streams.backends.write_buffers.buffer import WriteBuffer

PROCESS_BYTES_MAX: Final = 64 << 20
_WHOLE_STORE: Final = b""


@final
class BufferMemory:
    """The memory of the buffers of several databases, which may be in different threads.

    An idle task keeps its buffers. So that it cannot starve the others, each database may always use an equal share of the limit.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._lock = threading.Lock()
        self._used_bytes = self._database_count = 0

    def add(self, *, size_bytes: int = 0, database_count: int = 0) -> None:
        with self._lock:
            self._used_bytes += size_bytes
            self._database_count += database_count

    def allows(self, database_bytes: int) -> bool:
        return self._used_bytes <= self._bytes_max or database_bytes * self._database_count <= self._bytes_max


_PROCESS_MEMORY: Final = BufferMemory(PROCESS_BYTES_MAX)


@final
class BufferedDatabase(RunsDatabase):
    def __init__(self, directory: Path, stores: Collection[str], memory: BufferMemory = _PROCESS_MEMORY) -> None:
        self._memory = memory
        # By store and prefix.
        self._buffers: dict[tuple[str, bytes], WriteBuffer] = {}
        # The buffers that have changed since the last commit.
        self._changed: dict[WriteBuffer, None] = {}
        self._size_bytes = 0
        self._is_counted = False
        super().__init__(directory, stores)
        memory.add(database_count=1)
        self._is_counted = True

    def backend(self, store: str) -> WriteBuffer:
        if (store, _WHOLE_STORE) not in self._buffers:
            self._buffer(store, _WHOLE_STORE)
            for prefix in stored_prefixes(self, store):
                self._buffer(store, prefix).load()
        return self._buffers[store, _WHOLE_STORE]

    def _buffer(self, store: str, prefix: bytes) -> WriteBuffer:
        if (store, prefix) not in self._buffers:
            table, blocks = super().backend(store), Blocks(self, store, prefix)
            buffer = self._buffers[store, prefix] = WriteBuffer(self, table, blocks, partial(self._buffer, store))
            if prefix != _WHOLE_STORE:
                whole = self._buffers[store, _WHOLE_STORE]
                whole.overlapping.append(buffer)
                buffer.overlapping.append(whole)
        return self._buffers[store, prefix]

    def on_changed(self, buffer: WriteBuffer, growth_bytes: int) -> None:
        self._changed[buffer] = None
        if growth_bytes:
            self._size_bytes += growth_bytes
            self._memory.add(size_bytes=growth_bytes)

    def limit_memory(self) -> None:
        while not self._memory.allows(self._size_bytes):
            max(self._buffers.values(), key=attrgetter("size_bytes")).shrink()

    def commit(self, checkpoint: bytes) -> None:
        for buffer in self._changed:
            buffer.save()
        self._changed = {}
        super().commit(checkpoint)

    def rollback(self) -> None:
        super().rollback()
        for buffer in list(self._changed):
            buffer.load()
        self._changed = {}

    def close(self) -> None:
        for buffer in self._buffers.values():
            buffer.close()
        self._buffers, self._changed = {}, {}
        self._memory.add(size_bytes=-self._size_bytes, database_count=-self._is_counted)
        self._size_bytes, self._is_counted = 0, False
        super().close()
