"""Gives an export's columns the types of the dates, timestamps and decimals that plain JSON holds as strings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final

import pyarrow as pa

from odradek.values import model, typed_text
from odradek.values.decimal_header import PRECISION, declared_decimal, of_field
from odradek.values.model import Type
from odradek.values.scalars import unscaled

TIME_COLUMNS: Final[dict[Type, pa.DataType]] = {
    model.DATE: pa.date32(),
    typed_text.LOCAL_TIMESTAMP: pa.timestamp("us"),
    typed_text.INSTANT: pa.timestamp("us", "UTC"),
}


def with_text_types(column: pa.DataType, sample: Sequence[Any], decimal_headers: Sequence[Any]) -> pa.DataType:
    """A text column gets a type only if all its sampled values have it. `decimal_headers` name the decimals."""
    present = [value for value in sample if value is not None]
    if pa.types.is_struct(column):
        objects = [value for value in present if isinstance(value, dict)]
        fields = []
        for field in column:
            members = [value.get(field.name) for value in objects]
            fields.append(field.with_type(with_text_types(field.type, members, of_field(decimal_headers, field.name))))
        return pa.struct(fields)
    if pa.types.is_list(column):
        items = [item for value in present if isinstance(value, list) for item in value]
        return pa.list_(with_text_types(column.value_type, items, decimal_headers))
    if not pa.types.is_string(column) or not all(isinstance(value, str) for value in present):
        return column
    if (decimal := declared_decimal(decimal_headers)) is not None:
        return _decimal_column(decimal, present) or column
    types = set(map(typed_text.time_type_of, present))
    found = types.pop() if len(types) == 1 else None
    return column if found is None or not _are_valid(found, present) else TIME_COLUMNS[found]


def text_reader(column: pa.DataType) -> Callable[[str], object] | None:
    """Return the function that converts text for a column that `with_text_types` has chosen. It raises ValueError."""
    if pa.types.is_decimal(column) and column.precision == PRECISION:
        return partial(_read_decimal, column.scale)
    found = next((type_ for type_, arrow in TIME_COLUMNS.items() if arrow == column), None)
    return None if found is None else partial(_read_time, found, typed_text.parser_of(found))


def _read_decimal(scale: int, text: str) -> Decimal:
    digits = unscaled(typed_text.parse_decimal(text), scale)
    if abs(digits) >= 10**PRECISION:
        raise ValueError("the decimal has too many digits")
    return Decimal(f"{digits}E-{scale}")


def _read_time(type_: Type, parse: Callable[[str], int], text: str) -> int:
    if typed_text.time_type_of(text) is not type_:
        raise ValueError("the text has another type of time")
    return parse(text)


def _decimal_column(decimal: Type, texts: Sequence[str]) -> pa.DataType | None:
    """Without a declared scale, the column has at least the default one. Return None if the sample needs more digits than it has."""
    if not _are_valid(decimal, texts):
        return None
    numbers = list(map(typed_text.parse_decimal, texts))
    scale = decimal.scale
    if scale is None:
        scale = max([typed_text.DEFAULT_SCALE, *(-int(number.as_tuple().exponent) for number in numbers)])
    whole_digits = max([0, *(number.adjusted() + 1 for number in numbers if number)])
    return pa.decimal128(PRECISION, scale) if whole_digits + scale <= PRECISION else None


def _are_valid(type_: Type, texts: Sequence[str]) -> bool:
    parse = typed_text.parser_of(type_)
    try:
        for text in texts:
            parse(text)
    except ValueError:
        return False
    return True
