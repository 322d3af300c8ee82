"""Describes the columns of a source's table or query, and builds the statement that reads them. Every call blocks.

PostgreSQL's values are read as text and parsed here, so every type arrives exactly as the server prints it. The values of other databases
come from the driver, without SQLAlchemy's conversions, which pass numbers through floats.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from odradek.base.time_of_day import parse_time_of_day
from odradek.connect.connectors.jdbc.column_schemas import numeric_schema, scaled, schema_of_column, schema_of_value, struct_value
from odradek.connect.connectors.jdbc.table_selection import TableName
from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.logical_types import DATE, DECIMAL_NAME, INFINITE_DATES, INFINITE_TIMESTAMPS, TIME, TIMESTAMP, scale_of
from odradek.connect.data.schema import BOOLEAN, BYTES, FLOAT64, INT16, INT32, INT64, OPTIONAL_STRING, STRING, Schema, array_of
from odradek.connect.databases.database import Database
from odradek.connect.databases.library import mysql, sqlalchemy
from odradek.connect.databases.postgres import text_format
from odradek.connect.databases.postgres.column_types import ColumnType, TypeCatalog, table_columns
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Connection

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
# The DB-API type code of DECIMAL in MySQL, and the most digits that it can have.
_MYSQL_DECIMAL: Final = 246
_MYSQL_DIGITS_MAX: Final = 65
# The schemas of MySQL's other type codes. Text and binary columns share their codes, so their first value decides.
_MYSQL_SCHEMAS: Final[Mapping[object, Schema]] = {
    **dict.fromkeys((1, 2, 3, 8, 9, 13), INT64), 4: FLOAT64, 5: FLOAT64, 7: TIMESTAMP, 10: DATE, 11: TIME, 12: TIMESTAMP,
}  # fmt: skip

Read = Callable[[Any], Any]


class SourceColumn(NamedTuple):
    """`sql_type` types the parameters that are compared with the column. Without a `schema`, the first value determines it."""

    name: str
    schema: Schema | None
    read: Read
    sql_type: Any = None


@final
@dataclass(slots=True)
class Selection:
    """One version of a table or query. `shape` changes whenever its columns do."""

    label: str
    shape: Sequence[object]
    columns: Sequence[SourceColumn]
    source: Any
    everything: Any
    _learned: dict[str, Schema] = field(default_factory=dict)

    def column(self, name: str) -> Any:
        """A column for a condition. As in SQL, the case of its name need not match. Raises ConnectError if there is none."""
        names = [one.name for one in self.columns]
        found = [one for one in names if one == name] or [one for one in names if one.lower() == name.lower()]
        if len(found) != 1:
            raise ConnectError(f"{self.label} has no column {name}; it has {', '.join(names)}")
        return self.source.c[found[0]]

    def only(self, names: Collection[str]) -> Selection:
        """The same rows with only these columns."""
        indexes = [index for index, column in enumerate(self.columns) if column.name in names]
        statement = self.everything.with_only_columns(*(self.everything.selected_columns[index] for index in indexes))
        return Selection(self.label, self.shape, [self.columns[index] for index in indexes], self.source, statement)

    def decode(self, row: Sequence[Any]) -> dict[str, Any]:
        """A row of `everything` as Connect values. Raises ConnectError if a value does not fit its schema."""
        decoded = {}
        for column, value in zip(self.columns, row, strict=False):
            try:
                decoded[column.name] = None if value is None else column.read(value)
            except (ValueError, ArithmeticError) as error:
                raise ConnectError(
                    f"cannot convert the column {column.name} of {self.label}: {error}. Cast it to text in a query or a view."
                ) from error
        return decoded

    def schemas(self, row: Mapping[str, Any]) -> dict[str, Schema]:
        """The schema of each column of a decoded row."""
        schemas = {}
        for name, declared, _, _ in self.columns:
            if declared is None and name not in self._learned and row[name] is not None:
                self._learned[name] = inferred_schema(row[name])
            schemas[name] = schema_of_value(row[name], declared or self._learned.get(name, OPTIONAL_STRING))
        return schemas


@final
class Selections:
    """Describes the tables of one source; where `table` is None, its query."""

    def __init__(self, database: Database, values: ColumnValues, query: str, numeric_mapping: str) -> None:
        self._database = database
        self._values = values
        # The line break ends a comment at the end of the query.
        self._query = query.strip().rstrip(";").rstrip() + "\n"
        self._numeric_mapping = numeric_mapping
        self._is_postgresql = database.kind == "postgresql"
        self._types = TypeCatalog()

    def has_changed(self, connection: Connection, table: TableName | None, selection: Selection) -> bool:
        """Whether a column was added, dropped or altered since `describe`."""
        return _shape_of(self._raw_columns(connection, table)) != selection.shape

    def describe(self, connection: Connection, table: TableName | None) -> Selection:
        """The current columns. Raises ConnectError if a query returns two columns with one name."""
        raw = self._raw_columns(connection, table)
        if self._is_postgresql:
            columns = self._postgresql_columns(connection, raw, is_query=table is None)
        else:
            columns = [self._query_column(one) if table is None else self._table_column(one) for one in raw]
        if len({one.name for one in columns}) < len(columns):
            raise ConnectError("the query returns several columns with the same name: rename them with AS")
        named = [sqlalchemy.column(one.name, one.sql_type) for one in columns]
        source: Any
        if table is None:
            source = sqlalchemy.text(self._query.replace(":", "\\:")).columns(*named).subquery("new_rows")
        else:
            source = sqlalchemy.table(table.name, *named, schema=table.schema).alias("new_rows")
        # The labels differ from the column names, so that ORDER BY cannot refer to the text of a column.
        selected = [self._selected(column).label(f"odradek_{index}") for index, column in enumerate(source.c)]
        label = "the query" if table is None else f"the table {table}"
        return Selection(label, _shape_of(raw), columns, source, sqlalchemy.select(*selected))

    def _raw_columns(self, connection: Connection, table: TableName | None) -> list[Any]:
        if table is None:
            with connection.execute(sqlalchemy.text(self._empty_query().replace(":", "\\:"))) as result:
                cursor: Any = result.cursor
                if self._is_postgresql:
                    # The name, the type and its modifier. With a driver that the URL names, every numeric is unconstrained.
                    modifier = cursor.pgresult.fmod if self._database.connections.has_postgresql_driver else lambda _: -1
                    return [(one[0], one[1], modifier(index)) for index, one in enumerate(cursor.description)]
                # The name, the type code and the scale.
                return [(one[0], one[1], one[5]) for one in cursor.description]
        if self._is_postgresql:
            return table_columns(connection, ".".join(text_format.quoted(part) for part in table if part))
        return [(one["name"], one["type"], one["nullable"]) for one in self._database.columns(connection, table.schema, table.name)]

    def _empty_query(self) -> str:
        return f"SELECT * FROM ({self._query}) AS new_rows LIMIT 0"

    def _selected(self, column: Any) -> Any:
        if self._is_postgresql:
            # `concat` calls the type's output function; a cast to text differs for char, inet and boolean.
            return sqlalchemy.case((sqlalchemy.func.num_nulls(column) == sqlalchemy.literal_column("0"), sqlalchemy.func.concat(column)))
        if self._database.kind == "sqlite" and isinstance(column.type, sqlalchemy.DateTime | sqlalchemy.Date | sqlalchemy.Time):
            return column  # SQLite stores these as text, which SQLAlchemy parses
        return sqlalchemy.type_coerce(column, sqlalchemy.types.NullType())

    def _table_column(self, raw: tuple[str, Any, bool]) -> SourceColumn:
        name, sql_type, is_nullable = raw
        is_sqlite = self._database.kind == "sqlite"
        schema = schema_of_column(sql_type, is_nullable=is_nullable, numeric_mapping=self._numeric_mapping, is_sqlite=is_sqlite)
        if isinstance(sql_type, mysql.BIT):
            return SourceColumn(name, schema, lambda value: str(int.from_bytes(value)), sql_type)
        return self._typed_column(name, schema, sql_type)

    def _typed_column(self, name: str, schema: Schema, sql_type: Any = None) -> SourceColumn:
        def read(value: Any) -> Any:
            return struct_value(value, schema, self._values)

        if self._database.reads_zero_dates_as_null and schema.name in (DATE.name, TIMESTAMP.name):
            return SourceColumn(name, schema.as_optional(), lambda value: None if _is_zero_date(value) else read(value), sql_type)
        return SourceColumn(name, schema, read, sql_type)

    def _query_column(self, raw: tuple[str, object, int | None]) -> SourceColumn:
        name, type_code, scale = raw
        if self._database.is_mysql and type_code == _MYSQL_DECIMAL:
            # The driver does not report the precision. `numeric.mapping` applies if the scale alone does not rule it out.
            digits = (_MYSQL_DIGITS_MAX if self._numeric_mapping == "none" or not scale else scale, scale or 0)
            return self._typed_column(name, numeric_schema(digits, self._numeric_mapping).as_optional())
        if self._database.is_mysql and (schema := _MYSQL_SCHEMAS.get(type_code)) is not None:
            return self._typed_column(name, schema.as_optional(), sqlalchemy.Date() if schema == DATE else None)
        return SourceColumn(name, None, self._values.from_column)

    def _postgresql_columns(self, connection: Connection, raw: Sequence[Any], *, is_query: bool) -> list[SourceColumn]:
        if is_query:
            described = [(name, type_id, modifier, 0, True) for name, type_id, modifier in raw]
        else:
            described = [(one.name, one.type_id, one.modifier, one.dimensions, one.is_nullable) for one in raw]
        sql_types = {"date": sqlalchemy.Date(), "timestamp": sqlalchemy.DateTime(), "timestamptz": sqlalchemy.DateTime(timezone=True)}
        columns = []
        for name, type_id, modifier, dimensions, is_nullable in described:
            kind = self._types.resolve(connection, type_id, modifier, dimensions)
            schema, read = self._postgresql_reader(kind)
            columns.append(SourceColumn(name, schema.as_optional() if is_nullable else schema, read, sql_types.get(kind.name)))
        return columns

    def _postgresql_reader(self, kind: ColumnType) -> tuple[Schema, Read]:
        match kind.name:
            case "array" if kind.element is not None:
                items, read = self._postgresql_reader(kind.element)
                return array_of(items.as_optional()), lambda text: [
                    None if one is None else read(one) for one in text_format.parse_array(text)
                ]
            case "numeric":
                schema = numeric_schema(kind.digits, self._numeric_mapping)
                if schema.name == DECIMAL_NAME:
                    return schema, lambda text: scaled(Decimal(text), scale_of(schema))
                return schema, int if schema.type == "int64" else float
            case "timestamp":
                return TIMESTAMP, lambda text: INFINITE_TIMESTAMPS.get(text) or self._values.from_column(_utc(text).replace(tzinfo=None))
        return _POSTGRESQL_READERS.get(kind.name, (STRING, str))


def _shape_of(raw_columns: Sequence[Any]) -> list[str]:
    # SQLAlchemy's types do not compare by value.
    return [repr(one) for one in raw_columns]


def _is_zero_date(value: object) -> bool:
    # The driver returns the text of a date that Python does not have.
    return isinstance(value, str) and value.startswith("0000-00-00")


def _utc(text: str) -> datetime:
    return _EPOCH + timedelta(microseconds=text_format.parse_timestamp(text))


def _date(text: str) -> date | int:
    return INFINITE_DATES.get(text) or _utc(text).date()


_POSTGRESQL_READERS: Final[Mapping[str, tuple[Schema, Read]]] = {
    "bool": (BOOLEAN, lambda text: text == "t"),
    "int2": (INT16, int),
    "int4": (INT32, int),
    "int8": (INT64, int),
    "float4": (FLOAT64, float),
    "float8": (FLOAT64, float),
    "bytea": (BYTES, text_format.parse_bytes),
    "date": (DATE, _date),
    "time": (TIME, parse_time_of_day),
    "timestamptz": (TIMESTAMP, lambda text: INFINITE_TIMESTAMPS.get(text) or _utc(text)),
}
