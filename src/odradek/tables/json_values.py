"""Converts JSON objects into a column of structs. A field that does not fit exactly is null there, and the value's bytes are kept too.

Arrow's parser converts many values at a time. If it fails on one of them, or may have changed one, all of them are converted one by one in
Python. Both ways give the same result.
"""

from __future__ import annotations

import io
import json
import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from decimal import Decimal
from functools import partial, reduce
from typing import Any, Final, NoReturn

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import json as arrow_json

from odradek.base import long_numbers
from odradek.base.long_numbers import LongNumber
from odradek.tables.column_names import without_clashes
from odradek.tables.json_limits import BIG_DIGITS, BIG_LIMIT, DEPTH_MAX, FIELDS_MAX, INT64_MAX, INT64_MIN, type_of_objects
from odradek.tables.rounded_numbers import EXACT_DOUBLE_LIMIT, has_only_exact_doubles, has_rounded_numbers
from odradek.tables.text_columns import text_reader
from odradek.values.model import NULL, Field, Type

Converter = Callable[[object], object]
# Receives the path of a part that does not fit, or None for an empty list or object that has no column yet.
OnMisfit = Callable[[str | None], None]

# Any other kind is text, which holds every value: strings as they are, everything else as JSON.
_SCALAR_TYPES: Final = {"boolean": pa.bool_(), "int": pa.int64(), "decimal": pa.decimal128(BIG_DIGITS, 0), "float": pa.float64()}
# The types of new fields are inferred from this many values of each field, and this many values in all.
GROWTH_EXAMPLES_MAX: Final = 1_000
GROWTH_SAMPLE_MAX: Final = 10_000
# This many values are searched for null fields that have no column.
_NULLS_SAMPLE_MAX: Final = 20
_WRAPPED_FIELD: Final = "value"


class Misfit(Exception):
    """A value that a column cannot hold."""


