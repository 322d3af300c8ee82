"""Maps SQL types to PostgreSQL's, and encodes result values in its text and binary formats.

An array of scalars is a PostgreSQL array. A map, a struct or any other array is `json`.
"""

from __future__ import annotations

import base64
import datetime
import json
import math
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final, NamedTuple

from odradek.base.sql_labels import unfolded
from odradek.changes.source_types import split_database_collation
from odradek.changes.structure import DataType
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.standard import intervals, text_forms
from odradek.sql.language.functions.standard.infinite_dates import DAYS_BY_TEXT, TEXT_BY_DAYS, with_infinite
from odradek.sql.language.functions.standard.timestamps import INFINITY, date_text
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, MapType, SqlType, StructType, is_standard_only
from odradek.sql.runtime.ddl.column_origins import BPCHAR_OID, FLOAT4_OID, INT2_OID, VARCHAR_OID, numeric_modifier
from odradek.sql.serving.postgres.wire.messages import sized

Encoder = Callable[[Any], bytes]

ENCODING_ERRORS: Final = (ArithmeticError, ValueError, struct.error)
DAY_MS: Final = 86_400_000
_DAY_LENGTHS: Final = {"TIME": DAY_MS, "TIME_US": DAY_MS * 1000}
# PostgreSQL counts binary dates and timestamps from 2000-01-01.
EPOCH_DAYS: Final = 10_957
EPOCH_MICROS: Final = EPOCH_DAYS * DAY_MS * 1000
EPOCH: Final = datetime.datetime(1970, 1, 1)


class TimeOutsideDay(ValueError):
    """MySQL's TIME is a duration. Drivers misread such a value as a `time`, or reject it."""


class PostgresType(NamedTuple):
    name: str
    sql_name: str
    oid: int
    array_oid: int
    size: int
    category: str


class DeclaredType(NamedTuple):
    """The type in a RowDescription. An encoder is None if it is that of the column's SQL type."""

    oid: int
    size: int
    modifier: int
    binary: Encoder | None = None
    text: Encoder | None = None


@dataclass(frozen=True)
class DeclaredColumn(Column):
    """A result column that has its type in a source's database."""

    declared: DeclaredType = field(kw_only=True, compare=False, repr=False)

    @classmethod
    def of(cls, column: Column, declared: DeclaredType) -> DeclaredColumn:
        label, source_type, is_required = column.label, column.source_type, column.is_required
        return cls(column.name, column.type, column.part, label=label, source_type=source_type, is_required=is_required, declared=declared)


JSON: Final = PostgresType("json", "json", 114, 199, -1, "U")
SCALAR_TYPES: Final = {
    "BOOLEAN": PostgresType("bool", "boolean", 16, 1000, 1, "B"),
    "INTEGER": PostgresType("int4", "integer", 23, 1007, 4, "N"),
    "BIGINT": PostgresType("int8", "bigint", 20, 1016, 8, "N"),
    "DOUBLE": PostgresType("float8", "double precision", 701, 1022, 8, "N"),
    "DECIMAL": PostgresType("numeric", "numeric", 1700, 1231, -1, "N"),
    "STRING": PostgresType("text", "text", 25, 1009, -1, "S"),
    "BYTES": PostgresType("bytea", "bytea", 17, 1001, -1, "U"),
    "DATE": PostgresType("date", "date", 1082, 1182, 4, "D"),
    "TIME": PostgresType("time", "time without time zone", 1083, 1183, 8, "D"),
    "TIMESTAMP": PostgresType("timestamp", "timestamp without time zone", 1114, 1115, 8, "D"),
    "TIMESTAMP_TZ": PostgresType("timestamptz", "timestamp with time zone", 1184, 1185, 8, "D"),
    "INTERVAL": PostgresType("interval", "interval", 1186, 1187, 16, "T"),
    "JSON": JSON,
    "JSONB": PostgresType("jsonb", "jsonb", 3802, 3807, -1, "U"),
}
SCALAR_TYPES.update(DECFLOAT=SCALAR_TYPES["DECIMAL"], TIME_US=SCALAR_TYPES["TIME"], TIMESTAMP_US=SCALAR_TYPES["TIMESTAMP"])
UUID: Final = PostgresType("uuid", "uuid", 2950, 2951, 16, "U")
_WITH_UUID: Final = SCALAR_TYPES | {"STRING": UUID}
# The engine holds their values in a wider type.
_NARROW_TYPES: Final = (
    PostgresType("int2", "smallint", INT2_OID, 1005, 2, "N"),
    PostgresType("float4", "real", FLOAT4_OID, 1021, 4, "N"),
    PostgresType("bpchar", "character", BPCHAR_OID, 1014, -1, "S"),
    PostgresType("varchar", "character varying", VARCHAR_OID, 1015, -1, "S"),
)
# The types that every session has.
BUILT_IN_TYPES: Final = tuple(
    DataType(own.oid, "pg_catalog", own.name, own.sql_name, own.category, own.size, array_oid=own.array_oid)
    for own in (*dict.fromkeys(SCALAR_TYPES.values()), *_NARROW_TYPES, UUID)
)


