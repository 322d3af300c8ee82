"""What the relational targets share: one connection with a deadline for each call, the errors, and reading rows back as text.

The methods whose names start with an underscore block, and run in a thread.
"""

from __future__ import annotations

import asyncio
import threading
from abc import abstractmethod
from collections.abc import AsyncGenerator, Callable, Generator, Mapping, Sequence
from contextlib import aclosing, suppress
from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from msgspec.structs import replace

from odradek.changes.event_values import decode_float32
from odradek.changes.row_text import parse_date, parse_interval, parse_time, parse_timestamp
from odradek.changes.rows import Column, Key, Row, RowBatch, RowType, Table, TableChange, TableName
from odradek.connect.connectors.jdbc.identity import database_identity
from odradek.connect.connectors.jdbc.settings import JdbcSinkSettings
from odradek.connect.copying.decoding import tuple_getter
from odradek.connect.copying.values import UNFIT
from odradek.connect.databases.database import Database, is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle
from odradek.connect.plugin.row_target import LateRejection, RebuildLoss, Rejection, RowTarget, StoredCopy
from odradek.values.conversion import Convert

if TYPE_CHECKING:
    from sqlalchemy import Connection

Result = TypeVar("Result")

# A statement that waits for a lock makes the table's readers wait too, so it fails soon and is retried.
LOCK_TIMEOUT_S: Final = 10
SCANNED_ROWS: Final = 2_000
SCANNED_CHARACTERS: Final = 8 << 20
RECREATE_REMEDY: Final = "Correct that in the target, or drop the table there, and the sink copies it again"
# A commit may take this much longer than database.timeout.ms for each of its rows.
_COMMIT_MS_PER_ROW: Final = 5
_CLOSE_WAIT_S: Final = 2.0
# PostgreSQL's insufficient privilege, and MySQL's denied database, table, column and operation.
_DENIALS: Final = ("[42501]", "[1044]", "[1142]", "[1143]", "[1227]")
_PARSERS: Final[Mapping[str, Convert]] = {
    "boolean": lambda text: {"t": True, "1": True, "f": False, "0": False}[text],
    "int": int, "float": float, "decimal": Decimal, "date": parse_date, "time": parse_time, "timestamp": parse_timestamp,
    "timestamptz": parse_timestamp, "interval": parse_interval,
}  # fmt: skip


def text_parser(row_type: RowType) -> Convert | None:
    """From the text that a database prints to a value that is neither bytes nor a list."""
    if row_type.kind == "float" and row_type.bits == 32:
        return lambda text: decode_float32(float(text))
    return _PARSERS.get(row_type.kind)


def kept_columns(change: TableChange) -> list[tuple[Column, Column]]:
    """The former and the new definition of each column that is not dropped."""
    new_columns = {column.name: column for column in change.new.columns}
    return [(old, new_columns[change.renamed.get(old.name, old.name)]) for old in change.old.columns if old not in change.dropped]


def key_condition(table: Table, keys: Sequence[Key], quoted: Callable[[str], str], literal: Callable[[RowType, Any], str]) -> str:
    """Selects the rows with these keys. `literal` raises ValueError for a value that no row can have."""
    alternatives = []
    for key in keys:
        with suppress(ValueError):
            tests = [
                f"{quoted(column.name)} IS NULL" if value is None else f"{quoted(column.name)} = {literal(column.type, value)}"
                for column, value in zip(table.key_columns, key, strict=True)
            ]
            alternatives.append(f"({' AND '.join(tests)})")
    return " OR ".join(alternatives) or "FALSE"


def has_nullable_key(table: Table) -> bool:
    """A primary key cannot have the NULLs that such a key may get."""
    return any(column.is_nullable for column in table.key_columns)


class Rebuild(NamedTuple):
    """The columns that lose their values to another SQL type, and whether the table loses its rows to another key."""

    retyped: list[tuple[Column, Column]]
    has_new_key: bool


def plan_rebuild(change: TableChange, column_type: Callable[[Column, Table], str]) -> Rebuild:
    old, new = change.old, change.new
    retyped = [(before, after) for before, after in kept_columns(change) if column_type(before, old) != column_type(after, new)]
    replaced = {after.name for _, after in retyped} | {column.name for column in change.added}
    kept_key = tuple(change.renamed.get(column, column) for column in old.key)
    has_same_key = kept_key == new.key and replaced.isdisjoint(new.key) and has_nullable_key(old) == has_nullable_key(new)
    return Rebuild(retyped, has_new_key=not has_same_key)


