"""Maps the columns of MySQL, MariaDB and SQLite to Connect schemas, and holds the rules for decimals and timestamps of all databases."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from decimal import Context, Decimal
from typing import Any, Final
from uuid import UUID

from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.converters.json_text import json_text
from odradek.connect.data.logical_types import DATE, DECIMAL_NAME, LOGICAL_NAMES, TIME, TIMESTAMP, decimal_schema, scale_of
from odradek.connect.data.schema import BOOLEAN, BYTES, FLOAT64, INT16, INT32, INT64, STRING, Schema, array_of
from odradek.connect.databases.library import mysql, sqlalchemy

# An integer with this many digits always fits 64 bits.
INT64_DIGITS: Final = 18
# Confluent's connector gives an unconstrained numeric this scale. The precision is the largest that PostgreSQL lets a column declare.
UNCONSTRAINED_SCALE: Final = 127
UNCONSTRAINED_PRECISION: Final = 1_000
# Avro and Parquet provide for at least this precision unless the schema declares a larger one.
_DEFAULT_PRECISION: Final = 38
# A double rounds some integers beyond this one.
_DOUBLE_INTEGER_MAX: Final = 1 << 53
_EXACT: Final = Context(prec=150_000)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_BY_PYTHON_TYPE: Final[Mapping[type, Schema]] = {
    bool: BOOLEAN, int: INT64, float: FLOAT64, str: STRING, bytes: BYTES, datetime: TIMESTAMP, date: DATE, time: TIME,
}  # fmt: skip


def schema_of_column(column_type: Any, *, is_nullable: bool, numeric_mapping: str, is_sqlite: bool) -> Schema:
    """The schema of an SQLAlchemy type. JSON and other types that Connect lacks become strings."""
    found = _present(column_type, numeric_mapping, is_sqlite=is_sqlite)
    return found.as_optional() if is_nullable else found


def _present(column_type: Any, numeric_mapping: str, *, is_sqlite: bool) -> Schema:
    if isinstance(column_type, mysql.TINYINT) and column_type.display_width == 1:
        return BOOLEAN  # MySQL's BOOLEAN is an alias for it
    if isinstance(column_type, sqlalchemy.ARRAY) and column_type.dimensions in (None, 1):
        return array_of(_present(column_type.item_type, numeric_mapping, is_sqlite=is_sqlite).as_optional())
    if isinstance(column_type, sqlalchemy.Float):
        return FLOAT64
    if isinstance(column_type, sqlalchemy.Integer) and not is_sqlite:  # in SQLite, every integer may have eight bytes
        size = 0 if isinstance(column_type, sqlalchemy.SmallInteger) else 2 if isinstance(column_type, sqlalchemy.BigInteger) else 1
        # An unsigned column needs the next larger type, unless it is smaller than its signed schema. For BIGINT, see `struct_value`.
        is_widened = getattr(column_type, "unsigned", False) and not isinstance(column_type, mysql.TINYINT | mysql.MEDIUMINT)
        return (INT16, INT32, INT64, INT64)[size + is_widened]
    if isinstance(column_type, sqlalchemy.Numeric):
        if is_sqlite and column_type.scale is None:
            return FLOAT64  # which is how SQLite stores fractions. For long integers, see `struct_value`.
        digits = None if column_type.precision is None else (column_type.precision, column_type.scale or 0)
        return numeric_schema(digits, numeric_mapping)
    if isinstance(column_type, mysql.TINYBLOB | mysql.MEDIUMBLOB | mysql.LONGBLOB):
        return BYTES
    if isinstance(column_type, mysql.BIT | mysql.YEAR):
        return STRING
    try:
        return _BY_PYTHON_TYPE.get(column_type.python_type, STRING)
    except NotImplementedError:
        return STRING


def numeric_schema(digits: tuple[int, int] | None, numeric_mapping: str) -> Schema:
    """`digits` is the precision and the scale, or None for an unconstrained column. Only `numeric.mapping` makes it a float."""
    if digits is None:
        is_double = numeric_mapping.startswith("best_fit")
        return FLOAT64 if is_double else decimal_schema(UNCONSTRAINED_SCALE, precision=UNCONSTRAINED_PRECISION)
    precision, scale = digits
    fits = precision <= INT64_DIGITS
    if scale == 0 and fits and numeric_mapping != "none":
        return INT64
    if scale > 0 and (numeric_mapping == "best_fit_eager_double" or (numeric_mapping == "best_fit" and fits)):
        return FLOAT64
    return decimal_schema(scale, precision=precision if precision > _DEFAULT_PRECISION else None)


def struct_value(value: Any, schema: Schema, values: ColumnValues) -> Any:
    """A driver's value as its schema requires. Some values need another schema, which `schema_of_value` returns.

    Raises:
        ValueError: the schema cannot hold the value.
    """
    if value is None:
        return None
    if schema.name == DECIMAL_NAME:
        return scaled(value, scale_of(schema))
    if schema.type == "array" and schema.items is not None:
        items = schema.items
        return [struct_value(one, items, values) for one in value]
    found = values.from_column(value)
    match schema.type:
        case "int64" if type(found) is int and found >= 1 << 63:
            return Decimal(found)
        case "int64" if isinstance(found, Decimal):
            return int(found)
        case "float64" if type(found) is int and abs(found) > _DOUBLE_INTEGER_MAX:
            return Decimal(found)
        case "float64":
            return float(found)
        case "boolean":
            if found not in (0, 1):
                raise ValueError("the column is a BOOLEAN or TINYINT(1), but the value is neither 0 nor 1")
            return bool(found)
        case "string" if not isinstance(found, str):
            return str(found) if isinstance(found, UUID | int | float | Decimal) else json_text(found)
    return found


def schema_of_value(value: Any, schema: Schema) -> Schema:
    """The column's schema, unless it cannot hold the value.

    In MySQL, such values are a BIGINT UNSIGNED beyond int64, a zero date, and a TIME outside one day. In SQLite, they are a long integer
    in a NUMERIC column, and a fraction or text in an INTEGER column.
    """
    if isinstance(value, Decimal) and schema.type in ("int64", "float64"):
        return decimal_schema(0, is_optional=schema.is_optional)
    if isinstance(value, float) and schema.type == "int64":
        return Schema(type="float64", is_optional=schema.is_optional)
    if isinstance(value, str) and (schema.name in LOGICAL_NAMES or schema.type in ("int64", "float64")):
        return Schema(type="string", is_optional=schema.is_optional)
    return schema


def scaled(value: Decimal | float | str, scale: int) -> Decimal:
    """The number with exactly `scale` fraction digits. Raises ValueError if that would change it, unless it is one of SQLite's floats."""
    number = Decimal(repr(value) if isinstance(value, float) else value)
    if not number.is_finite():
        raise ValueError(f"a decimal cannot hold {number}")
    found = number.quantize(Decimal(1).scaleb(-scale), context=_EXACT)
    if found != number and not isinstance(value, float):
        raise ValueError(f"the value has more than {scale} fraction digits")
    return found


def granular_schema(schema: Schema, granularity: str) -> Schema:
    """The schema of a timestamp column under `timestamp.granularity`."""
    found = INT64 if granularity.endswith("_long") else STRING
    return found.as_optional() if schema.is_optional else found


def granular_value(timestamp: datetime | int, granularity: str, zone: tzinfo) -> int | str:
    """A timestamp under `timestamp.granularity`. Raises ValueError if it does not fit."""
    if not isinstance(timestamp, datetime):
        raise ValueError(f"timestamp.granularity={granularity} cannot hold infinity")
    is_nanos = granularity.startswith("nanos")
    if granularity.endswith("iso_datetime_string"):
        return timestamp.astimezone(zone).replace(tzinfo=None).isoformat(timespec="microseconds") + ("000" if is_nanos else "")
    number = (timestamp - _EPOCH) // timedelta(microseconds=1) * (1_000 if is_nanos else 1)
    if granularity.endswith("_string"):
        return str(number)
    if not -(1 << 63) <= number < 1 << 63:
        raise ValueError("the timestamp does not fit 64 bits of nanoseconds")
    return number
