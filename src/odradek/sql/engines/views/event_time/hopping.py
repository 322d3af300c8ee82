"""Lets the rows of one slide share their hopping windows.

`HOP` lists the windows from a row's time, which hardly two rows have in common. If the size is a multiple of the slide, the windows also
follow from the start of the last one. Rows that agree in it and in the other needed columns then become one row with a weight.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.relations import Compute, Explode
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import INTERVAL

# Stored plans have this name.
LAST_WINDOW: Final = "start of the last window"


def with_shared_windows(explode: Explode, algebra: Algebra) -> Explode:
    """Return an equivalent relation."""
    (window_start, call), *others = explode.values.items()
    match call:
        case FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (Arithmetic("+", first_bin, shift), time, slide)) as series,)):
            pass
        case _:
            return explode
    match first_bin:
        case FunctionCall("DATE_BIN", (stride, Arithmetic("-", shifted, size), origin)) if shifted == time and stride == shift == slide:
            size_us, slide_us = _length_us(size), _length_us(slide)
        case _:
            return explode
    if others or not size_us or not slide_us or size_us % slide_us:
        return explode
    last = algebra.variable(LAST_WINDOW, window_start.type)
    rows = Compute(explode.input, {last: replace(first_bin, arguments=(slide, time, origin))})
    first = Arithmetic("+", Arithmetic("-", last, size), slide)
    return Explode(rows, {window_start: replace(call, arguments=(replace(series, arguments=(first, last, slide)),))})


def _length_us(node: Expression) -> int | None:
    """The length of a constant interval, unless it depends on the calendar."""
    match node:
        case Cast(Literal(str() as text), target_type) if target_type == INTERVAL:
            months, days, micros = intervals.parts(text)
            return None if months or days else micros
    return None
