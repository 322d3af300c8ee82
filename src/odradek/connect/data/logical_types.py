"""Connect's logical types Decimal, Date, Time and Timestamp, with Kafka's schema names.

Their Python values are `decimal.Decimal`, `datetime.date`, `datetime.time` and `datetime.datetime` in UTC. Converters use the base types:
the bytes of an unscaled integer, days, milliseconds since midnight, and milliseconds since 1970.
"""

from __future__ import annotations

import logging
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import cache
from typing import Any, Final

from odradek.changes.event_values import INFINITE_DATES as INFINITE_DATES
from odradek.changes.event_values import INFINITE_TIMESTAMPS as INFINITE_TIMESTAMPS
from odradek.changes.event_values import NEWER_INFINITE_DATES as NEWER_INFINITE_DATES
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Schema
from odradek.values.scalars import decimal_from_bytes, decimal_to_bytes

_PACKAGE: Final = "org.apache.kafka.connect.data."
DECIMAL_NAME: Final = f"{_PACKAGE}Decimal"
DATE_NAME: Final = f"{_PACKAGE}Date"
TIME_NAME: Final = f"{_PACKAGE}Time"
TIMESTAMP_NAME: Final = f"{_PACKAGE}Timestamp"
LOGICAL_NAMES: Final = frozenset({DECIMAL_NAME, DATE_NAME, TIME_NAME, TIMESTAMP_NAME})
SCALE: Final = "scale"
PRECISION: Final = "connect.decimal.precision"

# PostgreSQL's `infinity` and `-infinity` as the default of a column. `event_values` has their other numbers.
INFINITE_DEFAULT_DATES: Final = {"infinity": 169_560_311, "-infinity": -170_999_002}
INFINITE_DAY_COUNTS: Final = frozenset({*INFINITE_DEFAULT_DATES.values(), *INFINITE_DATES.values(), *NEWER_INFINITE_DATES.values()})

DATE: Final = Schema(type="int32", name=DATE_NAME, version=1)
TIME: Final = Schema(type="int32", name=TIME_NAME, version=1)
TIMESTAMP: Final = Schema(type="int64", name=TIMESTAMP_NAME, version=1)

DAY_MS: Final = 86_400_000
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST_DAY: Final = _EPOCH.date()
_MILLISECOND: Final = timedelta(milliseconds=1)


def decimal_schema(scale: int, *, is_optional: bool = False, precision: int | None = None) -> Schema:
    """The schema of decimals with `scale` fraction digits."""
    parameters = {SCALE: str(scale)} | ({} if precision is None else {PRECISION: str(precision)})
    return Schema(type="bytes", name=DECIMAL_NAME, version=1, parameters=parameters, is_optional=is_optional)


def scale_of(schema: Schema) -> int:
    """Return a decimal schema's scale. Raises DataError if it is missing."""
    try:
        return int(schema.parameters[SCALE])
    except KeyError, ValueError:
        raise DataError(f"a decimal schema needs the integer parameter {SCALE}") from None


def timestamp_of(milliseconds: int) -> datetime:
    """Convert milliseconds since 1970 to a datetime. Raises DataError outside the years 1 to 9999."""
    try:
        return _EPOCH + milliseconds * _MILLISECOND
    except OverflowError:
        raise DataError(f"{milliseconds} milliseconds since 1970 is beyond the year 9999 or before the year 1") from None


def milliseconds_of(moment: datetime) -> int:
    """Convert a datetime to milliseconds since 1970. A naive datetime is treated as UTC."""
    return ((moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)) - _EPOCH) // _MILLISECOND


def as_logical(schema: Schema, value: Any) -> Any:
    """Convert a value of the schema's base type to its logical value.

    Raises:
        DataError: the value is invalid, such as a time of more than 24 hours.
    """
    try:
        match schema.name:
            case "org.apache.kafka.connect.data.Decimal":
                return decimal_from_bytes(value, scale_of(schema))
            case "org.apache.kafka.connect.data.Date":
                return value if value in INFINITE_DAY_COUNTS else _FIRST_DAY + timedelta(days=value)
            case "org.apache.kafka.connect.data.Time":
                if not 0 <= value < DAY_MS:
                    raise DataError(f"{value} ms is not a valid time of day")
                return (_EPOCH + value * _MILLISECOND).time()
            case "org.apache.kafka.connect.data.Timestamp":
                return value if value in INFINITE_TIMESTAMPS.values() else timestamp_of(value)
    except (TypeError, ValueError, OverflowError) as error:
        raise DataError(f"{value!r} is not a valid {schema.name}: {error}") from None
    return value


def checked_precision(value: Any) -> Any:
    """Return a value that is about to be written in milliseconds. The first time that loses digits, log a warning."""
    if getattr(value, "microsecond", 0) % 1_000:
        _warn_of_truncation()
    return value


@cache
def _warn_of_truncation() -> None:
    logging.getLogger("odradek.connect").warning("Connect's Time and Timestamp are truncated to milliseconds")


def as_base(schema: Schema, value: Any) -> Any:
    """Convert a logical value to the schema's base type. Values of other schemas are returned unchanged.

    Raises:
        DataError: the value has the wrong type.
    """
    match schema.name, value:
        case "org.apache.kafka.connect.data.Decimal", Decimal():
            return unscaled_bytes(value, scale_of(schema))
        case "org.apache.kafka.connect.data.Timestamp", datetime():
            return milliseconds_of(checked_precision(value))
        case "org.apache.kafka.connect.data.Date", date() if not isinstance(value, datetime):
            return (value - _FIRST_DAY).days
        case "org.apache.kafka.connect.data.Time", time():
            return ((value.hour * 60 + value.minute) * 60 + value.second) * 1_000 + checked_precision(value).microsecond // 1_000
        case "org.apache.kafka.connect.data.Timestamp", int() if value in INFINITE_TIMESTAMPS.values():
            return value
        case "org.apache.kafka.connect.data.Date", int() if value in INFINITE_DAY_COUNTS:
            return value
    if schema.name in LOGICAL_NAMES:
        raise DataError(f"{value!r} of type {type(value).__name__} is not a valid {schema.name}")
    return value


def unscaled_bytes(value: Decimal, scale: int) -> bytes:
    """Encode a decimal's unscaled value as the shortest big-endian two's complement.

    Raises:
        DataError: the value has more than `scale` fraction digits, or is not finite.
    """
    try:
        return decimal_to_bytes(value, scale)
    except ValueError as error:
        raise DataError(str(error)) from None
