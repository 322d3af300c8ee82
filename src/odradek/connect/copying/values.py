"""Converts the values of change events and of views' records to those of `odradek.changes.rows`. This module is pure.

A conversion takes a non-null value. It raises one of `UNFIT` if the value has an earlier type of its column, and does not fit the new one.
"""

from __future__ import annotations

import re
from decimal import Decimal
from functools import partial
from typing import Any, Final, Literal

from odradek.changes.column_types import connect_name, logical_type
from odradek.changes.event_values import BITS_NAME, column_decoding, decode_bits, decode_float32, time_decoding
from odradek.changes.row_text import (
    DAY_US,
    encode_json,
    json_conversion,
    parse_bytes,
    parse_date,
    parse_interval,
    parse_time,
    parse_timestamp,
)
from odradek.changes.rows import Kind, RowType
from odradek.values.conversion import Convert, chained, nullable
from odradek.values.model import ANY, Type, Unit
from odradek.values.scalars import unscaled

UNFIT: Final = (ValueError, TypeError, KeyError, AttributeError, ArithmeticError)

_BIT_LENGTH: Final = re.compile(r"\bbit\((\d{1,8})\)")
_DIGITS: Final = re.compile(r"(?:numeric|decimal)\((\d{1,4}),(-?\d{1,4})\)")
_KINDS_BY_NAME: Final[dict[str, Kind]] = {
    "io.debezium.time.ZonedTimestamp": "timestamptz",
    "io.debezium.time.Interval": "interval",
    "io.debezium.data.Json": "json",
    "io.debezium.data.Uuid": "uuid",
}
_PLAIN_KINDS: Final[dict[str, Kind]] = {
    "boolean": "boolean", "string": "string", "bytes": "bytes", "date": "date", "time": "time", "timestamp": "timestamp",
}  # fmt: skip
_UNSIGNED_DIGITS: Final = 20
_CLASSES: Final[dict[str, type]] = {"boolean": bool, "string": str, "uuid": str}


def event_type(written: Type, declaration: str, dialect: str) -> RowType:
    """The type of a field in change events. Raises ValueError for one that a source with a catalog does not write."""
    meaning, name = logical_type(written), connect_name(written)
    if written.kind == "list":
        return RowType("list", item=event_type(written.item, declaration, dialect))
    if name == BITS_NAME and dialect == "mysql":
        return RowType("int") if _bit_count(declaration) < 64 else RowType("decimal", precision=_UNSIGNED_DIGITS, scale=0)
    if name == BITS_NAME:
        return RowType("string")
    if name in _KINDS_BY_NAME:
        return RowType(_KINDS_BY_NAME[name])
    if meaning.kind == "decimal" and meaning.scale is not None and meaning.precision is not None:
        precision = _declared_precision(declaration, meaning.scale) or meaning.precision
        return RowType("decimal", precision=max(precision, meaning.scale), scale=meaning.scale)
    if meaning.kind == "decimal":
        return RowType("decimal")
    if meaning.kind == "int" or meaning.kind == "float":
        return RowType(meaning.kind, bits=meaning.bits)
    if meaning.kind not in _PLAIN_KINDS:
        raise ValueError(f"a sink cannot copy the type {name or meaning.kind}")
    return RowType(_PLAIN_KINDS[meaning.kind])


def _declared_precision(declaration: str, scale: int) -> int | None:
    """The Avro schema of a decimal has a default precision. PostgreSQL's negative scale counts as 0."""
    if declaration.startswith("bigint") and not scale:
        return _UNSIGNED_DIGITS
    found = _DIGITS.match(declaration)
    if found is None or max(int(found[2]), 0) != scale:
        return None
    return int(found[1]) - min(int(found[2]), 0)


def _bit_count(declaration: str) -> int:
    """The Avro schema of a bit string omits its length."""
    found = _BIT_LENGTH.search(declaration)
    return 0 if found is None else int(found[1])


def event_conversion(written: Type, wanted: RowType, declaration: str, dialect: str) -> Convert | None:
    """None if the values need no conversion."""
    if written.kind == "list" and wanted.item is not None:
        convert_item = event_conversion(written.item, wanted.item, declaration, dialect)
        return convert_item and partial(_converted_items, convert_item)
    try:
        own = event_type(written, declaration, dialect)
    except ValueError:
        return _unfit
    return chained(_decoding(written, own, declaration), _migration(own, wanted))


def _converted_items(convert: Convert, items: list[Any]) -> list[Any]:
    return [None if item is None else convert(item) for item in items]


def _unfit(_: Any) -> Any:
    raise ValueError("the value has another type")


def _decoding(written: Type, own: RowType, declaration: str) -> Convert | None:
    if own.kind == "timestamptz":
        return parse_timestamp
    if own.kind == "interval":
        return parse_interval
    if own.kind == "time" or own.kind == "timestamp":
        return _exact_time(own.kind, logical_type(written).unit)
    if connect_name(written) != BITS_NAME or own.kind == "int":
        return column_decoding(written)
    return chained(decode_bits, Decimal if own.kind == "decimal" else f"{{:0{_bit_count(declaration)}b}}".format)


