"""Maps PostgreSQL's types to Debezium's: a schema, and a function that parses a value. The WAL and a snapshot supply the same text."""

from __future__ import annotations

import base64
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple, final

from odradek.base.java_hashes import in_hash_map_order
from odradek.base.time_of_day import parse_time_of_day
from odradek.changes.placeholders import unavailable_uuid
from odradek.changes.row_text import interval_parts, timestamptz_text
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.converters.json_text import json_text
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data import logical_types as logical
from odradek.connect.data.logical_types import INFINITE_DATES, INFINITE_TIMESTAMPS, decimal_schema
from odradek.connect.data.schema import (
    BOOLEAN,
    BYTES,
    FLOAT32,
    FLOAT64,
    INT16,
    INT32,
    INT64,
    OPTIONAL_STRING,
    STRING,
    Schema,
    array_of,
    map_of,
    replace_schema,
)
from odradek.connect.databases.postgres import text_format
from odradek.connect.databases.postgres.column_types import ColumnType
from odradek.connect.databases.postgres.extension_types import parse_sparse_vector, parse_spatial, parse_vector
from odradek.connect.databases.postgres.geometry import parse_geometry
from odradek.connect.databases.postgres.text_format import DAY_US, parse_time, parse_timestamp

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND_DIGITS: Final = 3
# A `money` value is a 64-bit integer.
_MONEY_DIGITS: Final = 19
_BYTE_DIGITS: Final = 3
_MICROSECOND_DIGITS: Final = 6
_UNLIMITED_BITS: Final = 2**31 - 1


class ColumnReader(NamedTuple):
    """The schema of a column's non-null values. `read` raises ValueError or OverflowError for a value that the schema cannot hold."""

    schema: Schema
    read: Callable[[str], Any]


def _int64(number: int) -> int:
    if not -(1 << 63) <= number < 1 << 63:
        raise OverflowError("the value does not fit 64 bits of microseconds")
    return number


def _finite(text: str) -> Decimal:
    number = Decimal(text)
    if not number.is_finite():
        raise ValueError(f"a decimal cannot hold {text}, but decimal.handling.mode=string and double can")
    return number


def _days(text: str) -> int:
    return INFINITE_DATES.get(text) or parse_timestamp(text) // DAY_US


def _milliseconds(text: str) -> int:
    return INFINITE_TIMESTAMPS.get(text) or parse_timestamp(text) // 1_000


def _microseconds(text: str) -> int:
    return INFINITE_TIMESTAMPS.get(text) or _int64(parse_timestamp(text))


def _zoned_timestamp(text: str) -> str:
    return text if text in INFINITE_TIMESTAMPS else timestamptz_text(parse_timestamp(text))


def _zoned_time(text: str) -> str:
    microseconds = parse_time(text)
    return f"{text_format.time_text(microseconds if microseconds == DAY_US else microseconds % DAY_US)}Z"


def _interval_text(text: str) -> str:
    return "P{}Y{}M{}DT{}H{}M{:f}S".format(*interval_parts(text))


