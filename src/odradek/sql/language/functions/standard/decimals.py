"""PostgreSQL's `numeric`. Each value has its own scale, and an inexact result has at least 16 significant digits."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from decimal import ROUND_DOWN, ROUND_HALF_UP, Context, Decimal
from functools import cache
from typing import Final

from odradek.sql.sqlstates import INVALID_LOGARITHM, INVALID_POWER, NOT_SUPPORTED, DataError

# The most digits on each side of the point.
DIGITS_MAX: Final = 1000
EXACT: Final = Context(prec=4 * DIGITS_MAX + 10, rounding=ROUND_HALF_UP)
NUMBER: Final = re.compile(r"[+-]?(?:\d++\.?\d*+|\.\d++)(?:[eE][+-]?\d{1,9})?", re.ASCII)
_SIGNIFICANT_DIGITS: Final = 16
_ZERO: Final = Decimal(0)
_GUARD_DIGITS: Final = 25
_LOG10_E: Final = 0.434294481903252
_COMPLEMENT: Final = str.maketrans("0123456789", "9876543210")


def scale_of(value: Decimal) -> int:
    # This is faster than `as_tuple`: the exponent of a zero is its `adjusted`.
    return max(0, -(value * _ZERO).adjusted())


def checked(value: Decimal) -> Decimal:
    """Apply the limits, and remove an exponent and the sign of a zero."""
    if not value.is_finite():
        raise DataError("NaN and infinity are not supported for the type numeric", sqlstate=NOT_SUPPORTED)
    exponent = EXACT.multiply(value, _ZERO).adjusted()
    if value.adjusted() >= DIGITS_MAX or exponent < -DIGITS_MAX:
        raise _overflow()
    return EXACT.plus(EXACT.quantize(value, 1) if exponent > 0 else value)


def _overflow() -> OverflowError:
    return OverflowError(f"a numeric value may have at most {DIGITS_MAX:,} digits on each side of the point")


def rounded(value: Decimal, scale: int = 0, rounding: str = ROUND_HALF_UP) -> Decimal:
    result = value.quantize(_quantum(scale), rounding, EXACT)
    return result if result and scale >= 0 and result.adjusted() < DIGITS_MAX else checked(result)


@cache
def _quantum(scale: int) -> Decimal:
    if abs(scale) > DIGITS_MAX:
        raise _overflow()
    return Decimal((0, (1,), -scale))


@cache
def _truncating(digits: int) -> Context:
    return Context(digits, ROUND_DOWN)


def fitted(value: Decimal, precision: int, scale: int) -> Decimal:
    if (result := rounded(value, scale)) and result.adjusted() >= precision - scale:
        raise OverflowError(f"numeric field overflow: the value does not fit numeric({precision},{scale})")
    return result


def sort_key(value: Decimal) -> str:
    """Return text that sorts as the number does, whatever its scale."""
    if not value:
        return "o"
    magnitude = f"{5000 + value.adjusted():04}" + f"{value:f}".replace(".", "").strip("-0")
    return f"p{magnitude}" if value > 0 else f"n{magnitude.translate(_COMPLEMENT)}~"


def _leading_group(value: Decimal) -> tuple[int, int]:
    """PostgreSQL stores groups of four digits, and derives scales from the position and the value of the first group."""
    weight = value.adjusted() // 4 if value else 0
    return weight, abs(int(value.scaleb(-4 * weight, EXACT) if weight else value))


def _result_scale(magnitude: int, *operands: Decimal) -> int:
    return min(max(_SIGNIFICANT_DIGITS - magnitude, *map(scale_of, operands)), DIGITS_MAX)


def divide(dividend: Decimal, divisor: Decimal) -> Decimal:
    if not divisor:
        raise ZeroDivisionError("division by zero")
    (weight, group), (other_weight, other_group) = _leading_group(dividend), _leading_group(divisor)
    scale = _result_scale(4 * (weight - other_weight - (group <= other_group)), dividend, divisor)
    return rounded(_truncating(max(4 * (weight - other_weight), 0) + scale + 5).divide(dividend, divisor), scale)


def _approximated(compute: Callable[[Context], Decimal], magnitude: float, scale: int) -> Decimal:
    if magnitude > DIGITS_MAX:
        raise _overflow()
    return rounded(compute(_truncating(max(int(magnitude), 0) + scale + _GUARD_DIGITS)), scale)


def square_root(value: Decimal, scale: int | None = None) -> Decimal:
    if value < 0:
        raise DataError("cannot take square root of a negative number", sqlstate=INVALID_POWER)
    magnitude = 2 * _leading_group(value)[0] + 1
    return _approximated(value.sqrt, magnitude, _result_scale(magnitude, value) if scale is None else scale)


def exponential(value: Decimal) -> Decimal:
    magnitude = int(float(value) * _LOG10_E)
    return _approximated(value.exp, magnitude, _result_scale(magnitude, value))


def _logarithm_magnitude(value: Decimal) -> int:
    if value <= 0:
        raise DataError("cannot take logarithm of zero or of a negative number", sqlstate=INVALID_LOGARITHM)
    if Decimal("0.9") <= value <= Decimal("1.1"):
        return 0 if value == 1 else EXACT.subtract(value, 1).adjusted()
    return int(math.log10(abs(value.ln())))


def natural_logarithm(value: Decimal) -> Decimal:
    return _approximated(value.ln, 0, _result_scale(_logarithm_magnitude(value), value))


def logarithm(base: Decimal, value: Decimal) -> Decimal:
    if base == 1:
        raise ZeroDivisionError("division by zero")
    magnitude = _logarithm_magnitude(value) - _logarithm_magnitude(base)
    scale = _result_scale(magnitude, base, value)
    return _approximated(lambda context: context.divide(value.ln(context), base.ln(context)), magnitude, scale)


def _power_magnitude(base: Decimal, exponent: Decimal) -> float:
    """PostgreSQL estimates with eight digits, which determines the scale of a result near a power of ten."""
    scale = 8 - _logarithm_magnitude(base)
    return float(rounded(rounded(base.ln(), scale) * exponent, scale)) * _LOG10_E


def power(base: Decimal, exponent: Decimal) -> Decimal:
    is_whole = exponent == int(exponent)
    if (not base and exponent < 0) or (base < 0 and not is_whole):
        raise DataError("this power is undefined or a complex number", sqlstate=INVALID_POWER)
    magnitude = _power_magnitude(base.copy_abs(), exponent) if base else 0.0
    if is_whole and -(2**31) <= exponent < 2**31:
        scale = _result_scale(0, base)
    else:
        scale = _result_scale(int(magnitude), base, exponent) if base else _SIGNIFICANT_DIGITS
    return _approximated(lambda context: context.power(base, exponent) if exponent else Decimal(1), magnitude, scale)
