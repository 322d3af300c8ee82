"""Writes topics into tables, with the configuration of `io.confluent.connect.jdbc.JdbcSinkConnector`.

Records need no schema: the table's column types apply, and a missing table gets the types inferred from the values. Each call is one
transaction, which also stores the sink's offsets. If the database rejects it, the rows are retried one by one, and those that fail are
reported.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, nullcontext
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, ClassVar, Final, final

from odradek.base.errors import OdradekError
from odradek.changes.differences import is_same_key
from odradek.connect.connectors.jdbc.change_values import SCHEMA_HINT
from odradek.connect.connectors.jdbc.connection_checks import connection_problems
from odradek.connect.connectors.jdbc.copies import Copies
from odradek.connect.connectors.jdbc.copy_status import primary_key
from odradek.connect.connectors.jdbc.foreign_keys import FOREIGN_KEY_REMEDY, ForeignKeys, is_violation
from odradek.connect.connectors.jdbc.lost_digits import reject_changed_values
from odradek.connect.connectors.jdbc.positions import PositionTable
from odradek.connect.connectors.jdbc.row_errors import is_duplicate_key, is_row_error, lacks_unique_index
from odradek.connect.connectors.jdbc.rows import Row, RowRules
from odradek.connect.connectors.jdbc.settings import SINK_IGNORED, SINK_UNSUPPORTED, JdbcSinkSettings
from odradek.connect.connectors.jdbc.statements import Statements
from odradek.connect.connectors.jdbc.tombstone_sources import warn_of_unknown_table
from odradek.connect.connectors.jdbc.values import ColumnValues, zone_named
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import Loss, count_loss, counted_on_success
from odradek.connect.data.record import ConnectRecord
from odradek.connect.databases.database import Database, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.positions import Move, PositionMoved, Slot, TargetPosition, TargetPositions, check_expected

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

# A database that does not respond in time is left to the task, which retries.
_CHECK_TIMEOUT_MS: Final = 15_000


class UnfitRow(OdradekError):
    """The database rejected a row. The message is the database's reason."""


