"""The sums and statistics whose results have PostgreSQL's types. As in `accumulators`, a state is a count followed by exact sums."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any, Final

from odradek.sql.engines.views.relations import Call
from odradek.sql.language.functions.java_numbers import EXACT, rescale
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.functions.standard.aggregates import SPREADS, mean, spread
from odradek.sql.language.functions.standard.decimals import scale_of
from odradek.sql.language.types.sql_types import BIGINT, INTERVAL, NUMERIC, DecimalType, SqlType

# A sum of numerics has the largest scale among its current values. One number counts those by scale, with this many digits for each.
_DIGITS_PER_SCALE: Final = 15


def sum_types(call: Call) -> list[SqlType]:
    sql_type = call.arguments[0].type
    return [BIGINT] * 3 if sql_type == INTERVAL else [sql_type] * (1 + (call.function in SPREADS) + (sql_type == NUMERIC))


def terms(call: Call, value: str, constant: Callable[[Any], str]) -> list[str]:
    """Return the Python expressions that a value adds to the sums."""
    sql_type = call.arguments[0].type
    if sql_type == INTERVAL:
        return [f"{constant(intervals.parts)}({value})[{index}]" for index in range(3)]
    powers = [value, f"{value} * {value}"] if call.function in SPREADS else [value]
    return [*powers, f"{constant(scale_counter)}({value})"] if sql_type == NUMERIC else powers


def scale_counter(value: Decimal) -> Decimal:
    return EXACT.scaleb(1, _DIGITS_PER_SCALE * scale_of(value))


def of_exact_values(call: Call, state: Sequence[Any]) -> Any:
    sql_type, (count, *sums) = call.arguments[0].type, state
    if sql_type == INTERVAL:
        text = intervals.interval(*sums)
        return text if call.function == "SUM" else mean(text, count)
    scale = sql_type.scale if isinstance(sql_type, DecimalType) else 0
    if sql_type == NUMERIC and sums[-1]:
        scale = sums[-1].adjusted() // _DIGITS_PER_SCALE
    total = rescale(Decimal(sums[0]), scale)
    if call.function in SPREADS:
        return spread(call.function, count, total, rescale(Decimal(sums[1]), 2 * scale))
    return total if call.function == "SUM" else mean(total, count)


def of_doubles(call: Call, finish: Callable[[list[Any]], float | None], state: Sequence[Any]) -> float | None:
    """Only a value that is not finite gives a result that is not."""
    count, *irregular = state[:4]
    if count == 1 and call.function in SPREADS and not call.function.endswith("POP"):
        return None
    if call.function == "CORR" and any(irregular):
        # PostgreSQL gives NULL if the other argument is constant and NaN otherwise, which this state cannot distinguish.
        raise ArithmeticError("a value is not finite")
    result = finish(list(state))
    if result is None or math.isfinite(result) or any(irregular):
        return result
    if math.isinf(result):
        raise OverflowError("value out of range: overflow")
    return None
