"""Writes a batch of rows that have the same table and columns with one statement."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, final

from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.connect.connectors.jdbc.change_values import postgres_equivalent, restored
from odradek.connect.connectors.jdbc.mysql_writer import NULL, MySqlWriter
from odradek.connect.connectors.jdbc.postgres_writer import PostgresColumn, PostgresWriter
from odradek.connect.connectors.jdbc.rows import NO_CHANGE, Row
from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.schema import Schema
from odradek.connect.data.target_differences import Difference, report_difference
from odradek.connect.databases.library import mysql, sqlalchemy, sqlite
from odradek.connect.plugin.errors import ConnectError
from odradek.values.conversion import nullable

if TYPE_CHECKING:
    from sqlalchemy import Connection, Dialect, Table

log = logging.getLogger("odradek.connect")


@final
class Statements:
    """`mode` is insert, upsert or update."""

    def __init__(self, dialect: Dialect, mode: str, values: ColumnValues) -> None:
        self._dialect = dialect
        self._mode = mode
        self._reported_tables: set[str] = set()
        self._values = values
        self._postgres = PostgresWriter(values) if dialect.name == "postgresql" else None

    def execute(self, connection: Connection, table: Table, names: Mapping[str, str], rows: Sequence[Row]) -> None:
        """Write rows of one shape; `names` has the column of each field.

        Raises:
            DataError: a value does not fit its column.
        """
        first = rows[0]
        if first.is_truncation:
            # MySQL's TRUNCATE would commit the transaction, and SQLite has none.
            connection.execute(sqlalchemy.delete(table))
            return
        mode = "delete" if first.values is None else self._mode
        if not first.unavailable or mode == "insert":
            self._write(connection, table, names, rows, mode, tuple(first.values or ()))
            if first.unavailable:
                self._report_placeholders(rows)
            return
        # Debezium's placeholder must not overwrite the value that the row already has.
        available = [field for field in first.values or () if field not in first.unavailable]
        for row in rows:
            if not self._write(connection, table, names, [row], "update", available) and mode == "upsert":
                self._write(connection, table, names, [row], mode, tuple(row.values or ()))
                row.has_stored_placeholder = True
                self._report_placeholders([row])

    def _report_placeholders(self, rows: Sequence[Row]) -> None:
        count_loss(Loss.VALUE, len(rows))
        if rows[0].change is NO_CHANGE:  # the ledger of debezium-jdbc-sink reports its own
            report_difference(Difference.PLACEHOLDER, rows[0].record.original_topic)
        if (table := rows[0].table) not in self._reported_tables:
            self._reported_tables.add(table)
            log.warning("a new row was stored with a placeholder", extra={"table": table, "columns": ", ".join(rows[0].unavailable)})

    def _write(
        self, connection: Connection, table: Table, names: Mapping[str, str], rows: Sequence[Row], mode: str, fields: Sequence[str]
    ) -> int:
        keys, rest = [names[field] for field in rows[0].keys], [names[field] for field in fields]
        if len(set(rest)) < len(rest):
            _check_shared_columns(names, rows, fields)
        columns = {} if self._postgres is None else self._postgres.columns(connection, table)
        _report_encoded_times(columns, table, names, rows[0])
        content = [self._content(columns, table, names, row, fields) for row in rows]
        if mode != "insert":
            # Only the last record for a key matters, and one statement must not change a row twice. The last records keep their order,
            # because the database may treat keys as equal that differ here, such as "a" and "A".
            identities = [tuple(str(one[name]) for name in keys) for one in content]
            content = [content[index] for index in sorted({key: index for index, key in enumerate(identities)}.values())]
        if self._postgres is not None:
            return self._postgres.execute(connection, table, mode, keys, rest, content)
        if self._dialect.driver == "pymysql" and mode != "update":
            _write_to_mysql(connection, table, mode, keys, rest, content)
            return len(content)
        if mode in ("insert", "upsert"):
            return connection.execute(self._insert(table, keys, rest), content).rowcount
        where = [table.c[name] == sqlalchemy.bindparam(f"key {name}") for name in keys]
        changed = [] if mode == "delete" else rest or keys
        statement: Any = sqlalchemy.delete(table).where(*where)
        if mode == "update":
            statement = sqlalchemy.update(table).where(*where).values({name: sqlalchemy.bindparam(f"new {name}") for name in changed})
        parameters = [{**{f"key {name}": one[name] for name in keys}, **{f"new {name}": one[name] for name in changed}} for one in content]
        return connection.execute(statement, parameters).rowcount

    def _content(
        self, columns: Mapping[str, PostgresColumn], table: Table, names: Mapping[str, str], row: Row, fields: Sequence[str]
    ) -> dict[str, Any]:
        values = {**row.keys, **{field: (row.values or {})[field] for field in fields}}
        schemas: dict[str, Schema | None] = {**row.declared_schemas}
        for name in values.keys() & row.untyped:
            kind = columns[names[name]].kind if columns else postgres_equivalent(table.c[names[name]].type)
            values[name], schemas[name] = restored(values[name], kind, row.connector, names[name])
        if self._postgres is None:
            return {names[name]: self._values.fitted(one, table.c[names[name]].type, schemas.get(name)) for name, one in values.items()}
        return {names[name]: self._postgres.fitted(one, columns[names[name]].kind, schemas.get(name)) for name, one in values.items()}

    def _insert(self, table: Table, keys: Sequence[str], rest: Sequence[str]) -> Any:
        if self._mode == "insert":
            return sqlalchemy.insert(table)
        if self._dialect.name == "sqlite":
            statement = sqlite.insert(table)
            if not rest:
                return statement.on_conflict_do_nothing(index_elements=keys)
            return statement.on_conflict_do_update(index_elements=keys, set_={name: statement.excluded[name] for name in rest})
        if self._dialect.name in ("mysql", "mariadb"):
            # The URL names another driver than PyMySQL.
            of_mysql = mysql.insert(table)
            return of_mysql.on_duplicate_key_update({name: _inserted(of_mysql, name) for name in rest or keys})
        raise ConnectError(f"insert.mode=upsert is not supported for {self._dialect.name}; use insert or update")


def _write_to_mysql(
    connection: Connection, table: Table, mode: str, keys: Sequence[str], rest: Sequence[str], rows: Sequence[Mapping[str, Any]]
) -> None:
    """Raises DataError, and SQLAlchemy's errors."""

    def execute(statement: str) -> None:
        connection.exec_driver_sql(statement, execution_options={"no_parameters": True})

    driver: Any = connection.connection.driver_connection
    columns, literals = list(rows[0]), []
    for name in columns:
        # It serializes JSON, and checks the labels of an ENUM or a SET.
        bind = table.c[name].type.dialect_impl(connection.dialect).bind_processor(connection.dialect) or nullable(None)
        try:
            literals.append([driver.escape(bind(row[name])) for row in rows])
        except (ValueError, TypeError, LookupError, connection.dialect.loaded_dbapi.Error) as error:
            raise DataError(f"the column {name} cannot hold its value: {error}") from error
    writer = MySqlWriter(execute, *filter(None, (table.schema, table.name)))
    by_row = list(zip(*literals, strict=True))
    if mode == "delete":
        writer.delete(columns, [key for key in by_row if NULL not in key])
    else:
        writer.insert(columns, by_row, updated=(rest or keys) if mode == "upsert" else ())


