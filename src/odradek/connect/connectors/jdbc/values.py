"""Converts record values to what a column takes, and a driver's values to record values.

Schemaless JSON has no temporal types, so the column type decides: a timestamp is ISO 8601 or milliseconds since 1970. A column without a
time zone holds the local time of `db.timezone`. Debezium's types have no zone to apply, and are written as they are.
"""

from __future__ import annotations

import json
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from decimal import Decimal
from typing import Any, Final, final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from odradek.base.errors import SettingError
from odradek.base.long_numbers import LongNumber
from odradek.base.time_of_day import parse_time_of_day
from odradek.changes.column_types import exact_decimal
from odradek.changes.event_values import decode_bits
from odradek.changes.row_objects import to_date, to_datetime
from odradek.changes.row_text import DAY_US
from odradek.connect.connectors.jdbc.lost_digits import check_float, check_mysql_json, check_value
from odradek.connect.converters.json_text import json_text
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import INFINITE_DAY_COUNTS, timestamp_of
from odradek.connect.data.schema import Schema
from odradek.connect.databases.connecting import JsonText
from odradek.connect.databases.library import mysql, sqlalchemy
from odradek.connect.databases.postgres.text_format import time_text

# The most fraction digits of a number in PostgreSQL.
_SCALE_MAX: Final = 16_383
# The years 1 to 9999 in days since 1970. As milliseconds, all of these numbers would be within an hour of 1970-01-01.
_DAYS: Final = range(-719_162, 2_932_897)


def zone_named(name: str) -> tzinfo:
    """Raises SettingError if there is no such zone."""
    if name.strip().upper() in ("", "UTC", "GMT", "Z"):
        return UTC
    try:
        return ZoneInfo(name.strip())
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise SettingError(f"db.timezone={name} is not a time zone, such as Europe/Berlin") from None


def is_day_count(value: Any, schema: Schema | None) -> bool:
    """Whether an integer for a date column counts days. Debezium's dates do, also after a converter has dropped their schema name."""
    return type(value) is int and (value in _DAYS or value in INFINITE_DAY_COUNTS or (schema is not None and schema.type == "int32"))


def as_json(value: Any, *, has_schema: bool) -> JsonText:
    """The content of a JSON column. A string that holds a JSON document is that document.

    In a schemaless record, only an object or an array counts as a document, because "1" was distinct from 1 in the record's own JSON.
    """
    if isinstance(value, str) and (has_schema or value.lstrip().startswith(("{", "["))):
        try:
            # Only the syntax matters. `int` rejects NaN, which Python's parser would accept.
            json.loads(value, parse_int=len, parse_constant=int)
        except ValueError, RecursionError:
            pass
        else:
            return JsonText(value)
    return JsonText(json_text(value))


def without_debezium_struct(value: Any, schema: Schema | None) -> Any:
    """A `VariableScaleDecimal` as a number. Protobuf does not keep the name of a nested message, so the fields identify it too."""
    if isinstance(value, dict) and value.keys() == {"scale", "value"} and schema is not None and isinstance(value["value"], bytes):
        return exact_decimal(value)
    return value


def schemaless_decimal(struct: dict[str, Any]) -> Decimal:
    """The number in a `VariableScaleDecimal` that was written as plain JSON. Raises ValueError for any other object."""
    match struct:
        case {"scale": int(scale), "value": str(digits), **rest} if not rest and abs(scale) <= _SCALE_MAX:
            return exact_decimal(digits, scale)
    raise ValueError("it is not a number")


