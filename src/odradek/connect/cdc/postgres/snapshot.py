"""Reads the initial snapshot of the captured tables. Every call blocks."""

from __future__ import annotations

import logging
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.envelope import UnconvertibleValue
from odradek.connect.cdc.common.incremental import KeyRange
from odradek.connect.cdc.common.notifications import INITIAL, notify
from odradek.connect.cdc.common.record_format import SnapshotPhases
from odradek.connect.cdc.postgres.envelope import TableLayout
from odradek.connect.cdc.postgres.offsets import SLOT_LSN, transaction_offset
from odradek.connect.cdc.postgres.pgoutput import Begin
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.tables import Tables
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.connector import SourceOffset
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

# The offset of a snapshot record: whether the snapshot is incomplete, the table, and the primary key as text.
SNAPSHOT: Final = "snapshot"
_TABLE: Final = "table"
_AFTER: Final = "after"
# Earlier releases stored this instead of `after`. They sorted by the text of the key, in column order.
_TEXT_ORDER_KEY: Final = "key"


def snapshot_batches(
    settings: ChangesSettings,
    tables: Tables,
    replication: Replication,
    reached: SourceOffset,
    marks: SourceOffset,
    end_marks: SourceOffset,
    capture: Capture,
) -> Generator[list[ConnectRecord]]:
    """Batches of the rows past the offset `reached`. Every offset gets `marks`, and the last one also `end_marks`."""
    connection, started = replication.connection, list(reached.get(_TABLE, ()))
    captured = [
        one for one in tables.captured(connection) if one.position >= started and any(map(tables.selection.is_in_snapshot, one.lineages))
    ]
    if settings.has_to_be_exact:
        _require_primary_keys([tables.snapshot_layout(connection, one) for one in captured])
    slot_lsn = replication.confirmed_lsn()
    shared = {**marks, SLOT_LSN: slot_lsn}
    origin = (replication.next_transaction_id(), slot_lsn) if settings.is_debezium else (None, None)
    phases = SnapshotPhases(settings, is_resumed=bool(started))
    # Each batch is held back until it is known whether it is the last.
    held: list[ConnectRecord] = []
    for table in captured:
        position = table.position
        if str(table.table) in capture.control.unsnapshotted:
            continue
        with _isolating(capture, table.table), replication.snapshot_connection() as connection, ExitStack() as stack:
            tables.check_readable(connection, table.table)
            layout = tables.snapshot_layout(connection, table, has_generated=settings.is_debezium and not settings.topic_repair)
            published = (name for name in layout.columns if tables.selection.has_column(layout.lineage, name))
            generated = ", ".join(name for name in published if not table.streams(layout.catalog[name]))
            if generated and not settings.has_generated_columns:
                log.warning(
                    "generated columns are only in the snapshot",
                    extra={
                        "table": str(table.table),
                        "columns": generated,
                        "help": "omit them with column.exclude.list, or set publish_generated_columns on the publication in PostgreSQL 18",
                    },
                )
            builder = tables.records(connection, layout)
            if builder.has_row_keys:
                continue
            key_indexes = [list(layout.columns).index(name) for name in layout.primary_key if name in layout.columns]
            # A table without a key would be read again from its start, which repeats its rows.
            if layout.primary_key:
                stack.enter_context(replication.lock.yielding(connection))
            is_same_order = tables.keeps_snapshot_order(layout)
            after = _resume_key(reached, layout) if position == started and is_same_order else ()
            for rows in tables.rows(connection, table, layout, KeyRange(layout.primary_key, after)):
                source: dict[str, Any] = builder.source(time.time_ns() // 1_000, *origin) | {"snapshot": "true"}
                try:
                    batch = [builder.record("r", None, row, source.copy(), source["ts_ms"]) for row in rows]
                except UnconvertibleValue as error:
                    capture.on_unconvertible(builder, error)
                    break
                for record, row in zip(batch, rows, strict=True):
                    record.source_offset = {**shared, SNAPSHOT: True, _TABLE: position, _AFTER: [row[index] for index in key_indexes]}
                phases.add(batch)
                if held:
                    yield held
                held = batch
    notify(settings, INITIAL, "COMPLETED")
    if held:
        phases.end()
        end = transaction_offset(settings, Begin(0, 0, 0), slot_lsn, marks) if settings.is_debezium else {**shared, SNAPSHOT: False}
        held[-1].source_offset = {**end, **end_marks}
        yield held


@contextmanager
def _isolating(capture: Capture, table: Table) -> Iterator[None]:
    """With `table.catalog`, a table that cannot be read is left to a repair."""
    try:
        yield
    except ConnectError as error:
        capture.on_undecodable(table, error)
    except sqlalchemy.exc.DBAPIError as error:
        if is_passing(error) or not capture.settings.table_catalog:
            raise
        capture.on_undecodable(table, ConnectError(reason_of(error)))


def is_in_snapshot(offset: SourceOffset) -> bool:
    """Debezium stores the kind of its snapshot, and marks its end with other fields."""
    return offset.get(SNAPSHOT) in (True, "INITIAL") and not (offset.get("snapshot_completed") or offset.get("last_snapshot_record"))


def _require_primary_keys(layouts: Sequence[TableLayout]) -> None:
    if keyless := [str(layout.target) for layout in layouts if not layout.primary_key]:
        raise ConnectError(
            f"{', '.join(keyless)} has no primary key, so an interrupted snapshot would repeat its rows, which "
            "exactly.once.support=required forbids: add a key, skip the table with table.exclude.list, or set snapshot.mode=never"
        )


def _resume_key(offset: SourceOffset, layout: TableLayout) -> Sequence[str]:
    """The key past which an interrupted snapshot resumes; empty to read the table from its start."""
    key: Sequence[Any] = offset.get(_AFTER, ())
    text_key_columns = [name for name, kind in layout.columns.items() if name in layout.primary_key and kind.name in ("text", "varchar")]
    if _AFTER not in offset and text_key_columns == list(layout.primary_key):
        # For any other key, the rows past an old offset are not a range of the index, and repeating rows is better than losing them.
        key = offset.get(_TEXT_ORDER_KEY, ())
    return key if len(key) == len(layout.primary_key) else ()
