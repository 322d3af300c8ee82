"""Writes a batch of rows to PostgreSQL in one round trip.

The rows travel as one JSON array. The server parses each value with the input function of its column, so every column type works and a
value that does not fit is an error.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from odradek.base.long_numbers import LongNumber
from odradek.changes.event_values import decode_bits
from odradek.connect.connectors.jdbc.column_schemas import UNCONSTRAINED_SCALE
from odradek.connect.connectors.jdbc.lost_digits import check_float, check_postgres_value
from odradek.connect.connectors.jdbc.postgres_statements import (
    NewRows,
    delete_statement,
    insert_statement,
    update_statement,
    upsert_statement,
)
from odradek.connect.connectors.jdbc.values import ColumnValues, as_json, is_day_count, schemaless_decimal, without_debezium_struct
from odradek.connect.converters.json_text import json_text, parsed_json, with_quoted_floats
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import INFINITE_TIMESTAMPS
from odradek.connect.data.schema import Schema
from odradek.connect.databases.postgres import text_format
from odradek.connect.databases.postgres.column_types import ColumnType, TypeCatalog, table_columns
from odradek.connect.databases.postgres.extension_types import sparse_vector_text, spatial_text
from odradek.connect.databases.postgres.geometry import geometry_text
from odradek.connect.databases.postgres.text_format import DAY_US, quoted

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

# Marks the parameter until the names are escaped. No name can contain it.
_ROWS: Final = "\0"
_JSON_TYPES: Final = ("json", "jsonb")
# The values that need no conversion.
_PLAIN_CLASSES: Final = {"int2": int, "int4": int, "int8": int, "bool": bool, "text": str, "varchar": str, "uuid": str}


class PostgresColumn(NamedTuple):
    """`declaration` is the type in SQL."""

    kind: ColumnType
    declaration: str


@final
class PostgresWriter:
    """Caches the column types of each table for as long as its `Table` is current."""

    def __init__(self, values: ColumnValues) -> None:
        self._values = values
        self._types = TypeCatalog()
        self._tables: dict[str, tuple[Table, dict[str, PostgresColumn]]] = {}

    def columns(self, connection: Connection, table: Table) -> dict[str, PostgresColumn]:
        """The columns by name."""
        name = _name_of(table)
        if name not in self._tables or self._tables[name][0] is not table:
            columns = {
                one.name: PostgresColumn(self._types.resolve(connection, one.type_id, one.modifier), one.declaration)
                for one in table_columns(connection, name)
            }
            self._tables[name] = table, columns
        return self._tables[name][1]

    def execute(
        self, connection: Connection, table: Table, mode: str, keys: Sequence[str], rest: Sequence[str], rows: Sequence[Mapping[str, Any]]
    ) -> int:
        """Insert, upsert, update or delete rows of `fitted` values; returns how many rows were affected."""
        name, columns = _name_of(table), self.columns(connection, table)
        declarations, new = [], {}
        for column in (*keys, *rest):
            kind, declaration = columns[column]
            new[column] = f"new_rows.{quoted(column)}"
            if (kind.element or kind).name in _JSON_TYPES:
                # As text, a JSON null stays distinct from an SQL NULL.
                new[column] = f"CAST({new[column]} AS {declaration})"
                declaration = "text" if kind.element is None else "text[]"
            declarations.append(f"{quoted(column)} {declaration}")
        source = f"json_to_recordset(CAST({_ROWS} AS json)) AS new_rows ({', '.join(declarations)})"
        new_rows = NewRows(source, new)
        if mode == "delete":
            text = delete_statement(name, new_rows, keys)
        elif mode == "update":
            text = update_statement(name, new_rows, keys, rest or keys)
        elif mode == "upsert":
            text = upsert_statement(name, new_rows, keys, rest)
        else:
            text = insert_statement(name, new_rows)
        text = text_format.without_placeholders(text).replace(_ROWS, "%s")
        return connection.exec_driver_sql(text, (json_text(rows),)).rowcount

    def fitted(self, value: Any, kind: ColumnType, schema: Schema | None) -> Any:
        """A value as JSON that the column's input function takes. Raises DataError."""
        if _PLAIN_CLASSES.get(kind.name) is type(value):
            return value
        try:
            fitted = self._fitted(value, kind, schema)
            if not self._values.is_lossy and (kind.element or kind).modifier >= 0:
                check_postgres_value(fitted, kind)
            return fitted
        except (ValueError, TypeError, ArithmeticError) as error:
            raise DataError(f"a column of type {kind.name} cannot hold {value!r:.80}: {error}") from error

    def _fitted(self, value: Any, kind: ColumnType, schema: Schema | None) -> Any:
        if value is None:
            return None
        value = without_debezium_struct(value, schema)
        if kind.name in ("float4", "float8") and not self._values.is_lossy:
            check_float(schemaless_decimal(value) if isinstance(value, dict) else value)
        match kind.name, value:
            case "array", list() if kind.element is not None:
                # A nested list is a further dimension, unless the elements are JSON.
                is_json = kind.element.name in _JSON_TYPES
                return [
                    self._fitted(one, kind if isinstance(one, list) and not is_json else kind.element, schema and schema.items)
                    for one in value
                ]
            case "json" | "jsonb", _:
                return as_json(value, has_schema=schema is not None)
            case "date" | "timestamp" | "timestamptz", _:
                return self._timestamp(value, kind.name, schema)
            case "time" | "timetz" | "interval", int():
                return _duration(value, kind.name, schema)
            case "time" | "timetz", datetime():
                return value.timetz().isoformat()
            case "bit" | "varbit", bool():
                return str(int(value))
            case "bit", bytes():
                return f"{decode_bits(value):0{kind.modifier}b}"
            case "bytea", str():
                return f"\\x{value.encode().hex()}"
            case "varbit", bytes():
                return f"{decode_bits(value):b}"
            case "point" | "circle" | "line" | "lseg" | "path" | "box" | "polygon", dict():
                return geometry_text(kind.name, value)
            case "vector" | "halfvec", list():
                return json_text(value)
            case "sparsevec", {"dimensions": _, "vector": _}:
                return sparse_vector_text(value)
            case "geometry" | "geography", {"wkb": _}:
                return spatial_text(value)
            case "_geometry" | "_geography", list():
                return [self._fitted(one, ColumnType("geometry"), None) for one in value]
            case "hstore", dict():
                return text_format.hstore_text(value)
            case "hstore", str() if value.startswith("{"):
                return text_format.hstore_text(parsed_json(value.encode()))
            case "numeric" | "money" | "int2" | "int4" | "int8" | "float4" | "float8", bytes():
                raise ValueError("the converter has dropped the scale of this decimal; set decimal.handling.mode=string on the source")
            case "numeric" | "float4" | "float8", dict():
                return f"{schemaless_decimal(value):f}"
            case _, bytes():
                return f"\\x{value.hex()}"
            case _, Decimal():
                return _decimal_text(value)
            case "float4" | "float8", LongNumber():
                return with_quoted_floats(float(value))
            case _, LongNumber():
                return str(value)
            case _, float():
                return with_quoted_floats(value)
            case "text" | "varchar" | "bpchar", dict() | list():
                return json_text(value)
        return value

    def _timestamp(self, value: Any, type_name: str, schema: Schema | None) -> str:
        if type(value) is int and value in debezium.INFINITIES and (abs(value) > 1 << 31 or type_name == "date"):
            return debezium.INFINITIES[value]
        microseconds = debezium.microseconds_of(value, schema)
        if microseconds is None and type_name == "date" and is_day_count(value, schema):
            microseconds = value * DAY_US
        if isinstance(value, str) and value in INFINITE_TIMESTAMPS:
            return value
        if isinstance(value, str) and value.startswith(("+", "-", "0000")):
            microseconds = text_format.parse_timestamp(value)  # a year that Python does not have
        if microseconds is not None:
            return text_format.timestamp_text(microseconds)
        found: date = self._values.converted(value, date if type_name == "date" else datetime, schema, has_zone=type_name == "timestamptz")
        return found.isoformat()


def _duration(value: int, type_name: str, schema: Schema | None) -> str:
    microseconds = debezium.microseconds_of(value, schema)
    if microseconds is None:
        if type_name == "interval" and schema is None:
            return str(value)  # seconds, as in SQL
        raise ValueError("an integer needs one of Debezium's schemas, which specifies its unit")
    if type_name != "interval":
        return text_format.time_text(microseconds)
    days, rest = divmod(abs(microseconds), DAY_US)
    sign = "-" if microseconds < 0 else "+"
    return f"{sign}{days} days {sign}{text_format.time_text(rest)}"


def _decimal_text(number: Decimal) -> str:
    text = f"{number:f}"
    # The padding of an unconstrained numeric is not part of the value.
    return text.rstrip("0").rstrip(".") if len(text.partition(".")[2]) == UNCONSTRAINED_SCALE else text


def _name_of(table: Table) -> str:
    return ".".join(quoted(part) for part in (table.schema, table.name) if part)
