"""Mathematical functions. Like Java's, they return NaN or an infinity where Python's raise an exception."""

from __future__ import annotations

import decimal
import math
import random
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any, Final

from odradek.sql.language.functions.java_numbers import (
    BIGINT_MIN,
    INT_MIN,
    decimal_remainder,
    divide_doubles,
    double_remainder,
    integer_fitter,
    integer_remainder,
    out_of_range,
    rescale,
    truncate_double,
)
from odradek.sql.language.functions.signatures import CallSite, Library
from odradek.sql.language.functions.values import nan_last
from odradek.sql.language.types.sql_types import MAX_DECIMAL_PRECISION, DecimalType, SqlType

library: Final = Library("MATHEMATICAL")
other_library: Final = Library("OTHER")

_EARTH_RADIUS: Final = dict.fromkeys(("", "km", "kilometer", "kilometers", "kilometre", "kilometres"), 6371) | dict.fromkeys(
    ("mi", "mile", "miles"), 3959
)


@library.declare("ABS", "INTEGER|BIGINT|DECIMAL|DOUBLE value -> INTEGER|BIGINT|DECIMAL|DOUBLE", "ABS(-4)", is_factory=True)
def _absolute(site: CallSite) -> Callable[[Any], Any]:
    """Returns the absolute value."""
    match site.types[0].base:
        case "INTEGER" | "BIGINT" as base:
            lowest = INT_MIN if base == "INTEGER" else BIGINT_MIN
            return lambda value: abs(value) if value != lowest else value if site.wraps else out_of_range(-value)
        case "DECIMAL":
            return Decimal.copy_abs
    return math.fabs


def _scale(value: Decimal) -> int:
    return -int(value.as_tuple().exponent)


def _declare_integral(name: str, description: str, of_double: Callable[[float], int], rounding: str) -> None:
    def integral(value: Any) -> Any:
        if isinstance(value, Decimal):
            return rescale(rescale(value, 0, rounding), _scale(value))
        return math.copysign(of_double(value), value) if isinstance(value, float) and math.isfinite(value) else value

    numbers = "INTEGER|BIGINT|DECIMAL|DOUBLE"
    library.declare(name, f"{numbers} value -> {numbers}", f"{name}(-2.5)", description=description)(integral)


_declare_integral("CEIL", "Rounds up to a whole number and keeps the type.", math.ceil, decimal.ROUND_CEILING)
_declare_integral("FLOOR", "Rounds down to a whole number and keeps the type.", math.floor, decimal.ROUND_FLOOR)
library.alias("CEILING", "CEIL")


def _whole_part_type(types: Sequence[DecimalType]) -> SqlType:
    return DecimalType(max(types[0].precision - types[0].scale, 1), 0)


def _declare_rounding(name: str, description: str, rounding_of: Callable[[Decimal, bool], str]) -> None:
    def factory(site: CallSite) -> Callable[..., Any]:
        as_bigint = integer_fitter(64, wraps=False)

        def rounded(value: Decimal, places: int) -> Decimal:
            # No value has digits this far from the point, and the clamp keeps the work small.
            places = min(max(places, -MAX_DECIMAL_PRECISION - 1), MAX_DECIMAL_PRECISION)
            return rescale(value, places, rounding_of(value, site.standard))

        def to_whole(value: Any) -> Any:
            if isinstance(value, float):
                whole = float(rounded(Decimal(value), 0)) if abs(value) < 2**52 else value
                return truncate_double(whole) if site.wraps else as_bigint(int(whole))
            return rounded(value, 0) if isinstance(value, Decimal) else value

        def to_places(value: Any, places: int) -> Any:
            if isinstance(value, Decimal):
                return rescale(rounded(value, places), _scale(value))
            return float(rounded(Decimal(repr(value)), places)) if math.isfinite(value) else value

        return to_whole if len(site.types) == 1 else to_places

    library.declare(name, "INTEGER|BIGINT|DOUBLE value -> BIGINT", f"{name}(2.5e0)", description=description, is_factory=True)(factory)
    library.declare(name, "DECIMAL value -> DECIMAL", is_factory=True, result_type=_whole_part_type)(factory)
    library.declare(name, "DECIMAL|DOUBLE value, INTEGER places -> DECIMAL|DOUBLE", f"{name}(3.14159, 3)", is_factory=True)(factory)


_declare_rounding(
    "ROUND",
    "Rounds to a whole number, or to a number of decimal places, which may be negative. Halves round up, so -2.5 becomes -2.",
    lambda value, standard: decimal.ROUND_HALF_UP if standard or value > 0 else decimal.ROUND_HALF_DOWN,
)
_declare_rounding(
    "TRUNC", "Rounds toward zero to a whole number, or to a number of decimal places.", lambda value, standard: decimal.ROUND_DOWN
)


@library.declare("SIGN", "INTEGER|BIGINT|DOUBLE value -> INTEGER", "SIGN(-7)")
def _sign(value: float) -> int:
    """Returns -1, 0 or 1."""
    return (value > 0) - (value < 0)


_ORDERED: Final = "INTEGER|BIGINT|DECIMAL|DOUBLE|STRING|BYTES|DATE|TIME|TIMESTAMP"


def _declare_extreme(name: str, description: str, choose: Callable[..., Any]) -> None:
    def extreme(*values: Any) -> Any:
        return choose([value for value in values if value is not None], key=nan_last, default=None)

    library.declare(
        name, f"{_ORDERED} first, {_ORDERED} others... -> {_ORDERED}", f"{name}(3, NULL, 7)", description=description, accepts_null=True
    )(extreme)


_declare_extreme("GREATEST", "Returns the largest argument and ignores NULLs.", max)
_declare_extreme("LEAST", "Returns the smallest argument and ignores NULLs.", min)


