"""Java's rules for integers, doubles and decimals, where Python's differ. Invalid input raises ValueError or ArithmeticError."""

from __future__ import annotations

import decimal
import math
import re
from collections.abc import Callable
from decimal import Decimal
from functools import cache
from typing import Final

INT_MIN: Final = -(2**31)
INT_MAX: Final = 2**31 - 1
BIGINT_MIN: Final = -(2**63)
BIGINT_MAX: Final = 2**63 - 1

# Sums, differences, products and remainders are exact in this context. Never divide in it: the quotient may not terminate.
EXACT: Final = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN, rounding=decimal.ROUND_HALF_UP)

# The characters that `String.trim` removes.
SPACES: Final = "".join(map(chr, range(33)))

_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,100}")
_DECIMAL: Final = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,9})?")


def wrap_int(value: int) -> int:
    return (value - INT_MIN) % 2**32 + INT_MIN


def wrap_bigint(value: int) -> int:
    return (value - BIGINT_MIN) % 2**64 + BIGINT_MIN


def out_of_range(value: int) -> int:
    raise OverflowError(f"Integer out of range: {value}")


def integer_fitter(bits: int, wraps: bool) -> Callable[[int], int]:
    """Return the function that checks a value against the range of an integer type, or wraps it around as Java does."""
    limit, overflow = 1 << bits - 1, out_of_range if not wraps else wrap_int if bits == 32 else wrap_bigint
    return lambda value: value if -limit <= value < limit else overflow(value)


def divide_integers(left: int, right: int) -> int:
    """Divide and truncate toward zero."""
    if not right:
        raise ZeroDivisionError("/ by zero")
    return left // right if (left < 0) == (right < 0) else -(-left // right)


def integer_remainder(left: int, right: int) -> int:
    """Return the remainder, which has the sign of the dividend."""
    if not right:
        raise ZeroDivisionError("/ by zero")
    return left % abs(right) if left >= 0 else -(-left % abs(right))


def divide_doubles(left: float, right: float) -> float:
    if right:
        return left / right
    return math.nan if not left or math.isnan(left) else math.copysign(math.inf, left) * math.copysign(1, right)


def double_remainder(left: float, right: float) -> float:
    return math.nan if not right or math.isinf(left) else math.fmod(left, right)


def truncate_double(value: float, low: int = BIGINT_MIN, high: int = BIGINT_MAX) -> int:
    """Convert like Java's cast: NaN becomes 0, and a value outside the range becomes the nearest bound."""
    if low <= value <= high:
        return int(value)
    return 0 if math.isnan(value) else low if value < 0 else high


def parse_integer(text: str, low: int, high: int) -> int:
    text = text.strip(SPACES)
    if not _INTEGER.fullmatch(text) or not low <= (value := int(text)) <= high:
        raise _not_a_number(text)
    return value


def parse_double(text: str) -> float:
    """Parse a finite double. Java accepts the suffixes of its literals, as in `1.5d`."""
    text = text.strip(SPACES)
    number = text[:-1] if text.endswith(("d", "D", "f", "F")) else text
    if not _DECIMAL.fullmatch(number) or math.isinf(value := float(number)):
        raise _not_a_number(text)
    return value


def parse_decimal(text: str) -> Decimal:
    text = text.strip(SPACES)
    if not _DECIMAL.fullmatch(text):
        raise _not_a_number(text)
    return Decimal(text)


def _not_a_number(text: str) -> ValueError:
    return ValueError(f'For input string: "{text[:100]}"')


@cache
def _unit(scale: int) -> Decimal:
    return Decimal((0, (1,), -scale))


def rescale(value: Decimal, scale: int, rounding: str = decimal.ROUND_HALF_UP) -> Decimal:
    """Round to `scale` digits after the point. Java has no negative zero, so the result has none."""
    rounded = value.quantize(_unit(scale), rounding, EXACT)
    return rounded if rounded else rounded.copy_abs()


def fit_decimal(value: Decimal, precision: int, scale: int) -> Decimal:
    """Round half up to DECIMAL(precision, scale). Raises OverflowError if there are too many digits before the point."""
    whole_digits = precision - scale
    # The first check precedes the rounding because 1e999999999 would expand to a billion digits.
    if value.is_finite() and (not value or value.adjusted() < whole_digits):
        rounded = rescale(value, scale)
        if not rounded or rounded.adjusted() < whole_digits:
            return rounded
    raise OverflowError(
        f"Numeric field overflow: A field with precision {precision} and scale {scale} "
        f"must round to an absolute value less than 10^{whole_digits}. Got {str(value)[:100]}"
    )


def divide_decimals(left: Decimal | int, right: Decimal | int, scale: int) -> Decimal:
    if not right:
        raise ZeroDivisionError("Division by zero")
    truncated = EXACT.divide_int(EXACT.scaleb(left, scale + 1), right)
    return rescale(EXACT.scaleb(truncated, -scale - 1), scale)


def decimal_remainder(left: Decimal | int, right: Decimal | int, scale: int) -> Decimal:
    if not right:
        raise ZeroDivisionError("Division by zero")
    return rescale(EXACT.remainder(left, right), scale)
