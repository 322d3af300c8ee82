"""Mathematical operators and functions."""

from __future__ import annotations

import math
import operator
import random
from collections.abc import Callable
from decimal import ROUND_CEILING, ROUND_DOWN, ROUND_FLOOR, Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.language.functions.limits import check_elements
from odradek.sql.language.functions.standard import decimals
from odradek.sql.language.functions.standard.decimals import EXACT
from odradek.sql.language.functions.standard.intervals import split
from odradek.sql.language.functions.standard.library import define, revise
from odradek.sql.language.functions.standard.text_forms import fit_integer
from odradek.sql.sqlstates import INVALID_LOGARITHM, INVALID_PARAMETER, INVALID_POWER, INVALID_WIDTH_BUCKET, OUT_OF_RANGE, DataError

# Python has one message for all of these, but their SQLSTATEs differ.
_DOMAIN_ERRORS: Final = {
    **dict.fromkeys(("ln", "log"), ("cannot take logarithm of zero or of a negative number", INVALID_LOGARITHM)),
    "sqrt": ("cannot take square root of a negative number", INVALID_POWER),
    "^": ("this power is undefined or a complex number", INVALID_POWER),
}


def _nonzero(divisor: Any) -> Any:
    if not divisor:
        raise ZeroDivisionError("division by zero")
    return divisor


def _define_integers(names: str, count: int, compute: Callable[..., int]) -> None:
    for name, bits in (("int", 32), ("bigint", 64)):
        define(names, f"{', '.join([name] * count)} -> {name}", lambda *values, bits=bits: fit_integer(bits, compute(*values)))


def _define_numeric(names: str, count: int, compute: Callable[..., Decimal]) -> None:
    define(names, f"{', '.join(['numeric'] * count)} -> numeric", lambda *values: decimals.checked(compute(*values)))


def _define_float(names: str, count: int, compute: Callable[..., float], *, can_underflow: bool = False) -> None:
    def checked(*values: float) -> float:
        try:
            result = compute(*values)
        except ValueError:
            message, sqlstate = _DOMAIN_ERRORS.get(names.partition(" ")[0], ("input is out of range", OUT_OF_RANGE))
            raise DataError(message, sqlstate=sqlstate) from None
        if (math.isinf(result) or (can_underflow and not result and all(values))) and all(map(math.isfinite, values)):
            raise OverflowError(f"value out of range: {'overflow' if result else 'underflow'}")
        return result

    define(names, f"{', '.join(['float'] * count)} -> float", checked)


def _define_all(names: str, count: int, plain: Callable[..., Any], exact: Callable[..., Decimal]) -> None:
    _define_integers(names, count, plain)
    _define_numeric(names, count, exact)
    _define_float(names, count, plain, can_underflow=plain is operator.mul)


def _whole(to_integer: Callable[[float], int], value: float) -> float:
    return math.copysign(to_integer(value), value) if math.isfinite(value) else value


def _float_power(base: float, exponent: float) -> float:
    if (base == 0 and exponent < 0) or (base < 0 and math.isfinite(exponent) and not exponent.is_integer()):
        raise DataError("this power is undefined or a complex number", sqlstate=INVALID_POWER)
    return math.pow(base, exponent)


def _width_bucket(value: Any, low: Any, high: Any, count: int) -> int:
    if count <= 0 or low == high or math.isnan(value) or not math.isfinite(high - low):
        raise DataError("width_bucket needs a number, different finite bounds and a positive count", sqlstate=INVALID_WIDTH_BUCKET)
    if value < low if low < high else value > low:
        return 0
    if value >= high if low < high else value <= high:
        return fit_integer(32, count + 1)
    if isinstance(value, float):
        return fit_integer(32, int(count * (value - low) / (high - low) + 1))
    return fit_integer(32, int(decimals.divide(EXACT.multiply(EXACT.subtract(value, low), count), EXACT.subtract(high, low))) + 1)


def _series(start: Any, stop: Any, step: Any = 1) -> list[Any]:
    if not step:
        raise DataError("step size cannot equal zero", sqlstate=INVALID_PARAMETER)
    if start > stop if step > 0 else start < stop:
        return []
    check_elements(count := int(EXACT.divide_int(EXACT.subtract(stop, start), step)) + 1)
    if isinstance(start, int):
        return list(range(start, start + count * step, step))
    return [start, *(EXACT.fma(index, step, start) for index in range(1, count))]


def _factorial(number: int) -> Decimal:
    if number < 0:
        raise DataError("the argument of factorial is out of range", sqlstate=OUT_OF_RANGE)
    # The factorial of DIGITS_MAX is already too long, so a larger one need not be computed to fail.
    return decimals.checked(Decimal(math.factorial(min(number, decimals.DIGITS_MAX))))


