"""The SQL types of inferred JSON fields, and the conversion of values to them.

Unlike a declared stream's JSON format, this never coerces a value: nobody chose the types, so 1.5 must not become 1. A value that does not
fit its column becomes NULL and is reported.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from decimal import Context, Decimal, DecimalException, Inexact, InvalidOperation
from functools import partial
from typing import Annotated, Any, Final, final

import msgspec

from odradek.base import long_numbers
from odradek.base.long_numbers import LongNumber, is_exact_double
from odradek.sql.engines.adhoc.json_times import TIME_TYPES, time_type, widest
from odradek.sql.language.formats.standard_values import from_text
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    DOUBLE,
    INTERVAL,
    NUMERIC,
    STRING,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    SqlType,
    StructType,
)
from odradek.values.decimal_header import DECIMALS_HEADER, PRECISION
from odradek.values.inference import FLOAT_NAMES, INT64_RANGE, Inference
from odradek.values.model import FLOAT64, Type

COLUMNS_MAX: Final = 1000
# Properties of the types that the standard dialect infers: the SQL type of a string, and whether a struct has the exact keys.
TIME_TYPE: Final = "time"
KEEPS_CASE: Final = "keeps case"
# In that dialect, a number never rounds. A field is a double only while a double holds each of its values, and otherwise a numeric.
IS_EXACT: Final = "is exact"
EXACT_DOUBLE: Final = replace(FLOAT64, properties={IS_EXACT: True})
EXACT_NUMERIC: Final = Type("decimal", properties={IS_EXACT: True})
# Deeper values, and values without a majority type, are kept as JSON text.
INFERENCE: Final = Inference(
    depth_max=8, fields_max=200, integer_digits_max=38, long_integers=FLOAT64, majority=0.9, reads_float_names=True
)

# The type of whole numbers that exceed BIGINT, such as unsigned 64-bit ids. A DOUBLE would merge different ones.
_WIDE_INTEGER: Final = DecimalType(38, 0)
_WIDE_LIMIT: Final = 10**38
_EXACT: Final = Context(PRECISION, traps=[Inexact, InvalidOperation])
_FAST_TYPES: Final[dict[SqlType, Any]] = {
    BOOLEAN: bool,
    BIGINT: Annotated[int, msgspec.Meta(ge=INT64_RANGE.start, le=INT64_RANGE.stop - 1)],
    DOUBLE: float,
    **dict.fromkeys((STRING, *TIME_TYPES), str),
}


OnUnknown = Callable[[str | None], None] | None


class Misfit(ValueError):
    """A value does not have the type of its column."""


class NestedMisfit(Misfit):
    """`converted` is the value with NULL for the parts that do not fit. The first of them is `value` at `path`."""

    def __init__(self, converted: Any, path: str, expected: SqlType, value: Any) -> None:
        super().__init__(f"the part {path} is not a {expected}")
        self.converted, self.path, self.expected, self.value = converted, path, expected, value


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

    @property
    def annotation(self) -> Any:
        """The msgspec type of the values that need no conversion."""
        return _FAST_TYPES[self.type] if self.is_plain else Any


@final
@dataclass(frozen=True, slots=True)
class JsonField:
    key: str
    name: str
    shape: Shape
    inferred: Type


def fields_of(types: dict[str, Type], taken: set[str], on_nested: OnUnknown) -> list[JsonField]:
    """Names are in upper case, except those that would then collide.

    `on_nested` later receives the keys that a STRUCT drops because it has no field for them, and None for any other value that fits
    but may change the type, such as a number in a STRING column.
    """
    spellings = Counter(key.upper() for key in types)
    fields = []
    for key, type_ in types.items():
        name = key.upper() if spellings[key.upper()] == 1 else key
        while name in taken:
            name += "_1"
        taken.add(name)
        fields.append(JsonField(key, name, _shape(type_, on_nested), type_))
    return fields


def shape_of(values: Iterable[Any]) -> Shape:
    return _shape(INFERENCE.type_of(values), None)


def _shape(type_: Type, on_nested: OnUnknown) -> Shape:
    match type_.kind:
        case "boolean":
            return Shape(BOOLEAN, _boolean, is_plain=True)
        case "int":
            return Shape(BIGINT, _bigint, is_plain=True)
        case "float":
            return Shape(DOUBLE, _exact_double if IS_EXACT in type_.properties else _double, is_plain=True)
        case "decimal" if IS_EXACT in type_.properties:
            return Shape(NUMERIC, partial(_exact_numeric, from_text(NUMERIC)))
        case "decimal" if DECIMALS_HEADER in type_.properties and type_.scale is None:
            return Shape(NUMERIC, partial(_numeric, from_text(NUMERIC)))
        case "decimal" if DECIMALS_HEADER in type_.properties:
            scale = type_.scale or 0
            return Shape(DecimalType(PRECISION, scale), partial(_decimal, Decimal(1).scaleb(-scale)))
        case "decimal" if type_.precision is not None:
            return Shape(_WIDE_INTEGER, _wide_integer)
        case "list":
            return _array_shape(_shape(type_.item, on_nested))
        case "struct" | "map":
            return _object_shape(type_, on_nested)
    if time := type_.properties.get(TIME_TYPE):
        return Shape(time, partial(_time, time, from_text(time)), is_plain=time != INTERVAL)
    if type_.kind == "null" and TIME_TYPE in type_.properties and on_nested is not None:
        return Shape(STRING, partial(_possible_time, on_nested), is_guess=True)
    convert = _text if on_nested is None else partial(_reported_text, on_nested)
    return Shape(STRING, convert, is_plain=type_.kind in ("string", "null"), is_guess=type_.kind == "null")


def _time(sql_type: SqlType, parse: Callable[[str], Any], value: Any) -> Any:
    with suppress(ValueError):
        if type(value) is str and widest({sql_type, time_type(value)}) == sql_type:
            return parse(value)
    raise Misfit


def _possible_time(on_other: Callable[[None], None], value: Any) -> Any:
    """The sample had no value of this field, so even a string may change its type."""
    on_other(None)
    return _text(value)


def _reported_text(on_other: Callable[[None], None], value: Any) -> Any:
    if type(value) is not str:
        on_other(None)
    return _text(value)


def _decimal(unit: Decimal, value: Any) -> Any:
    with suppress(DecimalException):
        if type(value) in (str, int, float, LongNumber) and (number := Decimal(str(value))).is_finite():
            return _EXACT.quantize(number, unit)
    raise Misfit


def _numeric(parse: Callable[[str], Any], value: Any) -> Any:
    with suppress(ValueError):
        if type(value) in (str, int, float, LongNumber):
            return parse(str(value))
    raise Misfit


def _exact_numeric(parse: Callable[[str], Any], value: Any) -> Any:
    if type(value) is str:
        raise Misfit
    return _numeric(parse, value)


def _wide_integer(value: Any) -> Any:
    if type(value) is not int or abs(value) >= _WIDE_LIMIT:
        raise Misfit
    return Decimal(value)


def _boolean(value: Any) -> Any:
    if type(value) is not bool:
        raise Misfit
    return value


def _bigint(value: Any) -> Any:
    if type(value) is not int or value not in INT64_RANGE:
        raise Misfit
    return value


def _double(value: Any) -> Any:
    if type(value) is str and value in FLOAT_NAMES:
        return float(value)
    if type(value) not in (int, float) or (type(value) is int and value.bit_length() > 1023):
        raise Misfit
    return float(value)


def _exact_double(value: Any) -> Any:
    if type(value) is int and not is_exact_double(value):
        raise Misfit
    return _double(value)


def _text(value: Any) -> Any:
    if type(value) is str:
        return value
    return (
        long_numbers.dumps(value) if long_numbers.has_long_number(value) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    )


def _part(shape: Shape, value: Any, step: str, misfits: list[NestedMisfit]) -> Any:
    try:
        return shape.convert(value)
    except NestedMisfit as inner:
        misfits.append(NestedMisfit(None, step + inner.path, inner.expected, inner.value))
        return inner.converted
    except Misfit:
        misfits.append(NestedMisfit(None, step, shape.type, value))
        return None


def _checked(converted: Any, misfits: list[NestedMisfit]) -> Any:
    if misfits:
        raise NestedMisfit(converted, misfits[0].path, misfits[0].expected, misfits[0].value)
    return converted


def _array_shape(item: Shape) -> Shape:
    def convert(value: Any) -> Any:
        if type(value) is not list:
            raise Misfit
        misfits: list[NestedMisfit] = []
        return _checked([None if one is None else _part(item, one, "[]", misfits) for one in value], misfits)

    return Shape(ArrayType(item.type), convert, is_guess=item.is_guess)


def _object_shape(type_: Type, on_nested: OnUnknown) -> Shape:
    if not type_.fields:
        item = _shape(type_.item, on_nested) if type_.kind == "map" else Shape(STRING, _text)

        def convert_map(value: Any) -> Any:
            if type(value) is not dict:
                raise Misfit
            if value and type_.kind == "struct" and on_nested is not None:
                on_nested(None)
            misfits: list[NestedMisfit] = []
            return _checked({key: None if one is None else _part(item, one, "[]", misfits) for key, one in value.items()}, misfits)

        return Shape(MapType(STRING, item.type), convert_map, is_guess=item.is_guess or type_.kind == "struct")
    fields = fields_of({one.name: one.type for one in type_.fields if one.name}, set(), on_nested)
    if keeps_case := bool(type_.properties.get(KEEPS_CASE)):
        fields = [replace(field, name=field.key) for field in fields]
    steps = [(field.key, field.name, field.shape, f"->{field.name}") for field in fields]
    keys = {field.key for field in fields}

    def convert(value: Any) -> Any:
        if type(value) is not dict:
            raise Misfit
        if on_nested is not None and not value.keys() <= keys:
            on_nested(next(key for key in value if key not in keys))
        misfits: list[NestedMisfit] = []
        row = {name: None if (one := value.get(key)) is None else _part(shape, one, step, misfits) for key, name, shape, step in steps}
        return _checked(row, misfits)

    return Shape(
        StructType(tuple(Field(field.name, field.shape.type) for field in fields), keeps_case=keeps_case),
        convert,
        is_guess=any(one.shape.is_guess for one in fields),
    )
