"""Values and schemas in the JSON of ksqlDB's HTTP API: DECIMAL is a number, BYTES is base64, and times are ISO text."""

from __future__ import annotations

import datetime
import re
from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final, TypeAlias

import msgspec

from odradek.changes.row_objects import to_date, to_datetime, to_time_or_duration
from odradek.changes.row_text import decode_json, encode_json, json_bytes, json_decimal, json_float, parse_bytes, parse_time
from odradek.sql.language.formats.json_coercion import coercion
from odradek.sql.language.formats.scalars import fit_decimal
from odradek.sql.language.formats.standard_values import from_text, to_text
from odradek.sql.language.functions.standard.infinite_dates import DAYS_BY_TEXT, TEXT_BY_DAYS, with_infinite
from odradek.sql.language.functions.standard.intervals import parts, span
from odradek.sql.language.functions.standard.timestamps import as_datetime, in_zone, timestamp_text
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    STANDARD_TYPES,
    TIME_US,
    TIMESTAMP_TZ,
    TIMESTAMP_US,
    ArrayType,
    DecimalType,
    MapType,
    Row,
    SqlType,
    StructType,
)
from odradek.sql.results import Tombstone
from odradek.values.scalars import days_of

Convert: TypeAlias = Callable[[Any], Any]

encode: Final = encode_json
decode: Final = decode_json

_EPOCH: Final = datetime.datetime(1970, 1, 1)
_MS: Final = datetime.timedelta(milliseconds=1)
_DAY_MS: Final = 86_400_000
_CLOCK_TEXT: Final = re.compile(r"-?\d+:\d\d:\d\d(?:\.\d+)?")


def _or_number(convert: Convert) -> Convert:
    """Python's calendar ends at the year 9999. A time outside it stays a number."""

    def guarded(value: int) -> Any:
        try:
            return convert(value)
        except OverflowError:
            return value

    return guarded


def _time_text(ms: int) -> str:
    return to_datetime(ms * 1_000).time().isoformat("milliseconds" if ms % 1_000 else "seconds" if ms % 60_000 else "minutes")


def _timestamp_ms(text: str) -> int:
    parsed = datetime.datetime.fromisoformat(text)
    return (parsed.replace(tzinfo=None) - (parsed.utcoffset() or datetime.timedelta()) - _EPOCH) // _MS


def _exactly(kind: Any, bits: int = 0) -> Convert:
    def checked(value: Any) -> Any:
        if (bits and not -(1 << bits - 1) <= value < 1 << bits - 1) or type(value) is not kind:
            raise ValueError(f"{value!r} does not fit")
        return value

    return checked


def _not_boolean(value: Any) -> Any:
    if isinstance(value, bool):
        raise TypeError("a boolean is not a number")
    return value


def _time_of_day(ms: int) -> int:
    if not 0 <= ms < _DAY_MS:
        raise ValueError(f"{ms} is not a time of day")
    return ms


def _time_micros(text: str) -> int:
    """Parse a `time` of a result. That of a followed table can be negative, or 24 hours and more."""
    return parse_time(text) if _CLOCK_TEXT.fullmatch(text) else int(from_text(TIME_US)(text))


def _text_or_number(parse: Convert) -> Convert:
    return lambda value: parse(value) if isinstance(value, str) else _exactly(int, 64)(value)