@final
class JdbcSink(SinkConnector[JdbcSinkSettings]):
    """Inserts rows, and updates and deletes them by primary key."""

    aliases = ("io.confluent.connect.jdbc.JdbcSinkConnector", "io.aiven.connect.jdbc.JdbcSinkConnector")
    ignored_settings: ClassVar[Mapping[str, str]] = SINK_IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = SINK_UNSUPPORTED
    # Debezium's sink creates temporal and JSON columns for Debezium's types. Confluent's creates text columns for those that are text.
    creates_debezium_types = False
    # The name of `pk.mode` in the connector's configuration.
    key_mode_name = "pk.mode"
    # Whether the table of a delete may be a guess; see `TombstoneSources`.
    infers_delete_tables = False
    # Set if the rows are the changes of source tables.
    copies: Copies | None = None
    # Set if such tables are in PostgreSQL.
    foreign_keys: ForeignKeys | None = None

    @classmethod
    async def validate(cls, settings: JdbcSinkSettings) -> Mapping[str, str]:
        """Check the connection settings, and settings that conflict."""
        problems = connection_problems(settings)
        pk_mode = settings.pk_mode.lower()
        if settings.delete_enabled and pk_mode != "record_key":
            problems["delete.enabled"] = "Deletes are only supported for pk.mode record_key"
        if settings.insert_mode.lower() != "insert" and pk_mode == "none":
            problems["pk.mode"] = (
                f"insert.mode={settings.insert_mode} needs a primary key: set pk.mode to record_key, record_value or kafka"
            )
        return problems

    @classmethod
    async def check_target(cls, settings: JdbcSinkSettings, config: Mapping[str, str]) -> Mapping[str, str]:
        """Check that the user may store the sink's offsets. The task reports a database that cannot be reached."""
        if not settings.positions_table:
            return {}
        with closing(_database_of(settings)) as database:
            if database.kind == "sqlite":
                return {}
            database.limit_mysql_waits(_CHECK_TIMEOUT_MS)

            def missing_permission() -> str | None:
                with database.engine.connect() as connection:
                    return _position_table(database, settings, "").missing_permission(connection)

            try:
                problem = await database.call(missing_permission, min(settings.database_timeout_ms, _CHECK_TIMEOUT_MS))
            except sqlalchemy.exc.SQLAlchemyError, OSError, OdradekError:
                return {}
        return {} if problem is None else {"positions.table": problem}

    async def open(self) -> None:
        """Prepare the sink. The first write connects to the database."""
        settings = self.settings
        self.database = _database_of(settings)
        if settings.positions_table:
            self._position_table = _position_table(self.database, settings, self.context.connector)
            self.positions = TargetPositions(self._read_positions)
        self.database.limit_mysql_waits(settings.database_timeout_ms)
        if self.database.is_mysql and not settings.lossy_writes_enabled:
            reject_changed_values(self.database.engine)
        self.keeps_rows = settings.insert_mode.lower() != "insert" and settings.pk_mode.lower() != "kafka"
        self.database.creates_debezium_types = self.creates_debezium_types
        self.database.warn_of_ignored_options(self.context.connector)
        unwraps = any(str(text).endswith(("ExtractNewRecordState", "UnwrapFromEnvelope")) for text in self.context.config.values())
        self.rules = RowRules(self.settings, has_change_events=unwraps)
        values = ColumnValues(zone_named(settings.db_timezone), is_lossy=settings.lossy_writes_enabled, is_mysql=self.database.is_mysql)
        self._statements = Statements(self.database.engine.dialect, self.settings.insert_mode.lower(), values)
        self._failures = 0

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "database"):
            await asyncio.to_thread(self.database.close)

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Write the rows. Raises RetriableError while the database is unavailable."""
        rows = []
        for record in records:
            if self.is_of_position_table(record):
                count_loss(Loss.CHANGE)
                continue
            try:
                rows.append(self.rules.row(record))
            except DataError as error:
                await self.context.report(record, error)
        await self.write_rows(rows)

    def is_of_position_table(self, record: ConnectRecord) -> bool:
        """Whether a source captures a sink's offsets. Copying their changes would cause further ones."""
        return self.positions is not None and record.original_topic.endswith(f".{self.settings.positions_table}")

    async def write_rows(self, rows: Sequence[Row]) -> None:
        """A rejected row is reported before the position passes it, so that a crash or a failure cannot skip it."""
        rows = self._unwritten(rows)
        if rows and not await self._call(partial(self._write_all, rows)):
            for row in rows:
                if (reason := await self._call(partial(self._write_alone, row))) is not None:
                    await self.context.report(row.record, UnfitRow(reason))
        self._failures = 0

    def _unwritten(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Only a retry can have rows that are written."""
        positions = self.positions
        return rows if positions is None or not self._failures else [row for row in rows if not positions.is_written(row.record)]

    async def _call[Result](self, write: Callable[[], Result]) -> Result:
        try:
            return await self.database.call(write, self.settings.database_timeout_ms)
        except PositionMoved:
            raise
        except RetriableError as error:
            self._failures += 1
            if self._failures > self.settings.max_retries:
                raise ConnectError(f"{error}; tried {self._failures} times") from error
            raise RetriableError(str(error), retry_s=self.settings.retry_backoff_ms / 1_000) from error

    async def _read_positions(self, slots: Collection[Slot]) -> Mapping[Slot, TargetPosition]:
        return await self.database.call(partial(self._stored_positions, slots), self.settings.database_timeout_ms)

    def _stored_positions(self, slots: Collection[Slot]) -> Mapping[Slot, TargetPosition]:
        with self._connection() as connection:
            return self._position_table.read(connection, slots)

    def _moves(self, rows: Sequence[Row]) -> list[Move]:
        return [] if self.positions is None else self.positions.moves(row.record for row in rows)

    def _write_all(self, rows: Sequence[Row]) -> bool:
        """Return whether the database has accepted the rows."""
        try:
            self._in_transaction(rows)
        except (sqlalchemy.exc.SQLAlchemyError, DataError, OSError) as error:
            self._raise_if_passing(error)
            return False
        return True

    def _write_alone(self, row: Row) -> str | None:
        """Return the database's reason if it rejects the row."""
        try:
            self._in_transaction([row])
        except (sqlalchemy.exc.SQLAlchemyError, DataError, OSError) as error:
            self._raise_if_passing(error)
            if moves := self._moves([row]):
                # A row that another task has written violates its own key.
                check_expected(moves, self._stored_positions([move.slot for move in moves]))
            is_unfit = is_row_error(error)
            # A row with a wider key than its table matches no unique index, while other tables and earlier rows can still be written.
            migration = self._mark_rejected(row) if is_unfit or lacks_unique_index(error) else ""
            if not (is_unfit or migration):
                raise ConnectError(f"the database {self.database.shown} rejects the sink's writes: {reason_of(error)}") from error
            hint = migration or (SCHEMA_HINT if row.untyped and _is_about_value(error) else "")
            hint = FOREIGN_KEY_REMEDY if is_violation(error) and self.keeps_rows else hint
            if is_duplicate_key(error) and self.settings.insert_mode.lower() == "insert":
                hint = self._upsert_remedy(row)
            return f"{reason_of(error)}. {hint}" if hint else reason_of(error)
        return None

    def _upsert_remedy(self, row: Row) -> str:
        cause = "The record is an update" if row.change.operation == "u" else "The table already has the record's key"
        return (
            f"{cause}, but insert.mode=insert adds a row for each record. To keep one row for each key, set insert.mode=upsert and "
            f"{self.key_mode_name}=record_key. To keep every record, remove the table's unique key"
        )

    def _raise_if_passing(self, error: Exception) -> None:
        found = self.database.as_connect_error(error)
        if found is not error:
            raise found from error

    def _in_transaction(self, rows: Sequence[Row]) -> None:
        moves = self._moves(rows)
        try:
            with counted_on_success(), self._connection() as connection:
                if moves:
                    self._position_table.prepare(connection)
                    self._prepare_mysql_tables(connection, rows)
                copies = self.copies if self.copies and self.copies.prepare(connection) else None
                with connection.begin(), copies.writing(connection, rows) if copies else nullcontext():
                    for batch in self._batches([row for row in rows if not row.is_skipped]):
                        if copies:
                            if copies.has_former_key(connection, batch[0]):
                                continue
                            copies.follow(connection, batch[0])
                        self._execute(connection, batch)
                    if moves:
                        self._position_table.store(connection, moves)
        except Exception:
            # A table may have been altered since its definition was cached, and the rollback undoes this transaction's own DDL.
            self.database.forget_tables()
            if self.foreign_keys:
                self.foreign_keys.forget()
            if self.copies:
                self.copies.on_rollback()
            raise
        if self.positions is not None:
            self.positions.on_stored(moves)

    def _prepare_mysql_tables(self, connection: Connection, rows: Sequence[Row]) -> None:
        """MySQL commits when a table is created or altered, which would separate the inserts before that from their position."""
        settings = self.settings
        if self.database.is_mysql and settings.insert_mode.lower() == "insert" and (settings.auto_create or settings.auto_evolve):
            with connection.begin():
                for batch in self._batches([row for row in rows if row.values is not None]):
                    self._table(connection, batch)

    def _execute(self, connection: Connection, batch: Sequence[Row]) -> None:
        first = batch[0]
        if first.values is None and self.database.table(connection, first.schema, first.table) is None:
            if self.infers_delete_tables and not first.is_truncation:
                warn_of_unknown_table(first.record)
                return
            if self.settings.auto_create:
                return  # there is nothing to delete, and only a row has all columns of the new table
        table, names = self._table(connection, batch)
        if first.values is None:
            _check_key(connection, table, batch)
        is_suspended = self.foreign_keys is not None and self.foreign_keys.suspend(connection, first.schema, first.table)
        self._statements.execute(connection, table, names, batch)
        if self.foreign_keys is not None and is_suspended:
            self.foreign_keys.resume(connection)

    def _mark_rejected(self, row: Row) -> str:
        """Return the likely cause if that is a migration of the source table."""
        if self.copies is None:
            return ""
        try:
            with self._connection() as connection:
                if not self.copies.prepare(connection):
                    return ""
                with connection.begin():
                    self.copies.mark_rejected(connection, row)
                    return self.copies.explain(connection, row)
        except sqlalchemy.exc.SQLAlchemyError as error:
            self.copies.on_rollback()
            self._raise_if_passing(error)
            raise ConnectError(f"cannot write the ledger tables: {reason_of(error)}") from error

    def _connection(self) -> Connection:
        """Raises ConnectError if the database rejects the connection. That is no fault of a record, so none may be skipped for it."""
        try:
            return self.database.engine.connect()
        except sqlalchemy.exc.SQLAlchemyError as error:
            self._raise_if_passing(error)
            raise ConnectError(f"cannot connect to {self.database.shown}: {reason_of(error)}") from error

    def _batches(self, rows: Sequence[Row]) -> Iterator[list[Row]]:
        """Group consecutive rows of the same shape, so that rows are written in record order."""
        for _, group in groupby(rows, key=lambda row: row.shape):
            alike = list(group)
            for begin in range(0, len(alike), self.settings.batch_size):
                yield alike[begin : begin + self.settings.batch_size]

    def _table(self, connection: Connection, batch: Sequence[Row]) -> tuple[Table, dict[str, str]]:
        """Return the table, created or altered to fit the rows if necessary, and the column name of each field."""
        first = batch[0]
        shown = f"{first.schema}.{first.table}" if first.schema else first.table
        table = self.database.table(connection, first.schema, first.table)
        if table is None:
            if not self.settings.auto_create:
                raise ConnectError(f"the table {shown} does not exist in {self.database.shown}; auto.create=true creates it")
            table = self.database.create_table(connection, first.schema, first.table, first.schemas, frozenset(first.keys))
        names = _column_names(table, first.schemas)
        if missing := {name: schema for name, schema in first.schemas.items() if name not in names}:
            if not self.settings.auto_evolve:
                raise ConnectError(
                    f"the table {shown} has no column {', '.join(missing)}; auto.evolve=true adds it, and fields.whitelist omits fields"
                )
            table = self.database.widen_table(connection, table, missing)
            names = _column_names(table, first.schemas)
        return table, names


def _database_of(settings: JdbcSinkSettings) -> Database:
    return Database(settings.connection_url, settings.connection_user, settings.connection_password, settings.tls_over)


def _position_table(database: Database, settings: JdbcSinkSettings, connector: str) -> PositionTable:
    """It is in the default schema if each topic has its own."""
    schema = settings.table_name_format.rpartition(".")[0]
    return PositionTable(database, None if "${" in schema else schema or None, settings.positions_table, connector)


def _check_key(connection: Connection, table: Table, deletes: Sequence[Row]) -> None:
    """Raises ConnectError, which `errors.tolerance` does not skip, if the deletes would empty a table that cannot take the new rows."""
    delete = next((row for row in deletes if row.new_key), None)
    if delete is not None and is_same_key(primary_key(connection, table), delete.keys):
        raise ConnectError(
            f"The source's key is ({', '.join(delete.new_key)}), which is not the PRIMARY KEY of the table {table.name}. The sink has "
            "stopped before deleting its rows. Empty the table and give it that key, or revert the migration. Then restart the task."
        )


def _is_about_value(error: Exception) -> bool:
    """Our own conversion failed, or the database reports a data exception (SQLSTATE class 22)."""
    return isinstance(error, DataError | sqlalchemy.exc.DataError) or "[22" in reason_of(error)


def _column_names(table: Table, fields: Mapping[str, object]) -> dict[str, str]:
    """Map each field to the column of the same name, or else to the only column whose name differs just in case."""
    by_case: dict[str, list[str]] = {}
    for column in table.columns:
        by_case.setdefault(column.name.lower(), []).append(column.name)
    found = {}
    for field in fields:
        alike = by_case.get(field.lower(), [])
        if field in alike:
            found[field] = field
        elif len(alike) == 1:
            found[field] = alike[0]
    return found
