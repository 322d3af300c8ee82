"""The Arrow type of each value type, and the conversion of exact values to columns.

A column outlives the schema that it was made for, so values are fitted to the column that exists. A part that does not fit is null, and
the value's bytes are kept too. A text column holds any value, as JSON.
"""

from __future__ import annotations

import json
import math
import struct
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NoReturn
from uuid import UUID

import pyarrow as pa

from odradek.tables.json_limits import BIG_DIGITS, DEPTH_MAX
from odradek.tables.text_columns import TIME_COLUMNS
from odradek.values import typed_text
from odradek.values.conversion import Convert, branch_value, chained, nullable
from odradek.values.model import ANY, INT64, PER_SECOND, TIME_KINDS, Expansion, Field, Kind, Type, TypeTooLarge
from odradek.values.scalars import unscaled
from odradek.values.text import COLUMNS, any_time_renderer, renderer
from odradek.values.typed_text import is_number_or_text, marked_type

# The limit of Iceberg and of most engines. Connect declares 64 digits for any decimal, so a larger precision rarely means larger values.
PRECISION_MAX: Final = 38
_SCALARS: Final = {"boolean": pa.bool_(), "bytes": pa.binary(), "uuid": pa.uuid(), "date": pa.date32()}
_KINDS: Final[Mapping[Kind, Callable[[pa.DataType], bool]]] = {
    "boolean": pa.types.is_boolean,
    "int": pa.types.is_integer,
    "float": pa.types.is_floating,
    "decimal": pa.types.is_decimal,
    "string": pa.types.is_string,
    "bytes": pa.types.is_binary,
    "date": pa.types.is_date,
    "time": pa.types.is_time,
    "timestamp": pa.types.is_timestamp,
}
# The years 1 to 9999. Iceberg's libraries fail on others.
_DAYS: Final = range(-719_162, 2_932_897)


def column_type(root: Type, *, has_nanos: bool) -> pa.DataType:
    """Iceberg's format version 2 has no nanoseconds or durations. A recursive part, and a schema that exceeds the limits, become text."""
    expansion = Expansion()

    def of(type_: Type, enclosing: tuple[int, ...]) -> pa.DataType:
        expansion.count(0)
        if (marked := marked_type(type_)) is not None:
            return marked_column(marked) or pa.string()
        inside, unit = (*enclosing, id(type_.fields)), "ns" if has_nanos and type_.unit == "ns" else "us"
        match type_.kind if len(enclosing) < DEPTH_MAX else "any":
            case "struct" | "union" if type_.fields and id(type_.fields) not in enclosing:
                return pa.struct([(one.name, of(one.type, inside)) for one in type_.fields])
            case "list":
                return pa.list_(of(type_.item, inside))
            case "map":
                return pa.map_(of(type_.key, inside), of(type_.item, inside))
            case "int" if type_.is_unsigned:
                return pa.int64() if type_.bits < 64 else pa.decimal128(BIG_DIGITS, 0)
            case "int":
                return pa.int32() if type_.bits < 64 else pa.int64()
            case "float":
                return pa.float32() if type_.bits < 64 else pa.float64()
            case "decimal" if type_.scale is not None and 0 <= type_.scale <= PRECISION_MAX:
                return pa.decimal128(max(type_.scale, min(type_.precision or PRECISION_MAX, PRECISION_MAX)), type_.scale)
            case "time":
                return pa.time64(unit)
            case "timestamp":
                return pa.timestamp(unit, None if type_.is_local else "UTC")
        return _SCALARS.get(type_.kind, pa.string())

    def marked_column(marked: Type) -> pa.DataType | None:
        if marked is typed_text.DURATION:
            return pa.duration("us") if has_nanos else None
        if marked.kind == "decimal" and marked.scale is None:
            return pa.decimal128(typed_text.DEFAULT_PRECISION, typed_text.DEFAULT_SCALE)
        return of(marked, ())

    try:
        return of(root, ())
    except TypeTooLarge:
        return pa.string()