class SqlTarget(RowTarget):
    is_transactional = True
    fills_added_columns = True
    finds_rows = True
    commit_interval_s = 0.0

    def __init__(self, settings: JdbcSinkSettings) -> None:
        self._settings = settings
        self._database: Database | None = None
        self._connection: Connection | None = None
        # A cancelled call continues in its thread.
        self._calling = threading.Lock()
        self._uncommitted_rows = 0

    @abstractmethod
    def _quoted(self, name: TableName) -> str: ...

    @abstractmethod
    def _start_session(self) -> None: ...

    @abstractmethod
    def _start_transaction(self) -> None: ...

    @abstractmethod
    def _check(self, table: Table) -> None:
        """Raises the error that the sink would meet, and leaves nothing behind."""

    @abstractmethod
    def _inspect(self, name: TableName) -> StoredCopy | None: ...

    @abstractmethod
    def _other_columns(self, table: Table) -> list[str]: ...

    @abstractmethod
    def _missing_parts(self, table: Table) -> list[str]:
        """Raises ConnectError if one of the existing table's columns would change values."""

    @abstractmethod
    def _create(self, table: Table, state: str) -> None: ...

    @abstractmethod
    def _take_over(self, table: Table, state: str) -> None: ...

    @abstractmethod
    def _alter(self, change: TableChange, state: str) -> None: ...

    @abstractmethod
    def _plan_rebuild(self, change: TableChange) -> Rebuild: ...

    @abstractmethod
    def _rebuild(self, change: TableChange, state: str) -> None: ...

    @abstractmethod
    def _write(self, batch: RowBatch) -> list[tuple[Row, str]]:
        """Return the rejected rows with their problems."""

    @abstractmethod
    def _flush(self) -> dict[TableName, list[LateRejection]]:
        """Write the rows that are left of the transaction."""

    @abstractmethod
    def _finish(self, states: Mapping[TableName, str]) -> None:
        """Store the states."""

    @abstractmethod
    def _scan(self, connection: Connection, table: Table) -> Generator[Sequence[Any]]:
        """Yield each row as the database prints it."""

    @abstractmethod
    def _find(self, table: Table, keys: Sequence[Key]) -> Sequence[Sequence[Any]]:
        """The rows with these keys, as `_scan` yields them."""

    @abstractmethod
    def _parser(self, row_type: RowType) -> Convert | None: ...

    @property
    def connection(self) -> Connection:
        assert self._connection is not None, "the target is open"
        return self._connection

    @property
    def driver_error(self) -> type[Exception]:
        error_class: type[Exception] = self.connection.dialect.loaded_dbapi.Error
        return error_class

    def _driver_connection(self) -> Any:
        """It is in a transaction."""
        if not self.connection.in_transaction():
            self.connection.begin()
            self._start_transaction()
        return self.connection.connection

    def _cursor(self) -> Any:
        return self._driver_connection().cursor()

    def _run(self, statement: str, parameters: Sequence[Any] | None = None) -> list[Any]:
        """Without parameters, a percent sign is not a placeholder."""
        with self._cursor() as cursor:
            cursor.execute(statement, parameters)
            # PostgreSQL can return rows without columns.
            return [] if cursor.description is None else list(cursor.fetchall())

    def _count(self, statement: str, parameters: Sequence[Any]) -> int:
        with self._cursor() as cursor:
            cursor.execute(statement, parameters)
            return int(cursor.rowcount)

    async def call(self, blocking: Callable[[], Result], subject: str = "", extra_ms: int = 0) -> Result:
        """`subject` starts the message of a lasting error."""
        database = self._database
        assert database is not None, "the target is open"

        def guarded() -> Result:
            with self._calling:
                try:
                    return blocking()
                except (sqlalchemy.exc.SQLAlchemyError, database.engine.dialect.loaded_dbapi.Error, OSError) as error:
                    raise self._translated(database, error, subject) from error

        return await database.call(guarded, self._settings.database_timeout_ms + extra_ms)

    def _is_lasting(self, error: Exception) -> bool:
        """For an error of the driver."""
        return not is_passing(sqlalchemy.exc.DBAPIError.instance(None, None, error, self.driver_error))

    def _translated(self, database: Database, error: Exception, subject: str) -> Exception:
        driver_error = database.engine.dialect.loaded_dbapi.Error
        if isinstance(error, driver_error):
            error = sqlalchemy.exc.DBAPIError.instance(None, None, error, driver_error)
        if is_passing(error):
            return database.as_connect_error(error)
        if not subject:
            return ConnectError(f"the database {database.shown} rejects the sink: {reason_of(error)}")
        return ConnectError(f"{subject}: {self._reason(getattr(error, 'orig', None) or error)}. {RECREATE_REMEDY}")

    @abstractmethod
    def _reason(self, error: BaseException) -> str:
        """The database's message, without the values of a row."""

    async def open(self) -> None:
        settings = self._settings
        self._database = database = Database(
            settings.connection_url, settings.connection_user, settings.connection_password, settings.tls_over
        )
        # CREATE SINK has added this prefix to the user's URL.
        database.shown = database.shown.removeprefix("jdbc:")
        database.limit_mysql_waits(settings.database_timeout_ms)

        def connect() -> None:
            self._connection = database.engine.connect()
            self._start_session()
            self._connection.rollback()

        await self.call(connect)

    async def close(self) -> None:
        database = self._database
        if database is None:
            return
        if self._calling.locked():
            database.connections.deadlines.abort()

        def disconnect() -> None:
            with self._calling:
                if self._connection is not None:
                    # The server rolls the transaction back, which needs no response.
                    self._connection.invalidate()
                database.close()

        closing = threading.Thread(target=disconnect, name="closing a sink's database", daemon=True)
        closing.start()
        await asyncio.to_thread(closing.join, _CLOSE_WAIT_S)

    async def identity(self) -> str:
        return await self.call(partial(self._read_briefly, lambda: database_identity(self.connection)))

    def _read_briefly(self, read: Callable[[], Result]) -> Result:
        """End the transaction that `read` starts. A blocked sink would otherwise keep its locks, and nobody could drop the table."""
        was_in_transaction = self.connection.in_transaction()
        result = read()
        if not was_in_transaction:
            self.connection.rollback()
        return result

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        by_problem: dict[str, list[str]] = {}
        for table in tables:
            try:
                await self.call(partial(self._check_and_roll_back, table))
            except ConnectError as error:
                by_problem.setdefault(str(error), []).append(self.location(table.name))
        return [
            Obstacle(
                f"{names[0]}{f' and {len(names) - 1} more tables' if names[1:] else ''} cannot be written: {problem}", _remedy_for(problem)
            )
            for problem, names in by_problem.items()
        ]

    def _check_and_roll_back(self, table: Table) -> None:
        try:
            self._check(table)
        except self.driver_error as error:
            raise ConnectError(self._reason(error)) from error
        finally:
            self.connection.rollback()

    async def inspect(self, name: TableName) -> StoredCopy | None:
        read = partial(self._inspect, name)
        return await self.call(partial(self._read_briefly, read), f"{self.location(name)} cannot be read")

    async def other_columns(self, table: Table) -> list[str]:
        return await self.call(partial(self._other_columns, table), f"{self.location(table.name)} cannot be read")

    def _alteration(self, table: Table) -> str:
        """Why an existing copy no longer fits its relation, with the remedy. Empty if it fits."""
        subject = f"{self.location(table.name)} was altered in the target"
        try:
            parts = self._missing_parts(table)
        except ConnectError as error:
            return f"{subject}, and {error}"
        if not parts:
            return ""
        statement = f"ALTER TABLE {self._quoted(table.name)} {', '.join(parts)}"
        return f"{subject}, and it lacks a column or the key. Run {statement} there, or drop the table, and the sink copies it again"

    async def column_problem(self, table: Table) -> str:
        read = partial(self._alteration, table)
        return await self.call(partial(self._read_briefly, read), f"{self.location(table.name)} cannot be read")

    async def create(self, table: Table, state: str) -> None:
        await self.call(partial(self._create, table, state), f"{self.location(table.name)} cannot be created")

    async def take_over(self, table: Table, state: str) -> None:
        await self.call(partial(self._take_over, table, state), f"{self.location(table.name)} cannot be taken over")

    async def alter(self, change: TableChange, state: str) -> None:
        await self.call(partial(self._alter, change, state), f"{self.location(change.old.name)} cannot follow a migration")

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        plan = self._plan_rebuild(change)
        if not plan.has_new_key:
            return RebuildLoss(change.old) if plan.retyped else None
        # The user can have made the migration already.
        new_names = {column.name.lower() for column in change.new.columns}
        return RebuildLoss(change.old, [name for name in await self.other_columns(change.old) if name.lower() not in new_names])

    async def rebuild(self, change: TableChange, state: str) -> None:
        await self.call(partial(self._rebuild, change, state), f"{self.location(change.old.name)} cannot follow a migration")

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        self._uncommitted_rows += len(batch.upserts) + len(batch.deletes)
        rejected = await self.call(partial(self._write, batch), f"{self.location(batch.table.name)} cannot be written")
        key_of = tuple_getter(batch.table.key_positions)
        return [Rejection(key_of(row), problem) for row, problem in rejected]

    async def flush(self) -> Mapping[TableName, Sequence[LateRejection]]:
        if not self._uncommitted_rows:
            return {}
        return await self.call(self._flush, "the target rejects a transaction", self._uncommitted_rows * _COMMIT_MS_PER_ROW)

    async def commit(self, states: Mapping[TableName, str]) -> None:
        def commit() -> None:
            for name, rejections in self._flush().items():
                if rejections:
                    raise ConnectError(f"{self.location(name)} rejects a row, because {rejections[0].problem}")
            self._finish(states)
            self.connection.commit()

        row_count, self._uncommitted_rows = self._uncommitted_rows, 0
        await self.call(commit, "the target rejects a transaction", row_count * _COMMIT_MS_PER_ROW)

    def _fenced(self, name: TableName) -> RetriableError:
        return RetriableError(f"another task has written {self.location(name)}")

    async def find(self, table: Table, keys: Sequence[Key]) -> Sequence[tuple[Key, Any]]:
        read = partial(self._find, table, keys)
        found = await self.call(partial(self._read_briefly, read), f"{self.location(table.name)} cannot be read")
        parsers, key_of = self._parsers(table), tuple_getter(table.key_positions)
        rows = [_parsed(texts, parsers) for texts in found]
        return [(key_of(row), row) for row in rows]

    def _parsers(self, table: Table) -> list[tuple[int, Convert]]:
        return [(position, parse) for position, column in enumerate(table.columns) if (parse := self._parser(column.type))]

    async def scan_keys(self, table: Table) -> AsyncGenerator[Sequence[Key]]:
        """It needs only the key columns to exist."""
        async with aclosing(super().scan_keys(replace(table, columns=table.key_columns))) as batches:
            async for keys in batches:
                yield keys

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        """It has its own connection, so that the sink can commit meanwhile."""
        assert self._database is not None, "the target is open"
        subject = f"{self.location(table.name)} cannot be read"
        connection = await self.call(self._database.engine.connect)
        rows = self._scan(connection, table)
        parsers = self._parsers(table)
        key_of = tuple_getter(table.key_positions)

        def next_rows() -> list[tuple[Key, Any]]:
            batch, size = [], 0
            for texts in rows:
                size += sum(map(len, filter(None, texts)))
                row = _parsed(texts, parsers)
                batch.append((key_of(row), row))
                if len(batch) == SCANNED_ROWS or size > SCANNED_CHARACTERS:
                    break
            return batch

        def disconnect() -> None:
            with self._calling, suppress(Exception):  # the driver reports the unread rows in its own ways
                connection.invalidate()
                rows.close()

        try:
            while batch := await self.call(next_rows, subject):
                yield batch
        finally:
            closing = threading.Thread(target=disconnect, name="closing a sink's scan", daemon=True)
            closing.start()
            await asyncio.to_thread(closing.join, _CLOSE_WAIT_S)


def _remedy_for(problem: str) -> str:
    """For a check. A problem that the database has reported ends with its error code."""
    if problem.endswith(_DENIALS):
        return "Let the target's user create, alter, read and write the sink's tables"
    return "Correct that in the target, or omit the table and copy a view that renames, casts or omits its columns"


def _parsed(texts: Sequence[Any], parsers: Sequence[tuple[int, Convert]]) -> Row:
    """A value that another writer has stored, and that its column's type cannot have, stays text."""
    values = list(texts)
    for position, parse in parsers:
        if values[position] is not None:
            try:
                values[position] = parse(values[position])
            except UNFIT:
                continue
    return tuple(values)
