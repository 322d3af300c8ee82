"""A database for the connectors: reflects, creates and alters tables, and classifies errors. Every call blocks."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import cache
from typing import TYPE_CHECKING, Any, Final, TypeVar, final

from odradek.base.install_hint import install_command
from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.connect.data.debezium_types import VARIABLE_SCALE_DECIMAL
from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, TIME_NAME, TIMESTAMP_NAME, scale_of
from odradek.connect.data.schema import Schema
from odradek.connect.databases.address import parse_address, shown_address
from odradek.connect.databases.connecting import Connections
from odradek.connect.databases.library import check_library, mysql, postgresql, sqlalchemy
from odradek.connect.databases.postgres.column_types import table_columns
from odradek.connect.databases.postgres.libpq import is_rejection
from odradek.connect.databases.postgres.text_format import quoted
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.tls import Tls

if TYPE_CHECKING:
    from sqlalchemy import Connection, Engine, Table
    from sqlalchemy.types import TypeEngine

log = logging.getLogger("odradek.connect")

Result = TypeVar("Result")

# The largest precision and scale in MySQL.
DECIMAL_DIGITS: Final = 65
DECIMAL_SCALE_MAX: Final = 30
# MySQL cannot index text of unlimited length.
KEY_LENGTH: Final = 256
# By SQLSTATE: connection, transaction rolled back, resources, operator intervention, I/O, lock timeout, read-only as in a failover.
_PASSING_STATES: Final = ("08", "40", "53", "57", "58", "55P03", "25006")
# MySQL error codes: too many connections, lock wait timeout, deadlock, shutdown, cannot connect, server gone, connection lost,
# disk or table full, and read-only.
_PASSING_CODES: Final = frozenset({1040, 1205, 1213, 1053, 2002, 2003, 2006, 2013, 1021, 1114, 1290, 1792, 1836})
_PASSING_IN_SQLITE: Final = ("database is locked", "database or disk is full", "disk I/O error", "attempt to write a readonly database")


@final
class Database:
    """One engine, with a cache of reflected tables."""

    def __init__(self, url: str, user: str | None, password: str | None, tls_over: Callable[[Tls], Tls] | None = None) -> None:
        """`tls_over` applies the connector's TLS settings to those of the URL.

        Raises:
            Misuse: the URL is invalid, or a library is missing.
            SettingError: the TLS settings cannot be applied.
        """
        check_library()
        address = parse_address(url, user, password)
        self.shown = shown_address(url)
        self._ignored_options = address.ignored_options
        try:
            self.connections = Connections(address if tls_over is None else address._replace(tls=tls_over(address.tls)))
        except ModuleNotFoundError as error:
            raise ConnectError(f"the driver {address.driver} is missing: {error}; {install_command('connect')}") from error
        self.engine: Engine = self.connections.engine
        self.kind = self.engine.dialect.name
        self.is_mysql = self.kind in ("mysql", "mariadb")
        self.reads_zero_dates_as_null = self.is_mysql and address.reads_zero_dates_as_null
        self.creates_debezium_types = False
        self._tables: dict[tuple[str | None, str], Table] = {}

    def close(self) -> None:
        """Close all connections."""
        self.engine.dispose()

    async def call(self, blocking_call: Callable[[], Result], timeout_ms: int) -> Result:
        """Run a call in a thread. It is the only method that does not block. Raises RetriableError after the timeout."""
        try:
            return await self.connections.deadlines.run(blocking_call, timeout_ms / 1_000)
        except TimeoutError as error:
            raise self.as_connect_error(error) from error

    def limit_mysql_waits(self, timeout_ms: int) -> None:
        """`call` cannot reach PyMySQL's socket, so that driver limits each read and write, including the server's greeting."""
        if self.is_mysql and self.engine.driver == "pymysql":
            self.connections.driver_options = dict.fromkeys(("read_timeout", "write_timeout"), timeout_ms / 1_000)

    def warn_of_ignored_options(self, connector: str) -> None:
        """Log the URL options that have no effect."""
        if self._ignored_options:
            reason = f"the connection.url options {', '.join(self._ignored_options)} only apply to a Java driver"
            log.warning("a connector setting is ignored", extra={"connector": connector, "reason": reason})

    def columns(self, connection: Connection, schema: str | None, name: str) -> list[Any]:
        """The current columns of a table, as SQLAlchemy's inspector reports them."""
        found: list[Any] = sqlalchemy.inspect(connection).get_columns(name, schema)
        for column in found:
            self._adjust_column(None, None, column)
        return found

    def _adjust_column(self, _inspector: object, _table: object, column: dict[str, Any]) -> None:
        if self.is_mysql:
            # SQLAlchemy keeps the doubled backtick with which MySQL escapes one in a name.
            column["name"] = column["name"].replace("``", "`")
        if isinstance(column["type"], sqlalchemy.JSON):
            column["type"] = sqlalchemy.JSON(none_as_null=True)

    def _adjust_written_column(self, inspector: object, table: object, column: dict[str, Any]) -> None:
        self._adjust_column(inspector, table, column)
        if self.kind == "sqlite" and isinstance(column["type"], sqlalchemy.Numeric) and not isinstance(column["type"], sqlalchemy.Float):
            column["type"] = _sqlite_numeric()

    def table(self, connection: Connection, schema: str | None, name: str) -> Table | None:
        """The cached definition of a table; None if it does not exist."""
        found = self._tables.get((schema, name))
        if found is None:
            try:
                found = self._reflected(connection, schema, name)
            except sqlalchemy.exc.NoSuchTableError:
                return None
            self._tables[schema, name] = found
        return found

    def _reflected(self, connection: Connection, schema: str | None, name: str) -> Table:
        if self.kind != "postgresql":
            listeners = [("column_reflect", self._adjust_written_column)]
            return sqlalchemy.Table(name, sqlalchemy.MetaData(), schema=schema, autoload_with=connection, listeners=listeners)
        # PostgresWriter resolves the types, of which SQLAlchemy knows only some.
        qualified = ".".join(quoted(part) for part in (schema, name) if part)
        if connection.exec_driver_sql("SELECT to_regclass(%s) IS NULL", (qualified,)).scalar():
            raise sqlalchemy.exc.NoSuchTableError(name)
        columns: list[Any] = [sqlalchemy.Column(one.name) for one in table_columns(connection, qualified)]
        return sqlalchemy.Table(name, sqlalchemy.MetaData(), *columns, schema=schema)

    def create_table(
        self, connection: Connection, schema: str | None, name: str, columns: Mapping[str, Schema], keys: frozenset[str]
    ) -> Table:
        """Create a table, unless another task has just created it."""
        made = [
            sqlalchemy.Column(
                column, self.type_of(one, is_key=column in keys), primary_key=column in keys, autoincrement=False,
                nullable=column not in keys and one.is_optional,
            )
            for column, one in columns.items()
        ]  # fmt: skip
        sqlalchemy.Table(name, sqlalchemy.MetaData(), *made, schema=schema).create(connection, checkfirst=True)
        self._tables.pop((schema, name), None)
        found = self.table(connection, schema, name)
        assert found is not None, "it was made just now"
        return found

    def widen_table(self, connection: Connection, table: Table, columns: Mapping[str, Schema]) -> Table:
        """Add columns. They are nullable, because the existing rows have no values for them."""
        quote = self.engine.dialect.identifier_preparer
        for name, schema in columns.items():
            kind = self.type_of(schema, is_key=False).compile(self.engine.dialect)
            # SQLAlchemy has already escaped percent signs if the driver requires it.
            connection.exec_driver_sql(f"ALTER TABLE {quote.format_table(table)} ADD {quote.quote_identifier(name)} {kind}")
        self._tables.pop((table.schema, table.name), None)
        found = self.table(connection, table.schema, table.name)
        assert found is not None, "it is there, and has more columns now"
        return found

    def forget_tables(self) -> None:
        """Clear the cache, because a table may have been altered."""
        self._tables.clear()

    def type_of(self, schema: Schema, *, is_key: bool) -> TypeEngine[Any]:
        """The column type that Confluent's connector uses for a field, except that Debezium's dates and times are not integers."""
        is_typed = self.creates_debezium_types or schema.name in DEBEZIUM_TIMES
        if is_typed and (found := self._debezium_type(schema.name or "")) is not None:
            return found
        match schema.name:
            case _ if schema.name in (DECIMAL_NAME, VARIABLE_SCALE_DECIMAL.name):
                scale = min(scale_of(schema), DECIMAL_SCALE_MAX) if schema.name == DECIMAL_NAME else DECIMAL_SCALE_MAX
                return sqlalchemy.Numeric(DECIMAL_DIGITS, scale) if self.is_mysql else sqlalchemy.Numeric()
            case _ if schema.name == DATE_NAME:
                return sqlalchemy.Date()
            case _ if schema.name == TIME_NAME:
                return mysql.TIME(fsp=3) if self.is_mysql else sqlalchemy.Time()
            case _ if schema.name == TIMESTAMP_NAME:
                return mysql.DATETIME(fsp=6) if self.is_mysql else sqlalchemy.DateTime()
        match schema.type:
            case "boolean":
                return sqlalchemy.Boolean()
            case "int8" | "int16":
                return sqlalchemy.SmallInteger()
            case "int32":
                return sqlalchemy.Integer()
            case "int64":
                return sqlalchemy.BigInteger()
            case "float32":
                return sqlalchemy.REAL()
            case "float64":
                return sqlalchemy.Double()
            case "string":
                return sqlalchemy.String(KEY_LENGTH) if self.is_mysql and is_key else sqlalchemy.Text()
            case "bytes" if self.is_mysql and is_key:
                return mysql.VARBINARY(KEY_LENGTH)
            case "bytes":
                return mysql.LONGBLOB() if self.is_mysql else sqlalchemy.LargeBinary()
        return postgresql.JSONB() if self.kind == "postgresql" else sqlalchemy.JSON()

    def _debezium_type(self, name: str) -> TypeEngine[Any] | None:
        is_postgresql = self.kind == "postgresql"
        match name.removeprefix("io.debezium.") if name.startswith("io.debezium.") else "":
            case "time.Date":
                return sqlalchemy.Date()
            case "time.Time" | "time.MicroTime" | "time.NanoTime":
                return mysql.TIME(fsp=6) if self.is_mysql else sqlalchemy.Time()
            case "time.Timestamp" | "time.MicroTimestamp" | "time.NanoTimestamp":
                return mysql.DATETIME(fsp=6) if self.is_mysql else sqlalchemy.DateTime()
            case "time.ZonedTimestamp":
                return mysql.DATETIME(fsp=6) if self.is_mysql else sqlalchemy.DateTime(timezone=True)
            case "time.ZonedTime" if is_postgresql:
                return postgresql.TIME(timezone=True)
            case "data.Json":
                return sqlalchemy.JSON()
            case "data.Uuid" if is_postgresql:
                return postgresql.UUID()
        return None

    def as_connect_error(self, error: Exception) -> Exception:
        """A RetriableError for a transient error; any other error unchanged."""
        if not is_passing(error):
            return error
        return RetriableError(f"the database {self.shown} cannot be used now: {reason_of(error)}")


