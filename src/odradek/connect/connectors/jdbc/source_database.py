"""The database of a JDBC source: its connection, its selected tables, and whether late commits can be awaited in them."""

from __future__ import annotations

from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.base.errors import OdradekError
from odradek.connect.connectors.jdbc.open_transactions import OpenTransactions
from odradek.connect.connectors.jdbc.selections import Selection, Selections
from odradek.connect.connectors.jdbc.settings import JdbcSourceSettings
from odradek.connect.connectors.jdbc.table_selection import TableName, TableSelection
from odradek.connect.connectors.jdbc.values import ColumnValues, zone_named
from odradek.connect.data.schema import Schema
from odradek.connect.databases.database import Database
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Connection

VALIDATION_TIMEOUT_MS: Final = 10_000
LATE_ROWS: Final = "The source can miss rows that commit late, because"


def database_of(settings: JdbcSourceSettings) -> Database:
    database = Database(settings.connection_url, settings.connection_user, settings.connection_password, settings.tls_over)
    database.limit_mysql_waits(settings.database_timeout_ms)
    return database


def open_transactions_of(settings: JdbcSourceSettings, database: Database) -> OpenTransactions | None:
    """None if the source does not wait for them. SQLite has one writer at a time."""
    mode = settings.mode.lower()
    if mode == "bulk" or database.kind == "sqlite" or settings.open_transactions.lower() == "ignore":
        return None
    return OpenTransactions(is_mysql=database.is_mysql, has_timestamps="timestamp" in mode)


async def database_problem(settings: JdbcSourceSettings) -> str | None:
    """Why the source could miss late commits. Its task reports a database that is unreachable, and a table that is missing."""

    def check(transactions: OpenTransactions) -> str | None:
        with closing(database), database.engine.connect() as connection:
            problem = transactions.problem(connection)
            if problem is None and not (database.is_mysql or settings.query_text):
                problem = transactions.tables_problem(connection, _incrementing_columns(connection, database, settings))
        return problem and f"{LATE_ROWS} {problem}"

    with suppress(OdradekError, sqlalchemy.exc.SQLAlchemyError, OSError):
        database = database_of(replace(settings, database_timeout_ms=VALIDATION_TIMEOUT_MS))
        if (transactions := open_transactions_of(settings, database)) is not None:
            return await database.call(partial(check, transactions), VALIDATION_TIMEOUT_MS)
    return None


def _incrementing_columns(connection: Connection, database: Database, settings: JdbcSourceSettings) -> dict[TableName, str | None]:
    """The selected tables, each with the column that alone determines a row's position."""
    table_selection, tables = list_tables(database, settings)
    if settings.mode.lower() != "incrementing":
        return dict.fromkeys(tables)
    selections = Selections(database, ColumnValues(zone_named(settings.db_timezone)), "", settings.numeric_mapping.lower())
    return {table: incrementing_column(connection, table_selection, table, selections.describe(connection, table)).name for table in tables}


def incrementing_column(connection: Connection, tables: TableSelection, table: TableName | None, selection: Selection) -> Any:
    return selection.column(tables.incrementing_column(table) or _integer_key(connection, table, selection))


def _integer_key(connection: Connection, table: TableName | None, selection: Selection) -> str:
    key: list[str] = []
    if table is not None:
        key = sqlalchemy.inspect(connection).get_pk_constraint(table.name, table.schema)["constrained_columns"]
    key_columns = [column for column in selection.columns if column.name in key]
    integers = [column.name for column in key_columns if column.schema is not None and _is_integer(column.schema)]
    if len(integers) != 1:
        raise ConnectError(f"the primary key of {selection.label} does not have exactly one integer column: set incrementing.column.name")
    return integers[0]


def _is_integer(schema: Schema) -> bool:
    return schema.parameters.get("scale") == "0" or (schema.type.startswith("int") and schema.name is None)


def list_tables(database: Database, settings: JdbcSourceSettings) -> tuple[TableSelection, list[TableName]]:
    """The tables that the settings select. Raises ConnectError if one is missing."""
    inspector: Any = sqlalchemy.inspect(database.engine)
    catalog = database.engine.url.database
    if settings.catalog_pattern and not database.is_mysql and settings.catalog_pattern not in (catalog, "%"):
        raise ConnectError(f"catalog.pattern={settings.catalog_pattern} is not the database of connection.url")
    only_schema = settings.schema_pattern or (settings.catalog_pattern if database.is_mysql else None)
    home = only_schema or inspector.default_schema_name
    selection = TableSelection(settings, catalog, home)
    schemas = [home]
    # In MySQL the other schemas are other databases, which only an exact name in table.whitelist selects.
    if not only_schema and not (database.is_mysql and settings.table_include_list):
        others = (name for name in inspector.get_schema_names() if name not in (home, "information_schema"))
        schemas += filter(selection.needs_schema, others)
    kinds = {kind.upper() for kind in settings.table_types}
    found = []
    for schema in schemas:
        names = inspector.get_table_names(schema) if kinds & {"TABLE", "PARTITIONED TABLE"} else []
        names = names + (inspector.get_view_names(schema) if "VIEW" in kinds else [])
        found += [TableName(schema, name) for name in names]
    return selection, selection.select(found)
