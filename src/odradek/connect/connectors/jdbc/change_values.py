"""Restores the types that a change event loses in JSON without a schema, from the target's columns. It does no I/O.

Such an event has binary values as base64, JSON documents as strings, and times as integers whose unit depends on the source column.
This module only finds the schema. The value is then decoded like one that came with it.
"""

from __future__ import annotations

import logging
from base64 import b64decode
from functools import lru_cache
from typing import Any, Final

from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DAY_MS
from odradek.connect.data.schema import BYTES, Schema, array_of
from odradek.connect.databases.library import mysql, sqlalchemy
from odradek.connect.databases.postgres.column_types import ColumnType

log = logging.getLogger("odradek.connect")

SCHEMA_HINT: Final = (
    "A change event without a schema loses its types: set key.converter and value.converter to JsonConverter with schemas.enable=true, "
    "or to AvroConverter, on the source and the sink"
)
# In milliseconds since 1970, the years 1 to 9999 and 1900 to 2199. As microseconds, the latter are within 12 weeks of 1970-01-01.
_POSSIBLE_MS: Final = range(-62_135_596_800_000, 253_402_300_800_000)
_LIKELY_MS: Final = range(-2_208_988_800_000, 7_258_118_400_000)
_MILLISECOND_PRECISIONS: Final = range(4)


def restored(value: Any, kind: ColumnType, connector: str, column: str) -> tuple[Any, Schema | None]:
    """The value and the schema that the source had. `connector` is `source.connector`, or empty if it is unknown.

    Raises:
        DataError: the unit of a time is ambiguous, or a binary value is not base64.
    """
    match kind.name, value:
        case "array", list() if kind.element is not None:
            items = [restored(one, kind.element, connector, column) for one in value]
            schema = next((schema for _, schema in items if schema is not None), None)
            if any(item_schema not in (None, schema) for _, item_schema in items):
                # Each item has its own guess of the unit, but an array has one schema.
                microseconds = [item * 1_000 if unit in (debezium.TIME, debezium.TIMESTAMP) else item for item, unit in items]
                return microseconds, array_of(debezium.MICRO_TIME if kind.element.name == "time" else debezium.MICRO_TIMESTAMP)
            return [one for one, _ in items], schema and array_of(schema)
        case "json" | "jsonb", str():
            return value, debezium.JSON
        case "bytea", str():
            return _decoded(value, column), BYTES
        case "bit" | "varbit", str() if value.strip("01") or (not value and kind.name == "bit"):
            return _decoded(value, column), debezium.BITS
        case "lseg" | "path" | "box" | "polygon", {"wkb": str(wkb)}:
            return {**value, "wkb": _decoded(wkb, column)}, None
        case "interval", int():
            return value, debezium.MICRO_DURATION
        case "time", int():
            return value, _time_schema(value, kind, connector, column)
        case "timestamp" | "timestamptz", int():
            return value, _timestamp_schema(value, kind, column)
    return value, None


def postgres_equivalent(column_type: Any) -> ColumnType:
    """The type that `restored` needs for a column of another database."""
    names: dict[type, str] = {
        sqlalchemy.JSON: "json", sqlalchemy.DateTime: "timestamp", sqlalchemy.Time: "time", mysql.BIT: "bit",
        **dict.fromkeys((sqlalchemy.LargeBinary, sqlalchemy.BINARY, sqlalchemy.VARBINARY), "bytea"),
        **dict.fromkeys((mysql.TINYBLOB, mysql.MEDIUMBLOB, mysql.LONGBLOB), "bytea"),
    }  # fmt: skip
    return ColumnType(
        next((names[one] for one in type(column_type).__mro__ if one in names), "other"), getattr(column_type, "fsp", -1) or 0
    )


def _decoded(text: str, column: str) -> bytes:
    try:
        return b64decode(text, altchars=b"-_", validate=True)
    except ValueError:
        raise DataError(f"the value of {column} is not valid base64") from None


def _time_schema(number: int, kind: ColumnType, connector: str, column: str) -> Schema:
    if not 0 < number <= DAY_MS or connector in ("mysql", "mariadb"):
        return debezium.MICRO_TIME
    if connector == "postgresql" and kind.modifier in _MILLISECOND_PRECISIONS:
        return debezium.TIME
    raise _ambiguous(number, column)


def _timestamp_schema(number: int, kind: ColumnType, column: str) -> Schema:
    if number not in _POSSIBLE_MS:
        return debezium.MICRO_TIMESTAMP
    if number and kind.modifier not in _MILLISECOND_PRECISIONS:
        if number not in _LIKELY_MS:
            raise _ambiguous(number, column)
        _warn_once(column)
    return debezium.TIMESTAMP


def _ambiguous(number: int, column: str) -> DataError:
    return DataError(f"the value {number} of {column} could be milliseconds or microseconds")


@lru_cache(maxsize=1_000)
def _warn_once(column: str) -> None:
    log.warning("a timestamp without a schema was read as milliseconds", extra={"column": column, "remedy": SCHEMA_HINT})
