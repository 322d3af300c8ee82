"""With `snapshot.while.streaming`, reads the existing rows of a new source in chunks, between its polls. Small tables come first.

A chunk is read once every streamed change is visible, and is sent before the next poll. So it is never older than its topic, and the
stream still has every change that it lacks. The stream can also have changes that the chunk includes, which rewind a row for a while.
A table is therefore complete when the stream has passed the end of the log after its last chunk. Nothing else waits for the stream.

Each chunk has its own transaction, and the stream's offset keeps advancing, so the database retains neither old rows nor its log.
A table that cannot be read is left to a repair, which reports the cause. A narrow repair follows the snapshot, and a whole one replaces it.
"""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

import msgspec

from odradek.changes.source_state import Mark
from odradek.connect.cdc.common.column_chunks import BUSY_RETRY_S, ColumnChunk, TableBusy
from odradek.connect.cdc.common.incremental import KeyRange, UnreadableTable
from odradek.connect.cdc.common.signals import Request
from odradek.connect.cdc.repair.chunk_size import BATCHES_MAX, ChunkSize
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.cdc.repair.scope import Scope
from odradek.connect.cdc.repair.snapshot_pace import SnapshotPace
from odradek.connect.cdc.repair.state import Phase
from odradek.connect.plugin.errors import RetriableError

# A slice starts no further chunk after this time.
SLICE_S: Final = 0.25
# After a slice, a stream that lags gets up to this multiple of its time.
STREAM_SHARE: Final = 3
STORE_INTERVAL_S: Final = 2.0


class _Position(msgspec.Struct, frozen=True):
    """`TableState.first_snapshot`: the text of the last key, and the number of rows up to it."""

    after: tuple[str, ...] = ()
    rows: int = 0


@dataclass
class _Table:
    size: ChunkSize
    retry_s: float = 0.0
    # Why its last chunk could not be read.
    setback: str = ""
    is_read: bool = False
    # The end of the log after its last chunk.
    end: Mark | None = None