def postgres_type(sql_type: SqlType, *, is_uuid: bool = False) -> PostgresType:
    """`is_uuid` applies to text, and to the items of an array of text."""
    scalar_types = _WITH_UUID if is_uuid else SCALAR_TYPES
    if isinstance(sql_type, ArrayType) and (item := scalar_types.get(sql_type.item.base)):
        return PostgresType(f"_{item.name}", f"{item.sql_name}[]", item.array_oid, 0, -1, "A")
    return scalar_types.get(sql_type.base, JSON)


def is_sent_as_uuid(column: Column, dialect: Dialect) -> bool:
    if not dialect.has_uuids or column.source_type is None:
        return False
    return split_database_collation(column.source_type)[0] in ("uuid", "uuid[]")


def result_type(column: Column, dialect: Dialect) -> DeclaredType:
    if isinstance(column, DeclaredColumn):
        return column.declared
    mapped = postgres_type(column.type, is_uuid=is_sent_as_uuid(column, dialect))
    return DeclaredType(mapped.oid, mapped.size, type_modifier(column.type))


def special_encoder(column: Column, dialect: Dialect, *, is_binary: bool) -> Encoder | None:
    """None if the column's values are encoded as those of its SQL type."""
    if isinstance(column, DeclaredColumn):
        return column.declared.binary if is_binary else column.declared.text
    return encoder(column.type, dialect, is_binary=True, is_uuid=True) if is_binary and is_sent_as_uuid(column, dialect) else None


def column_encoder(column: Column, dialect: Dialect, *, is_binary: bool) -> Encoder:
    """The encoder raises one of ENCODING_ERRORS for a value that the column's type cannot hold."""
    encode = special_encoder(column, dialect, is_binary=is_binary) or encoder(column.type, dialect, is_binary=is_binary)
    item = column.type.item if isinstance(column.type, ArrayType) else column.type
    if (day_length := _DAY_LENGTHS.get(item.base)) is None:
        return encode

    def encode_time(value: Any) -> bytes:
        if any(time is not None and not 0 <= time <= day_length for time in (value if isinstance(value, list) else [value])):
            raise TimeOutsideDay
        return encode(value)

    return encode_time


def type_modifier(sql_type: SqlType) -> int:
    return numeric_modifier(sql_type) if isinstance(sql_type, DecimalType) else -1


def column_name(column: Column, dialect: Dialect) -> str:
    return column.standard_name if dialect.is_standard else unfolded(column.name)


def encoder(sql_type: SqlType, dialect: Dialect, *, is_binary: bool, is_uuid: bool = False) -> Encoder:
    """Return the encoder for values that are not NULL. It raises OverflowError or struct.error for a time that is out of range."""
    if is_binary and is_uuid and sql_type.base == "STRING":
        return lambda text: bytes.fromhex(text.replace("-", ""))
    is_json = postgres_type(sql_type) == JSON
    has_same_text = sql_type.base in _SAME_TEXT or postgres_type(sql_type).name in ("date", "_date")
    if (dialect.is_standard or is_standard_only(sql_type)) and (is_json or not is_binary) and not has_same_text:
        as_text = text_forms.formatter(sql_type, dialect.zone)
        return lambda value: as_text(value).encode(errors="replace")
    if is_json:
        return lambda value: _utf8(json.dumps(_as_json(value, sql_type), ensure_ascii=False))
    if not isinstance(sql_type, ArrayType):
        return (_BINARY if is_binary else _TEXT)[sql_type.base]
    item = encoder(sql_type.item, dialect, is_binary=is_binary, is_uuid=is_uuid)
    item_oid = postgres_type(sql_type.item, is_uuid=is_uuid).oid

    def binary_array(values: list[Any]) -> bytes:
        header = struct.pack("!iiIii", 1, None in values, item_oid, len(values), 1) if values else struct.pack("!iiI", 0, 0, item_oid)
        return header + sized(None if value is None else item(value) for value in values)

    def text_array(values: list[Any]) -> bytes:
        return b"{" + b",".join(b"NULL" if value is None else _array_item(item(value)) for value in values) + b"}"

    return binary_array if is_binary else text_array


