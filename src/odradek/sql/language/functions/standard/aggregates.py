"""Aggregates with PostgreSQL's result types. Their states exist only in memory: a view keeps its own, and uses `mean` and `spread`."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.errors import NotSupported
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions import exact_sums
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.signatures import CallSite
from odradek.sql.language.functions.standard import decimals, intervals, library
from odradek.sql.language.functions.standard.decimals import EXACT
from odradek.sql.language.functions.standard.documents import normalized
from odradek.sql.language.functions.standard.json_functions import build_array, build_object, object_type
from odradek.sql.language.functions.standard.ordering import comparison_key, member_key
from odradek.sql.language.functions.standard.strings import joined
from odradek.sql.language.functions.standard.text_forms import json_formatter
from odradek.sql.language.types.sql_types import (
    BIGINT,
    DOUBLE,
    INTEGER,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    STRING,
    ArrayType,
    DecimalType,
    SqlType,
    StructType,
)

SPREADS: Final = ("STDDEV", "STDDEV_SAMP", "STDDEV_POP", "VARIANCE", "VAR_SAMP", "VAR_POP")
_define: Final = partial(library.define, library=library.aggregates)


def mean(total: Any, count: int) -> Any:
    if not count:
        return None
    if isinstance(total, str):
        return intervals.scaled(total, divisor=count)
    return total / count if isinstance(total, float) else decimals.divide(Decimal(total), Decimal(count))


def spread(name: str, count: int, total: Decimal | int, squares: Decimal | int) -> Decimal | None:
    """Compute one of `SPREADS` for exact numbers."""
    if not (divisor := count * (count if name.endswith("POP") else count - 1)):
        return None
    if (dividend := EXACT.subtract(EXACT.multiply(count, squares), EXACT.multiply(total, total))) <= 0:
        return Decimal(0)
    variance = decimals.divide(dividend, Decimal(divisor))
    return variance if name.startswith("VAR") else decimals.square_root(variance, decimals.scale_of(variance))


def _folding(
    result_type: SqlType, combine: Callable[[Any, Any], Any], start: Callable[..., Any], finish: Callable[[Any], Any] = lambda state: state
) -> Accumulator:
    """`start` makes the state of one row. The result of no rows is NULL."""

    def merge(one: Any, other: Any) -> Any:
        return other if one is None else one if other is None else combine(one, other)

    def result(state: Any) -> Any:
        return None if state is None else finish(state)

    return Accumulator(result_type, result_type, lambda: None, lambda state, *values: merge(state, start(*values)), merge, result=result)


def _adder(sql_type: SqlType) -> Callable[[Any, Any], Any]:
    return intervals.add if sql_type == INTERVAL else operator.add if sql_type in (INTEGER, BIGINT, DOUBLE) else EXACT.add


def _sum(site: CallSite) -> Accumulator:
    (result,) = (given,) = site.types
    if given == BIGINT:
        return _folding(DecimalType(38, 0), operator.add, int, Decimal)
    if isinstance(given, DecimalType):
        result = DecimalType(given.precision + 10, given.scale)
    return _folding(BIGINT if given == INTEGER else result, _adder(given), lambda value: value)


def _average(site: CallSite) -> Accumulator:
    add, result = _adder(site.types[0]), site.types[0] if site.types[0] in (DOUBLE, INTERVAL) else NUMERIC
    return _folding(
        result, lambda one, other: (add(one[0], other[0]), one[1] + other[1]), lambda value: (value, 1), lambda sums: mean(*sums)
    )


def _spread(name: str, site: CallSite) -> Accumulator:
    if site.types[0] == DOUBLE:
        return exact_sums.spread(name.startswith("STDDEV"), not name.endswith("POP"), None)
    return _folding(
        NUMERIC,
        lambda one, other: tuple(map(EXACT.add, one, other)),
        lambda value: (1, value, EXACT.multiply(value, value)),
        lambda sums: spread(name, *sums),
    )


def _extreme(choose: Callable[..., Any], site: CallSite) -> Accumulator:
    return _folding(site.types[0], partial(choose, key=comparison_key(site.types[0])), lambda value: value)


def _bitwise(combine: Callable[[int, int], int], site: CallSite) -> Accumulator:
    return _folding(site.types[0], combine, int)


def _correlation(site: CallSite) -> Accumulator:
    inner = exact_sums.correlation(False)
    finish = inner.result
    assert finish is not None
    return replace(inner, result=lambda state: None if math.isnan(value := finish(state)) else value)


def _collecting(result_type: SqlType, finish: Callable[[list[Any]], Any], *, accepts_null: bool = True) -> Accumulator:
    return replace(_folding(result_type, operator.iadd, lambda *values: list(values), finish), accepts_null=accepts_null, grows=True)


def _array(site: CallSite) -> Accumulator:
    if isinstance(site.types[0], ArrayType):
        raise NotSupported("Arrays of several dimensions are not supported.", hint="Use jsonb_agg.")
    return _collecting(ArrayType(site.types[0]), list)


def _document(result_type: SqlType, site: CallSite) -> Accumulator:
    writers = [json_formatter(one, Dialect.of(site.settings).zone) for one in site.types]

    def finish(values: list[Any]) -> str:
        texts = [writers[index % len(writers)](one) for index, one in enumerate(values)]
        if isinstance(site.types[0], ArrayType | StructType):
            texts[1:] = [one if one == "null" else f"\n {one}" for one in texts[1:]]
        text = build_array(*texts) if len(writers) == 1 else f"{{ {build_object(*texts)[1:-1]} }}"
        return text if result_type == JSON else normalized(text)

    return _collecting(result_type, finish)


def over_distinct(inner: Accumulator, sql_type: SqlType) -> Accumulator:
    """Apply an aggregate to the first of each set of equal values."""
    key = member_key(sql_type)

    def combine(one: dict[Any, Any], other: dict[Any, Any]) -> dict[Any, Any]:
        for pair in other.items():
            one.setdefault(*pair)
        return one

    def result(values: dict[Any, Any]) -> Any:
        state = inner.initial()
        for value in values.values():
            state = inner.add(state, value)
        return state if inner.result is None else inner.result(state)

    return replace(inner, initial=dict, add=lambda seen, one: combine(seen, {key(one): one}), merge=combine, result=result, undo=None)


_ORDERED: Final = "int|bigint|numeric|float|text|date|time|timestamp|timestamptz|interval"
_define("sum", "int|bigint|numeric|float|interval -> bigint|numeric|numeric|float|interval", _sum)
_define("avg", "int|bigint|numeric|float|interval -> numeric|numeric|numeric|float|interval", _average)
_define("min", f"{_ORDERED} -> {_ORDERED}", partial(_extreme, min))
_define("max", f"{_ORDERED} -> {_ORDERED}", partial(_extreme, max))
for _name in SPREADS:
    _define(_name, "int|bigint|numeric|float -> numeric|numeric|numeric|float", partial(_spread, _name))
_define("corr", "float, float -> float", _correlation)
_define("array_agg", "T -> T[]", _array)
_define(
    "string_agg", "text, text! -> text", lambda site: _collecting(STRING, lambda texts: joined(*site.literals, *texts), accepts_null=False)
)
for _type in (JSON, JSONB):
    _define(f"{_type}_agg", f"any -> {_type}", partial(_document, _type))
    _define(f"{_type}_object_agg", f"any, any -> {_type}", partial(_document, _type), result_type=partial(object_type, _type))
for _name, _combine in (("bit_and", operator.and_), ("bit_or", operator.or_), ("bit_xor", operator.xor)):
    _define(_name, "int|bigint -> int|bigint", partial(_bitwise, _combine), library=library.revised_aggregates)
