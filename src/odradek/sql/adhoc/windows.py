"""Translates window functions, the calls with OVER."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from typing import Final

from odradek.sql.adhoc.aggregates import AggregateWriter, typed_arguments
from odradek.sql.adhoc.program import Sql
from odradek.sql.adhoc.scalars import Scalars
from odradek.sql.duck.storage import literal, storage_of
from odradek.sql.errors import SqlError, nearest
from odradek.sql.expressions.coercion import unified_type
from odradek.sql.functions.standard.intervals import DAY, parts
from odradek.sql.functions.standard.text_forms import whole_milliseconds
from odradek.sql.syntax.expressions import Cast, Interval, Literal
from odradek.sql.syntax.queries import AnalyticCall, FrameBound, Over
from odradek.sql.types.sql_types import (
    BIGINT,
    DATE,
    DOUBLE,
    INTEGER,
    STRING,
    TIME,
    TIMESTAMP,
    TIMESTAMP_TZ,
    TIMESTAMP_US,
    Primitive,
    SqlType,
    is_number,
    units_per_ms,
)

# The types of the parameters and then of the result. None is any type, and the result then has the type of the first argument.
_FUNCTIONS: Final[Mapping[str, tuple[SqlType | None, ...]]] = {
    **dict.fromkeys(("ROW_NUMBER", "RANK", "DENSE_RANK"), (BIGINT,)),
    **dict.fromkeys(("PERCENT_RANK", "CUME_DIST"), (DOUBLE,)),
    **dict.fromkeys(("FIRST_VALUE", "LAST_VALUE"), (None, None)),
    **dict.fromkeys(("LAG", "LEAD"), (None, BIGINT, None, None)),
    "NTILE": (BIGINT, BIGINT),
    "NTH_VALUE": (None, BIGINT, None),
}


def with_base(over: Over, defined: Mapping[str, Over]) -> Over:
    """Merge a window with the named one that it extends."""
    if over.base is None:
        return over
    if (base := defined.get(over.base)) is None:
        raise SqlError(f"The window `{over.base}` is not defined.", over.position, nearest(over.base, defined))
    if over.partition_by or (over.order_by and base.order_by) or (over.unit and base.unit):
        raise SqlError(f"A window can only add ORDER BY and a frame to `{over.base}`.", over.position)
    return replace(over if over.unit else base, base=None, partition_by=base.partition_by, order_by=over.order_by or base.order_by)


def with_interval(bound: FrameBound) -> FrameBound | None:
    """Read the distance of a frame in the standard dialect, if it is an interval of whole milliseconds."""
    match bound.distance:
        case Literal(str(text)) | Cast(Literal(str(text)), Primitive("INTERVAL")) if not text.isdigit():
            with suppress(ValueError):
                months, days, micros = parts(text)
                return replace(bound, distance=Interval(whole_milliseconds(days * DAY + micros), months, has_days=bool(days)))
    return None


def frame_units_per_ms(key: SqlType | None) -> int:
    return 1000 if key in (TIMESTAMP_US, TIMESTAMP_TZ) else units_per_ms(key)


def window_call(call: AnalyticCall, over: Over, scalars: Scalars) -> Sql:
    window = _window(over, scalars)
    if call.name not in _FUNCTIONS:
        if call.ignores_nulls:
            raise SqlError(f"{call.name} does not support IGNORE NULLS.", call.position, "Use FILTER (WHERE x IS NOT NULL).")
        return AggregateWriter(call, scalars, list, window).write()
    if call.distinct or call.order_by or call.filter:
        raise SqlError(f"{call.name} is not an aggregate function, so it cannot have DISTINCT, ORDER BY or FILTER.", call.position)
    *parameters, result = _FUNCTIONS[call.name]
    result = INTEGER if call.name == "NTILE" and scalars.program.is_standard else result
    is_shift = call.name in ("LAG", "LEAD")
    if is_shift and len(call.arguments) == len(parameters):
        value, default = scalars.type(call.arguments[0]), scalars.type(call.arguments[2])
        parameters[0] = parameters[2] = unified_type(value, default, scalars.program.functions) or value
    arguments = typed_arguments(call, parameters, scalars, optional=2 * is_shift)
    listed = ", ".join(one.text for one in arguments) + " IGNORE NULLS" * call.ignores_nulls
    return Sql(f"{call.name}({listed}){window}", result or arguments[0].type)


def _window(over: Over, scalars: Scalars) -> str:
    order_by = over.order_by
    key = scalars.type(order_by[0].expression) if len(order_by) == 1 else None
    if key in (DATE, STRING) and any(isinstance(bound.distance, Interval) for bound in over.bounds):
        order_by, key = (replace(order_by[0], expression=Cast(order_by[0].expression, TIMESTAMP)),), TIMESTAMP
    clauses = {
        "PARTITION BY": ", ".join(scalars.comparable(scalars.value(one)) for one in over.partition_by),
        "ORDER BY": ", ".join(scalars.sort_keys(order_by)),
        f"{over.unit} BETWEEN": " AND ".join(_bound(one, over, key, scalars) for one in over.bounds),
        "EXCLUDE": over.exclusion,
    }
    return f" OVER ({' '.join(f'{words} {clause}' for words, clause in clauses.items() if clause)})"


def _bound(bound: FrameBound, over: Over, key: SqlType | None, scalars: Scalars) -> str:
    if bound.distance is None:
        return bound.side if bound.side == "CURRENT ROW" else f"UNBOUNDED {bound.side}"
    if isinstance(bound.distance, Interval):
        is_valid = over.unit == "RANGE" and key in (BIGINT, TIME, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ) and not bound.distance.months
        if key == TIMESTAMP_TZ and bound.distance.has_days and scalars.program.functions.dialect.zone is not UTC:
            raise SqlError(
                "A frame of days over a timestamptz needs the time zone UTC.", over.position, "Write '24 hours', or sort by x::timestamp."
            )
        text = literal(bound.distance.ms * frame_units_per_ms(key), BIGINT)
    else:
        text, kind = scalars.value(bound.distance)
        are_numbers = all(is_number(one) and storage_of(one).is_plain for one in (key, kind))
        is_valid = are_numbers if over.unit == "RANGE" else kind in (INTEGER, BIGINT)
    if not is_valid:
        hint = (
            "ROWS and GROUPS need an integer. RANGE needs one sort key: a number with a number, or a time with an interval without months."
        )
        raise SqlError("This distance does not fit the window's frame.", bound.distance.position or over.position, hint)
    return f"{text} {bound.side}"