@library.declare(
    "MOD",
    "INTEGER|BIGINT|DECIMAL|DOUBLE dividend, INTEGER|BIGINT|DECIMAL|DOUBLE divisor -> INTEGER|BIGINT|DECIMAL|DOUBLE",
    "MOD(-7, 3)",
    is_addition=True,
)
def _modulus(left: Any, right: Any) -> Any:
    """Returns the remainder, which has the sign of the dividend."""
    if isinstance(left, Decimal):
        return decimal_remainder(left, right, _scale(left))
    return integer_remainder(left, right) if isinstance(left, int) else double_remainder(left, right)


def _total(function: Callable[[float], float], is_odd: bool = False) -> Callable[[float], float]:
    """Extend a function to every double: NaN outside its domain, and an infinity on overflow."""

    def total(value: float) -> float:
        try:
            return function(value)
        except ValueError:
            return math.nan
        except OverflowError:
            return math.copysign(math.inf, value) if is_odd else math.inf

    return total


def _logarithm(function: Callable[[float], float]) -> Callable[[float], float]:
    return lambda value: function(value) if value > 0 else -math.inf if value == 0 else math.nan


_ln: Final = _logarithm(math.log)
_tan: Final = _total(math.tan)

for _name, _function, _argument, _description in (
    ("EXP", _total(math.exp), 0, "Returns e raised to a power."),
    ("LN", _ln, 1, "Returns the natural logarithm."),
    ("LOG", _ln, 1, "Returns the natural logarithm, or the logarithm to a base."),
    ("SQRT", _total(math.sqrt), 16, "Returns the square root."),
    ("CBRT", math.cbrt, 8, "Returns the cube root."),
    ("SIN", _total(math.sin), 0, "Returns the sine of an angle in radians."),
    ("COS", _total(math.cos), 0, "Returns the cosine of an angle in radians."),
    ("TAN", _tan, 0, "Returns the tangent of an angle in radians."),
    ("COT", lambda value: divide_doubles(1.0, _tan(value)), 0, "Returns the cotangent of an angle in radians."),
    ("ASIN", _total(math.asin), 0, "Returns the arc sine in radians."),
    ("ACOS", _total(math.acos), 1, "Returns the arc cosine in radians."),
    ("ATAN", math.atan, 0, "Returns the arc tangent in radians."),
    ("SINH", _total(math.sinh, is_odd=True), 0, "Returns the hyperbolic sine."),
    ("COSH", _total(math.cosh), 0, "Returns the hyperbolic cosine."),
    ("TANH", math.tanh, 0, "Returns the hyperbolic tangent."),
    ("DEGREES", math.degrees, "PI()", "Converts radians to degrees."),
    ("RADIANS", math.radians, 180, "Converts degrees to radians."),
):
    library.declare(_name, "DOUBLE value -> DOUBLE", f"{_name}({_argument})", description=_description)(_function)

library.declare("LOG10", "DOUBLE value -> DOUBLE", "LOG10(1000)", description="Returns the logarithm to base 10.", is_addition=True)(
    _logarithm(math.log10)
)
library.declare("LOG2", "DOUBLE value -> DOUBLE", "LOG2(8)", description="Returns the logarithm to base 2.", is_addition=True)(
    _logarithm(math.log2)
)
library.declare("ATAN2", "DOUBLE y, DOUBLE x -> DOUBLE", "ATAN2(0, 1)", description="Returns the angle of the point (x, y) in radians.")(
    math.atan2
)
library.declare("PI", "-> DOUBLE", "PI()", description="Returns π.")(lambda: math.pi)
library.declare("RANDOM", "-> DOUBLE", "RANDOM() < 1", description="Returns a random number that is at least 0 and less than 1.")(
    random.random
)


@library.declare("LOG", "DOUBLE base, DOUBLE value -> DOUBLE", "LOG(2, 8)")
def _log(base: float, value: float) -> float:
    return math.nan if base <= 0 or base == 1 else _ln(value) / _ln(base)


@library.declare("POWER", "DOUBLE base, DOUBLE exponent -> DOUBLE", "POWER(2, 10)")
def _power(base: float, exponent: float) -> float:
    """Raises a number to a power."""
    try:
        return math.pow(base, exponent)
    except ValueError, OverflowError:
        if base < 0 and exponent % 1:
            return math.nan
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


library.alias("POW", "POWER")


@other_library.declare(
    "GEO_DISTANCE",
    "DOUBLE lat1, DOUBLE lon1, DOUBLE lat2, DOUBLE lon2, STRING unit? -> DOUBLE",
    "ROUND(GEO_DISTANCE(50.08, 14.44, 48.21, 16.37))",
    accepts_null=True,
)
def _geo_distance(lat1: float | None, lon1: float | None, lat2: float | None, lon2: float | None, unit: str | None = None) -> float | None:
    """Returns the great-circle distance between two points, in `km` (the default) or `miles`."""
    if lat1 is None or lon1 is None or lat2 is None or lon2 is None:
        return None
    if max(abs(lat1), abs(lat2)) > 90 or max(abs(lon1), abs(lon2)) > 180:
        raise ValueError("A latitude must be between -90 and 90 degrees, and a longitude between -180 and 180")
    if (radius := _EARTH_RADIUS.get((unit or "").strip().lower())) is None:
        raise ValueError("The unit must be 'km' or 'miles'")
    north, east = math.sin(math.radians(lat2 - lat1) / 2) ** 2, math.sin(math.radians(lon2 - lon1) / 2) ** 2
    haversine = north + east * math.cos(math.radians(lat1)) * math.cos(math.radians(lat2))
    return 2 * math.asin(math.sqrt(min(haversine, 1.0))) * radius