@final
class FirstSnapshots:
    """`advance` needs the turn. After it, the caller must cancel outdated jobs."""

    def __init__(self, parts: Parts, progress: Progress) -> None:
        self._parts, self._capture, self._watch = parts, parts.capture, parts.watch
        self._progress = progress
        self._tables: dict[str, _Table] = {}
        self._pace = SnapshotPace()
        # By table, for the catalog: the estimated time until it has been read, and its rows once it is complete.
        self.seconds_left: dict[str, int] = {}
        self.row_counts: dict[str, int] = {}
        # The end of the log after the last slice. The next one waits for the stream until the first time, and for a job until the second.
        self._log_end: Mark | None = None
        self._stream_until_s = self._job_until_s = 0.0
        self._store_due_s = 0.0

    def start(self) -> None:
        """It follows the watch's first check."""
        rows = self._capture.settings.max_batch_size
        names = [name for name, state in self._watch.states.items() if state.first_snapshot]
        self._tables = {name: _Table(ChunkSize(rows * BATCHES_MAX, rows)) for name in names}
        self._capture.control.has_snapshot = bool(self._tables)

    def setback(self, name: str) -> str:
        return self._tables[name].setback if name in self._tables else ""

    async def advance(self) -> None:
        if not self._tables or self._capture.is_snapshotting:
            return
        # The polls report an outage.
        with suppress(RetriableError):
            if self._is_slice_due() and self._is_between_transactions():
                await self._read_slice()
        await self._complete_tables()
        self._steer_polls()

    def _has_passed(self, mark: Mark) -> bool:
        position = self._capture.stream_position()
        return mark.connection == self._capture.connection_count and position is not None and position >= mark.position

    def _is_between_transactions(self) -> bool:
        position = self._capture.stream_position()
        return position is not None and self._capture.has_passed(position)

    def _readable(self) -> list[str]:
        now_s, states = time.monotonic(), self._watch.states
        return [
            name for name, table in self._tables.items() if states[name].first_snapshot and not table.is_read and table.retry_s <= now_s
        ]

    def _is_slice_due(self) -> bool:
        now_s = time.monotonic()
        if self._capture.control.has_job and now_s < self._job_until_s:
            return False
        is_stream_served = self._log_end is None or now_s >= self._stream_until_s or self._has_passed(self._log_end)
        return is_stream_served and bool(self._readable())

    def _steer_polls(self) -> None:
        control, mark = self._capture.control, self._log_end
        if self._is_slice_due() and not self._is_between_transactions():
            control.snapshot_turn = self._capture.stream_position()
        elif self._tables and mark is not None and mark.connection == self._capture.connection_count and not self._has_passed(mark):
            control.snapshot_turn = mark.position
        else:
            control.snapshot_turn = None
        control.has_snapshot = control.snapshot_turn is not None or bool(self._readable())

    def _estimated_rows(self, name: str) -> int | None:
        details = self._watch.shapes[name].details
        return None if details is None else details.estimated_rows

    def _size(self, name: str) -> int:
        """A table that turns out larger than its estimate gives way to the others."""
        return max(self._estimated_rows(name) or 0, self._watch.states[name].rows)

    async def _read_slice(self) -> None:
        started_s, row_count = time.monotonic(), 0
        self._pace.start(started_s)
        # Storing an offset can close the stream.
        while (names := self._readable()) and self._is_between_transactions():
            row_count += await self._copy_chunk(min(names, key=self._size))
            if time.monotonic() - started_s >= SLICE_S:
                break
        if time.monotonic() >= self._store_due_s:
            await self._parts.output.flush()
            self._store_due_s = time.monotonic() + STORE_INTERVAL_S
        self._log_end = await self._capture.in_thread(lambda: self._progress.sample(self._capture.commit_end))
        for table in self._tables.values():
            if table.is_read and table.end is None:
                table.end = self._log_end
        now_s = time.monotonic()
        self._job_until_s = now_s + (now_s - started_s)
        self._stream_until_s = now_s + (now_s - started_s) * STREAM_SHARE
        self._pace.add(row_count, now_s)
        queue = sorted(self._readable(), key=self._size)
        self.seconds_left = self._pace.seconds_left([(name, self._watch.states[name].rows, self._estimated_rows(name)) for name in queue])

    async def _copy_chunk(self, name: str) -> int:
        """Returns the number of rows."""
        table = self._tables[name]
        position = msgspec.json.decode(self._watch.states[name].first_snapshot, type=_Position)
        started_s = time.monotonic()
        try:
            chunk = await self._read_chunk(name, position)
            read_s = time.monotonic() - started_s
            if chunk is not None:
                await self._send_chunk(name, chunk, position)
        except TableBusy as error:
            table.size.on_busy()
            table.retry_s = time.monotonic() + BUSY_RETRY_S
            table.setback = f"its snapshot is waiting for the database: {error}"
            self._watch.revision += 1
            return 0
        except UnreadableTable as error:
            await self._watch.require_repair(name, f"its snapshot has failed: {error}")
            return 0
        table.setback, table.is_read = "", chunk is None or chunk.is_last
        if chunk is None:
            return 0
        table.size.on_read(read_s, chunk.row_count, chunk.size_bytes)
        return chunk.row_count

    async def _read_chunk(self, name: str, position: _Position) -> ColumnChunk | None:
        table, keys = self._watch.shapes[name].table, KeyRange((), position.after, limit=self._tables[name].size.rows)

        def read() -> ColumnChunk | None:
            chunk = self._capture.read_chunk(Request(table.schema, table.name), keys)
            if self._capture.partial_rows is not None:
                self._capture.partial_rows.on_queried(table)
            return chunk

        return await self._capture.query(read)

    async def _send_chunk(self, name: str, chunk: ColumnChunk, position: _Position) -> None:
        await self._parts.chunk_rows.send(self._watch.states[name], chunk, self._capture.source(chunk.builder.table))
        reached = _Position(tuple(chunk.end), position.rows + chunk.row_count)
        await self._watch.update(name, first_snapshot=msgspec.json.encode(reached).decode(), rows=reached.rows)

    async def _complete_tables(self) -> None:
        for name, table in list(self._tables.items()):
            if not self._watch.states[name].first_snapshot:
                self._forget(name)
            elif table.end is None or table.end.connection != self._capture.connection_count:
                # Another connection may have reached another server, with other positions.
                table.is_read, table.end = False, None
            elif self._capture.has_passed(table.end.position):
                await self._complete(name)

    async def _complete(self, name: str) -> None:
        state = self._watch.states[name]
        self._forget(name)
        self.row_counts[name] = state.rows
        scope = Scope.parse(state.scope)
        if scope == Scope():
            await self._watch.update(name, first_snapshot="", phase=Phase.OK.value, scope="", reason="", rows=0)
        else:
            await self._watch.update(name, first_snapshot="")
            await self._watch.require_repair(name, state.reason, scope)

    def _forget(self, name: str) -> None:
        del self._tables[name]
        self.seconds_left.pop(name, None)
