"""Incremental snapshots, which read tables in chunks while the connector streams changes.

A chunk is read between two writes to the signal table, the watermarks, and is held until the second one arrives in the log. Every change
that the chunk could have seen precedes that watermark. A change to a held row replaces the row, so an older state never follows a newer
one. The offset of every record includes the progress, so a restart continues after the last stored row.
"""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol, final
from uuid import uuid4

from odradek.connect.cdc.common.column_chunks import BUSY_RETRY_S, ColumnChunk, TableBusy
from odradek.connect.cdc.common.envelope import UNCHANGED, ChangeEvents, Values
from odradek.connect.cdc.common.notifications import INCREMENTAL, notify, signal_effect
from odradek.connect.cdc.common.record_format import at_time
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.signals import (
    WINDOW_CLOSE,
    WINDOW_OPEN,
    InvalidSignal,
    Progress,
    Request,
    Signal,
    TopicSignal,
    executed,
    stopped,
)
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceOffset

log = logging.getLogger("odradek.connect")

_SIGNAL_COLUMNS: Final = 3


class UnreadableTable(Exception):
    """A table cannot be read in chunks, and a retry would not help."""


class KeyRange(NamedTuple):
    """At most `limit` rows that match `condition`, in the order of the columns `key`, past `after` and up to `until`.

    Without a `key`, a chunk is read by the primary key, which must be that of the previous such chunk.
    """

    key: Sequence[str]
    after: Sequence[str] = ()
    until: Sequence[str] = ()
    condition: str = ""
    limit: int | None = None
    is_descending: bool = False


