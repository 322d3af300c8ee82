"""Aggregates of doubles whose sums are exact, so that removing a row leaves no trace of it.

In floating point, adding 1e20 to 1 and subtracting it again gives 0, and an infinity stays for ever. The state here is a list: the number
of rows, the numbers of rows with an infinity, a negative infinity and a NaN, and then the sums, each as the text of a decimal.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from decimal import Context, Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.java_numbers import EXACT, divide_doubles
from odradek.sql.language.types.sql_types import DOUBLE, STRING, ArrayType

_COUNTERS: Final = 4
_ROUNDED: Final = Context(prec=40)
_CORRELATION_SUMS: Final = ("X_SUM", "Y_SUM", "X_SQUARED_SUM", "Y_SQUARED_SUM", "XY_SUM")


def _state(count: int, sums: Sequence[Decimal], sign: int = 1) -> list[Any]:
    if all(one.is_finite() for one in sums):
        return [count, 0, 0, 0, *(sums if sign > 0 else map(EXACT.minus, sums))]
    first = float(sums[0])
    return [count, sign * (first == math.inf), sign * (first == -math.inf), sign * (not math.isinf(first)), *[0] * len(sums)]


def _accumulator(
    width: int,
    terms: Callable[..., Sequence[Decimal]],
    finish: Callable[..., float | None],
    from_floats: Callable[[Any], tuple[int, Sequence[float | Decimal]]],
) -> Accumulator:
    """`finish` takes the count and the `width` sums. `from_floats` returns those for a floating-point state of an earlier release."""

    def current(state: Any) -> list[Any]:
        if type(state) is list:
            return state
        count, sums = from_floats(state)
        return _state(count, list(map(Decimal, sums)))

    def merge(left: Any, right: Any) -> list[Any]:
        pairs = zip(current(left), current(right), strict=True)
        return [str(EXACT.normalize(EXACT.add(Decimal(one), Decimal(other)))) for one, other in pairs]

    def change(sign: int, state: Any, *values: float) -> list[Any]:
        is_finite = all(map(math.isfinite, values))
        return merge(state, _state(sign, terms(*map(Decimal, values)) if is_finite else [Decimal(sum(values))] * width, sign))

    def result(state: Any) -> float | None:
        count, above, below, undefined, *sums = map(Decimal, current(state))
        if above or below or undefined:
            return math.nan if undefined or (above and below) or width > 1 else math.inf if above else -math.inf
        return finish(int(count), *sums)

    return Accumulator(
        ArrayType(STRING), DOUBLE, lambda: ["0"] * (_COUNTERS + width), partial(change, 1), merge, partial(change, -1), result
    )


def total() -> Accumulator:
    return _accumulator(1, lambda value: [value], lambda count, summed: float(summed), lambda old: (0, [old]))


def mean(empty: float | None) -> Accumulator:
    def finish(count: int, summed: Decimal) -> float | None:
        return float(_ROUNDED.divide(summed, count)) if count else empty

    return _accumulator(1, lambda value: [value], finish, lambda old: (old["COUNT"], [old["SUM"]]))


def _scaled_covariance(count: int, x: Decimal, y: Decimal, xy: Decimal) -> Decimal:
    """Return the population covariance times the square of the count."""
    return EXACT.subtract(EXACT.multiply(count, xy), EXACT.multiply(x, y))


def spread(is_root: bool, is_sample: bool, empty: float | None) -> Accumulator:
    def finish(count: int, summed: Decimal, squares: Decimal) -> float | None:
        if count - is_sample < 1:
            return empty
        variance = _ROUNDED.divide(max(_scaled_covariance(count, summed, summed, squares), Decimal(0)), count * (count - is_sample))
        return float(_ROUNDED.sqrt(variance) if is_root else variance)

    def from_floats(old: Any) -> tuple[int, list[Decimal]]:
        summed = Decimal(old["SUM"])
        return old["COUNT"], [summed, EXACT.add(Decimal(old["M2"]), _ROUNDED.divide(EXACT.multiply(summed, summed), old["COUNT"] or 1))]

    return _accumulator(2, lambda value: [value, EXACT.multiply(value, value)], finish, from_floats)


def correlation(rounds_like_ksqldb: bool) -> Accumulator:
    def terms(x: Decimal, y: Decimal) -> list[Decimal]:
        return [x, y, EXACT.multiply(x, x), EXACT.multiply(y, y), EXACT.multiply(x, y)]

    def finish(count: int, x: Decimal, y: Decimal, xx: Decimal, yy: Decimal, xy: Decimal) -> float:
        variances = EXACT.multiply(_scaled_covariance(count, x, x, xx), _scaled_covariance(count, y, y, yy))
        return float(_ROUNDED.divide(_scaled_covariance(count, x, y, xy), _ROUNDED.sqrt(variances))) if variances > 0 else math.nan

    def finish_in_floats(count: int, *sums: Decimal) -> float:
        x, y, xx, yy, xy = map(float, sums)
        variances = (count * xx - x * x) * (count * yy - y * y)
        return divide_doubles(count * xy - x * y, math.sqrt(variances)) if variances >= 0 else math.nan

    return _accumulator(
        len(_CORRELATION_SUMS),
        terms,
        finish_in_floats if rounds_like_ksqldb else finish,
        lambda old: (old["COUNT"], [old[name] for name in _CORRELATION_SUMS]),
    )
