"""Binds window functions, the calls with OVER."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from typing import Final

from odradek.sql.errors import NotSupported, SqlError, nearest
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.aggregates import bind_aggregate, operands_of
from odradek.sql.language.binder.comparable import require_comparable
from odradek.sql.language.binder.scalars import ScalarBinder
from odradek.sql.language.expressions.coercion import unified_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.intervals import DAY, parts
from odradek.sql.language.functions.standard.text_forms import whole_milliseconds
from odradek.sql.language.syntax.expressions import Cast, Interval, Literal
from odradek.sql.language.syntax.queries import AnalyticCall, FrameBound, OrderItem, Over
from odradek.sql.language.syntax.time_windows import SESSION_LAST, SESSION_START
from odradek.sql.language.types.sql_types import (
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
from odradek.sql.sqlstates import UNDEFINED_OBJECT, WINDOWING_ERROR

# The types of the parameters and then of the result. None is any type, and the result then has the type of the first argument.
_FUNCTIONS: Final[Mapping[str, tuple[SqlType | None, ...]]] = {
    **dict.fromkeys(("ROW_NUMBER", "RANK", "DENSE_RANK"), (BIGINT,)),
    **dict.fromkeys(("PERCENT_RANK", "CUME_DIST"), (DOUBLE,)),
    **dict.fromkeys(("FIRST_VALUE", "LAST_VALUE", SESSION_START, SESSION_LAST), (None, None)),
    **dict.fromkeys(("LAG", "LEAD"), (None, BIGINT, None, None)),
    "NTILE": (BIGINT, BIGINT),
    "NTH_VALUE": (None, BIGINT, None),
}


def with_base(over: Over, defined: Mapping[str, Over]) -> Over:
    """Merge a window with the named one that it extends."""
    if over.base is None:
        return over
    if (base := defined.get(over.base)) is None:
        raise SqlError(f"The window `{over.base}` is not defined.", over.position, nearest(over.base, defined), sqlstate=UNDEFINED_OBJECT)
    if over.partition_by or (over.order_by and base.order_by) or (over.unit and base.unit):
        raise SqlError(f"A window can only add ORDER BY and a frame to `{over.base}`.", over.position, sqlstate=WINDOWING_ERROR)
    return replace(over if over.unit else base, base=None, partition_by=base.partition_by, order_by=over.order_by or base.order_by)


def with_interval(bound: FrameBound) -> FrameBound | None:
    """Read the distance of a frame in the standard dialect, if it is an interval of whole milliseconds."""
    match bound.distance:
        case Literal(str(text)) | Cast(Literal(str(text)), Primitive("INTERVAL")) if not text.isdigit():
            with suppress(ValueError):
                months, days, micros = parts(text)
                return replace(bound, distance=Interval(whole_milliseconds(days * DAY + micros), months, has_days=bool(days)))
    return None


def small_integer(functions: Functions) -> SqlType:
    """The type of NTILE and GROUPING."""
    return INTEGER if functions.dialect.is_standard else BIGINT


def bind_window_call(call: AnalyticCall, scalars: ScalarBinder) -> tree.WindowCall:
    """Raises SqlError."""
    over = call.over
    assert over is not None
    partition_by = [scalars.value(key) for key in over.partition_by]
    for key in partition_by:
        require_comparable(key.type)
    order_by = scalars.sort_keys(over.order_by)
    key_type = order_by[0].value.type if len(order_by) == 1 else None
    if call.name in (SESSION_START, SESSION_LAST):
        _check_session(call, key_type)
    sort_type = None
    if key_type in (DATE, STRING) and any(isinstance(bound.distance, Interval) for bound in over.bounds):
        sort_type = TIMESTAMP
    if over.bounds and (over.bounds[0] == FrameBound("FOLLOWING") or over.bounds[1] == FrameBound("PRECEDING")):
        raise SqlError(
            "A frame cannot start with UNBOUNDED FOLLOWING or end with UNBOUNDED PRECEDING.", over.position, sqlstate=WINDOWING_ERROR
        )
    bounds = [tree.FrameBound(bound.side, _distance(bound, over, sort_type or key_type, scalars)) for bound in over.bounds]
    return tree.WindowCall(
        call=_function(call, scalars),
        partition_by=partition_by,
        order_by=order_by,
        sort_type=sort_type,
        unit=over.unit,
        bounds=bounds,
        exclusion=over.exclusion,
    )


def _check_session(call: AnalyticCall, time_type: SqlType | None) -> None:
    """Only the call that SESSION in FROM becomes has a meaning."""
    match call:
        case AnalyticCall(
            arguments=(time,),
            over=Over(order_by=(OrderItem(key, False, False),), bounds=(FrameBound("PRECEDING", Interval()), end), exclusion=None),
        ) if time == key and end.side == "CURRENT ROW":
            if time_type not in (TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ):
                raise SqlError(f"SESSION needs a timestamp, not {time_type}.", time.position, "Cast the column in a subquery.")
        case _:
            hint = "Write FROM SESSION(source PARTITION BY key, time_column, gap)."
            raise NotSupported(f"This call of {call.name} is not supported.", call.position, hint)


def _function(call: AnalyticCall, scalars: ScalarBinder) -> tree.Call:
    if call.name not in _FUNCTIONS:
        if call.ignores_nulls:
            raise SqlError(f"{call.name} does not support IGNORE NULLS.", call.position, "Use FILTER (WHERE x IS NOT NULL).")
        return bind_aggregate(call, scalars)
    if call.distinct or call.order_by or call.filter:
        raise SqlError(f"{call.name} is not an aggregate function, so it cannot have DISTINCT, ORDER BY or FILTER.", call.position)
    arguments = [scalars.value(argument) for argument in call.arguments]
    *parameters, result_type = _FUNCTIONS[call.name]
    optional = 0
    if call.name == "NTILE":
        result_type = small_integer(scalars.functions)
    elif call.name in ("LAG", "LEAD"):
        optional = 2
        if len(arguments) == len(parameters):
            value, _, default = arguments
            parameters[0] = parameters[2] = unified_type(value.type, default.type, scalars.functions) or value.type
    operands = operands_of(call, arguments, parameters, optional)
    return tree.Call(
        written=call,
        result=tree.Field(result_type or operands[0].type or STRING),
        arguments=arguments,
        operands=operands,
        is_postgres_overload=scalars.functions.dialect.is_standard,
    )


def _distance(bound: FrameBound, over: Over, key_type: SqlType | None, scalars: ScalarBinder) -> tree.Scalar | int | None:
    written = bound.distance
    if written is None:
        return None
    if isinstance(written, Interval):
        if key_type == TIMESTAMP_TZ and written.has_days and scalars.functions.dialect.zone is not UTC:
            hint = "Write '24 hours', or sort by x::timestamp."
            raise SqlError("A frame of days over a timestamptz needs the time zone UTC.", over.position, hint)
        if over.unit == "RANGE" and not written.months:
            if key_type in (TIMESTAMP_US, TIMESTAMP_TZ):
                return written.ms * 1000
            if key_type in (BIGINT, TIME, TIMESTAMP):
                return written.ms * units_per_ms(key_type)
    else:
        distance = scalars.value(written)
        if over.unit == "RANGE":
            if is_number(key_type) and is_number(distance.type):
                return distance
        elif distance.type in (INTEGER, BIGINT):
            return distance
    hint = "ROWS and GROUPS need an integer. RANGE needs one sort key: a number with a number, or a time with an interval without months."
    raise NotSupported("This distance does not fit the window's frame.", written.position or over.position, hint)
