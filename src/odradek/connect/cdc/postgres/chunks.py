"""Reads the chunks of PostgreSQL's tables, and writes the watermarks of incremental snapshots. Every call blocks."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from operator import length_hint
from typing import TYPE_CHECKING, Any, Final, final

from odradek.connect.cdc.common.capture import WholeTable
from odradek.connect.cdc.common.column_chunks import ColumnChunk, TableBusy
from odradek.connect.cdc.common.incremental import KeyRange, UnreadableTable
from odradek.connect.cdc.common.signals import Request, Signal
from odradek.connect.cdc.postgres.envelope import TableLayout, TableRecords
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.cdc.postgres.visibility import CURRENT_SNAPSHOT, visibility_in
from odradek.connect.data.database_table import Table
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.column_types import table_columns
from odradek.connect.databases.postgres.text_format import identifier, oid_array, quoted, without_placeholders
from odradek.connect.plugin.errors import ConnectError, RetriableError

if TYPE_CHECKING:
    from sqlalchemy import Connection

# The stream waits for a chunk.
_CHUNK_SESSION: Final = "SET TRANSACTION READ ONLY; SET lock_timeout = '250ms'"
# Without statistics, the planner could sort the rest of the table for each chunk. PostgreSQL 10 lacks the second setting.
_IN_KEY_ORDER: Final = "SET enable_sort = off; SELECT set_config('jit', 'off', false) WHERE current_setting('jit', true) IS NOT NULL"
_MAY_LOCK: Final = "SELECT has_table_privilege(CAST(%s AS oid), 'SELECT')"
# The functions read the latest catalog, and the query that of the snapshot.
_ALTERED_SINCE_SNAPSHOT: Final = """
    SELECT 1 FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 WHERE c.oid = ANY (CAST(%s AS oid[]))
        AND (relfilenode <> coalesce(pg_relation_filenode(c.oid), 0)
            OR attname <> (pg_identify_object_as_address('pg_class'::regclass, c.oid, attnum)).object_names[3])"""


@final
class PostgresChunks:
    """A `ChunkSource`."""

    def __init__(self, settings: ChangesSettings, tables: Tables, replication: Replication) -> None:
        self._tables, self._replication = tables, replication
        self._signal_table = ".".join(map(quoted, settings.signal_table or ()))
        self._captured: dict[str, CapturedTable] = {}

    def tables(self) -> Sequence[Table]:
        """The captured tables."""
        return [one.table for one in self.captured()]

    def captured(self) -> list[CapturedTable]:
        """List the tables again. Later chunks are read from these."""
        self._captured = {str(one.table): one for one in self._tables.captured(self._replication.connection)}
        return list(self._captured.values())

    def _find(self, request: Request) -> CapturedTable:
        if str(request) not in self._captured:
            self.tables()
        if str(request) not in self._captured:
            raise UnreadableTable("it was dropped, or is no longer captured")
        return self._captured[str(request)]

    def builder(self, request: Request) -> TableRecords:
        """Raises ConnectError or UnreadableTable."""
        connection = self._replication.connection
        return self._tables.records(connection, self._tables.snapshot_layout(connection, self._find(request)))

    def primary_key(self, request: Request) -> Sequence[str]:
        """Raises UnreadableTable."""
        return self._tables.snapshot_layout(self._replication.connection, self._find(request)).primary_key

    def read(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        """Raises TableBusy and UnreadableTable."""
        captured = self._find(request)
        try:
            with self._replication.snapshot_connection() as connection, self._replication.lock.yielding(connection):
                connection.exec_driver_sql(_CHUNK_SESSION if keys.condition else f"{_CHUNK_SESSION}; {_IN_KEY_ORDER}")
                self._tables.lock(connection, captured.table)
                self._tables.check_readable(connection, captured.table)
                layout = self._tables.snapshot_layout(connection, captured)
                return self._read(connection, captured, layout, keys._replace(key=self._checked_key(layout, keys.key)))
        except sqlalchemy.exc.DBAPIError as error:
            raise (TableBusy if is_passing(error) else UnreadableTable)(reason_of(error)) from error
        except RetriableError:
            raise
        except ConnectError as error:
            raise UnreadableTable(str(error)) from error

    def _checked_key(self, layout: TableLayout, key: Sequence[str]) -> Sequence[str]:
        if not key:
            if not layout.primary_key or not self._tables.keeps_snapshot_order(layout):
                raise UnreadableTable("its primary key has changed")
            key = layout.primary_key
        if unknown := [name for name in key if name not in layout.columns]:
            raise UnreadableTable(f"the log has no column {', '.join(unknown)}")
        selection, lineage = self._tables.selection, layout.lineage
        # The rule can be that of a parent table or of a partition, which the signal does not name.
        for name in key:
            if name not in layout.primary_key and (not selection.has_column(lineage, name) or selection.mask(lineage, name)):
                raise UnreadableTable(f"the offsets would reveal the surrogate key {name}, which is excluded or masked")
        return key

    def _read(self, connection: Connection, captured: CapturedTable, layout: TableLayout, keys: KeyRange) -> ColumnChunk | None:
        # The connector's settings can be read without psycopg.
        from odradek.connect.cdc.postgres.copy_out import columns_of, copy_out

        builder = self._tables.records(connection, layout)
        columns: Sequence[Sequence[Any]]
        if keys.condition:
            # COPY takes no parameters, so a signal's condition could add another statement.
            columns, is_complete = list(zip(*chain.from_iterable(self._tables.rows(connection, captured, layout, keys)), strict=True)), True
            size_bytes = sum(map(length_hint, chain.from_iterable(columns)))
        else:
            driver: Any = connection.connection.driver_connection
            data, is_complete = copy_out(driver, *self._tables.range_query(captured, layout, keys))
            columns, size_bytes = columns_of(data, len(layout.columns)), len(data)
        if not columns or not columns[0]:
            return None
        key_columns = [columns[builder.positions[name]] for name in keys.key]
        return ColumnChunk(builder, columns, key_columns, size_bytes, is_last=is_complete and len(columns[0]) != keys.limit)

    def read_whole(self, table: Table, condition: str) -> WholeTable:
        """Raises UnreadableTable."""
        batches = self._whole_table(self._find(Request(table.schema, table.name)), condition)
        builder, snapshot = next(batches)
        is_visible = visibility_in(snapshot)
        return WholeTable(builder, batches, lambda source: is_visible(source["txId"]))

    def _whole_table(self, captured: CapturedTable, condition: str) -> Generator[Any]:
        """The builder with the snapshot, and then batches of rows. The session ends if the application's DDL waits for it."""
        try:
            with self._replication.snapshot_connection() as connection, self._replication.lock.yielding(connection):
                self._start_snapshot(connection, captured)
                snapshot = connection.exec_driver_sql(CURRENT_SNAPSHOT).scalar_one()
                self._tables.check_readable(connection, captured.table)
                layout = self._tables.snapshot_layout(connection, captured)
                yield self._tables.records(connection, layout), snapshot
                yield from self._tables.rows(connection, captured, layout, KeyRange((), condition=condition))
        except (sqlalchemy.exc.SQLAlchemyError, ConnectError) as error:
            raise UnreadableTable(reason_of(error)) from error

    def _start_snapshot(self, connection: Connection, captured: CapturedTable) -> None:
        """A rewrite between the snapshot and the lock would hide all rows. Raises ConnectError."""
        may_lock = connection.exec_driver_sql(_MAY_LOCK, (captured.table.id,)).scalar()
        connection.commit()
        connection.exec_driver_sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")
        if may_lock:
            connection.exec_driver_sql(f"LOCK TABLE {identifier(*captured.table[1:])} IN ACCESS SHARE MODE", ())
            return
        self._tables.lock(connection, captured.table)
        if connection.exec_driver_sql(_ALTERED_SINCE_SNAPSHOT, (oid_array(table.id for table in captured.lineage),)).first():
            raise ConnectError("it was altered while its snapshot started")

    def insert_signal(self, signal: Signal) -> None:
        """Raises ConnectError."""
        with self._writing():
            self._replication.connection.exec_driver_sql(
                f"INSERT INTO {without_placeholders(self._signal_table)} VALUES (%s, %s, %s)", tuple(signal)
            )

    def delete_signal(self, signal_id: str) -> None:
        """Raises ConnectError."""
        connection = self._replication.connection
        with self._writing():
            column = identifier(table_columns(connection, self._signal_table)[0].name)
            connection.exec_driver_sql(f"DELETE FROM {without_placeholders(self._signal_table)} WHERE {column} = %s", (signal_id,))

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error):
                raise
            problem = f"an incremental snapshot cannot write its watermark to the signal table {self._signal_table}"
            raise ConnectError(f"{problem}: {reason_of(error)}") from error