class ChunkSource(Protocol):
    """The database. Every call blocks, and raises the driver's error if it is transient."""

    def tables(self) -> Sequence[Table]:
        """The captured tables."""

    def primary_key(self, request: Request) -> Sequence[str]:
        """Empty if the table has no key that orders its rows. Raises UnreadableTable."""

    def read(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        """Read in a read-only transaction. None if there are no such rows. Raises TableBusy and UnreadableTable."""

    def insert_signal(self, signal: Signal) -> None:
        """Commit a row to the signal table. Raises ConnectError."""

    def delete_signal(self, signal_id: str) -> None:
        """Delete a row of the signal table. Raises ConnectError."""


@dataclass(slots=True)
class Window:
    """A chunk that waits for its watermark. `rows` is by the values of `key`, and `end` is the last key; empty if the table ends here."""

    builder: ChangeEvents | None = None
    key: Sequence[str] = ()
    rows: dict[tuple[Any, ...], tuple[Values, Sequence[str]]] = field(default_factory=dict)
    end: Sequence[str] = ()
    skipped_operations: Sequence[str] = ()
    size_bytes: int = 0

    def chunk(self) -> ColumnChunk | None:
        """The rows as they are now, without their keys' text."""
        if self.builder is None or not self.rows:
            return None
        columns = list(zip(*[row for row, _ in self.rows.values()], strict=True))
        return ColumnChunk(self.builder, columns, (), self.size_bytes, is_last=not self.end)

    def holds(self, table: Table) -> bool:
        return self.builder is not None and str(self.builder.table) == str(table)

    def apply(self, builder: ChangeEvents, operation: str, before: Values | None, after: Values | None) -> bool:
        """Let a change of the held table replace its row. False if the chunk must be read again."""
        assert self.builder is not None, "the chunk has rows"
        old, new = (row and _values(builder, self.key, row) for row in (before, after))
        if any(one is None or one is UNCHANGED for values in (old, new) for one in values or ()):
            return False  # the log does not identify the row
        held = self.rows.get(tuple(new or ()))
        if old and old != new:
            self.rows.pop(tuple(old), None)
        if held is None or new is None or after is None:
            return True
        if operation not in self.skipped_operations and UNCHANGED not in after:
            del self.rows[tuple(new)]
            return True
        if builder.schema != self.builder.schema or builder.positions.keys() != self.builder.positions.keys():
            return False
        # No record has the whole new row, so the snapshot must deliver it.
        changed = (after[builder.positions[name]] for name in self.builder.positions)
        self.rows[tuple(new)] = [was if now is UNCHANGED else now for was, now in zip(held[0], changed, strict=True)], held[1]
        return True


@final
class Windows:
    """Reads a table chunk by chunk. Every call blocks."""

    def __init__(self, settings: CdcSettings, selection: Selection, source: ChunkSource) -> None:
        self._settings, self._selection, self._source = settings, selection, source

    def read(self, read_chunk: Callable[[Request, KeyRange], ColumnChunk | None], progress: Progress, size: int) -> tuple[Window, Progress]:
        """The next chunk of the current table, and the progress with that table's bounds. Raises TableBusy and UnreadableTable."""
        request = progress.current
        assert request is not None, "a table is being read"
        key = self._key_of(request)
        if key != list(progress.key_columns):
            # Rows past the current last key will come from the log. Without that bound, a growing table might never end.
            last = read_chunk(request, KeyRange(key, limit=1, is_descending=True))
            if last is None:
                return Window(), progress
            _unique_keys(last)
            progress = progress._replace(key_columns=key, after=(), until=last.end)
        # The extra row shows whether the table ends, and whether the next chunk would skip a duplicate of the last key.
        chunk = read_chunk(request, KeyRange(key, progress.after, progress.until, request.condition, size + 1))
        if chunk is None:
            return Window(), progress
        builder, texts = chunk.builder, _unique_keys(chunk)
        if not set(key) <= builder.positions.keys():
            raise UnreadableTable("its key has a generated column, which the log omits")
        if not chunk.is_last and len(texts) > 1:
            texts.pop()
        key_values = zip(*(chunk.columns[builder.positions[name]] for name in key), strict=True)
        rows = zip(zip(*chunk.columns, strict=True), texts, strict=False)
        end = () if chunk.is_last else list(texts[-1])
        window = Window(builder, key, {}, end, self._settings.skipped_operations, chunk.size_bytes)
        window.rows.update(zip(key_values, rows, strict=False))
        return window, progress

    def _key_of(self, request: Request) -> list[str]:
        if key := self._source.primary_key(request):
            return list(key)
        column, lineage = request.surrogate_key, [Table(0, request.schema, request.name)]
        if not column:
            raise UnreadableTable("it has no primary key of numbers, strings or dates, and the signal has no surrogate-key")
        if not self._selection.has_column(lineage, column) or self._selection.mask(lineage, column):
            raise UnreadableTable(f"the offsets would reveal the surrogate key {column}, which is excluded or masked")
        return [column]


@final
class IncrementalSnapshot:
    """The source calls `read_chunk` before each read of the log, and `on_change` for each change that it has not delivered yet."""

    def __init__(self, settings: CdcSettings, selection: Selection, source: ChunkSource) -> None:
        self._settings, self._selection, self._source = settings, selection, source
        self._windows, self._window_id = Windows(settings, selection, source), ""
        self._retry_s = 0.0
        self._deletes_watermark = settings.incremental_snapshot_watermarking_strategy.lower() == "insert_delete"
        self._progress = Progress()
        self._window: Window | None = None
        self._topic_signals: list[TopicSignal] = []

    @property
    def offset(self) -> dict[str, Any]:
        """The fields to add to the offset of the next record."""
        return self._progress.as_offset()

    @property
    def is_due(self) -> bool:
        """Whether `read_chunk` has a chunk to read."""
        return self._window is None and bool(self._progress.requests) and not self._progress.is_paused and time.monotonic() >= self._retry_s

    def restore(self, offset: SourceOffset) -> None:
        """Return to the progress of a record, because the log is read again from there."""
        self._progress, self._window = Progress.of(offset if self._settings.signal_table else {}), None
        self._topic_signals = [one for one in self._topic_signals if one[0].is_after(self._progress.topic)]

    def add_topic_signals(self, signals: Sequence[TopicSignal]) -> None:
        """Queue signals from the signal topic."""
        self._topic_signals += signals

    def read_chunk(self) -> None:
        """Apply the queued signals, and read the next chunk unless one is held."""
        for position, signal in self._topic_signals:
            if position.is_after(self._progress.topic):
                if signal is not None:
                    self._apply(signal)
                self._progress = self._progress._replace(topic=position)
        if not self.is_due or (request := self._progress.current) is None:
            return
        window: Window | None = Window()
        self._window_id, data = str(uuid4()), json.dumps({"dataCollectionId": str(request)})
        # Waiting for this commit lets the transactions that were already streamed become visible.
        self._source.insert_signal(Signal(f"{self._window_id}-open", WINDOW_OPEN, data))
        try:
            window, self._progress = self._windows.read(self._source.read, self._progress, self._settings.incremental_snapshot_chunk_size)
        except TableBusy as error:
            log.info("an incremental snapshot is waiting for the database", extra={"table": str(request), "reason": str(error)})
            window, self._retry_s = None, time.monotonic() + BUSY_RETRY_S
        except UnreadableTable as error:
            log.warning(
                "an incremental snapshot skipped a table",
                extra={
                    "table": str(request),
                    "reason": str(error),
                    "help": "fix the cause, and send the signal again; streaming continues",
                },
            )
        if self._deletes_watermark:
            self._source.delete_signal(f"{self._window_id}-open")
        else:
            self._source.insert_signal(Signal(f"{self._window_id}-close", WINDOW_CLOSE, data))
        self._window = window

    def on_altered(self, table: Table) -> None:
        """Discard a held chunk of a table that was truncated or altered, so that it is read again."""
        if self._window is not None and self._window.holds(table):
            self._window = None

    def on_change(
        self, builder: ChangeEvents, operation: str, before: Values | None, after: Values | None, source: dict[str, Any]
    ) -> list[ConnectRecord]:
        """The snapshot records that precede this change. Their offsets have only the progress; the caller adds its position."""
        if not builder.is_signal_table:
            if (held := self._window) is not None and held.holds(builder.table) and not held.apply(builder, operation, before, after):
                self._window = None
            return []
        row = after or before or ()
        if len(row) != _SIGNAL_COLUMNS:
            log.warning("a signal was skipped", extra={"signal": "", "reason": "the signal table needs the columns id, type and data"})
            return []
        signal, window = Signal(str(row[0]), str(row[1]), row[2]), self._window
        if window is not None and (operation, signal.id) in (("c", f"{self._window_id}-close"), ("d", f"{self._window_id}-open")):
            return self._close(window, source)
        if operation == "c" and "source" in self._settings.signal_channels:
            self._apply(signal)
        return []

    def _close(self, window: Window, source: dict[str, Any]) -> list[ConnectRecord]:
        records, progress, now_ms = [], self._progress, int(time.time() * 1_000)
        if (builder := window.builder) is not None:
            names = {"schema" if "schema" in source else "db": builder.table.schema, "table": builder.table.name}
            source = at_time(source, now_ms * 1_000) | names | {"snapshot": "incremental"}
            for row, key in window.rows.values():
                records.append(builder.record("r", None, row, source, now_ms))
                records[-1].source_offset = progress._replace(after=list(key)).as_offset()
        self._window = None
        if window.end:
            self._progress = progress._replace(after=window.end)
            notify(self._settings, INCREMENTAL, "IN_PROGRESS", str(progress.current))
        else:
            self._progress = progress.with_requests(progress.requests[1:], restarts=True)
            notify(self._settings, INCREMENTAL, "TABLE_SCAN_COMPLETED", str(progress.current))
            if not self._progress.requests:
                notify(self._settings, INCREMENTAL, "COMPLETED")
        return records

    def _apply(self, signal: Signal) -> None:
        before = self._progress
        try:
            match signal.type:
                case "execute-snapshot":
                    tables = [one for one in self._source.tables() if not self._selection.is_signal_table(one)]
                    self._progress = executed(before, signal.fields(), tables)
                case "stop-snapshot":
                    self._progress = stopped(before, signal.fields())
                case "pause-snapshot" | "resume-snapshot":
                    self._progress = before._replace(is_paused=signal.type == "pause-snapshot" and bool(before.requests))
                case "log":
                    log.info("a log signal arrived", extra={"signal": signal.id, "text": str(signal.fields().get("message"))})
                case kind if kind not in (WINDOW_OPEN, WINDOW_CLOSE):
                    raise InvalidSignal(f"the type {kind} is not supported")
        except InvalidSignal as error:
            log.warning(
                "a signal was skipped",
                extra={"signal": signal.id, "reason": str(error), "help": "send a corrected signal; streaming continues"},
            )
        if (effect := signal_effect(before, self._progress)) is not None:
            notify(self._settings, INCREMENTAL, effect)
        if self._progress.is_paused or self._progress.current != before.current:
            self._window = None


def _values(builder: ChangeEvents, columns: Sequence[str], row: Values) -> tuple[Any, ...]:
    return tuple(row[builder.positions[name]] if name in builder.positions else None for name in columns)


def _unique_keys(chunk: ColumnChunk) -> list[tuple[str, ...]]:
    """The text of each row's key."""
    texts = list(zip(*chunk.keys, strict=True))
    if any(None in column for column in chunk.keys) or len(set(texts)) < len(texts):
        raise UnreadableTable("the surrogate key has null or duplicate values")
    return texts
