"""Infers columns from JSON objects, and decodes records into them.

Unlike a declared stream's JSON format, this never coerces a value: nobody chose the types, so 1.5 must not become 1. A value that does not
fit its column becomes NULL and is reported.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Annotated, Any, Final, final

import msgspec

from odradek.sql.types.sql_types import BIGINT, BOOLEAN, DOUBLE, STRING, ArrayType, DecimalType, Field, MapType, Row, SqlType, StructType
from odradek.values.inference import INT64_RANGE, Inference, values_by_key
from odradek.values.model import FLOAT64, Type

COLUMNS_MAX: Final = 1000
# Deeper values, and values without a majority type, are kept as JSON text.
_INFERENCE: Final = Inference(depth_max=8, fields_max=200, integer_digits_max=38, long_integers=FLOAT64, majority=0.9)

DECODE_ERRORS: Final = (msgspec.MsgspecError, ValueError, RecursionError)
# The type of whole numbers that exceed BIGINT, such as unsigned 64-bit ids. A DOUBLE would merge different ones.
_WIDE_INTEGER: Final = DecimalType(38, 0)
_WIDE_LIMIT: Final = 10**38
_FAST_TYPES: Final[dict[SqlType, Any]] = {
    BOOLEAN: bool,
    BIGINT: Annotated[int, msgspec.Meta(ge=INT64_RANGE.start, le=INT64_RANGE.stop - 1)],
    DOUBLE: float,
    STRING: str,
}


OnUnknown = Callable[[str | None], None] | None


class Misfit(ValueError):
    """A value does not have the type of its column."""


@final
@dataclass(frozen=True, slots=True)
class Shape:
    """An inferred type. `convert` turns a JSON value that is not null into it, or raises Misfit."""

    type: SqlType
    convert: Callable[[Any], Any]
    # Whether the JSON decoder's own result is already right for the values that were sampled.
    is_plain: bool = False
    # Whether a part had no value in the sample, so that its type is a guess.
    is_guess: bool = False


@final
@dataclass(frozen=True, slots=True)
class JsonField:
    key: str
    name: str
    shape: Shape


def fields_of(objects: Iterable[dict[str, Any]], reserved: Iterable[str] = (), on_nested: OnUnknown = None) -> list[JsonField]:
    """Infer the fields of some objects. Names are in upper case, except those that would then collide.

    `on_nested` later receives the keys that a STRUCT drops because it has no field for them, and None for a value that is not text
    where the sample had only nulls.
    """
    columns = [(key, values) for key, values in values_by_key(objects).items() if key][:COLUMNS_MAX]
    return _fields({key: _INFERENCE.type_of(values, 1) for key, values in columns}, set(reserved), on_nested)


def _fields(types: dict[str, Type], taken: set[str], on_nested: OnUnknown) -> list[JsonField]:
    spellings = Counter(key.upper() for key in types)
    fields = []
    for key, type_ in types.items():
        name = key.upper() if spellings[key.upper()] == 1 else key
        while name in taken:
            name += "_1"
        taken.add(name)
        fields.append(JsonField(key, name, _shape(type_, on_nested)))
    return fields


def shape_of(values: Iterable[Any]) -> Shape:
    return _shape(_INFERENCE.type_of(values), None)


def _shape(type_: Type, on_nested: OnUnknown) -> Shape:
    match type_.kind:
        case "boolean":
            return Shape(BOOLEAN, _boolean, is_plain=True)
        case "int":
            return Shape(BIGINT, _bigint, is_plain=True)
        case "float":
            return Shape(DOUBLE, _double, is_plain=True)
        case "decimal" if type_.precision is not None:
            return Shape(_WIDE_INTEGER, _wide_integer)
        case "list":
            return _array_shape(_shape(type_.item, on_nested))
        case "struct" | "map":
            return _object_shape(type_, on_nested)
        case "null" if on_nested is not None:
            return Shape(STRING, partial(_guessed_text, on_nested), is_plain=True, is_guess=True)
    return Shape(STRING, _text, is_plain=type_.kind in ("string", "null"))


def _guessed_text(on_other: Callable[[None], None], value: Any) -> Any:
    if type(value) is not str:
        on_other(None)
    return _text(value)


def _wide_integer(value: Any) -> Any:
    if type(value) is not int or abs(value) >= _WIDE_LIMIT:
        raise Misfit
    return Decimal(value)


def _boolean(value: Any) -> Any:
    if type(value) is not bool:
        raise Misfit
    return value


def _bigint(value: Any) -> Any:
    if not (type(value) is int or (type(value) is float and value.is_integer())) or int(value) not in INT64_RANGE:
        raise Misfit
    return int(value)


def _double(value: Any) -> Any:
    if type(value) not in (int, float) or (type(value) is int and value.bit_length() > 1023):
        raise Misfit
    return float(value)


def _text(value: Any) -> Any:
    return value if type(value) is str else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _array_shape(item: Shape) -> Shape:
    def convert(value: Any) -> Any:
        if type(value) is not list:
            raise Misfit
        return [None if one is None else item.convert(one) for one in value]

    return Shape(ArrayType(item.type), convert, is_guess=item.is_guess)


def _object_shape(type_: Type, on_nested: OnUnknown) -> Shape:
    if not type_.fields:
        item = _shape(type_.item, on_nested) if type_.kind == "map" else Shape(STRING, _text)

        def convert_map(value: Any) -> Any:
            if type(value) is not dict:
                raise Misfit
            return {key: None if one is None else item.convert(one) for key, one in value.items()}

        return Shape(MapType(STRING, item.type), convert_map, is_guess=item.is_guess or type_.kind == "struct")
    fields = _fields({one.name: one.type for one in type_.fields if one.name}, set(), on_nested)
    keys = {field.key for field in fields}

    def convert(value: Any) -> Any:
        if type(value) is not dict:
            raise Misfit
        if on_nested is not None and not value.keys() <= keys:
            on_nested(next(key for key in value if key not in keys))
        return {field.name: None if (one := value.get(field.key)) is None else field.shape.convert(one) for field in fields}

    return Shape(
        StructType(tuple(Field(field.name, field.shape.type) for field in fields)),
        convert,
        is_guess=any(one.shape.is_guess for one in fields),
    )


def batch_decoder(
    fields: Sequence[JsonField], on_misfit: Callable[[str], None], on_unknown: Callable[[str], None] | None
) -> Callable[[Sequence[Any]], list[Row]]:
    """Return a function that decodes record values into one row each. `on_unknown`, if given, receives the keys that have no field."""
    nulls = (None,) * len(fields)
    keys = {field.key for field in fields}

    def decode_slowly(data: bytes | None) -> Row:
        try:
            value = None if data is None else msgspec.json.decode(data)
        except DECODE_ERRORS:
            value = data
        if type(value) is not dict:
            if data is not None and value is not None:
                on_misfit(f"the value {data[:60].decode(errors='replace')!r} is not a JSON object")
            return nulls
        if on_unknown is not None and not value.keys() <= keys:
            on_unknown(next(key for key in value if key not in keys))
        row: list[Any] = []
        misfit = None
        for field in fields:
            one = value.get(field.key)
            try:
                row.append(None if one is None else field.shape.convert(one))
            except (Misfit, RecursionError):
                row.append(None)
                misfit = misfit or f"{field.name} is a {field.shape.type} column, but a record has {repr(one)[:60]}"
        if misfit is not None:
            on_misfit(misfit)
        return tuple(row)

    decode_quickly = _quick_decoder(fields, is_strict=on_unknown is not None)
    if decode_quickly is None:
        return lambda values: list(map(decode_slowly, values))

    def decode(values: Sequence[Any]) -> list[Row]:
        rows: list[Row] = []
        remaining = iter(values)
        while len(rows) < len(values):
            try:
                # `extend` keeps the rows that precede a failure, and the iterator continues after it.
                rows.extend(decode_quickly(remaining))
            except (*DECODE_ERRORS, TypeError):
                rows.append(decode_slowly(values[len(rows)]))
        return rows

    return decode


def _quick_decoder(fields: Sequence[JsonField], *, is_strict: bool) -> Callable[[Iterable[Any]], Iterable[Row]] | None:
    """Return a decoder that skips the other fields and raises for any value that needs care, or None if msgspec rejects a field's name."""
    members = [(f"f{index}", _FAST_TYPES[one.shape.type] | None if one.shape.is_plain else Any, None) for index, one in enumerate(fields)]
    names = {f"f{index}": one.key for index, one in enumerate(fields)}
    try:
        struct = msgspec.defstruct("Value", members, rename=names, gc=False, forbid_unknown_fields=is_strict)
    except ValueError:
        return None
    decode, as_tuple = msgspec.json.Decoder(struct).decode, msgspec.structs.astuple
    converters = [(index, one.shape.convert) for index, one in enumerate(fields) if not one.shape.is_plain]
    if not converters:
        return lambda values: map(as_tuple, map(decode, values))

    def converted(data: bytes) -> Row:
        row = list(as_tuple(decode(data)))
        for index, convert in converters:
            if row[index] is not None:
                row[index] = convert(row[index])
        return tuple(row)

    return lambda values: map(converted, values)