def _report_encoded_times(columns: Mapping[str, PostgresColumn], table: Table, names: Mapping[str, str], row: Row) -> None:
    """Earlier releases of jdbc-sink created integer columns for Debezium's dates and times."""
    for name in (names[field] for field, schema in row.declared_schemas.items() if schema.name in DEBEZIUM_TIMES):
        if columns[name].kind.name in ("int4", "int8") if columns else isinstance(table.c[name].type, sqlalchemy.Integer):
            remedy = f"Give the column {name} of {table.name} a temporal type, or Cast the field to int64 to keep the number."
            report_difference(Difference.ENCODED_VALUE, row.record.original_topic, remedy)


def _check_shared_columns(names: Mapping[str, str], rows: Sequence[Row], fields: Sequence[str]) -> None:
    """Raises DataError if one field would overwrite the value of another."""
    for row in rows:
        by_column: dict[str, Any] = {}
        for field in fields:
            value = (row.values or {})[field]
            if by_column.setdefault(names[field], value) != value:
                raise DataError(f"several fields differ only in case and map to the column {names[field]}: rename or omit one")


def _inserted(statement: Any, name: str) -> Any:
    """The new value of a column. SQLAlchemy escapes a percent sign twice in `inserted`, and once in literal columns."""
    if "%" not in name:
        return statement.inserted[name]
    return sqlalchemy.literal_column(f"VALUES(`{name.replace('`', '``')}`)")
