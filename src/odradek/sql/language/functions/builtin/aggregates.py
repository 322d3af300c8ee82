"""Aggregates whose state has a fixed size: counts, sums, extremes and statistics."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from functools import reduce
from typing import Any, Final

from odradek.sql.language.functions import exact_sums
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.java_numbers import EXACT, rescale
from odradek.sql.language.functions.signatures import CallSite, FunctionKind, Library
from odradek.sql.language.functions.values import nan_last
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    DOUBLE,
    INTEGER,
    MAX_DECIMAL_PRECISION,
    ArrayType,
    DecimalType,
    Field,
    SqlType,
    StructType,
)

library: Final = Library("AGGREGATE", FunctionKind.AGGREGATE)

_NUMBERS: Final = "INTEGER|BIGINT|DECIMAL|DOUBLE"
_ORDERED: Final = f"{_NUMBERS}|STRING|BYTES|DATE|TIME|TIMESTAMP|BOOLEAN"


def struct_of(**fields: SqlType) -> StructType:
    return StructType(tuple(Field(name, sql_type) for name, sql_type in fields.items()))


@library.declare("COUNT", "ANY value? -> BIGINT", "COUNT(x)")
def _count(site: CallSite) -> Accumulator:
    """Counts the values that are not NULL. `COUNT(*)` counts rows."""
    return Accumulator(
        BIGINT, BIGINT, int, lambda count, *_: count + 1, operator.add, undo=lambda count, *_: count - 1, add_template="{0} + 1"
    )


def _total(sql_type: SqlType, subtracts: bool) -> Accumulator:
    """The state is unbounded. The checker adds the test of the result's range."""
    if isinstance(sql_type, DecimalType):
        zero = rescale(Decimal(0), sql_type.scale)
        return Accumulator(sql_type, sql_type, lambda: zero, EXACT.add, EXACT.add, EXACT.subtract)
    if sql_type == DOUBLE and subtracts:
        return exact_sums.total()
    initial = float if sql_type == DOUBLE else int
    return Accumulator(sql_type, sql_type, initial, operator.add, operator.add, operator.sub, add_template="{0} + {1}")


@library.declare("SUM", f"{_NUMBERS} value -> {_NUMBERS}", "SUM(x)")
def _sum(site: CallSite) -> Accumulator:
    """Adds the values. In a streaming query the sum has their type, so cast them if it can outgrow that: `SUM(CAST(x AS BIGINT))`."""
    sql_type = site.types[0]
    if site.standard and sql_type == INTEGER:
        sql_type = BIGINT
    elif site.standard and isinstance(sql_type, DecimalType):
        sql_type = DecimalType(min(sql_type.precision + 19, MAX_DECIMAL_PRECISION), sql_type.scale)
    accumulator = _total(sql_type, site.subtracts)
    if not site.standard:
        return accumulator

    def add_or_start(total: Any, value: Any) -> Any:
        return value if total is None else total if value is None else accumulator.add(total, value)

    return Accumulator(sql_type, sql_type, lambda: None, add_or_start, add_or_start)


@library.declare("SUM_LIST", "ARRAY<INTEGER|BIGINT|DOUBLE> values -> INTEGER|BIGINT|DOUBLE", "SUM_LIST(ARRAY[x, 10])")
def _sum_list(site: CallSite) -> Accumulator:
    """Adds the elements of all the arrays."""
    assert isinstance(site.types[0], ArrayType)
    total = _total(site.types[0].item, site.subtracts)

    def of_array(change: Any) -> Callable[[Any, list[Any]], Any]:
        # Add from left to right, as ksqlDB does. `sum` compensates rounding errors, so it would not undo what a stored total contains.
        return lambda state, values: change(state, reduce(operator.add, filter(None, values), 0))

    return replace(total, add=of_array(total.add), undo=of_array(total.undo), add_template=None)


def _undefined(site: CallSite) -> float | None:
    """A statistic of too few values. ksqlDB's 0 cannot be distinguished from a real result."""
    return 0.0 if site.wraps and not site.standard else None


@library.declare("AVG", "INTEGER|BIGINT|DOUBLE value -> DOUBLE", "AVG(x)")
def _average(site: CallSite) -> Accumulator:
    """Returns the mean, or NULL if there are no values."""
    sum_type = DOUBLE if site.types[0] == DOUBLE else BIGINT
    empty = _undefined(site)
    if sum_type == DOUBLE and site.subtracts:
        return exact_sums.mean(empty)
    return Accumulator(
        struct_of(SUM=sum_type, COUNT=BIGINT),
        DOUBLE,
        lambda: {"SUM": 0, "COUNT": 0},
        lambda state, value: {"SUM": state["SUM"] + value, "COUNT": state["COUNT"] + 1},
        lambda left, right: {"SUM": left["SUM"] + right["SUM"], "COUNT": left["COUNT"] + right["COUNT"]},
        undo=lambda state, value: {"SUM": state["SUM"] - value, "COUNT": state["COUNT"] - 1},
        result=lambda state: state["SUM"] / state["COUNT"] if state["COUNT"] else empty,
    )


def _declare_extreme(name: str, declaration: str, example: str, description: str, is_maximum: bool, is_addition: bool = False) -> None:
    def better(state: Any, value: Any) -> Any:
        if state is None or value is None:
            return value if state is None else state
        return max(state, value, key=nan_last) if is_maximum else min(state, value, key=nan_last)

    def factory(site: CallSite) -> Accumulator:
        test = "{1} > {0}" if is_maximum else "{1} < {0}"
        if site.types[0] == DOUBLE:
            # NaN is the largest double, and the only one that differs from itself.
            test += " or {1} != {1}" if is_maximum else " or {0} != {0}"
        template = "{1} if {0} is None or " + test + " else {0}"
        return Accumulator(site.types[0], site.types[0], lambda: None, better, better, add_template=template)

    library.declare(name, declaration, example, description=description, is_addition=is_addition)(factory)


