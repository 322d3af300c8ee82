"""Rejects a number in JSON or delimited text that a DOUBLE would turn into zero or infinity, as PostgreSQL does.

The fast decoders do not report that. So a record that has such a number is read again with an ordinary number in its place. If that changes
a double, the number belongs to a DOUBLE column, and not to a text or an unused field.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Collection, Sequence
from operator import itemgetter
from typing import Any, Final

from odradek.sql.language.formats.json_coercion import DOUBLE_RANGE_PROBLEM, CoercionError
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DOUBLE, Row, nested_types
from odradek.sql.sqlstates import OUT_OF_RANGE

# The default with which a view or a persistent query has this check.
DOUBLE_RANGE: Final = "double-range"
# A number outside the range of a double has an exponent of three digits, or else more than this many digits.
_LONG_DIGITS: Final = 200
EXTREME_NUMBER: Final = f"[eE][+-]?[0-9]{{3}}|[0-9]{{{_LONG_DIGITS}}}"
_AS_ZEROS: Final = bytes.maketrans(b"123456789E", b"000000000e")
_LONG_ZEROS: Final = b"0" * _LONG_DIGITS
_NUMBER: Final = re.compile(rb"([0-9]++(?:\.[0-9]*+)?|\.[0-9]++)(?:([eE][+-]?)([0-9]++))?")
_LIMITS: Final = frozenset({0.0, math.inf, -math.inf})


def has_doubles_as_text(spec: FormatSpec, columns: Sequence[Column]) -> bool:
    is_text = spec.name in ("JSON", "JSON_SR", "DELIMITED") and not (spec.is_debezium or spec.has_standard_encoding)
    return is_text and any(DOUBLE in nested_types(column.type) for column in columns)


def checking_range(
    read: Callable[..., Row | None], columns: Sequence[Column], used: Collection[str] | None, fail: Callable[[Exception], Exception]
) -> Callable[..., Row | None]:
    positions = [
        index for index, column in enumerate(columns) if DOUBLE in nested_types(column.type) and (used is None or column.name in used)
    ]
    if not positions:
        return read
    is_flat = all(columns[index].type == DOUBLE for index in positions)
    # The repetition makes the result a tuple.
    doubles_of = itemgetter(positions[0], *positions)

    def read_checked(data: bytes, headers: object = ()) -> Row | None:
        row = read(data, headers)
        if row is None or (is_flat and _LIMITS.isdisjoint(doubles_of(row))) or not _may_have_extreme_number(data):
            return row
        ordinary = _NUMBER.sub(_within_range, data)
        other = row if ordinary == data else read(ordinary, headers)
        for index in positions:
            if other is not None and _has_changed_double(row[index], other[index]):
                error = CoercionError(DOUBLE_RANGE_PROBLEM, f".{columns[index].name}", OUT_OF_RANGE)
                raise fail(error) from error
        return row

    return read_checked


def _may_have_extreme_number(data: bytes) -> bool:
    """This is several times as fast as a search for `EXTREME_NUMBER`."""
    outline = data.translate(_AS_ZEROS, b"+-")
    return b"e000" in outline or _LONG_ZEROS in outline


def _within_range(number: re.Match[bytes]) -> bytes:
    """The exponent keeps its length, because the match can be a part of a UUID."""
    digits, exponent_start, exponent = number.groups(b"")
    if float(number[0]) not in _LIMITS or not digits.strip(b"0."):
        return number[0]
    return (digits if len(digits) < _LONG_DIGITS else b"1") + exponent_start + b"0" * len(exponent)


def _has_changed_double(value: Any, other: Any) -> bool:
    if isinstance(value, dict) and isinstance(other, dict):
        return any(map(_has_changed_double, value.values(), other.values(), strict=False))
    if isinstance(value, list) and isinstance(other, list):
        return any(map(_has_changed_double, value, other, strict=False))
    return type(value) is float and value in _LIMITS and value != other
