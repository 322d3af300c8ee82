"""Reads the rows of tables or of a query into topics, with the configuration of `io.confluent.connect.jdbc.JdbcSourceConnector`.

Polling cannot see deleted rows. See `late_commits` for a row that is committed after one with a later timestamp or number, and
`passed_rows` for a row that appears before the offset nevertheless.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, ClassVar, Final, TypeVar, final

from odradek.base.errors import SettingError
from odradek.connect.connectors.jdbc.column_schemas import granular_schema, granular_value
from odradek.connect.connectors.jdbc.connection_checks import connection_problems
from odradek.connect.connectors.jdbc.late_commits import Horizon
from odradek.connect.connectors.jdbc.new_rows import NewRows, Position, Row, database_time
from odradek.connect.connectors.jdbc.passed_rows import ROW_COUNT, PassedRows
from odradek.connect.connectors.jdbc.rechecks import Recheck, recheck
from odradek.connect.connectors.jdbc.selections import Selection, Selections
from odradek.connect.connectors.jdbc.server_zone import zone_problem
from odradek.connect.connectors.jdbc.settings import SOURCE_IGNORED, SOURCE_UNSUPPORTED, JdbcSourceSettings
from odradek.connect.connectors.jdbc.source_database import (
    LATE_ROWS,
    database_of,
    database_problem,
    incrementing_column,
    list_tables,
    open_transactions_of,
)
from odradek.connect.connectors.jdbc.table_selection import TableName, TableSelection, check_patterns
from odradek.connect.connectors.jdbc.values import ColumnValues, zone_named
from odradek.connect.data.logical_types import TIMESTAMP_NAME, timestamp_of
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema, struct_of
from odradek.connect.databases.database import is_passing
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SourceConnector, SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Connection

log = logging.getLogger("odradek.connect")

# How often to check for rows whose incrementing or timestamp column is null.
NULL_CHECK_S: Final = 3_600.0
# The task setting with the names of its tables, as in Java's connector.
TABLES: Final = "tables"
QUERY_PARTITION: Final = {"query": "query"}
# A task must notice soon that it has to stop.
PAUSE_S_MAX: Final = 0.5
# A table checks this often whether the open transactions have ended. After BRIEF_WAIT_S, it checks once per poll and names one.
WAIT_CHECK_S: Final = 0.05
BRIEF_WAIT_S: Final = 2.0
# The share of its time that a task spends on checking the rows before its offsets.
RECHECK_SHARE: Final = 0.01
# How many recent rows a task remembers at least: of all its tables together, and of each.
TASK_RECENT_ROWS_MIN: Final = 10_000
TABLE_RECENT_ROWS_MIN: Final = 1_000
_UNLISTED: Final = "InnoDB to refresh information_schema.innodb_trx. Other sessions must leave that table unread for 0.1 seconds at times"

T = TypeVar("T")
Batch = list[tuple[Row, Position]]


@dataclass(slots=True)
class _Target:
    """A table, or the query if `table` is None, and how far it was read."""

    table: TableName | None
    topic: str
    partition: Mapping[str, str]
    selection: Selection
    new_rows: NewRows | None
    position: Position = field(default_factory=Position)
    horizon: Horizon | None = None
    # None if the source may miss rows.
    passed: PassedRows | None = None
    # The row count in the last offset.
    stored_count: int | None = None
    recheck_due_s: float = 0.0
    # Why its new rows are not read yet.
    notice: str | None = None
    due_s: float = 0.0
    null_check_due_s: float = 0.0
    # In bulk mode, the remaining batches of the current pass.
    rest: Generator[Batch] | None = None
    structs: dict[tuple[tuple[str, Schema], ...], Schema] = field(default_factory=dict)

    def offset(self, row_count: int | None) -> SourceOffset:
        return self.position.as_json() if row_count is None else self.position.as_json() | {ROW_COUNT: row_count}

    def next_offset(self) -> SourceOffset:
        """The current offset, which the caller must pass to the worker."""
        self.stored_count = None if self.passed is None else self.passed.count
        return self.offset(self.stored_count)


@final
class JdbcSource(SourceConnector[JdbcSourceSettings]):
    """Writes one record for each row."""

    aliases = ("io.confluent.connect.jdbc.JdbcSourceConnector", "io.aiven.connect.jdbc.JdbcSourceConnector")
    ignored_settings: ClassVar[Mapping[str, str]] = SOURCE_IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = SOURCE_UNSUPPORTED
    # Except in bulk mode. Rows with the same position come in one batch, so they are committed together.
    supports_exactly_once = True

    @classmethod
    async def validate(cls, settings: JdbcSourceSettings) -> Mapping[str, str]:
        """Check the connection settings, the patterns, and settings that conflict."""
        problems, mode = connection_problems(settings), settings.mode.lower()
        patterns = {
            "table.include.list": settings.table_include_list, "table.exclude.list": settings.table_exclude_list,
            "incrementing.column.mapping": settings.incrementing_column_mapping,
            "timestamp.columns.mapping": settings.timestamp_columns_mapping,
        }  # fmt: skip
        for name, entries in patterns.items():
            try:
                check_patterns(name, entries)
            except SettingError as error:
                problems[name] = str(error)
        if "timestamp" in mode and not (settings.timestamp_column_name or settings.timestamp_columns_mapping):
            problems["timestamp.column.name"] = f"mode={settings.mode} needs timestamp.column.name or timestamp.columns.mapping"
        if settings.table_include_list and settings.table_whitelist:
            problems["table.include.list"] = "table.include.list and table.whitelist are mutually exclusive"
        if settings.query and settings.query_masked:
            problems["query.masked"] = "query and query.masked are mutually exclusive"
        if settings.query_text and (settings.table_whitelist or settings.table_blacklist or any(patterns.values())):
            problems["query"] = "a query is read instead of tables: remove the table lists and column mappings"
        if settings.query_text and "incrementing" in mode and not settings.incrementing_column_name:
            problems["incrementing.column.name"] = f"a query with mode={settings.mode} needs incrementing.column.name"
        if settings.has_to_be_exact and mode == "bulk":
            problems["mode"] = (
                "mode=bulk repeats every row at each poll, which exactly.once.support=required forbids: use incrementing, timestamp or both"
            )
        if not problems and settings.forbids_missed_rows and (problem := await database_problem(settings)):
            problems["open.transactions"] = problem
        return problems

    @classmethod
    async def task_configs(cls, settings: JdbcSourceSettings, task_count_max: int) -> Sequence[Mapping[str, str]]:
        """Distribute the tables among the tasks. A query has one task."""
        if settings.query_text:
            return [{}]

        database = database_of(settings)

        def list_names() -> list[str]:
            with closing(database):
                try:
                    return [_task_name(table) for table in list_tables(database, settings)[1]]
                except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
                    raise database.as_connect_error(error) from error

        names = await database.call(list_names, settings.database_timeout_ms)
        return [{TABLES: ",".join(names[index::task_count_max])} for index in range(min(task_count_max, len(names)))]

    async def open(self) -> None:
        """Describe the tables and load their offsets."""
        settings = self.settings
        self._database = database_of(settings)
        self._database.warn_of_ignored_options(self.context.connector)
        self._values = ColumnValues(zone_named(settings.db_timezone))
        self._selections = Selections(self._database, self._values, settings.query_text, settings.numeric_mapping.lower())
        self._transactions = open_transactions_of(settings, self._database)
        self._warning: str | None = None
        try:
            self._targets = await self._database.call(self._open_targets, settings.database_timeout_ms)
            await self._database.call(self._check_transactions, settings.database_timeout_ms)
            initial = await self._database.call(self._initial_timestamp, settings.database_timeout_ms)
        except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
            raise self._database.as_connect_error(error) from error
        self._start = Position(None, initial)
        for target in self._targets:
            await self._resume(target)

    async def _resume(self, target: _Target) -> None:
        target.position, target.stored_count = self._start, 0
        for partition in (target.partition, *_confluent_partitions(target.table)):
            if (stored := await self.context.offset(partition)) is not None:
                target.position, target.stored_count = Position.read(stored), stored.get(ROW_COUNT)
                break
        if self.settings.forbids_missed_rows:
            recent_count_min = max(TASK_RECENT_ROWS_MIN // len(self._targets), TABLE_RECENT_ROWS_MIN)
            target.passed = PassedRows(target.position, target.stored_count, recent_count_min=recent_count_min)

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_database"):
            for target in getattr(self, "_targets", ()):
                if target.rest is not None:
                    await asyncio.to_thread(target.rest.close)
            await asyncio.to_thread(self._database.close)

    async def poll(self) -> Sequence[ConnectRecord]:
        """The new rows of the table that is due next."""
        if not self._targets:
            await asyncio.sleep(PAUSE_S_MAX)
            return []
        target = min(self._targets, key=lambda one: one.due_s)
        wait_s = target.due_s - time.monotonic()
        if wait_s > 0:
            await asyncio.sleep(min(wait_s, PAUSE_S_MAX))
            return []
        if late_records := await self._late_records(target):
            return late_records
        found, has_more = await self._call(self._read_all if target.new_rows is None else self._read_new, target)
        self.notice = next((other.notice for other in self._targets if other.notice), self._warning)
        if not has_more:
            is_brief_wait = target.horizon is not None and target.notice is None
            target.due_s = time.monotonic() + (WAIT_CHECK_S if is_brief_wait else self.settings.poll_interval_ms / 1_000)
        return self._new_records(target, found)

    def idle_offsets(self) -> Sequence[tuple[SourcePartition, SourceOffset]]:
        """The offsets whose row counts a check has changed."""
        changed = [target for target in self._targets if target.passed is not None and target.passed.count != target.stored_count]
        return [(target.partition, target.next_offset()) for target in changed]

    async def _call(self, read: Callable[[_Target], T], target: _Target) -> T:
        try:
            return await self._database.call(partial(read, target), self.settings.database_timeout_ms)
        except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
            raise self._database.as_connect_error(error) from error

    def _new_records(self, target: _Target, batch: Batch) -> list[ConnectRecord]:
        """The offset advances with the last row of each position."""
        records = []
        rows: list[Row] = []
        offset = target.offset(target.stored_count)
        for row, position in batch:
            rows.append(row)
            if position != target.position:
                if target.passed is not None:
                    target.passed.add(rows, position)
                target.position, rows = position, []
                offset = target.next_offset()
            records.append(self._record(target, row, offset))
        return records

    async def _late_records(self, target: _Target) -> list[ConnectRecord]:
        """The rows that have appeared before the offset, if a check is due. Raises PositionLost."""
        started_s = time.monotonic()
        if target.passed is None or started_s < target.recheck_due_s:
            return []
        try:
            found = await self._call(self._recheck, target)
        finally:
            duration_s = time.monotonic() - started_s
            target.recheck_due_s = started_s + duration_s * len(self._targets) / RECHECK_SHARE
        if found is None:
            return []
        # The row count advances with the last record, so that a restart before it finds the others missing.
        earlier_offset = target.offset(target.stored_count)
        target.passed.older_count = found.older_count
        rows = target.passed.replace(found.changed)
        if not rows:
            return []
        return [*(self._record(target, row, earlier_offset) for row in rows[:-1]), self._record(target, rows[-1], target.next_offset())]

    def _recheck(self, target: _Target) -> Recheck | None:
        """None if the columns have changed."""
        assert target.new_rows is not None, "only bulk mode has none"
        assert target.passed is not None, "the caller has checked that"
        with self._database.engine.connect() as connection:
            try:
                found = recheck(connection, target.new_rows, target.passed, self._start, target.position, target.selection.label)
            except (sqlalchemy.exc.SQLAlchemyError, ConnectError) as error:
                self._refresh_after(error, connection, target)
                return None
            return None if any(found.changed.values()) and self._refresh(connection, target) else found

    def _check_transactions(self) -> None:
        """Raises ConnectError if the source cannot wait for late commits or lacks a time zone, unless its settings allow that."""
        if self._transactions is None:
            return
        with self._database.engine.connect() as connection:
            problem = self._transactions.problem(connection)
            if problem is not None:
                self._transactions = None
            else:
                columns = {
                    target.table: target.new_rows.incrementing_column for target in self._targets if target.table and target.new_rows
                }
                problem = self._transactions.tables_problem(connection, columns)
            problem = self._zone_problem(connection) if problem is None else f"{LATE_ROWS} {problem}"
        if problem is not None and self.settings.open_transactions.lower() == "wait":
            raise ConnectError(problem)
        self.notice = self._warning = problem

    def _zone_problem(self, connection: Connection) -> str | None:
        columns = (target.new_rows.zoneless_column for target in self._targets if target.new_rows is not None)
        column = next(filter(None, columns), None)
        if column is None or "db.timezone" in self.context.config:
            return None
        return zone_problem(connection, column, is_mysql=self._database.is_mysql)

    def _initial_timestamp(self) -> datetime | None:
        initial = self.settings.timestamp_initial
        if initial is None or "timestamp" not in self.settings.mode.lower():
            return None
        if initial >= 0:
            return timestamp_of(initial)
        with self._database.engine.connect() as connection:
            # The position is exclusive, and rows with whole seconds can still get the current one.
            return database_time(connection, self._values.zone).replace(microsecond=0) - timedelta(milliseconds=1)

    def _open_targets(self) -> list[_Target]:
        settings, engine = self.settings, self._database.engine
        if settings.query_text:
            self._tables = TableSelection(settings, None, None)
            with engine.connect() as connection:
                return [_Target(None, settings.topic_prefix, QUERY_PARTITION, *self._describe(connection, None))]
        self._tables, tables = list_tables(self._database, settings)
        if given := self.context.config.get(TABLES):
            tables = [table for table in tables if _task_name(table) in given.split(",")]
        targets = []
        with engine.connect() as connection:
            for table in tables:
                parts = (engine.url.database, table.schema or engine.dialect.default_schema_name, table.name)
                partition = {"protocol": "1", "table": ".".join(part for part in parts if part)}
                targets.append(_Target(table, f"{settings.topic_prefix}{table.name}", partition, *self._describe(connection, table)))
        return targets

    def _describe(self, connection: Connection, table: TableName | None) -> tuple[Selection, NewRows | None]:
        selection, mode = self._selections.describe(connection, table), self.settings.mode.lower()
        if mode == "bulk":
            return selection, None
        number = None
        if "incrementing" in mode:
            number = incrementing_column(connection, self._tables, table, selection)
        positioned = selection
        timestamps = [selection.column(name) for name in self._tables.timestamp_columns(table)] if "timestamp" in mode else []
        if timestamps and self._database.is_mysql:
            # Like null, a zero date has no position.
            has_date = sqlalchemy.func.year(sqlalchemy.func.coalesce(*timestamps)).is_distinct_from(0)
            positioned = replace(selection, everything=selection.everything.where(has_date))
        return selection, NewRows(
            positioned,
            number,
            timestamps,
            self._values,
            count_max=self.settings.batch_max_rows,
            delay=timedelta(milliseconds=self.settings.timestamp_delay_interval_ms),
            is_sqlite=self._database.kind == "sqlite",
        )

    def _refresh(self, connection: Connection, target: _Target) -> bool:
        """Describe the target again if its columns have changed; returns whether they have."""
        if not self._selections.has_changed(connection, target.table, target.selection):
            return False
        target.selection, target.new_rows = self._describe(connection, target.table)
        return True

    def _refresh_after(self, error: Exception, connection: Connection, target: _Target) -> None:
        """Raises the error of a query, unless a change of the columns explains it."""
        connection.rollback()
        if is_passing(error) or not self._refresh(connection, target):
            raise error

    def _read_new(self, target: _Target) -> tuple[Batch, bool]:
        assert target.new_rows is not None, "only bulk mode has none"
        with self._database.engine.connect() as connection:
            try:
                batch, has_more = self._settled_rows(connection, target, target.new_rows)
                if self.settings.validate_non_null and time.monotonic() >= target.null_check_due_s:
                    target.null_check_due_s = time.monotonic() + NULL_CHECK_S
                    if target.new_rows.has_unreachable_rows(connection):
                        log.warning(
                            "rows with a null incrementing or timestamp column are not read",
                            extra={"topic": target.topic, "help": "fill the column, or list a second one in timestamp.column.name"},
                        )
            except (sqlalchemy.exc.SQLAlchemyError, ConnectError) as error:
                self._refresh_after(error, connection, target)
                return [], True
            # Checking after the read leaves no window in which a row could be published without a new column.
            if batch and self._refresh(connection, target):
                return [], True
        if not has_more and target.horizon is not None and target.horizon.is_settled:
            target.horizon = None
        return batch, has_more

    def _settled_rows(self, connection: Connection, target: _Target, new_rows: NewRows) -> tuple[Batch, bool]:
        """The next rows before which no open transaction can commit another."""
        if self._transactions is None:
            return new_rows.after(connection, target.position)
        target.notice = None
        if target.horizon is None:
            if (newest := new_rows.newest(connection, target.position)) is None:
                return [], False
            target.horizon = Horizon(newest, time.monotonic())
        horizon = target.horizon
        if not horizon.is_settled and (listing := self._transactions.latest(connection)) is not None:
            horizon.on_listing(listing)
        if horizon.is_settled:
            return new_rows.after(connection, target.position, horizon.position)
        if time.monotonic() - horizon.seen_s < BRIEF_WAIT_S:
            return [], False
        target.notice = f"New rows of {target.selection.label} may wait for {horizon.obstacle or _UNLISTED}"
        return new_rows.consecutive(connection, target.position)

    def _read_all(self, target: _Target) -> tuple[Batch, bool]:
        if target.rest is None:
            target.rest = self._bulk_batches(target)
        batch = next(target.rest, None)
        if batch is None:
            target.rest = None
        return batch or [], batch is not None

    def _bulk_batches(self, target: _Target) -> Generator[Batch]:
        with self._database.engine.connect() as connection:
            self._refresh(connection, target)
            result = connection.execution_options(stream_results=True).execute(target.selection.everything)
            for rows in result.partitions(self.settings.batch_max_rows):
                yield [(target.selection.decode(row), Position()) for row in rows]

    def _record(self, target: _Target, row: Row, offset: SourceOffset) -> ConnectRecord:
        schemas, value = target.selection.schemas(row), dict(row)
        if (granularity := self.settings.timestamp_granularity.lower()) != "connect_logical":
            for name in [name for name, schema in schemas.items() if schema.name == TIMESTAMP_NAME]:
                schemas[name] = granular_schema(schemas[name], granularity)
                try:
                    value[name] = None if row[name] is None else granular_value(row[name], granularity, self._values.zone)
                except ValueError as error:
                    raise ConnectError(f"cannot convert the column {name} of {target.selection.label}: {error}") from error
        shape = tuple(schemas.items())
        if shape not in target.structs:
            target.structs[shape] = struct_of(schemas, name=None if target.table is None else target.table.name.rpartition(".")[2])
        return ConnectRecord(
            target.topic, value, value_schema=target.structs[shape], source_partition=target.partition, source_offset=offset
        )


def _confluent_partitions(table: TableName | None) -> list[Mapping[str, str]]:
    """The other source partitions under which Confluent's connector stores a table's offset, depending on its driver and version."""
    if table is None:
        return []
    return [{"protocol": "1", "table": str(table)}, {"protocol": "1", "table": table.name}, {"table": table.name}]


def _task_name(table: TableName) -> str:
    """Identifies a table in a task's list. The schema is not needed, because the selected tables have distinct names."""
    return table.name.replace(",", "%2C")