@cache
def _sqlite_numeric() -> Any:
    """A NUMERIC that keeps 64-bit integers exact, as SQLite can. SQLAlchemy's own type passes every number through a float."""

    class SqliteNumeric(sqlalchemy.types.UserDefinedType[Decimal]):
        cache_ok = True

        @property
        def python_type(self) -> type[Decimal]:
            return Decimal

        def get_col_spec(self, **_: Any) -> str:
            return "NUMERIC"

        def bind_processor(self, dialect: Any) -> Any:
            return _sqlite_number

    return SqliteNumeric()


def _sqlite_number(number: Decimal | None) -> int | float | None:
    if number is None:
        return None
    is_integer = number.is_finite() and -(1 << 63) <= number < 1 << 63 and number == int(number)
    return int(number) if is_integer else float(number)


def is_passing(error: Exception) -> bool:
    """Whether the same statement may succeed later."""
    if isinstance(error, sqlalchemy.exc.TimeoutError):
        return True
    if not isinstance(error, sqlalchemy.exc.DBAPIError):
        return isinstance(error, OSError)
    origin: Any = error.orig
    if error.connection_invalidated or isinstance(origin, sqlalchemy.exc.InterfaceError) or "InterfaceError" in type(origin).__name__:
        return True
    if hasattr(origin, "sqlstate") and hasattr(origin, "diag") and origin.sqlstate is None:
        return isinstance(error, sqlalchemy.exc.OperationalError) and not is_rejection(str(origin))
    first = origin.args[0] if origin is not None and origin.args else None
    return (
        first in _PASSING_CODES
        or str(first).startswith(_PASSING_IN_SQLITE)
        or str(getattr(origin, "sqlstate", "")).startswith(_PASSING_STATES)
    )


def reason_of(error: Exception) -> str:
    """The database's message, without the statement and its parameters."""
    origin = getattr(error, "orig", None) or error
    if (details := getattr(origin, "diag", None)) is not None and details.sqlstate:
        return f"{': '.join(filter(None, (details.message_primary, details.message_detail)))} [{details.sqlstate}]"
    return " ".join(line.strip() for line in str(origin).splitlines()) or type(origin).__name__