def merged(known: pa.DataType, new: pa.DataType, *, may_widen: bool) -> pa.DataType:
    """Add the fields of `new`. Without `may_widen`, a number changes its type only as Iceberg allows for an existing column."""
    if pa.types.is_struct(known) and pa.types.is_struct(new):
        types = {one.name: one.type for one in known}
        types |= {one.name: merged(types.get(one.name, one.type), one.type, may_widen=may_widen) for one in new}
        return pa.struct(types.items())
    if pa.types.is_list(known) and pa.types.is_list(new):
        return pa.list_(merged(known.value_type, new.value_type, may_widen=may_widen))
    if pa.types.is_map(known) and pa.types.is_map(new):
        return pa.map_(known.key_type, merged(known.item_type, new.item_type, may_widen=may_widen))
    if pa.types.is_decimal(known) and pa.types.is_decimal(new) and (may_widen or known.scale == new.scale):
        scale, digits = max(known.scale, new.scale), max(one.precision - one.scale for one in (known, new))
        return pa.decimal128(min(digits + scale, PRECISION_MAX), scale)
    numbers = [pa.int32(), pa.int64(), pa.float32(), pa.float64()]
    if known != new and known in numbers and new in numbers and (may_widen or pa.types.is_integer(known) == pa.types.is_integer(new)):
        return pa.int64() if pa.types.is_integer(known) and pa.types.is_integer(new) else pa.float64()
    return known


def outline_of(column: pa.DataType, *, is_typed: bool) -> Type:
    """Return the kinds and field names of a column. Inferred text holds the JSON form of any kind."""
    if pa.types.is_struct(column):
        return Type("struct", fields=[Field(one.name, outline_of(one.type, is_typed=is_typed)) for one in column])
    if pa.types.is_map(column):
        return Type("map", parts=tuple(outline_of(one, is_typed=is_typed) for one in (column.key_type, column.item_type)))
    if pa.types.is_list(column):
        return Type("list", parts=(outline_of(column.value_type, is_typed=is_typed),))
    kind = next((kind for kind, is_kind in _KINDS.items() if is_kind(column)), None)
    return ANY if kind is None or (kind == "string" and not is_typed) else Type(kind)


def with_types_replaced(column: pa.DataType, replacements: Mapping[pa.DataType, pa.DataType]) -> pa.DataType:
    """Replace types at every level. Large lists become regular ones."""
    if pa.types.is_struct(column):
        return pa.struct([one.with_type(with_types_replaced(one.type, replacements)) for one in column])
    if pa.types.is_map(column):
        return pa.map_(*(with_types_replaced(one, replacements) for one in (column.key_type, column.item_type)))
    if pa.types.is_list(column) or pa.types.is_large_list(column):
        return pa.list_(with_types_replaced(column.value_type, replacements))
    return replacements.get(column, column)


def typed_array(fitted: Sequence[Any], column: pa.DataType) -> pa.Array:
    # Arrow cannot build nested UUIDs from Python objects.
    return pa.array(fitted, with_types_replaced(column, {pa.uuid(): pa.binary(16)})).cast(column)


def fitter(type_: Type, column: pa.DataType, on_misfit: Callable[[str], None], path: str) -> Convert:
    """Return the function that prepares a value for `typed_array`. `on_misfit` receives a misfit's path."""
    fit = _fitter(type_, column, on_misfit, path)

    def fit_or_null(value: Any) -> Any:
        try:
            return value if value is None or fit is None else fit(value)
        except ValueError, ArithmeticError, RecursionError:
            on_misfit(path)
            return None

    return fit_or_null