_TO_JSON: Final[dict[str, Convert]] = {
    "DOUBLE": json_float,
    "DECIMAL": lambda value: json_decimal(value) if "E" in str(value) else value,
    "DECFLOAT": json_decimal,
    **{one.base: _or_number(to_text(one)) for one in (TIME_US, TIMESTAMP_US, TIMESTAMP_TZ)},
    "BYTES": json_bytes,
    "DATE": with_infinite(TEXT_BY_DAYS, _or_number(lambda days: to_date(days).isoformat())),
    "TIME": _or_number(_time_text),
    "TIMESTAMP": _or_number(lambda ms: to_datetime(ms * 1_000).isoformat(timespec="milliseconds")),
}
_FROM_JSON: Final[dict[str, Convert]] = {
    "BOOLEAN": _exactly(bool),
    "INTEGER": _exactly(int, 32),
    "BIGINT": _exactly(int, 64),
    "STRING": _exactly(str),
    "DOUBLE": float,
    "DECIMAL": Decimal,
    **{one.base: _text_or_number(from_text(one)) for one in (TIMESTAMP_US, TIMESTAMP_TZ)},
    "TIME_US": _text_or_number(_time_micros),
    "DECFLOAT": Decimal,
    "BYTES": parse_bytes,
    "DATE": _text_or_number(with_infinite(DAYS_BY_TEXT, lambda text: days_of(datetime.date.fromisoformat(text)))),
    "TIME": _text_or_number(lambda text: _timestamp_ms(f"1970-01-01T{text}")),
    "TIMESTAMP": _text_or_number(_timestamp_ms),
}
# A client's values are checked more strictly than a server's results, because queries skip a record that does not fit its columns.
_INSERTED: Final[dict[str, Convert]] = _FROM_JSON | {
    **{base: coercion(one) for base, one in STANDARD_TYPES.items()},
    "DOUBLE": lambda value: float(_not_boolean(value)),
    "DATE": lambda value: _exactly(int, 32)(_FROM_JSON["DATE"](value)),
    "TIME": lambda value: _time_of_day(_FROM_JSON["TIME"](value)),
}
_TO_PYTHON: Final[dict[str, Convert]] = {
    "DATE": with_infinite(TEXT_BY_DAYS, _or_number(to_date)),
    "TIME": _or_number(lambda ms: to_datetime(ms * 1_000).time()),
    "TIMESTAMP": _or_number(lambda ms: to_datetime(ms * 1_000)),
    "TIME_US": to_time_or_duration,
    "TIMESTAMP_US": _or_number(as_datetime),
    "TIMESTAMP_TZ": _or_number(lambda micros: in_zone(micros, datetime.UTC)),
    "INTERVAL": lambda text: text if parts(text)[0] else datetime.timedelta(microseconds=span(text)),
    **dict.fromkeys(("JSON", "JSONB"), msgspec.json.decode),
}


def _converter(sql_type: SqlType, by_base: dict[str, Convert], instants: Convert | None = None) -> Convert | None:
    """Return a function that accepts NULL, or None if values stay as they are. `instants` converts each TIMESTAMP_TZ."""
    convert: Convert | None = instants if instants and sql_type == TIMESTAMP_TZ else by_base.get(sql_type.base)
    if by_base is _INSERTED and isinstance(sql_type, DecimalType):
        convert = lambda value: fit_decimal(Decimal(_not_boolean(value)), sql_type)  # noqa: E731
    elif isinstance(sql_type, ArrayType) and (item := _converter(sql_type.item, by_base, instants)):
        convert = lambda values: [item(one) for one in _exactly(list)(values)]  # noqa: E731
    elif isinstance(sql_type, MapType):
        key, value = _key_converter(sql_type.key, by_base), _converter(sql_type.value, by_base, instants) or (lambda one: one)
        convert = lambda values: {key(name): value(one) for name, one in _exactly(dict)(values).items()}  # noqa: E731
    elif isinstance(sql_type, StructType):
        fields = {field.name: _converter(field.type, by_base, instants) or (lambda one: one) for field in sql_type.fields}
        convert = lambda values: {name: each(field_of(_exactly(dict)(values), name)) for name, each in fields.items()}  # noqa: E731
        if by_base is _INSERTED:
            convert = _with_known_fields(convert, fields)
    return None if convert is None else lambda one: None if one is None else convert(one)


def _with_known_fields(convert: Convert, names: Collection[str]) -> Convert:
    def checked(values: Any) -> Any:
        if any(key not in names and key.upper() not in names for key in _exactly(dict)(values)):
            raise ValueError("the struct has an unknown field")
        return convert(values)

    return checked


