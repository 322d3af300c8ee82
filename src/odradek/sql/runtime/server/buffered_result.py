"""Stores the rest of a result whose client is not reading, so that its query can end and free its slot.

The client receives the same batches in the same order, and then the query's error, if it had one. The first bytes stay in memory, and the
others go to a temporary file that has no name. `open_queries` decides when to read ahead, and how far.
"""

from __future__ import annotations

import asyncio
import pickle
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Any, Final, NamedTuple, final

from odradek.sql.engines.adhoc.run import BATCH_ROWS, Batch
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.results import Rows

MEMORY_BYTES_MAX: Final = 256 << 10


class _Extent(NamedTuple):
    position: int
    size_bytes: int


@final
class _File:
    """Its methods block, and any thread may call them. They raise OSError."""

    def __init__(self) -> None:
        self._file: IO[bytes] | None = None
        self._is_closed = False
        self._lock = threading.Lock()

    def append(self, data: bytes) -> _Extent:
        with self._lock:
            if self._is_closed:
                raise OSError("the result is closed")
            self._file = self._file or tempfile.TemporaryFile(prefix="odradek-sql-")  # noqa: SIM115
            extent = _Extent(self._file.seek(0, 2), len(data))
            self._file.write(data)
            self._file.flush()
            return extent

    def read(self, extent: _Extent) -> bytes:
        with self._lock:
            assert self._file is not None
            self._file.seek(extent.position)
            return self._file.read(extent.size_bytes)

    def close(self) -> None:
        with self._lock, suppress(OSError):
            self._is_closed = True
            if self._file is not None:
                self._file.close()


@final
class BufferedResult:
    """Takes the place of the batches of `rows`, and takes over its callbacks, which run as soon as the query has ended."""

    def __init__(self, rows: Rows) -> None:
        self.rows = rows
        # The time of `time.monotonic` since which the client has not read, or None while it waits for a batch.
        self.idle_since_s: float | None = time.monotonic()
        # The bytes stored since the client has last caught up.
        self.size_bytes = 0
        self.has_ended = False
        self._source = rows.replace_batches(self)
        self._on_end, rows.on_close = rows.on_close, []
        self._stored: deque[bytes | _Extent] = deque()
        self._file: _File | None = None
        self._is_disk_usable = True
        self._filling: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None
        self._is_catching_up = False
        self._error: Exception | None = None
        # Arrow tables are far cheaper to store than rows, so a query that can return them does so after the first read ahead.
        self._switch_to_arrow = rows.use_arrow
        self._has_tables = self._wants_tables = False
        self._table: Any = None
        if rows.use_arrow is not None:
            rows.use_arrow = self._use_arrow

    def _use_arrow(self) -> None:
        self._wants_tables = True
        if self._switch_to_arrow is not None:
            self._switch_to_arrow()

    @property
    def is_filling(self) -> bool:
        return self._filling is not None and not self._filling.done()

    @property
    def can_store(self) -> bool:
        return self._is_disk_usable and not self.has_ended and not self.rows.is_stopped

    def read_ahead(self, may_continue: Callable[[], bool]) -> None:
        """Store batches in the background while `may_continue` allows, and until the client needs the next one."""
        if self.is_filling or self.idle_since_s is None:
            return
        self.rows.look_ahead = None
        if self._switch_to_arrow is not None:
            self._has_tables = True
            self._switch_to_arrow()
        self._filling = asyncio.create_task(self._fill(may_continue), name=f"buffer {self.rows.query_id}")

    async def _fill(self, may_continue: Callable[[], bool]) -> None:
        try:
            while self.can_store and not self._is_catching_up and may_continue():
                batch = await anext(self._source)
                if batch:
                    await self._store(batch)
        except StopAsyncIteration:
            self._end()
        except Exception as error:
            self._error = error
            self._end()

    async def _store(self, batch: Batch) -> None:
        data = await asyncio.to_thread(pickle.dumps, batch, pickle.HIGHEST_PROTOCOL)
        self.size_bytes += len(data)
        if self.size_bytes <= MEMORY_BYTES_MAX:
            self._stored.append(data)
            return
        self._file = self._file or _File()
        try:
            self._stored.append(await asyncio.to_thread(self._file.append, data))
        except OSError:
            # The query then keeps its slot, and advances only while it is read.
            self._stored.append(data)
            self._is_disk_usable = False

    def abandon(self, error: Exception) -> None:
        """End the query with an error, which the client receives when it reads again."""
        self.rows.stop(error)
        self._closing = asyncio.create_task(self.rows.close(), name=f"close {self.rows.query_id}")

    def _end(self) -> None:
        self.has_ended = True
        # These refer to the query, and so to the data that it has scanned.
        self._switch_to_arrow, self.rows.interrupt = None, lambda: None
        while self._on_end:
            self._on_end.pop()()

    async def __anext__(self) -> Batch:
        self.idle_since_s = None
        try:
            if self._table is None:
                batch = await self._next_batch()
                if not self._has_tables or self._wants_tables:
                    return batch
                (self._table,) = batch
            return await self._next_rows()
        finally:
            self.idle_since_s = time.monotonic()

    async def _next_batch(self) -> Batch:
        if not self._stored and self._filling is not None:
            self._is_catching_up = True
            await asyncio.wait([self._filling])
            self._is_catching_up, self._filling = False, None
        if self._stored:
            return await asyncio.to_thread(self._load, self._stored.popleft())
        await self._discard()
        if self.has_ended:
            raise self._error or StopAsyncIteration
        return await anext(self._source)

    def _load(self, stored: bytes | _Extent) -> Batch:
        if isinstance(stored, _Extent):
            assert self._file is not None
            stored = self._file.read(stored)
        batch: Batch = pickle.loads(stored)
        return batch

    async def _next_rows(self) -> Batch:
        """Return the next part of the current table, in the form that the client reads."""
        table, self._table = self._table, None
        if self._wants_tables:
            return [table]
        if len(table) > BATCH_ROWS:
            table, self._table = table.slice(0, BATCH_ROWS), table.slice(BATCH_ROWS)
        return await asyncio.to_thread(rows_of, table, [column.type for column in self.rows.columns])

    async def _discard(self) -> None:
        file, self._file, self.size_bytes = self._file, None, 0
        if file is not None:
            await asyncio.to_thread(file.close)

    async def aclose(self) -> None:
        try:
            if self._filling is not None:
                self._filling.cancel()
                await asyncio.wait([self._filling])
            await self._source.aclose()
        finally:
            self._stored.clear()
            self._table = None
            self._end()
            await self._discard()