@final
class ColumnValues:
    """Applies `db.timezone`."""

    def __init__(self, zone: tzinfo, *, is_lossy: bool = True, is_mysql: bool = False) -> None:
        """`is_lossy` lets the database round a value."""
        self.zone = zone
        self.is_lossy = is_lossy
        self._checks_json = is_mysql and not is_lossy

    def fitted(self, value: Any, column_type: Any, schema: Schema | None = None) -> Any:
        """A value for a column of an SQLAlchemy type; `schema` is None in a schemaless record.

        Raises:
            DataError: the column cannot hold the value.
        """
        if value is None:
            return None
        value = without_debezium_struct(value, schema)
        if isinstance(column_type, sqlalchemy.JSON):
            return self._json(value, schema)
        try:
            # SQLAlchemy reports Decimal for MySQL's DOUBLE, which would limit it to 65 digits.
            wanted = float if isinstance(column_type, sqlalchemy.Float) else column_type.python_type
        except NotImplementedError:
            wanted = object
        try:
            if isinstance(column_type, mysql.BIT):
                return decode_bits(value) if isinstance(value, bytes) else int(value)
            if (
                isinstance(column_type, mysql.TINYINT | mysql.SMALLINT | mysql.MEDIUMINT | mysql.INTEGER | mysql.BIGINT)
                and isinstance(value, float | Decimal)
                and value != int(value)
            ):
                raise ValueError("it is not an integer")  # MySQL would round it, even in strict mode
            converted = self.converted(value, wanted, schema, has_zone=bool(getattr(column_type, "timezone", False)))
            if not self.is_lossy and type(converted) not in (int, str):
                check_value(converted, column_type)
            return converted
        except (ValueError, TypeError, ArithmeticError) as error:
            raise DataError(f"a column of type {column_type} cannot hold {value!r:.80}: {error}") from error

    def _json(self, value: Any, schema: Schema | None) -> JsonText:
        document = as_json(value, has_schema=schema is not None)
        try:
            if self._checks_json:
                check_mysql_json(document)
        except ValueError as error:
            raise DataError(f"a column of type JSON cannot hold the value: {error}") from error
        return document

    def converted(self, value: Any, wanted: type, schema: Schema | None, *, has_zone: bool = False) -> Any:
        """The value as the Python type `wanted`, if the driver cannot convert it. Raises ValueError, TypeError or ArithmeticError."""
        if wanted in (datetime, date, time) and (microseconds := debezium.microseconds_of(value, schema)) is not None:
            local = to_datetime(microseconds)
            if wanted is time and not 0 <= microseconds < DAY_US:
                raise ValueError("it is not a time of day")
            return local.date() if wanted is date else local.time() if wanted is time else local.replace(tzinfo=UTC if has_zone else None)
        if wanted is datetime:
            moment = _timestamp(value, self.zone if schema is not None else UTC)
            return moment if has_zone else moment.astimezone(self.zone).replace(tzinfo=None)
        if wanted is date:
            if is_day_count(value, schema):
                return to_date(value)
            return date.fromisoformat(value[:10]) if isinstance(value, str) else _timestamp(value, UTC).date()
        if wanted is time and not isinstance(value, time | datetime):
            return parse_time_of_day(value)
        if wanted in (Decimal, float) and isinstance(value, dict):
            value = schemaless_decimal(value)
        if wanted is float and not self.is_lossy:
            check_float(value)
        if wanted is Decimal and not isinstance(value, Decimal):
            return Decimal(str(value))
        if wanted is str and isinstance(value, dict | list | Decimal):
            return f"{value:f}" if isinstance(value, Decimal) else json_text(value)
        if wanted in (str, float) and isinstance(value, LongNumber):
            return str(value) if wanted is str else float(value)
        if wanted is bytes and isinstance(value, str):
            return value.encode()
        return value

    def from_column(self, value: Any) -> Any:
        """A driver's value as a record has it."""
        match value:
            case datetime():
                return (value if value.tzinfo is not None else value.replace(tzinfo=self.zone)).astimezone(UTC)
            case timedelta():
                # MySQL's TIME is a duration, which is nearly always a time of day.
                if timedelta() <= value < timedelta(days=1):
                    return (datetime.min + value).time()
                return ("-" if value < timedelta() else "") + time_text(abs(value) // timedelta(microseconds=1))
            case memoryview() | bytearray():
                return bytes(value)
        return value


def _timestamp(value: Any, zone_of_text: tzinfo) -> datetime:
    match value:
        case datetime():
            return value if value.tzinfo is not None else value.replace(tzinfo=UTC)
        case date():
            return datetime.combine(value, time(), UTC)
        case int() if not isinstance(value, bool):
            return timestamp_of(value)
        case str():
            found = datetime.fromisoformat(value)
            return found if found.tzinfo is not None else found.replace(tzinfo=zone_of_text)
    raise TypeError("it is not a timestamp")