def _array_item(text: bytes) -> bytes:
    if text.replace(b"-", b"").replace(b".", b"").isalnum() and text.upper() != b"NULL":
        return text
    return b'"' + text.replace(b"\\", b"\\\\").replace(b'"', b'\\"') + b'"'


def _as_json(value: Any, sql_type: SqlType) -> Any:
    if value is None:
        return None
    if isinstance(sql_type, ArrayType):
        return [_as_json(item, sql_type.item) for item in value]
    if isinstance(sql_type, MapType):
        return {_as_json(key, sql_type.key): _as_json(item, sql_type.value) for key, item in value.items()}
    if isinstance(sql_type, StructType):
        return {unfolded(part.name): _as_json(value[part.name], part.type) for part in sql_type.fields}
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Decimal):
        # A JSON number becomes a double in most clients, so a decimal that a double would change stays a string.
        return float(value) if Decimal(repr(float(value))) == value else format(value, "f")
    is_text = sql_type.base in ("DATE", "TIME", "TIMESTAMP") or (isinstance(value, float) and not math.isfinite(value))
    return _TEXT[sql_type.base](value).decode() if is_text else value


def _utf8(value: str) -> bytes:
    return value.encode(errors="replace")


def _double_text(value: float) -> bytes:
    if math.isfinite(value):
        return repr(value).removesuffix(".0").encode()
    return b"NaN" if math.isnan(value) else b"Infinity" if value > 0 else b"-Infinity"


def _timestamp_text(milliseconds: int) -> bytes:
    text = (EPOCH + datetime.timedelta(milliseconds=milliseconds)).isoformat(" ", "milliseconds")
    return text.rstrip("0").removesuffix(".").encode()


def _numeric(value: Decimal) -> bytes:
    """Encode a decimal as base-10,000 digits. The weight is the exponent of the first one."""
    whole, _, fraction = format(value.copy_abs(), "f").partition(".")
    whole = whole.lstrip("0")
    whole = "0" * (-len(whole) % 4) + whole
    text = whole + fraction + "0" * (-len(fraction) % 4)
    digits = [int(text[start : start + 4]) for start in range(0, len(text), 4)]
    return struct.pack(f"!HhHH{len(digits)}H", len(digits), len(whole) // 4 - 1, 0x4000 if value < 0 else 0, len(fraction), *digits)


def _binary_timestamp(micros: int) -> bytes:
    return _INT64.pack(INFINITY if micros == INFINITY else -INFINITY - 1 if micros == -INFINITY else micros - EPOCH_MICROS)


_SAME_TEXT: Final = ("BOOLEAN", "INTEGER", "BIGINT", "STRING")
_BINARY_INFINITE_DATES: Final = {DAYS_BY_TEXT["infinity"]: b"\x7f\xff\xff\xff", DAYS_BY_TEXT["-infinity"]: b"\x80\0\0\0"}
_INT64: Final = struct.Struct("!q")
_TEXT: Final[dict[str, Encoder]] = {
    "BOOLEAN": lambda value: b"t" if value else b"f",
    "INTEGER": b"%d".__mod__,
    "BIGINT": b"%d".__mod__,
    "DOUBLE": _double_text,
    "DECIMAL": lambda value: format(value, "f").encode(),
    "STRING": _utf8,
    "BYTES": lambda value: b"\\x" + value.hex().encode(),
    "DATE": lambda days: (TEXT_BY_DAYS.get(days) or date_text(days)).encode(),
    "TIME": lambda milliseconds: _timestamp_text(milliseconds)[11:],
    "TIMESTAMP": _timestamp_text,
}
_BINARY: Final[dict[str, Encoder]] = {
    "BOOLEAN": lambda value: b"\1" if value else b"\0",
    "INTEGER": struct.Struct("!i").pack,
    "BIGINT": _INT64.pack,
    "DOUBLE": struct.Struct("!d").pack,
    "DECIMAL": _numeric,
    "DECFLOAT": _numeric,
    "TIME_US": _INT64.pack,
    "TIMESTAMP_US": _binary_timestamp,
    "TIMESTAMP_TZ": _binary_timestamp,
    "INTERVAL": lambda text: struct.pack("!qii", *reversed(intervals.parts(text))),
    "JSON": _utf8,
    "JSONB": lambda text: b"\1" + _utf8(text),
    "STRING": _utf8,
    "BYTES": bytes,
    "DATE": with_infinite(_BINARY_INFINITE_DATES, lambda days: struct.pack("!i", days - EPOCH_DAYS)),
    "TIME": lambda milliseconds: _INT64.pack(milliseconds * 1000),
    "TIMESTAMP": lambda milliseconds: _INT64.pack((milliseconds - EPOCH_DAYS * DAY_MS) * 1000),
}
