"""Conversions of single values that several formats share. They raise ValueError for a value that does not fit."""

from __future__ import annotations

import base64
import decimal
import re
from decimal import Decimal
from functools import cache
from typing import Final

from odradek.base.java.numbers import format_double
from odradek.sql.language.formats.standard_values import from_text
from odradek.sql.language.types.sql_types import MAX_DECIMAL_PRECISION, STANDARD_TYPES, DecimalType, Primitive, SqlType
from odradek.sql.sqlstates import OUT_OF_RANGE, DataError
from odradek.values.conversion import Convert

INTEGER_RANGES: Final = {
    "INTEGER": (-(2**31), 2**31 - 1),
    "BIGINT": (-(2**63), 2**63 - 1),
    "DATE": (-(2**31), 2**31 - 1),
    "TIME": (0, 86_399_999),
    "TIMESTAMP": (-(2**63), 2**63 - 1),
}
_EXACT: Final = decimal.Context(prec=2 * MAX_DECIMAL_PRECISION, traps=[decimal.Inexact, decimal.InvalidOperation])
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,40}")
_NUMBER: Final = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,9})?")


def in_range(value: int, base: str) -> int:
    low, high = INTEGER_RANGES[base]
    if not low <= value <= high:
        if base == "TIME":
            raise ValueError("Time values must use number of milliseconds greater than 0 and less than 86400000.")
        raise DataError(f"the value is out of range for {base}", sqlstate=OUT_OF_RANGE)
    return value


def fit_decimal(value: Decimal, sql_type: DecimalType) -> Decimal:
    """Give a value the type's scale. It is never rounded."""
    if not value.is_finite() or (value and value.adjusted() >= sql_type.precision - sql_type.scale):
        raise DataError(f"Numeric field overflow: the value does not fit {sql_type}", sqlstate=OUT_OF_RANGE)
    try:
        fitted = _EXACT.quantize(value, _quantum(sql_type.scale))
    except decimal.DecimalException:
        raise ValueError(f"Cannot fit the decimal into {sql_type} without rounding") from None
    return fitted if fitted else fitted.copy_abs()


@cache
def _quantum(scale: int) -> Decimal:
    return Decimal((0, (1,), -scale))


def text_parser(sql_type: SqlType) -> Convert:
    """Return the function that parses a number, time or base64 value from text, with Java's syntax."""

    if sql_type.base in STANDARD_TYPES:
        return from_text(sql_type)

    def mismatch() -> ValueError:
        return ValueError(f"Can't coerce string to type. targetType: {sql_type}")

    def integer(text: str) -> int:
        if not _INTEGER.fullmatch(text):
            if isinstance(sql_type, Primitive) and sql_type.accepts_text and len(text) <= len("2024-01-01"):
                return int(from_text(sql_type)(text))
            raise mismatch()
        return in_range(int(text), sql_type.base)

    def double(text: str) -> float:
        text = text.strip()
        if not _NUMBER.fullmatch(text) and text.lstrip("+-") not in ("NaN", "Infinity"):
            raise mismatch()
        return float(text)

    def exact(text: str) -> Decimal:
        assert isinstance(sql_type, DecimalType)
        if not _NUMBER.fullmatch(text):
            raise mismatch()
        return fit_decimal(Decimal(text), sql_type)

    def binary(text: str) -> bytes:
        try:
            return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
        except ValueError:
            raise ValueError("Value is not a valid Base64 encoded string") from None

    parsers: dict[str, Convert] = {"DOUBLE": double, "DECIMAL": exact, "BYTES": binary, "STRING": str}
    return parsers.get(sql_type.base, integer)


def scalar_text(value: object) -> str:
    """Format a value as Java's `String.valueOf` does."""
    if isinstance(value, bool):
        return "true" if value else "false"
    return format_double(value) if isinstance(value, float) else str(value)
