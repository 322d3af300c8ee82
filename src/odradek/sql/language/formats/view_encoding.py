"""Maps the columns of a materialized view to the fields of its records, and converts its rows in both directions.

A view computes with upper-case names and with wider decimals than its inputs declare. The format properties of its topic keep both inside:
`precisions` narrows its Avro decimals. The standard encoding gives fields the names that SELECT shows, and times in JSON their ISO text.
"""

from __future__ import annotations

import decimal
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.changes import row_text
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.spec import ENCODING, PRECISIONS, FormatSpec
from odradek.sql.language.formats.standard_values import with_leaves
from odradek.sql.language.functions.standard.infinite_dates import INFINITE_DAYS, with_infinite
from odradek.sql.language.functions.standard.timestamps import INFINITY
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    NUMERIC,
    STRING,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    Row,
    SqlType,
    StructType,
    nested_types,
)
from odradek.values.conversion import Convert, nullable

# The most digits that Spark, Flink and Iceberg hold.
PORTABLE_PRECISION: Final = 38
# Avro has no decimal whose values each have their own scale. Spark reads PostgreSQL's plain `numeric` as this type too.
ROUNDED_NUMERIC: Final = DecimalType(PORTABLE_PRECISION, 18)
# Ends the name of the field with the text of a rounded column. Other views, sinks and subscriptions read that field.
EXACT_SUFFIX: Final = "__exact"

_ROUNDING: Final = decimal.Context(prec=ROUNDED_NUMERIC.precision, rounding=decimal.ROUND_HALF_UP, traps=[decimal.InvalidOperation])
_QUANTUM: Final = Decimal(1).scaleb(-ROUNDED_NUMERIC.scale)
_INFINITE_MICROS: Final = {INFINITY: "infinity", -INFINITY: "-infinity"}

# Returns the conversion of a type that is not a container, or None if its values stay as they are.
_LeafRule: TypeAlias = Callable[[SqlType], Convert | None]


class _IsoText(NamedTuple):
    format: Convert
    parse: Convert


def _iso_text(format_finite: Convert, parse_finite: Convert, infinite: Mapping[int, str]) -> _IsoText:
    by_text = {text: count for count, text in infinite.items()}
    return _IsoText(with_infinite(infinite, format_finite), with_infinite(by_text, parse_finite))