def _key_converter(sql_type: SqlType, by_base: dict[str, Convert]) -> Convert:
    """The keys of a JSON object are always text."""
    convert = _converter(sql_type, by_base) or (lambda one: one)
    if by_base is _TO_JSON:
        return lambda key: text if isinstance(text := convert(key), str) else encode(text).decode()
    if (by_base is _FROM_JSON or by_base is _INSERTED) and sql_type.base in ("BOOLEAN", "INTEGER", "BIGINT"):
        return lambda key: convert(decode(key))
    return convert


def field_of(values: dict[str, Any], name: str) -> Any:
    """Look a field up by its exact name, or else by a name that is folded to it."""
    return values[name] if name in values else next((value for key, value in values.items() if key.upper() == name), None)


def _row_converter(
    columns: Sequence[Column], by_base: dict[str, Convert], instants: Convert | None = None
) -> Callable[[Sequence[Any]], Row]:
    converters = [(index, convert) for index, column in enumerate(columns) if (convert := _converter(column.type, by_base, instants))]

    def convert_row(row: Sequence[Any]) -> Row:
        values = list(row)
        for index, convert in converters:
            values[index] = convert(values[index])
        return Tombstone(values) if type(row) is Tombstone else tuple(values)

    return convert_row


def row_to_json(columns: Sequence[Column], zone: datetime.tzinfo = datetime.UTC) -> Callable[[Sequence[Any]], Row]:
    return _row_converter(columns, _TO_JSON, _or_number(partial(timestamp_text, zone=zone, is_iso=True)))


def row_from_json(columns: Sequence[Column]) -> Callable[[Sequence[Any]], Row]:
    return _row_converter(columns, _FROM_JSON)


def row_to_python(columns: Sequence[Column], zone: datetime.tzinfo = datetime.UTC) -> Callable[[Sequence[Any]], Row]:
    """Times become `date`, `time` and `datetime` objects. Only a `timestamptz` has a zone. An interval with months stays text."""
    return _row_converter(columns, _TO_PYTHON, _or_number(partial(in_zone, zone=zone)))


def value_from_json(sql_type: SqlType) -> Convert:
    """The function raises ValueError, TypeError or ArithmeticError for a value that does not fit."""
    convert = _converter(sql_type, _INSERTED)
    assert convert is not None, "every type has a check"
    return convert


def field_json(column: Column) -> dict[str, Any]:
    """A column as in DESCRIBE."""
    found = {"name": column.name, "schema": type_json(column.type)}
    if column.part != "value":
        found["type"] = "KEY" if column.part == "key" else "HEADER"
    return found if column.header_key is None else found | {"headerKey": column.header_key}


def type_json(sql_type: SqlType) -> dict[str, Any]:
    found: dict[str, Any] = {"type": sql_type.base, "fields": None, "memberSchema": None}
    if isinstance(sql_type, StructType):
        found["fields"] = [field_json(Column(*field)) for field in sql_type.fields]
    elif isinstance(sql_type, ArrayType | MapType):
        found["memberSchema"] = type_json(sql_type.item if isinstance(sql_type, ArrayType) else sql_type.value)
    elif isinstance(sql_type, DecimalType):
        found["parameters"] = {"precision": sql_type.precision, "scale": sql_type.scale}
    return found


def type_text(schema: dict[str, Any]) -> str:
    """The inverse of `type_json`, for display. The JSON omits the key type of a map."""
    match schema["type"]:
        case "STRUCT":
            return f"STRUCT<{', '.join(one['name'] + ' ' + type_text(one['schema']) for one in schema['fields'])}>"
        case "ARRAY" | "MAP" as base:
            return f"{base}<{'STRING, ' if base == 'MAP' else ''}{type_text(schema['memberSchema'])}>"
        case "DECIMAL":
            return "DECIMAL({precision}, {scale})".format_map(schema["parameters"])
    return str(schema["type"])