def _on_unscaled(compute: Callable[..., int], *values: Decimal) -> Decimal:
    scale = max(map(decimals.scale_of, values))
    result = compute(*(int(EXACT.scaleb(value, scale)) for value in values))
    return decimals.checked(EXACT.scaleb(Decimal(result), -scale))


_define_all("+", 2, operator.add, EXACT.add)
_define_all("-", 2, operator.sub, EXACT.subtract)
_define_all("*", 2, operator.mul, EXACT.multiply)
_define_all("+", 1, operator.pos, EXACT.plus)
_define_all("-", 1, operator.neg, EXACT.minus)
_define_all("abs @", 1, abs, EXACT.abs)
_define_integers("/", 2, lambda one, other: split(one, _nonzero(other))[0])
_define_integers("% mod", 2, lambda one, other: split(one, _nonzero(other))[1])
_define_integers("&", 2, operator.and_)
_define_integers("|", 2, operator.or_)
_define_integers("#", 2, operator.xor)
_define_integers("~", 1, operator.invert)
_define_integers("gcd", 2, math.gcd)
_define_integers("lcm", 2, math.lcm)
for _type, _bits in (("int", 32), ("bigint", 64)):
    define("<<", f"{_type}, int -> {_type}", lambda value, count, bits=_bits: fit_integer(bits, value << count % bits))
    define(">>", f"{_type}, int -> {_type}", lambda value, count, bits=_bits: value >> count % bits)
    define("to_hex", f"{_type} -> text", lambda value, bits=_bits: f"{value % 2**bits:x}")

_define_numeric("% mod", 2, lambda one, other: EXACT.remainder(one, _nonzero(other)))
_define_numeric("div", 2, lambda one, other: EXACT.divide_int(one, _nonzero(other)))
_define_numeric("sign", 1, lambda value: value.compare(0))
_define_numeric("trim_scale", 1, EXACT.normalize)
define("/", "numeric, numeric -> numeric", decimals.divide)
define("^ power pow", "numeric, numeric -> numeric", decimals.power)
define("sqrt", "numeric -> numeric", decimals.square_root)
define("exp", "numeric -> numeric", decimals.exponential)
define("ln", "numeric -> numeric", decimals.natural_logarithm)
define("log", "numeric, numeric -> numeric", decimals.logarithm)
define("log log10", "numeric -> numeric", partial(decimals.logarithm, Decimal(10)))
define("round", "numeric, int? -> numeric", decimals.rounded)
define("trunc", "numeric, int? -> numeric", partial(decimals.rounded, rounding=ROUND_DOWN))
define("ceil ceiling", "numeric -> numeric", partial(decimals.rounded, rounding=ROUND_CEILING))
define("floor", "numeric -> numeric", partial(decimals.rounded, rounding=ROUND_FLOOR))
define("scale", "numeric -> int", decimals.scale_of)

_define_float("/", 2, lambda one, other: one if math.isnan(one) else one / _nonzero(other), can_underflow=True)
_define_float("^ power pow", 2, _float_power, can_underflow=True)
_define_float("round", 1, partial(_whole, round))
_define_float("trunc", 1, partial(_whole, math.trunc))
_define_float("ceil ceiling", 1, partial(_whole, math.ceil))
_define_float("floor", 1, partial(_whole, math.floor))
_define_float("sign", 1, lambda value: float((value > 0) - (value < 0)))
_define_float("exp", 1, math.exp, can_underflow=True)
_define_float("ln", 1, math.log)
_define_float("log log10", 1, math.log10)
_define_float("sqrt |/", 1, math.sqrt)
_define_float("cbrt ||/", 1, math.cbrt)
_define_float("atan2", 2, math.atan2)
_define_float("cot", 1, lambda value: 1 / math.tan(value))
_define_float("degrees", 1, lambda value: value / math.radians(1))
_define_float("radians", 1, math.radians, can_underflow=True)
for _name in ("sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh", "asinh", "acosh", "atanh"):
    _define_float(_name, 1, getattr(math, _name))
define("int2", "int -> int", partial(fit_integer, 16))
define("pi", "-> float", lambda: math.pi)
define("random", "-> float", random.random)
define("width_bucket", "float|numeric, float|numeric, float|numeric, int -> int", _width_bucket)
define("generate_series", "{0}, {0}, {0}? -> {0}[]".format("int|bigint|numeric"), _series)

revise("factorial", "bigint -> numeric", _factorial)
revise("gcd", "numeric, numeric -> numeric", partial(_on_unscaled, math.gcd))
revise("lcm", "numeric, numeric -> numeric", partial(_on_unscaled, math.lcm))
revise("min_scale", "numeric -> int", lambda value: decimals.scale_of(EXACT.normalize(value)))
