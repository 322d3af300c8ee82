"""Compares the columns of a target table with those of its source after a migration, and alters them. Every call blocks.

Only columns that the source has changed are examined, so types that the user has chosen stay. SQLite's columns hold any value.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.changes.column_types import keeps_values
from odradek.changes.versions import SourceColumn, TableVersion, Versions
from odradek.connect.data.database_table import Table as ListedTable
from odradek.connect.data.schema import Schema
from odradek.connect.databases.database import Database
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.mysql_listings import rows_of_table
from odradek.connect.databases.postgres.column_types import table_columns
from odradek.connect.databases.postgres.text_format import quoted

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

# The type labels (see `type_label`) of the SQL types that cannot hold everything.
_LABELS: Final = {
    "tinyint": "int 8", "smallint": "int 16", "mediumint": "int 24", "int": "int 32", "integer": "int 32", "bigint": "int 64",
    "real": "float32", "float": "float32", "double": "float64", "boolean": "boolean", "uuid": "Uuid", "json": "Json", "date": "date",
    "numeric": "decimal", "decimal": "decimal", "timestamp": "timestamp", "datetime": "timestamp", "time": "time",
    "text": "string", "character": "string", "varchar": "string", "mediumtext": "string", "longtext": "string",
}  # fmt: skip
_MYSQL_COLUMNS: Final = (
    "SELECT column_name, column_type, is_nullable = 'YES' FROM information_schema.columns WHERE table_schema = %s AND table_name = %s"
)
_DECLARATION: Final = re.compile(r"(\w*)(?:\((?:\d+,)?(\d+)\))?")


class _Column(NamedTuple):
    name: str
    declaration: str
    is_nullable: bool


def unfit_columns(
    database: Database, connection: Connection, table: Table, versions: Versions, *, has_integers: bool = False
) -> Iterator[str]:
    """Yield the retyped columns that cannot hold the source's values. The database never rounds an integer, so those are optional."""
    for source, column in _pairs(database, connection, table, versions.latest) if versions.latest else ():
        if not _holds(database, column, source, versions) and (has_integers or not source.label.startswith("int")):
            yield source.name


def follow_columns(
    database: Database, connection: Connection, table: Table, version: TableVersion, versions: Versions, schemas: Mapping[str, Schema]
) -> None:
    """Alter the columns that cannot hold the rows of `version`. The rows of an older version can only widen them."""
    quote = connection.dialect.identifier_preparer
    for source, column in _pairs(database, connection, table, version):
        declaration, name = column.declaration.replace("%", "%%"), quote.quote_identifier(column.name)
        may_retype = source.name in schemas and (version == versions.latest or keeps_values(_label(database, column), source.label))
        if retypes := may_retype and not _holds(database, column, source, versions):
            declaration = database.type_of(schemas[source.name], is_key=source.name in version.key).compile(connection.dialect)
        was_required = any(not one.version.by_name.get(source.name, source).is_nullable for one in versions.periods.values())
        relaxes = was_required and source.is_nullable and bool(source.label) and not column.is_nullable
        if database.is_mysql:
            changes = [f"MODIFY {name} {declaration} {'NULL' if relaxes or column.is_nullable else 'NOT NULL'}"] * (retypes or relaxes)
        else:
            changes = [f"ALTER {name} TYPE {declaration} USING CAST({name} AS {declaration})"] * retypes
            changes += [f"ALTER {name} DROP NOT NULL"] * relaxes
        if changes:
            connection.exec_driver_sql(f"ALTER TABLE {quote.format_table(table)} {', '.join(changes)}")


def _pairs(database: Database, connection: Connection, table: Table, version: TableVersion) -> list[tuple[SourceColumn, _Column]]:
    found = []
    if database.is_mysql:
        listed = ListedTable(0, table.schema or connection.engine.url.database or "", table.name)
        driver_error = connection.dialect.loaded_dbapi.Error
        try:
            found = [_Column(*row) for row in rows_of_table(connection.connection, _MYSQL_COLUMNS, listed)]
        except driver_error as error:
            raise sqlalchemy.exc.DBAPIError.instance(None, None, error, driver_error) from error
    elif database.kind == "postgresql":
        name = ".".join(quoted(part) for part in (table.schema, table.name) if part)
        found = [_Column(one.name, one.declaration, one.is_nullable) for one in table_columns(connection, name)]
    by_name = {one.name.lower(): one for one in found} | {one.name: one for one in found}
    return [(one, column) for one in version.columns if (column := by_name.get(one.name) or by_name.get(one.name.lower()))]


def _label(database: Database, column: _Column) -> str:
    found = _DECLARATION.match(column.declaration)
    assert found is not None, "the pattern also matches nothing"
    label = "" if column.declaration.endswith("]") else _LABELS.get(found[1], "")
    digits = found[2] or ("0" if database.is_mysql else "")
    return f"{label} {digits}".strip() if label in ("decimal", "timestamp", "time") else label


def _holds(database: Database, column: _Column, source: SourceColumn, versions: Versions) -> bool:
    own, label = _label(database, column), {"ZonedTimestamp": "timestamp 6", "ZonedTime": "time 6"}.get(source.label, source.label)
    if not own or not label or len(versions.labels(source.name)) < 2:
        return True
    if own == "string":
        return not label.startswith(("date", "time", "bytes"))
    is_mysql_form = database.is_mysql and (label, own) in (("decimal", "decimal 30"), ("boolean", "int 8"))
    return keeps_values(label, own) or is_mysql_form or (label, own) == ("float32", "float64")
