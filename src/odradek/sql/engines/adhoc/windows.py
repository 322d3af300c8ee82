"""Writes window functions, the calls with OVER."""

from __future__ import annotations

from odradek.sql.engines.adhoc.aggregates import AggregateWriter
from odradek.sql.engines.adhoc.program import Sql
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.engines.duck.failures import raising
from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, literal, storage_of
from odradek.sql.errors import NotSupported
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.binder.tree import AggregateCall, FrameBound, Scalar, WindowCall
from odradek.sql.language.types.sql_types import BIGINT
from odradek.sql.sqlstates import INVALID_NTH_VALUE


def window_call(window: WindowCall, scalars: Scalars) -> Sql:
    call, over = window.call, _over(window, scalars)
    if isinstance(call, AggregateCall):
        return AggregateWriter(call, scalars, list, over).write()
    arguments = [scalars.operand(operand).text for operand in call.operands]
    if call.name == "NTH_VALUE" and call.is_postgres_overload:
        number = arguments[1]
        failure = raising("The argument of NTH_VALUE must be greater than zero.", INVALID_NTH_VALUE)
        arguments[1] = f"CASE WHEN {number} < 1 THEN {failure} ELSE {number} END"
    listed = ", ".join(arguments)
    if call.written.ignores_nulls:
        listed += " IGNORE NULLS"
    return Sql(f"{call.name}({listed}){over}", call.result.type)


def _over(window: WindowCall, scalars: Scalars) -> str:
    if window.unit == "RANGE":
        _check_range(window)
    # A constant divides no rows. If Python computes it, DuckDB takes it for volatile, and rejects it here.
    keys = [key for key in window.partition_by if key.inputs or is_volatile(key.expression, scalars.program.functions)]
    clauses = {
        "PARTITION BY": ", ".join(scalars.comparable(scalars.value(key)) for key in keys),
        "ORDER BY": ", ".join(scalars.sort_key(key, scalars.value(key.value, window.sort_type)) for key in window.order_by),
        f"{window.unit} BETWEEN": " AND ".join(_bound(bound, scalars) for bound in window.bounds),
        "EXCLUDE": window.exclusion,
    }
    return f" OVER ({' '.join(f'{words} {clause}' for words, clause in clauses.items() if clause)})"


def _check_range(window: WindowCall) -> None:
    """DuckDB holds a wide decimal as text, to which it cannot add a distance."""
    for _, distance in window.bounds:
        if isinstance(distance, Scalar) and not all(storage_of(value.type).is_plain for value in (window.order_by[0].value, distance)):
            hint = f"Cast the sort key and the distance to a DECIMAL of at most {DECIMAL_DIGITS_MAX} digits."
            raise NotSupported("This distance does not fit the window's frame.", distance.written.position, hint)


def _bound(bound: FrameBound, scalars: Scalars) -> str:
    if bound.distance is None:
        return bound.side if bound.side == "CURRENT ROW" else f"UNBOUNDED {bound.side}"
    if isinstance(bound.distance, int):
        return f"{literal(bound.distance, BIGINT)} {bound.side}"
    return f"{scalars.value(bound.distance).text} {bound.side}"