_declare_extreme("MIN", f"{_ORDERED} value -> {_ORDERED}", "MIN(x)", "Returns the smallest value.", is_maximum=False)
_declare_extreme("MAX", f"{_ORDERED} value -> {_ORDERED}", "MAX(x)", "Returns the largest value.", is_maximum=True)


def _declare_quantifier(name: str, description: str, holds: Callable[[int, int], bool]) -> None:
    def combine(state: dict[str, int], true_count: int, count: int) -> dict[str, int]:
        return {"TRUE": state["TRUE"] + true_count, "COUNT": state["COUNT"] + count}

    accumulator = Accumulator(
        struct_of(TRUE=BIGINT, COUNT=BIGINT),
        BOOLEAN,
        lambda: {"TRUE": 0, "COUNT": 0},
        lambda state, value: combine(state, value, 1),
        lambda left, right: combine(left, right["TRUE"], right["COUNT"]),
        undo=lambda state, value: combine(state, -value, -1),
        result=lambda state: holds(state["TRUE"], state["COUNT"]) if state["COUNT"] else None,
    )
    library.declare(name, "BOOLEAN value -> BOOLEAN", f"{name}(x IN (1, 2))", description=description, is_addition=True)(
        lambda site: accumulator
    )


_declare_quantifier("BOOL_AND", "Tests whether every value is true.", operator.eq)
_declare_quantifier("BOOL_OR", "Tests whether any value is true.", lambda true_count, count: true_count > 0)


def _merge_moments(left: dict[str, Any], right: dict[str, Any]) -> dict[str, Any]:
    """Combine counts, sums and sums of squared deviations (Chan's formula). A negative count subtracts."""
    if not left["COUNT"] or not right["COUNT"]:
        return left if left["COUNT"] else right
    if not (count := left["COUNT"] + right["COUNT"]):
        return {"SUM": 0.0, "COUNT": 0, "M2": 0.0}
    delta = left["SUM"] / left["COUNT"] - right["SUM"] / right["COUNT"]
    squares = left["M2"] + right["M2"] + delta * delta * left["COUNT"] * right["COUNT"] / count
    return {"SUM": left["SUM"] + right["SUM"], "COUNT": count, "M2": max(squares, 0.0)}


def _spread(site: CallSite, is_root: bool, is_sample: bool, empty: float | None) -> Accumulator:
    if site.subtracts:
        return exact_sums.spread(is_root, is_sample, empty)

    def result(state: dict[str, Any]) -> float | None:
        if (divisor := state["COUNT"] - is_sample) < 1:
            return empty
        variance: float = state["M2"] / divisor
        return math.sqrt(variance) if is_root else variance

    return Accumulator(
        struct_of(SUM=DOUBLE, COUNT=BIGINT, M2=DOUBLE),
        DOUBLE,
        lambda: {"SUM": 0.0, "COUNT": 0, "M2": 0.0},
        lambda state, value: _merge_moments(state, {"SUM": value, "COUNT": 1, "M2": 0.0}),
        _merge_moments,
        undo=lambda state, value: _merge_moments(state, {"SUM": -value, "COUNT": -1, "M2": 0.0}),
        result=result,
    )


@library.declare("STDDEV_SAMP", "DOUBLE value -> DOUBLE", "STDDEV_SAMP(x)")
def _stddev_samp(site: CallSite) -> Accumulator:
    """Returns the sample standard deviation, like STDDEV_SAMPLE. With `ksql.arithmetic=ksqldb` it returns the variance, as ksqlDB does."""
    return _spread(site, is_root=not site.wraps, is_sample=True, empty=_undefined(site))


@library.declare("STDDEV_SAMPLE", "DOUBLE value -> DOUBLE", "STDDEV_SAMPLE(x)")
def _stddev_sample(site: CallSite) -> Accumulator:
    """Returns the sample standard deviation, or NULL if there are fewer than two values."""
    return _spread(site, is_root=True, is_sample=True, empty=_undefined(site))


library.alias("STDDEV", "STDDEV_SAMPLE")


@library.declare("STDDEV_POP", "DOUBLE value -> DOUBLE", "STDDEV_POP(x)", is_addition=True)
def _stddev_pop(site: CallSite) -> Accumulator:
    """Returns the population standard deviation."""
    return _spread(site, is_root=True, is_sample=False, empty=None)


@library.declare("VAR_SAMP", "DOUBLE value -> DOUBLE", "VAR_SAMP(x)", is_addition=True)
def _var_samp(site: CallSite) -> Accumulator:
    """Returns the sample variance."""
    return _spread(site, is_root=False, is_sample=True, empty=None)


@library.declare("VAR_POP", "DOUBLE value -> DOUBLE", "VAR_POP(x)", is_addition=True)
def _var_pop(site: CallSite) -> Accumulator:
    """Returns the population variance."""
    return _spread(site, is_root=False, is_sample=False, empty=None)


library.alias("VARIANCE", "VAR_SAMP")


@library.declare("CORRELATION", "DOUBLE x, DOUBLE y -> DOUBLE", "CORRELATION(x, -x)")
def _correlation(site: CallSite) -> Accumulator:
    """Returns the Pearson correlation coefficient, or NaN if it is undefined."""
    return exact_sums.correlation(site.wraps)


library.alias("CORR", "CORRELATION")