def _in_milliseconds(text: _IsoText) -> _IsoText:
    return _IsoText(lambda milliseconds: text.format(milliseconds * 1000), lambda written: text.parse(written) // 1000)


_TIME: Final = _IsoText(row_text.time_text, row_text.parse_time)
_TIMESTAMP: Final = _iso_text(row_text.timestamp_text, row_text.parse_timestamp, _INFINITE_MICROS)
_ISO_TEXTS: Final = {
    "DATE": _iso_text(row_text.date_text, row_text.parse_date, INFINITE_DAYS),
    "TIME": _in_milliseconds(_TIME),
    "TIME_US": _TIME,
    "TIMESTAMP": _in_milliseconds(_TIMESTAMP),
    "TIMESTAMP_US": _TIMESTAMP,
    "TIMESTAMP_TZ": _iso_text(row_text.timestamptz_text, row_text.parse_timestamp, _INFINITE_MICROS),
}


def plain_format(spec: FormatSpec) -> FormatSpec:
    """The format in which the `record_columns` are read and written."""
    return replace(spec, properties={name: text for name, text in spec.properties.items() if name not in (ENCODING, PRECISIONS)})


def record_columns(spec: FormatSpec, columns: Sequence[Column]) -> tuple[Column, ...]:
    """The fields of a record, in their order. Raises SqlError if two would have the same name."""
    fields, exact_fields, precisions = [], [], spec.precisions
    for column in columns:
        field = _narrowed(exact_field(spec, column), precisions.get(column.name))
        if _is_rounded(spec, column):
            exact_fields.append(field)
            rounded_type = with_leaves(field.type, lambda part: ROUNDED_NUMERIC if part == NUMERIC else part)
            field = replace(field, name=column.standard_name, type=rounded_type)
        fields.append(field)
    fields += exact_fields
    # Spark and our own readers ignore the case of names.
    counts = Counter(field.name.upper() for field in fields if spec.has_standard_encoding)
    if repeated := [field.name for field in fields if counts[field.name.upper()] > 1]:
        raise SqlError(f"Two fields of its records would be named {repeated[0]}.", hint="Give a column another name with AS.")
    return tuple(fields)


def exact_field(spec: FormatSpec, column: Column) -> Column:
    """The field from which a column is read. Its decimals keep the column's precision, so it also fits the records of a later schema."""
    if not spec.has_standard_encoding:
        return column
    name = column.standard_name + EXACT_SUFFIX * _is_rounded(spec, column)
    field_type = with_shown_names(column.type)
    if spec.name != "AVRO":
        field_type = with_leaves(field_type, lambda part: STRING if part.base in _ISO_TEXTS else part)
    return replace(column, name=name, type=field_type)


def with_shown_names(sql_type: SqlType) -> SqlType:
    """Give the fields of structs the names that the standard dialect shows."""
    if isinstance(sql_type, ArrayType):
        return ArrayType(with_shown_names(sql_type.item))
    if isinstance(sql_type, MapType):
        return MapType(sql_type.key, with_shown_names(sql_type.value))
    if isinstance(sql_type, StructType):
        fields = tuple(Field(sql_type.key_of(field.name), with_shown_names(field.type)) for field in sql_type.fields)
        return StructType(fields, keeps_case=True)
    return sql_type


def _is_rounded(spec: FormatSpec, column: Column) -> bool:
    return spec.has_standard_encoding and spec.name == "AVRO" and NUMERIC in nested_types(column.type)


def _narrowed(field: Column, precision: int | None) -> Column:
    def narrowed_leaf(part: SqlType) -> SqlType:
        if precision is not None and isinstance(part, DecimalType) and part.scale <= precision < part.precision:
            return DecimalType(precision, part.scale)
        return part

    return field if precision is None else replace(field, type=with_leaves(field.type, narrowed_leaf))


def record_conversion(spec: FormatSpec, columns: Sequence[Column]) -> Callable[[Sequence[Any]], Row] | None:
    """Return the function from a row to the values of its `record_columns`, or None if they are the same. It raises ValueError."""
    rule = _rounding if spec.name == "AVRO" else _formatting
    parts, exact_parts = [], []
    for index, column in enumerate(columns if spec.has_standard_encoding else ()):
        field_type = with_shown_names(column.type)
        parts.append((index, _conversion(column.type, field_type, rule)))
        if _is_rounded(spec, column):
            exact_parts.append((index, _conversion(column.type, field_type, _unchanged)))
    return _row_conversion(parts + exact_parts)


def row_conversion(spec: FormatSpec, columns: Sequence[Column]) -> Callable[[Sequence[Any]], Row] | None:
    """Return the function from the values of each `exact_field` to a row, or None if they are the same. It raises ValueError."""
    rule = _unchanged if spec.name == "AVRO" else _parsing
    encoded = enumerate(columns if spec.has_standard_encoding else ())
    return _row_conversion([(index, _conversion(with_shown_names(column.type), column.type, rule)) for index, column in encoded])


def _row_conversion(parts: Sequence[tuple[int, Convert | None]]) -> Callable[[Sequence[Any]], Row] | None:
    """Each part has the index of its input."""
    if all(convert is None for _, convert in parts):
        return None
    return lambda row: tuple([row[index] if convert is None or row[index] is None else convert(row[index]) for index, convert in parts])


def _conversion(source: SqlType, target: SqlType, rule: _LeafRule) -> Convert | None:
    """For non-null values. The two types differ only in the names of their fields."""
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        convert_item = _conversion(source.item, target.item, rule)
        return convert_item and (lambda items: [None if item is None else convert_item(item) for item in items])
    if isinstance(source, MapType) and isinstance(target, MapType):
        convert_value = _conversion(source.value, target.value, rule)
        return convert_value and (lambda entries: {key: None if value is None else convert_value(value) for key, value in entries.items()})
    if isinstance(source, StructType) and isinstance(target, StructType):
        pairs = zip(source.fields, target.fields, strict=True)
        fields = [(old.name, new.name, nullable(_conversion(old.type, new.type, rule))) for old, new in pairs]
        return lambda struct: {new_name: convert(struct[old_name]) for old_name, new_name, convert in fields}
    return rule(source)


def _unchanged(_: SqlType) -> None:
    return None


def _formatting(sql_type: SqlType) -> Convert | None:
    return _ISO_TEXTS[sql_type.base].format if sql_type.base in _ISO_TEXTS else None


def _parsing(sql_type: SqlType) -> Convert | None:
    return _ISO_TEXTS[sql_type.base].parse if sql_type.base in _ISO_TEXTS else None


def _rounding(sql_type: SqlType) -> Convert | None:
    return _rounded if sql_type == NUMERIC else None


def _rounded(number: Decimal) -> Decimal:
    try:
        return _ROUNDING.quantize(number, _QUANTUM)
    except decimal.InvalidOperation:
        raise ValueError(f"a numeric does not fit Avro's {ROUNDED_NUMERIC}; cast the column to a numeric with a scale") from None