def parsed_object(encoded: bytes) -> dict[str, object]:
    """Parse a JSON object.

    Raises:
        Misfit: the data is not a JSON object.
    """
    parse_float = long_numbers.double_or_long if long_numbers.may_have_long_numbers(encoded) else None
    try:
        value = json.loads(encoded.decode(), parse_float=parse_float, parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        raise Misfit("it is not JSON") from error
    if not isinstance(value, dict):
        raise Misfit("it is JSON, but not an object")
    return value


def json_objects(values: Iterable[bytes]) -> Iterator[dict[str, object]]:
    """The JSON objects among some values."""
    for encoded in values:
        with suppress(Misfit):
            yield parsed_object(encoded)


def _refuse_constant(name: str) -> NoReturn:
    # Python reads NaN and Infinity, which JSON does not have.
    raise ValueError(name)


def struct_type(objects: Iterable[dict[str, object]], *, may_grow: bool = False) -> pa.DataType | None:
    """Infer the column type for these objects. Returns None if they have no fields or too many.

    With `may_grow`, a field gets no column before it has a value. The result is the null type if that leaves none.
    """
    inferred = type_of_objects(objects)
    if may_grow and inferred.kind == "struct" and (inferred := _with_values(inferred)).kind == "null":
        return pa.null()
    found = without_clashes(arrow_type(inferred))
    return found if pa.types.is_struct(found) else None


def _with_values(inferred: Type) -> Type:
    """Remove the parts that have only been null or empty. Returns NULL if nothing is left."""
    if inferred.kind == "list":
        return NULL if (item := _with_values(inferred.item)).kind == "null" else Type("list", parts=(item,))
    if inferred.kind != "struct":
        return inferred
    fields = [Field(one.name, found) for one in inferred.fields if (found := _with_values(one.type)).kind != "null"]
    return Type("struct", fields=fields) if fields else NULL


def arrow_type(inferred: Type) -> pa.DataType:
    """The type of a column for JSON values. File formats do not support structs without fields."""
    if inferred.fields:
        return pa.struct([pa.field(one.name, arrow_type(one.type)) for one in inferred.fields])
    return pa.list_(arrow_type(inferred.item)) if inferred.kind == "list" else _SCALAR_TYPES.get(inferred.kind, pa.string())


def grown_type(column_type: pa.DataType, objects: Iterable[dict[str, object]], *, ignores_case: bool = True) -> pa.DataType:
    """The struct type with the additional fields of these objects. Existing fields keep their types.

    With `ignores_case`, as in Iceberg, a name that differs from another only in case is not added.
    """
    seen: Counter[str | None] = Counter()
    paths: list[str | None] = []
    convert, sample = converter_of(column_type, paths.append), list[Any]()
    for one in objects:
        paths.clear()
        convert(one)
        seen.update(set(paths))
        if any(path and seen[path] <= GROWTH_EXAMPLES_MAX for path in paths):
            sample.append(_new_parts(one, column_type))
        if len(sample) >= GROWTH_SAMPLE_MAX:
            break
    return without_clashes(_with_new_fields(column_type, _with_values(type_of_objects(sample))), column_type, ignores_case=ignores_case)


def _new_parts(value: object, column_type: pa.DataType) -> object:
    """Keep only the fields that have no column, so that a misfit elsewhere cannot hide them."""
    if pa.types.is_list(column_type) and isinstance(value, list):
        return [_new_parts(one, column_type.value_type) for one in value]
    if pa.types.is_struct(column_type) and isinstance(value, dict):
        types = {field.name: field.type for field in column_type}
        return {name: _new_parts(one, types[name]) if name in types else one for name, one in value.items()}
    return None


def _with_new_fields(column_type: pa.DataType, inferred: Type) -> pa.DataType:
    if pa.types.is_list(column_type) and inferred.kind == "list":
        return pa.list_(_with_new_fields(column_type.value_type, inferred.item))
    if not (pa.types.is_struct(column_type) and inferred.fields):
        return column_type
    types = {one.name: one.type for one in inferred.fields}
    fields = [field.with_type(_with_new_fields(field.type, types[field.name])) if field.name in types else field for field in column_type]
    known = {field.name for field in fields}
    fields += [pa.field(name, arrow_type(one)) for name, one in types.items() if name not in known]
    return pa.struct(fields) if len(fields) <= FIELDS_MAX else column_type


def struct_column(values: pa.Array, column_type: pa.DataType, misfits: Counter[str] | None = None) -> tuple[pa.Array, pa.Array]:
    """Parse binary `values` into a struct column, and a column of the values that it does not hold in full. `misfits` counts by path."""
    present = values.drop_null()
    parsed = _parsed_together(present, column_type, column_type)
    if (
        parsed is None
        and (wider := reduce(_with_null_fields, json_objects(present[:_NULLS_SAMPLE_MAX].to_pylist()), column_type)) != column_type
    ):
        parsed = _parsed_together(present, wider, column_type)
    if parsed is None:
        return _parsed_one_by_one(values, column_type, misfits)
    if values.null_count:
        places = pc.subtract(pc.cumulative_sum(pc.is_valid(values).cast(pa.int64())), 1)
        parsed = parsed.take(pc.if_else(pc.is_valid(values), places, None))
    return parsed, pa.nulls(len(values), pa.binary())


def _with_null_fields(column_type: pa.DataType, value: object) -> pa.DataType:
    """Add the value's null fields that have no column, so that Arrow's parser accepts them."""
    if not (pa.types.is_struct(column_type) and isinstance(value, dict)):
        return column_type
    types = {field.name: _with_null_fields(field.type, value.get(field.name)) for field in column_type}
    types |= {name: pa.null() for name, one in value.items() if one is None and name not in types and name.isprintable()}
    return pa.struct(types.items()) if len(types) <= FIELDS_MAX else column_type


def _parsed_together(values: pa.Array, parsed_type: pa.DataType, column_type: pa.DataType) -> pa.Array | None:
    """Parse all values with Arrow. Returns None if any of them does not fit."""
    if not len(values):
        return pa.array([], column_type)
    if _has_doubles(column_type) and has_rounded_numbers(values):
        return None
    try:
        # Wrapping each value in an object makes it yield exactly one row or an error, so rows cannot shift.
        lines = pc.binary_join_element_wise(f'{{"{_WRAPPED_FIELD}":', values.cast(pa.string()), "}\n", "")
        joined = pc.binary_join(pa.ListArray.from_arrays(pa.array([0, len(lines)], pa.int32()), lines), "")[0].as_buffer()
        table = arrow_json.read_json(
            io.BytesIO(joined),
            read_options=arrow_json.ReadOptions(block_size=joined.size + 1, use_threads=False),
            parse_options=arrow_json.ParseOptions(
                explicit_schema=pa.schema([pa.field(_WRAPPED_FIELD, _parsed_as(parsed_type))]), unexpected_field_behavior="error"
            ),
        )
        column = table.column(0).combine_chunks()
        if not _has_usual_times(column, column_type):
            return None
        column = column.cast(column_type)
        # Arrow turns an escaped unpaired surrogate into invalid UTF-8.
        column.validate(full=True)
    except pa.ArrowException:
        return None
    # Arrow accepts NaN and the infinities, although JSON does not.
    return column if len(column) == len(values) and not column.null_count and has_only_exact_doubles(column) else None


def _parsed_as(column_type: pa.DataType) -> pa.DataType:
    """The type with uint64 in place of decimals, for which Arrow's parser would also accept strings and fractions.

    Times and other decimals are parsed as strings, and the cast then rejects what it cannot convert exactly.
    """
    if pa.types.is_struct(column_type):
        return pa.struct([field.with_type(_parsed_as(field.type)) for field in column_type])
    if pa.types.is_list(column_type):
        return pa.list_(_parsed_as(column_type.value_type))
    if text_reader(column_type) is not None:
        return pa.string()
    return pa.uint64() if pa.types.is_decimal(column_type) else column_type


def _has_usual_times(parsed: pa.Array, column_type: pa.DataType) -> bool:
    """Arrow's cast accepts more forms than `text_reader`, such as a date for a timestamp."""
    if pa.types.is_struct(column_type):
        return all(_has_usual_times(parsed.field(field.name), field.type) for field in column_type)
    if pa.types.is_list(column_type):
        return _has_usual_times(parsed.flatten(), column_type.value_type)
    if not pa.types.is_temporal(column_type):
        return True
    pattern = r"^[1-9]\d{3}-\d\d-\d\d" + ("$" if pa.types.is_date(column_type) else r"[T ]\d\d:\d\d:")
    return bool(pc.all(pc.match_substring_regex(parsed, pattern), min_count=0).as_py())


def _has_doubles(column_type: pa.DataType) -> bool:
    if pa.types.is_struct(column_type):
        return any(_has_doubles(field.type) for field in column_type)
    return _has_doubles(column_type.value_type) if pa.types.is_list(column_type) else bool(pa.types.is_floating(column_type))


def _parsed_one_by_one(values: pa.Array, column_type: pa.DataType, misfits: Counter[str] | None = None) -> tuple[pa.Array, pa.Array]:
    paths: set[str | None] = set()
    convert = converter_of(column_type, paths.add)
    fitting: list[object] = []
    others: list[bytes | None] = []
    for encoded in values.to_pylist():
        try:
            fitting.append(None if encoded is None else convert(parsed_object(encoded)))
        except Misfit:
            fitting.append(None)
            paths.add("value")
        others.append(encoded if paths else None)
        if paths and misfits is not None:
            misfits.update(filter(None, paths))
        paths.clear()
    return pa.array(fitting, column_type), pa.array(others, pa.binary())


def converter_of(column_type: pa.DataType, on_misfit: OnMisfit | None = None, path: str = "value") -> Converter:
    """Return a function that converts a value for a column. A part that does not fit is null, or raises Misfit without `on_misfit`."""
    convert = _converter(column_type, on_misfit, path)
    if on_misfit is None:
        return convert

    def convert_or_null(value: object) -> object:
        try:
            return convert(value)
        except Misfit:
            on_misfit(path)
            return None

    return convert_or_null


def _converter(column_type: pa.DataType, on_misfit: OnMisfit | None, path: str) -> Converter:
    if pa.types.is_struct(column_type):
        return _object_converter(
            {one.name: converter_of(one.type, on_misfit, f"{path}.{one.name}") for one in column_type}, on_misfit, path
        )
    if pa.types.is_list(column_type):
        return _list_converter(converter_of(column_type.value_type, on_misfit, path))
    if pa.types.is_boolean(column_type):
        return _boolean
    if pa.types.is_integer(column_type):
        return _whole
    if (read_text := text_reader(column_type)) is not None:
        return partial(_decimal if pa.types.is_decimal(column_type) else _typed_text, read_text)
    if pa.types.is_decimal(column_type):
        return _big
    return _number if pa.types.is_floating(column_type) else _text


def _is_empty(value: object, levels_left: int = DEPTH_MAX) -> bool:
    if isinstance(value, dict | list) and levels_left:
        return all(_is_empty(one, levels_left - 1) for one in (value.values() if isinstance(value, dict) else value))
    return value is None


def _object_converter(convert_by_name: dict[str, Converter], on_misfit: OnMisfit | None, path: str) -> Converter:
    def convert(value: object) -> object:
        if value is None:
            return None
        if not isinstance(value, dict):
            raise Misfit("its column expects an object")
        unknown = value.keys() - convert_by_name.keys()
        for name in unknown:
            if on_misfit is None:
                raise Misfit(f"there is no column for {', '.join(sorted(unknown))}")
            if value[name] is not None:
                on_misfit(None if _is_empty(value[name]) else f"{path}.{name}")
        return {name: convert_by_name[name](one) for name, one in value.items() if name not in unknown}

    return convert


def _list_converter(convert_element: Converter) -> Converter:
    def convert(value: object) -> object:
        if value is None:
            return None
        if not isinstance(value, list):
            raise Misfit("its column expects a list")
        return [convert_element(one) for one in value]

    return convert


def _boolean(value: object) -> object:
    if value is None or isinstance(value, bool):
        return value
    raise Misfit("its column expects true or false")


def _whole(value: object) -> object:
    if value is None or (isinstance(value, int) and not isinstance(value, bool) and INT64_MIN <= value <= INT64_MAX):
        return value
    if type(value) is float and value.is_integer() and abs(value) < EXACT_DOUBLE_LIMIT:
        return int(value)
    raise Misfit("its column expects an integer")


def _big(value: object) -> object:
    if value is None:
        return None
    if isinstance(value, int) and not isinstance(value, bool) and abs(value) < BIG_LIMIT:
        return Decimal(value)
    raise Misfit(f"it is not an integer of at most {BIG_DIGITS} digits")


def _typed_text(read: Callable[[str], object], value: object) -> object:
    if value is None:
        return None
    with suppress(ValueError, ArithmeticError):
        if isinstance(value, str):
            return read(value)
    raise Misfit("its column expects the text of a date, a timestamp or a decimal")


def _decimal(read: Callable[[str], object], value: object) -> object:
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return _typed_text(read, str(value) if is_number else value)


def _number(value: object) -> object:
    if value is None:
        return None
    if isinstance(value, int | float) and not isinstance(value, bool | LongNumber):
        with suppress(OverflowError):
            if (number := float(value)) == value and math.isfinite(number):
                return number
    raise Misfit("it is not a number that a double holds exactly")


def _text(value: object) -> object:
    if value is None:
        return None
    try:
        if long_numbers.has_long_number(value):
            text = long_numbers.dumps(value)
        else:
            text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, allow_nan=False)
        text.encode()
    except (ValueError, RecursionError) as error:
        raise Misfit("it has an unpaired surrogate or a number beyond the range of a double, or is nested too deeply") from error
    return text
