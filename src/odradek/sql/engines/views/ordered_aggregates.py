"""Translates MODE, the aggregates FIRST_VALUE and LAST_VALUE, and user aggregates. Each function is like `grouping.aggregate_call`."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

from odradek.sql.engines.views.algebra import TRUE, Algebra, when
from odradek.sql.engines.views.encoding import pack
from odradek.sql.engines.views.relations import Call, SortKey, Variable, unsupported
from odradek.sql.engines.views.rows import Rows
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.aggregate_forms import InView
from odradek.sql.language.syntax.expressions import Dereference, Expression, FunctionCall, IsNull, Literal, StructConstructor
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem
from odradek.sql.language.types.sql_types import BYTES, JSON, Field, SqlType, StructType, has_spellings

# The only field of the struct in which FIRST picks a value that can be NULL.
_PICKED: Final = "PICKED"
# A value of each type that is not represented as an integer.
_FILLERS: Final[dict[str, Any]] = {"STRING": "", "BYTES": b"", "BOOLEAN": False, "DOUBLE": 0.0, "DECIMAL": Decimal(0)}


def mode(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> tuple[Variable, Call]:
    key = OrderItem(call.arguments[0]) if call.arguments else call.order_by[0]
    (value,) = rows.compute([when(call.filter, key.expression) if call.filter else key.expression])
    if is_container(value.type) or has_spellings(value.type) or value.type == JSON:
        raise unsupported(f"{call.name} of a value of type {value.type}", "Cast the values, or use one of their fields.", call.position)
    order = rows.sort_keys([OrderItem(value, key.descending)])
    return rows.algebra.variable_for(call, bound.result.type), Call("MODE", (value,), tuple(order), call.distinct)


def first_or_last(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall) -> tuple[Variable, Call]:
    """FIRST skips a row with a NULL, so the value goes into a struct, and each sort key becomes two. `unwrapped` gives the result."""
    algebra, is_last = rows.algebra, bound.form.in_view is InView.LAST_VALUE
    order = []
    for key in rows.sort_keys(call.order_by):
        column = key.variable
        if is_container(column.type):
            raise unsupported(f"{call.name} by a value of type {column.type}", "Sort by its elements.", call.position)
        filler = Literal(_FILLERS.get(column.type.base, 0), column.type)
        is_null, filled = rows.compute([IsNull(column), FunctionCall("COALESCE", (column, filler))])
        order += [SortKey(is_null, key.nulls_first != is_last), SortKey(filled, key.descending != is_last)]
    wrapped = StructConstructor((_PICKED,), (algebra.converted(call.arguments[0], bound.result.type),))
    (value,) = rows.compute([when(call.filter, wrapped) if call.filter else wrapped])
    return algebra.variable_for(call, value.type), Call("FIRST", (value,), tuple(order))


def unwrapped(result: Expression, wanted: SqlType, algebra: Algebra) -> Expression:
    """Return the value of any aggregate's result, which should have the type `wanted`."""
    return Dereference(result, _PICKED) if algebra.type(result) == StructType((Field(_PICKED, wanted),)) else result


def user_call(rows: Rows, bound: tree.AggregateCall, call: AnalyticCall, operands: Sequence[Expression]) -> tuple[Variable, Call]:
    """The plan has the result for no rows, which then stays the same if the function changes."""
    assert bound.accumulator is not None
    *values, condition = rows.compute([*operands, when(call.filter, TRUE) if call.filter else TRUE])
    folded = FunctionCall(call.name, (*values, _packed(_result_for_no_rows(bound.accumulator))), position=call.position)
    order = tuple(rows.sort_keys(call.order_by))
    return rows.algebra.variable_for(call, bound.result.type), Call("USER", (*values, condition), order, call.distinct, folded=folded)


def _packed(value: Any) -> Literal:
    return Literal(pack((value,)), BYTES)


def _result_for_no_rows(accumulator: Accumulator) -> Any:
    """It is NULL if the function has none, like a mean that divides by its count."""
    try:
        state = accumulator.initial()
        return state if accumulator.result is None else accumulator.result(state)
    except Exception:
        return None


def require_null_for_no_rows(call: Call) -> None:
    """An outer join gives NULL for a group that does not exist."""
    assert call.folded is not None
    if call.folded.arguments[-1] != _packed(None):
        hint = "Join a subquery with GROUP BY, and use COALESCE for the rows without a group."
        raise unsupported(f"the user function {call.folded.name} in a correlated subquery", hint, call.folded.position)
