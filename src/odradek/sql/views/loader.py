"""Loads the rows that the readers of a view have skipped from the copies of its tables, while later changes already arrive.

A loaded row never replaces a version from its partition, and the table step keeps deletions. So each key ends with its latest record,
whenever the copy was read. For the same reason, a restarted task can continue at its cursor in a newer copy, on any server.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import compress
from typing import Final, final
from zlib import crc32

import msgspec

from odradek.changes.commits.items import Skipped
from odradek.sql.views.bulk_start import CopyRequest, TableContents, TableSlice
from odradek.sql.views.encoding import pack, typed_decoder
from odradek.sql.views.exchange import View
from odradek.sql.views.operators.change_table import VERSIONS_KEY, ChangeTable
from odradek.sql.views.plan import ReadStep
from odradek.sql.views.problems import ROWS_LOADED, ROWS_TO_LOAD, note_load
from odradek.sql.views.state import TaskSection, ViewState
from odradek.streams.context import TaskContext
from odradek.streams.errors import FatalError

# These bound the memory of a transaction, and the time for which its commit holds the event loop.
_COMMIT_ROWS: Final = 32_768
_COMMIT_BYTES: Final = 8 << 20


class _Load(msgspec.Struct, array_like=True):
    """An unfinished table. `offsets` has the start of each reader, and `cursor` the copy's key of the last scanned row."""

    offsets: dict[int, int]
    cursor: bytes = b""
    scanned_rows: int = 0


_decode_loads: Final = typed_decoder(dict[int, _Load])


@final
class Loader:
    """Tables are known by the numbers of their steps."""

    def __init__(self, view: View, context: TaskContext, state: ViewState, tables: Mapping[int, ChangeTable]) -> None:
        self._view, self._context, self._tables = view, context, tables
        self._saved = state.section(0, TaskSection.LOADS)
        stored = self._saved.get(self._saved.prefix)
        self._loads: dict[int, _Load] = _decode_loads(stored) if stored else {}
        self._requests: dict[int, CopyRequest] = {}
        self._scanned_rows = context.offset_metadata.get(ROWS_LOADED, 0)
        self._uncommitted_rows = self._uncommitted_bytes = 0

    @property
    def is_pending(self) -> bool:
        return bool(self._loads)

    def add(self, number: int, skipped: Skipped) -> None:
        """The scan starts again, because it has omitted the rows of this partition."""
        earlier = self._loads.get(number, _Load({}))
        self._loads[number] = _Load(earlier.offsets | {skipped.partition: skipped.offset})
        self._save()
        if number in self._requests:
            self._requests.pop(number).cancel()

    def advance(self) -> bool:
        """Pass one slice to a table step, which must be idle. Return False while a copy is not open yet."""
        opened = {number: contents for number in self._loads if (contents := self._contents(number)) is not None}
        if len(opened) < len(self._loads):
            return False
        # A join then looks up the rows of the large table in the small one, whose pages stay in the cache.
        number = min(opened, key=lambda number: opened[number].row_count)
        table, load, request = self._tables[number], self._loads[number], self._requests[number]
        rows = next(opened[number].slices, None)
        if rows is None or load.cursor == request.cursor:
            table.accept(0, [(VERSIONS_KEY, opened[number].versions)])
        if rows is None:
            del self._loads[number], self._requests[number]
        else:
            self._load(table, request.step, rows)
            load.cursor = rows.cursor
            load.scanned_rows += rows.scanned_rows
            self._scanned_rows += rows.scanned_rows
        self._save()
        return True

    def _contents(self, number: int) -> TableContents | None:
        if number not in self._requests:
            step = self._view.plan.steps[number - 1].inputs[0].flows[0].producer
            assert isinstance(step, ReadStep)
            self._requests[number] = CopyRequest(step, self._loads[number].offsets, self._loads[number].cursor)
            if self._view.start.request is None:
                self._requests[number].failure = "num.stream.threads is above 1 on this server"
            else:
                self._view.start.request(self._requests[number])
        request = self._requests[number]
        if request.failure is not None:
            raise FatalError(
                f"the view cannot load the rows of {request.step.source.name} from the table's copy: {request.failure}. "
                "Remove the cause, or drop the view and create it again"
            )
        return request.contents

    def _load(self, table: ChangeTable, step: ReadStep, rows: TableSlice) -> None:
        keys, versions, values = rows.keys, rows.versions, rows.rows
        if self._view.partitions > 1:
            is_own = [crc32(key) % self._view.partitions == self._context.partition for key in keys]
            keys, versions, values = list(compress(keys, is_own)), list(compress(versions, is_own)), list(compress(values, is_own))
        self._view.counts[step.id] += len(keys)
        table.load(keys, versions, values)
        self._uncommitted_rows += len(keys)
        self._uncommitted_bytes += rows.size_bytes
        if self._uncommitted_rows >= _COMMIT_ROWS or self._uncommitted_bytes >= _COMMIT_BYTES:
            self._context.commit_requested = True

    def _save(self) -> None:
        self._saved.writes[self._saved.prefix] = pack(self._loads) if self._loads else None

    def flush(self) -> None:
        """Report the progress with the next commit."""
        self._uncommitted_rows = self._uncommitted_bytes = 0
        totals = {number: request.contents.row_count for number, request in self._requests.items() if request.contents}
        if len(totals) < len(self._loads):
            left = self._context.offset_metadata.get(ROWS_TO_LOAD, 1)
        else:
            left = sum(max(totals[number] - load.scanned_rows, 1) for number, load in self._loads.items())
        note_load(self._context, self._scanned_rows, left)

    def close(self) -> None:
        """Release the copies now, because a closed task is garbage with cycles."""
        for request in self._requests.values():
            request.cancel()