def _fitter(type_: Type, column: pa.DataType, on_misfit: Callable[[str], Any], path: str) -> Convert | None:
    kind, types = type_.kind, pa.types
    if is_number_or_text(type_) and (types.is_decimal(column) or (types.is_string(column) and marked_type(type_))):
        as_column = str if types.is_string(column) else _text_fitter(column, on_misfit, path)
        return chained(branch_value, as_column)
    # A version of a JSON Schema without the marks fills the same columns.
    if kind == "string" and type_.properties.get("type") == "string" and type_.encoding is None and _text_type(column) is not None:
        return _text_fitter(column, on_misfit, path)
    if types.is_string(column):
        # Bytes meet a text column if the field was a string in an earlier schema.
        return bytes.decode if kind == "bytes" else _text(type_)
    if kind in ("struct", "union") and types.is_struct(column):
        columns = {one.name: one.type for one in column}
        fits = {
            one.name: fitter(one.type, columns[one.name], on_misfit, f"{path}.{one.name}") for one in type_.fields if one.name in columns
        }
        return lambda value: {
            name: fits[name](one) if name in fits else on_misfit(f"{path}.{name}") for name, one in value.items() if one is not None
        }
    if kind == "list" and types.is_list(column):
        item = fitter(type_.item, column.value_type, on_misfit, path)
        return lambda items: list(map(item, items))
    if kind == "map" and types.is_map(column):
        key, item = nullable(_fitter(type_.key, column.key_type, on_misfit, path)), fitter(type_.item, column.item_type, on_misfit, path)
        return lambda entries: [(_misfit(name) if name is None else key(name), item(one)) for name, one in entries.items()]
    if (kind == "time" and types.is_time(column)) or (
        kind == "timestamp" and types.is_timestamp(column) and type_.is_local != bool(column.tz)
    ):
        return _time(type_, PER_SECOND[column.unit])
    return _scalar(type_, column)


def _text_type(column: pa.DataType) -> Type | None:
    """Return the type that JSON text must have for a column of decimals, times or durations."""
    if pa.types.is_decimal(column):
        return Type("decimal")
    others = {pa.time64("us"): typed_text.LOCAL_TIME, pa.duration("us"): typed_text.DURATION}
    return ({arrow: type_ for type_, arrow in TIME_COLUMNS.items()} | others).get(column)


def _text_fitter(column: pa.DataType, on_misfit: Callable[[str], Any], path: str) -> Convert | None:
    type_ = _text_type(column)
    assert type_ is not None
    fit = _within(-(2**63), 2**63) if type_ is typed_text.DURATION else _fitter(type_, column, on_misfit, path)
    return chained(typed_text.parser_of(type_), fit)


def _misfit(value: Any) -> NoReturn:
    raise ValueError("the value does not fit its column")


def _within(low: int, high: int) -> Convert:
    return lambda number: number if low <= number < high else _misfit(number)


def _text(type_: Type) -> Convert:
    render = any_time_renderer(type_) if type_.kind in TIME_KINDS else renderer(type_, COLUMNS)

    def text(value: Any) -> bytes:
        data = render(value)
        if isinstance(data, str | Decimal):
            return str(data).encode()
        return json.dumps(data, ensure_ascii=False, default=str).encode()

    return str.encode if type_.kind == "string" else text


def _time(type_: Type, per_second: int) -> Convert:
    days, own_per_second = range(1) if type_.kind == "time" else _DAYS, PER_SECOND[type_.unit]
    check = _within(max(days.start * 86_400 * per_second, -(2**63)), min(days.stop * 86_400 * per_second, 2**63))

    def fit(count: int) -> Any:
        whole, rest = divmod(count * per_second, own_per_second)
        return _misfit(count) if rest else check(whole)

    return fit


def _scalar(type_: Type, column: pa.DataType) -> Convert | None:
    kind = type_.kind
    if kind == "int" and pa.types.is_integer(column):
        return _within(-(2 ** (column.bit_width - 1)), 2 ** (column.bit_width - 1))
    if kind == "float" and pa.types.is_integer(column):
        return chained(lambda number: int(number) if number == int(number) else _misfit(number), _scalar(INT64, column))
    if kind == "string" and pa.types.is_binary(column):
        return str.encode
    if kind in ("int", "decimal") and pa.types.is_decimal(column):
        scale, check = column.scale, _within(1 - 10**column.precision, 10**column.precision)
        return lambda number: Decimal(f"{check(unscaled(Decimal(number), scale))}E-{scale}")
    if kind in ("int", "float") and pa.types.is_floating(column):
        layout = struct.Struct(">f" if column.bit_width == 32 else ">d")
        if kind == "float" and type_.bits <= column.bit_width:
            return None
        return lambda number: float(number) if layout.unpack(layout.pack(number))[0] == number or math.isnan(number) else _misfit(number)
    if kind not in _SCALARS or _SCALARS[kind] != column:
        return _misfit
    if kind == "uuid" and type_.size is None:
        return lambda text: UUID(text).bytes
    return _within(_DAYS.start, _DAYS.stop) if kind == "date" else None