def _exact_time(kind: Literal["time", "timestamp"], unit: Unit) -> Convert:
    """A row has no nanoseconds."""
    return _unfit if unit == "ns" else time_decoding(Type(kind, unit=unit))


def _migration(old: RowType, new: RowType) -> Convert | None:
    """A source writes the rows again after any other change of a type. See `odradek.changes.column_types.keeps_values`."""
    if old == new:
        return None
    match old.kind, new.kind:
        case "int", "int":
            return partial(_integer, new.bits)
        case "int" | "decimal", "decimal":
            return partial(_decimal, new)
        case "date", "timestamp":
            return lambda days: days * DAY_US
        case "int" | "uuid", "string":
            return str
    return _unfit


def _integer(bits: int, number: Any) -> int:
    if type(number) is not int or not -(1 << bits - 1) <= number < 1 << bits - 1:
        raise ValueError("the value is not an integer of this size")
    return number


def _decimal(wanted: RowType, value: Any) -> Decimal:
    number = Decimal(value)
    if wanted.precision is not None and wanted.scale is not None and abs(unscaled(number, wanted.scale)) >= 10**wanted.precision:
        raise ValueError("the decimal has too many digits")
    return number


def stored_type(declared: RowType) -> RowType:
    """What a target gets for a view's type."""
    is_nested_list = declared.kind == "list" and declared.item is not None and declared.item.kind in ("list", "map", "struct")
    return RowType("json") if is_nested_list or declared.kind in ("map", "struct") else declared


def view_conversion(declared: RowType, written: Type, *, embeds_json: bool) -> Convert:
    """To a value of the `stored_type`. `written` is ANY for JSON, whose numbers must have been parsed as ints and decimals."""
    convert = _view_part(declared, written, embeds_json)
    if stored_type(declared) == declared:
        return convert
    to_json = nullable(json_conversion(declared))
    return lambda value: encode_json(to_json(convert(value))).decode()


def _view_part(declared: RowType, written: Type, embeds_json: bool) -> Convert:
    if declared.kind == "struct":
        return _view_struct(declared, written, embeds_json)
    if declared.item is not None:
        return _view_container(declared.kind, declared.item, written, embeds_json)
    match declared.kind:
        case "int":
            return partial(_integer, declared.bits)
        case "float":
            return float if declared.bits == 64 else lambda number: decode_float32(float(number))
        case "decimal":
            return partial(_decimal, declared)
        case "bytes":
            return lambda data: data if type(data) is bytes else parse_bytes(data)
        case "date":
            return _text_or_count(parse_date, time_decoding(Type("date")))
        case "time":
            return _text_or_count(parse_time, _exact_time("time", written.unit))
        case "timestamp" | "timestamptz":
            return _text_or_count(parse_timestamp, _exact_time("timestamp", written.unit))
        case "interval":
            return parse_interval
        case "json" if embeds_json:
            return lambda document: encode_json(document).decode()
    return partial(_instance, _CLASSES.get(declared.kind, str))


def _instance(expected: type, value: Any) -> Any:
    if type(value) is not expected:
        raise TypeError("the value has another type")
    return value


def _text_or_count(parse: Convert, convert_count: Convert) -> Convert:
    return lambda value: parse(value) if type(value) is str else convert_count(_instance(int, value))


def _view_struct(declared: RowType, written: Type, embeds_json: bool) -> Convert:
    parts = []
    for field in declared.fields:
        name, field_type = written_field(written, field.field)
        parts.append((field.name, name, nullable(_view_part(field.type, field_type, embeds_json))))
    return lambda struct: {shown: convert(struct.get(name)) for shown, name, convert in parts}


def _view_container(kind: Kind, item: RowType, written: Type, embeds_json: bool) -> Convert:
    written_item = written.item if written.parts else ANY
    if kind == "list":
        convert_item = _view_part(item, written_item, embeds_json)
        return lambda items: _converted_items(convert_item, _instance(list, items))
    if written.kind == "list":
        written_item = written_field(written_item, "value")[1]
    convert_value = nullable(_view_part(item, written_item, embeds_json))

    def convert_map(entries: Any) -> dict[str, Any]:
        """A format with a schema has a list of entries. A NULL key becomes `null`, as in the format JSON."""
        pairs = entries.items() if type(entries) is dict else [(entry.get("key"), entry.get("value")) for entry in entries]
        return {"null" if key is None else key: convert_value(value) for key, value in pairs}

    return convert_map


def written_field(struct: Type, name: str) -> tuple[str, Type]:
    """A field's name and type in a view's records. Avro has an underscore for each dot."""
    types = {field.name: field.type for field in struct.fields}
    written_name = name if name in types or not types else name.replace(".", "_")
    return written_name, types.get(written_name, ANY)
