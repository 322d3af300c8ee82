"""Reads what a catalog topic shows of the tables, and what keeps their topics from equalling them. Its queries block."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import closing
from typing import Any, Final, NamedTuple, final

from odradek.connect.cdc.common.capture import Details, Shape, TableStructure
from odradek.connect.cdc.common.exclusion_guard import TableVersion
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.shown_columns import ShownColumns
from odradek.connect.cdc.mysql.cascades import ForeignKey, cascading_keys
from odradek.connect.cdc.mysql.secret_moves import expression_names
from odradek.connect.cdc.mysql.server import Server, orders_rows, pymysql, quoted
from odradek.connect.cdc.mysql.structures import INDEX_PARTS, IndexPart, table_structure
from odradek.connect.data.database_table import Table
from odradek.connect.databases.mysql_errors import DENIED, UNKNOWN
from odradek.connect.databases.mysql_listings import Listings
from odradek.connect.plugin.prerequisites import Obstacle

_TABLES: Final = """
    SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE, ENGINE, TABLE_ROWS, CREATE_OPTIONS
    FROM information_schema.TABLES WHERE TABLE_SCHEMA IN %s"""
_COLUMNS: Final = """
    SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, COLUMN_TYPE, DATA_TYPE, COLUMN_KEY = 'PRI', PRIVILEGES,
        CONCAT_WS(' ', IS_NULLABLE, COLUMN_DEFAULT, COLLATION_NAME, EXTRA), GENERATION_EXPRESSION
    FROM information_schema.COLUMNS WHERE TABLE_SCHEMA IN %s ORDER BY ORDINAL_POSITION"""
# MariaDB hides REFERENTIAL_CONSTRAINTS from a user who may only select, so the actions come from SHOW CREATE TABLE.
_CHILDREN: Final = """
    SELECT DISTINCT TABLE_SCHEMA, TABLE_NAME FROM information_schema.KEY_COLUMN_USAGE
    WHERE TABLE_SCHEMA IN %s AND REFERENCED_TABLE_NAME IS NOT NULL"""


class _Column(NamedTuple):
    name: str
    declaration: str
    data_type: str
    is_primary: bool
    privileges: str
    attributes: str
    expression: str | None

    @property
    def is_required(self) -> bool:
        return self.attributes.startswith("NO")


@final
class TableTraits:
    """A table that was dropped after it was listed has no obstacle."""

    def __init__(self, server: Server, selection: Selection, tables: Sequence[Table]) -> None:
        self._selection = selection
        self._captured = set(tables)
        self._tables: dict[Table, Sequence[Any]] = {}
        self._columns: dict[Table, list[_Column]] = defaultdict(list)
        self._unreadable: set[Table] = set()
        self.foreign_keys: list[ForeignKey] = []
        self._index_parts: dict[Table, list[IndexPart]] = defaultdict(list)
        # The result of SHOW CREATE TABLE, for the tables with foreign keys.
        self._definitions: dict[Table, str] = {}
        if tables:
            with closing(server.connect()) as connection, connection.cursor() as cursor:
                self._read(server.listings, cursor, (tuple({table.schema for table in tables}),))

    def _read(self, listings: Listings, cursor: Any, databases: Sequence[object]) -> None:
        def rows(sql: str, expected: Collection[Table] = ()) -> list[Any]:
            return listings.rows(cursor.connection, sql, databases, expected)

        self._tables = {Table(0, schema, name): traits for schema, name, *traits in rows(_TABLES, self._captured)}
        for schema, name, *column in rows(_COLUMNS, self._captured):
            self._columns[Table(0, schema, name)].append(_Column(*column))
        for schema, name, *part in rows(INDEX_PARTS):
            self._index_parts[Table(0, schema, name)].append(IndexPart(*part))
        for child in sorted(self._captured.intersection(Table(0, *row) for row in rows(_CHILDREN))):
            try:
                cursor.execute(f"SHOW CREATE TABLE {quoted(child.schema)}.{quoted(child.name)}", ())
            except pymysql.MySQLError as error:
                if error.args[0] not in DENIED | UNKNOWN:
                    raise
                self._unreadable.add(child)
            else:
                self._definitions[child] = cursor.fetchone()[1]
                self.foreign_keys += cascading_keys(child, self._definitions[child])

    def is_readable(self, table: Table) -> bool:
        return table not in self._unreadable and all("select" in column.privileges for column in self._needed_columns(table))

    def _needed_columns(self, table: Table) -> list[_Column]:
        return [column for column in self._columns[table] if self._selection.needs_privilege([table], column.name)]

    def needed_grant(self, table: Table) -> str:
        """REFERENCES shows the table's definition, but no values."""
        needed = self._needed_columns(table)
        if len(needed) == len(self._columns[table]):
            return "SELECT"
        names = ", ".join("`" + column.name.replace("`", "``") + "`" for column in needed)
        return f"SELECT ({names}), REFERENCES"

    def versions(self) -> dict[Table, TableVersion]:
        """For the exclusion guard."""
        versions = {}
        for table in sorted(self._captured):
            if columns := self._columns[table]:
                inputs = {column.name: expression_names(column.expression) for column in columns if column.expression}
                versions[table] = self._selection.version([table], [column.name for column in columns], inputs)
        return versions

    def is_partitioned(self, table: Table) -> bool:
        return table in self._tables and "partitioned" in (self._tables[table][3] or "")

    def has_key(self, table: Table) -> bool:
        """Whether the primary key orders the rows."""
        key = [column for column in self._columns[table] if column.is_primary]
        return bool(key) and all(orders_rows(column.data_type) for column in key)

    def obstacle(self, table: Table) -> Obstacle | None:
        if table not in self._tables:
            return None
        kind, engine, *_ = self._tables[table]
        name = f"`{table.schema}`.`{table.name}`"
        if not self.is_readable(table):
            return Obstacle("the connector's user may not select all its columns", f"Grant that user {self.needed_grant(table)} on {name}")
        if kind == "SYSTEM VERSIONED":
            return Obstacle("it is system-versioned, so its deletes look like updates", "Omit it from the source")
        if engine != "InnoDB" and not self.has_key(table):
            return Obstacle("it has neither a primary key nor transactions", f"Add a primary key, or run ALTER TABLE {name} ENGINE=InnoDB;")
        for key in self.foreign_keys:
            if key.child == table and (key.parent not in self._captured or not self.is_readable(key.parent)):
                problem = f"a foreign key cascades the changes of {key.parent} to it, and the binlog shows only those"
                return Obstacle(problem, f"Add {key.parent} to the source")
        return None

    def structures(self, exposed: Collection[Table]) -> dict[Table, TableStructure]:
        """`exposed` has the tables that could reveal an excluded column."""
        shown = {}
        for table in self._captured:
            names = [column.name for column in self._columns[table]]
            shown[table] = ShownColumns.of(table, [table], names, self._selection, is_exposed=table in exposed)
        found = {}
        for table in self._captured:
            required = {column.name for column in self._columns[table] if column.is_required}
            found[table] = table_structure(table, required, self._index_parts[table], self._definitions.get(table, ""), shown)
        return found

    def described(self, shape: Shape, structure: TableStructure) -> Shape:
        """The shape for a source with `table.catalog`."""
        table = shape.table
        columns = self._columns[table]
        estimated_rows = self._tables[table][2] if table in self._tables else None
        declarations = {column.name: column.declaration for column in columns}
        details = Details(declarations, str(columns), estimated_rows=estimated_rows, structure=structure)
        # A foreign key that is dropped may have cascaded changes that the stream has yet to read.
        cascades = [str(key) for key in self.foreign_keys if key.child == table]
        return shape._replace(
            key=shape.key if self.has_key(table) else (),
            additions=[*shape.additions, *cascades],
            problem=str(self.obstacle(table) or ""),
            details=details,
        )