def _bits(text: str) -> bytes:
    return int(text, 2).to_bytes((len(text) + 7) // 8, "little")


def _significant_bits(text: str) -> bytes:
    return _bits(text or "0").rstrip(b"\0")


def _padded_timestamp(digits: int, text: str) -> str:
    """ISO 8601 with this many fraction digits. With 0, the fraction that a default can have is kept."""
    if text.endswith("+00") and text[10] == " ":
        whole, fraction = f"{text[:10]}T{text[11:19]}", text[20:-3]
    elif text in INFINITE_TIMESTAMPS:
        return text
    else:
        whole, _, fraction = _zoned_timestamp(text)[:-1].partition(".")
    return f"{whole}.{(fraction + '000000')[:digits]}Z" if digits else f"{whole}.{fraction}".rstrip("0").rstrip(".") + "Z"


def _java_map(text: str) -> dict[str, str | None]:
    pairs = text_format.parse_hstore(text)
    return {name: pairs[name] for name in in_hash_map_order(pairs)}


def _without_trailing_zeros(text: str) -> str:
    return text.rstrip("0").rstrip(".") if "." in text else text


def _array_from_one(text: str) -> list[str | None]:
    if text.startswith("["):
        raise ValueError("an array has a lower bound other than 1")
    return text_format.parse_array(text)


def _spatial_array(item: ColumnReader) -> ColumnReader:
    """PostGIS separates the elements with colons."""
    return ColumnReader(
        array_of(item.schema.as_optional()),
        lambda text: [None if one is None else item.read(one) for one in text_format.parse_array(text.replace(":", ",") or "{}")],
    )


_GEOMETRY: Final = ColumnReader(debezium.EXTENDED_GEOMETRY.as_optional(), lambda text: parse_spatial(text) | {"extensions": None})
_GEOGRAPHY: Final = ColumnReader(debezium.GEOGRAPHY, parse_spatial)
_EXTENSIONS: Final = {
    "vector": ColumnReader(debezium.DOUBLE_VECTOR, parse_vector),
    "halfvec": ColumnReader(debezium.FLOAT_VECTOR, parse_vector),
    "sparsevec": ColumnReader(debezium.SPARSE_VECTOR, parse_sparse_vector),
    "geometry": _GEOMETRY,
    "geography": _GEOGRAPHY,
    "_geometry": _spatial_array(_GEOMETRY),
    "_geography": _spatial_array(_GEOGRAPHY),
}
_TEXT: Final = ColumnReader(STRING, str)
_DOUBLE: Final = ColumnReader(FLOAT64, float)
_MICRO_TIME: Final = ColumnReader(debezium.MICRO_TIME, parse_time)
_MICRO_TIMESTAMP: Final = ColumnReader(debezium.MICRO_TIMESTAMP, _microseconds)
_FIXED: Final = {
    "bool": ColumnReader(BOOLEAN, lambda text: text == "t"),
    "int2": ColumnReader(INT16, int),
    "int4": ColumnReader(INT32, int),
    "int8": ColumnReader(INT64, int),
    "oid": ColumnReader(INT64, int),
    "float4": ColumnReader(FLOAT32, float),
    "float8": _DOUBLE,
    "json": ColumnReader(debezium.JSON, str),
    "jsonb": ColumnReader(debezium.JSON, str),
    "xml": ColumnReader(debezium.XML, str),
    "uuid": ColumnReader(debezium.UUID, str),
    "ltree": ColumnReader(debezium.LTREE, str),
    "point": ColumnReader(debezium.POINT, partial(parse_geometry, "point")),
    "timetz": ColumnReader(debezium.ZONED_TIME, _zoned_time),
    "timestamptz": ColumnReader(debezium.ZONED_TIMESTAMP, _zoned_timestamp),
}
_GEOMETRIES: Final = {
    "point": debezium.DOCUMENTED_POINT, "circle": debezium.CIRCLE.as_optional(), "line": debezium.LINE.as_optional(),
    **dict.fromkeys(("lseg", "path", "box", "polygon"), debezium.EXTENDED_GEOMETRY.as_optional()),
}  # fmt: skip
# Debezium's form of these types does not determine the text that PostgreSQL prints, so `table.catalog` publishes that text.
_PRINTED: Final = frozenset({"money", "timetz", "varbit", *_GEOMETRIES})
_CONNECT_TEMPORAL: Final = {
    "date": ColumnReader(logical.DATE, lambda text: INFINITE_DATES.get(text) or date(1970, 1, 1) + timedelta(days=_days(text))),
    "time": ColumnReader(logical.TIME, parse_time_of_day),
    "timestamp": ColumnReader(
        logical.TIMESTAMP, lambda text: INFINITE_TIMESTAMPS.get(text) or _EPOCH + timedelta(microseconds=parse_timestamp(text))
    ),
}
_BINARY: Final = {
    "bytes": ColumnReader(BYTES, text_format.parse_bytes),
    "hex": ColumnReader(STRING, lambda text: text[2:]),
    "base64": ColumnReader(STRING, lambda text: base64.b64encode(text_format.parse_bytes(text)).decode()),
    "base64-url-safe": ColumnReader(STRING, lambda text: base64.urlsafe_b64encode(text_format.parse_bytes(text)).decode()),
}


@final
class ColumnReaders:
    """Applies the `*.handling.mode` settings. `money_scale` is the number of fraction digits in the server's `lc_monetary`."""

    def __init__(self, settings: ChangesSettings, money_scale: int) -> None:
        self._settings = settings
        self._money_scale = money_scale

    @property
    def printed_money_scale(self) -> int | None:
        """None unless `money` is published as PostgreSQL's text."""
        return self._money_scale if self._settings.table_catalog else None

    def reader_of(self, kind: ColumnType) -> ColumnReader:
        """A type without a mapping, such as a range, is PostgreSQL's text."""
        if self._settings.table_catalog and (kind.name in _PRINTED or (kind.name == "bit" and kind.modifier < 0)):
            return _TEXT
        if kind.is_unknown and self._settings.is_debezium and self._settings.include_unknown_datatypes:
            schema, read = _BINARY[self._settings.binary_handling_mode.lower()]
            return ColumnReader(schema, lambda text: read(f"\\x{text.encode().hex()}"))
        if kind.name in _EXTENSIONS and self._settings.extension_types.lower() == "debezium":
            return _EXTENSIONS[kind.name]
        legacy = self._legacy_reader(kind)
        if self._settings.table_catalog and legacy.schema == debezium.VARIABLE_SCALE_DECIMAL:
            # Debezium removes the trailing zeros.
            return legacy
        return _debezium_reader(kind, legacy) if self._settings.is_debezium else legacy

    def _legacy_reader(self, kind: ColumnType) -> ColumnReader:
        settings = self._settings
        match kind.name:
            case "array" if kind.element is not None:
                item = _TEXT if kind.element.name in _EXTENSIONS else self.reader_of(kind.element)
                parse = _array_from_one if settings.table_catalog else text_format.parse_array
                return ColumnReader(
                    array_of(item.schema.as_optional()),
                    lambda text: [None if one is None else item.read(one) for one in parse(text)],
                )
            case "numeric":
                return self._decimal(kind.digits)
            case "money":
                number = self._decimal((_MONEY_DIGITS, self._money_scale))
                return ColumnReader(number.schema, lambda text: number.read(self._amount(text)))
            case "date" | "time" | "timestamp":
                return self._temporal(kind)
            case "interval" if settings.interval_handling_mode.lower() == "string":
                return ColumnReader(debezium.INTERVAL, _interval_text)
            case "interval":
                return ColumnReader(debezium.MICRO_DURATION, lambda text: _int64(text_format.interval_microseconds(text)))
            case "bytea":
                return _BINARY[settings.binary_handling_mode.lower()]
            case "bit" if kind.modifier == 1:
                return ColumnReader(BOOLEAN, lambda text: text == "1")
            case "bit" if kind.modifier > 1:
                return ColumnReader(replace_schema(debezium.BITS, parameters={"length": str(kind.modifier)}), _bits)
            case "enum":
                return ColumnReader(replace_schema(debezium.ENUM, parameters={"allowed": ",".join(kind.labels)}), str)
            case "hstore" if settings.hstore_handling_mode.lower() == "map":
                return ColumnReader(map_of(STRING, OPTIONAL_STRING), text_format.parse_hstore)
            case "hstore":
                return ColumnReader(debezium.JSON, lambda text: json_text(text_format.parse_hstore(text)))
        return _FIXED.get(kind.name, _TEXT)

    def _decimal(self, digits: tuple[int, int] | None) -> ColumnReader:
        mode = self._settings.decimal_handling_mode.lower()
        if mode != "precise":
            return _DOUBLE if mode == "double" else _TEXT
        if digits is None:
            return ColumnReader(debezium.VARIABLE_SCALE_DECIMAL, lambda text: debezium.variable_scale_struct(_finite(text)))
        return ColumnReader(decimal_schema(digits[1], precision=digits[0]), _finite)

    def _amount(self, text: str) -> str:
        """A `money` value without its currency symbol and separators, which depend on the locale."""
        is_negative = "-" in text or "(" in text
        return f"{Decimal((is_negative, tuple(int(one) for one in text if one.isdigit()), -self._money_scale)):f}"

    def _temporal(self, kind: ColumnType) -> ColumnReader:
        mode = self._settings.time_precision_mode.lower()
        if mode == "connect":
            return _CONNECT_TEMPORAL[kind.name]
        if kind.name == "date":
            return ColumnReader(debezium.DATE, _days)
        fits_milliseconds = mode != "microseconds" and 0 <= kind.modifier <= _MILLISECOND_DIGITS
        if kind.name == "timestamp":
            return ColumnReader(debezium.TIMESTAMP, _milliseconds) if fits_milliseconds else _MICRO_TIMESTAMP
        if fits_milliseconds and mode == "adaptive":
            return ColumnReader(debezium.TIME, lambda text: parse_time(text) // 1_000)
        return _MICRO_TIME


def _debezium_reader(kind: ColumnType, legacy: ColumnReader) -> ColumnReader:
    """Apply the differences between Debezium's format and that of earlier releases."""
    schema, read = legacy
    match kind.name:
        case "timestamptz":
            return ColumnReader(schema, partial(_padded_timestamp, _MICROSECOND_DIGITS if kind.modifier < 0 else kind.modifier))
        case "timetz":
            return ColumnReader(schema, lambda text: f"{_without_trailing_zeros(read(text)[:-1])}Z")
        case "timestamp" if schema == debezium.MICRO_TIMESTAMP:
            return ColumnReader(schema, lambda text: debezium.INFINITE_MICROSECONDS.get(text) or read(text))
        case "date":
            return ColumnReader(schema, lambda text: logical.NEWER_INFINITE_DATES.get(text) or read(text))
        case "numeric" if schema == debezium.VARIABLE_SCALE_DECIMAL:
            return ColumnReader(debezium.DOCUMENTED_DECIMAL, lambda text: read(_without_trailing_zeros(text)))
        case "money" if schema.name == logical.DECIMAL_NAME:
            return ColumnReader(decimal_schema(logical.scale_of(schema)), read)
        case "bit" | "varbit" if schema != BOOLEAN:
            length = kind.modifier if kind.modifier > 0 else _UNLIMITED_BITS
            return ColumnReader(replace_schema(debezium.BITS, parameters={"length": str(length)}), _significant_bits)
        case "hstore":
            return ColumnReader(schema, _java_map if schema.type == "map" else lambda text: json_text(_java_map(text)))
        case "tsvector":
            return ColumnReader(debezium.TSVECTOR, str)
        case name if name in _GEOMETRIES:
            return ColumnReader(_GEOMETRIES[name], partial(parse_geometry, name))
    return legacy


def unavailable_value(schema: Schema, placeholder: str) -> Any:
    """The placeholder for an unchanged TOASTed value; None if the schema has no way to express it."""
    if schema.type == "map":
        return {placeholder: placeholder}
    if schema.name in (debezium.GEOMETRY.name, debezium.GEOGRAPHY.name):
        return dict.fromkeys(schema.by_name) | {"wkb": placeholder.encode()}
    if schema.items is None:
        return placeholder if schema.type == "string" else placeholder.encode() if schema.type == "bytes" and not schema.name else None
    if schema.items.name == debezium.UUID.name:
        return [unavailable_uuid(placeholder)]
    if schema.items.name == debezium.VARIABLE_SCALE_DECIMAL.name:
        return debezium.unavailable_decimals(placeholder)
    if schema.items.name == logical.DECIMAL_NAME:
        # Each byte becomes a number, as in an array of integers. A converter may reject one that exceeds the precision.
        fits = int(schema.items.parameters.get(logical.PRECISION, _MONEY_DIGITS)) - logical.scale_of(schema.items) >= _BYTE_DIGITS
        return [Decimal(byte) for byte in placeholder.encode()] if fits else None
    if schema.items.type.startswith(("int", "float")) and schema.items.name not in logical.LOGICAL_NAMES:
        return [float(byte) if schema.items.type.startswith("float") else byte for byte in placeholder.encode()]
    item = unavailable_value(schema.items, placeholder)
    return None if item is None else [item]
