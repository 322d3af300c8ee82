"""Reads the chunks of an incremental snapshot from MySQL or MariaDB, and writes its watermarks. Every call blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from decimal import InvalidOperation
from functools import partial
from typing import Final, final

from odradek.connect.connectors.cdc.column_chunks import ColumnChunk, TableBusy
from odradek.connect.connectors.cdc.incremental import Chunk, KeyRange, UnreadableTable
from odradek.connect.connectors.cdc.selection import Table
from odradek.connect.connectors.cdc.signals import Request, Signal
from odradek.connect.connectors.mysql_changes.records import Records
from odradek.connect.connectors.mysql_changes.server import Server, pymysql, quoted
from odradek.connect.connectors.mysql_changes.settings import MySqlSettings
from odradek.connect.plugin.errors import ConnectError, RetriableError

_LOCK_NOWAIT: Final = 3572


class RowsLocked(Exception):
    """A transaction is changing a row of the chunk."""


@final
class MySqlChunks:
    """A `ChunkSource`."""

    def __init__(self, settings: MySqlSettings, server: Server, records: Records, captured: Callable[[], Sequence[Table]]) -> None:
        self._server, self._records, self._captured = server, records, captured
        self._signal_table = Table(0, *(settings.signal_table or ("", "")))
        self._signal_name = f"{quoted(self._signal_table.schema)}.{quoted(self._signal_table.name)}"
        self._known: Sequence[Table] = ()
        self.checks_locks = False

    def tables(self) -> Sequence[Table]:
        """The captured tables."""
        self._known = self._captured()
        return self._known

    def _find(self, request: Request) -> Table:
        table = Table(0, request.schema, request.name)
        if table not in self._known and table not in self.tables():
            raise UnreadableTable("it was dropped, or is no longer captured")
        return table

    def primary_key(self, request: Request) -> Sequence[str]:
        """Raises UnreadableTable."""
        definition = self._server.definition(self._find(request))
        return definition.primary_key if definition.is_resumable else ()

    def read(self, request: Request, keys: KeyRange) -> Chunk:
        """Raises UnreadableTable."""
        table = self._find(request)
        with self._permanent_errors(UnreadableTable):
            found = list(self._server.snapshot(table, keys, is_chunk=True, checks_locks=self.checks_locks))
        return Chunk(self._records.of_table(table, found[0][0]) if found else None, [(row, key) for _, row, key in found])

    def read_columns(self, table: Table, after: Sequence[str], limit: int) -> ColumnChunk | None:
        """See `Capture.read_columns`. It also raises RowsLocked."""
        try:
            with self._permanent_errors(UnreadableTable):
                key = self.primary_key(Request(table.schema, table.name))
                if not key or len(after) not in (0, len(key)):
                    raise UnreadableTable("its primary key has changed")
                builder_of = partial(self._records.of_table, table)
                return self._server.columns(table, KeyRange(key, after, limit=limit), builder_of, checks_locks=self.checks_locks)
        except pymysql.MySQLError as error:
            raise TableBusy(str(error)) from error
        except (ConnectError, ValueError, InvalidOperation) as error:
            # The stored key does not fit a column whose type has changed.
            raise UnreadableTable(str(error)) from error

    def insert_signal(self, signal: Signal) -> None:
        """Raises ConnectError."""
        with self._permanent_errors(self._write_error):
            self._server.query(f"INSERT INTO {self._signal_name} VALUES (%s, %s, %s)", tuple(signal))

    def delete_signal(self, signal_id: str) -> None:
        """Raises ConnectError."""
        with self._permanent_errors(self._write_error):
            column = quoted(next(iter(self._server.definition(self._signal_table).columns), "id"))
            self._server.query(f"DELETE FROM {self._signal_name} WHERE {column} = %s", (signal_id,))

    def _write_error(self, reason: str) -> Exception:
        return ConnectError(f"an incremental snapshot cannot write its watermark to the signal table {self._signal_table}: {reason}")

    @contextmanager
    def _permanent_errors(self, translated: Callable[[str], Exception]) -> Iterator[None]:
        try:
            yield
        except pymysql.MySQLError as error:
            if isinstance(self._server.as_connect_error(error), RetriableError):
                raise
            if error.args[0] == _LOCK_NOWAIT:
                raise RowsLocked from error
            raise translated(str(error)) from error
