"""Reads the chunks of MySQL's or MariaDB's tables, and writes the watermarks of incremental snapshots. Every call blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from decimal import InvalidOperation
from functools import partial
from typing import Final, final

from odradek.connect.cdc.common.column_chunks import ColumnChunk, TableBusy
from odradek.connect.cdc.common.incremental import KeyRange, UnreadableTable
from odradek.connect.cdc.common.signals import Request, Signal
from odradek.connect.cdc.mysql.records import Records
from odradek.connect.cdc.mysql.server import Server, pymysql, quoted
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.data.database_table import Table
from odradek.connect.plugin.errors import ConnectError, RetriableError

_LOCK_NOWAIT: Final = 3572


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

    def read(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        """Raises TableBusy and UnreadableTable."""
        table = self._find(request)
        try:
            if not keys.key:
                keys = keys._replace(key=self.primary_key(request))
            if not keys.key or len(keys.after) not in (0, len(keys.key)):
                raise UnreadableTable("its primary key has changed")
            return self._server.columns(table, keys, partial(self._records.of_table, table), checks_locks=self.checks_locks)
        except pymysql.MySQLError as error:
            if isinstance(self._server.as_connect_error(error), RetriableError):
                raise TableBusy(str(error)) from error
            if error.args[0] == _LOCK_NOWAIT:
                raise TableBusy("a transaction is changing its next rows") from error
            raise UnreadableTable(str(error)) from error
        except RetriableError:
            raise
        except (ConnectError, ValueError, InvalidOperation) as error:
            # The stored key does not fit a column whose type has changed.
            raise UnreadableTable(str(error)) from error

    def insert_signal(self, signal: Signal) -> None:
        """Raises ConnectError."""
        with self._writing():
            self._server.query(f"INSERT INTO {self._signal_name} VALUES (%s, %s, %s)", tuple(signal))

    def delete_signal(self, signal_id: str) -> None:
        """Raises ConnectError."""
        with self._writing():
            column = quoted(next(iter(self._server.definition(self._signal_table).columns), "id"))
            self._server.query(f"DELETE FROM {self._signal_name} WHERE {column} = %s", (signal_id,))

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except pymysql.MySQLError as error:
            if isinstance(self._server.as_connect_error(error), RetriableError):
                raise
            problem = f"an incremental snapshot cannot write its watermark to the signal table {self._signal_table}"
            raise ConnectError(f"{problem}: {error}") from error
