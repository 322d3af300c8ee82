"""Joins each left row with the right rows up to its time, without forming the pairs.

    orders o ASOF JOIN rates r ON o.currency = r.currency AND o.ts >= r.ts

The rows of both sides go into one window per currency, sorted by time. A running function carries the latest rate to the orders that
follow it, and the rates are then dropped. A new order therefore visits a few neighbours, and a new rate the orders whose match it becomes.
The same serves a subquery that takes the nearest row, or that aggregates all rows on one side of a time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.sql.engines.views.algebra import EQUALITIES, NULL, TRUE
from odradek.sql.engines.views.clock.clock_bounds import uses_clock
from odradek.sql.engines.views.relations import (
    AsOfMatch,
    Call,
    Compute,
    Concatenation,
    Filter,
    Frame,
    SortKey,
    Variable,
    WindowCall,
    filtered,
    in_order,
)
from odradek.sql.engines.views.rows import AsOf, Rows
from odradek.sql.language.syntax.expressions import Comparison, Expression, IsNull
from odradek.sql.language.syntax.queries import OrderItem
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER

_EARLIER_ROWS: Final = Frame("ROWS", None, 0)


class _Comparisons(NamedTuple):
    """Each has the operand of the right side first."""

    equalities: Sequence[Comparison]
    inequality: Comparison


def _comparisons(right: Rows) -> _Comparisons | None:
    found = [right.algebra.across(condition, right.relation.columns) for condition in right.correlation]
    comparisons = [comparison for comparison in found if comparison is not None]
    inequalities = [comparison for comparison in comparisons if comparison.operator not in EQUALITIES]
    if len(comparisons) < len(found) or len(inequalities) != 1 or uses_clock(*comparisons):
        return None
    return _Comparisons([comparison for comparison in comparisons if comparison.operator in EQUALITIES], inequalities[0])


def is_as_of(right: Rows) -> bool:
    """Whether the correlation has one inequality, and otherwise only equalities."""
    return _comparisons(right) is not None


def nearest_row(right: Rows, order: Sequence[OrderItem]) -> AsOf | None:
    """Return None unless the first row in this order is the one nearest to the bound of the correlation."""
    comparisons = _comparisons(right)
    if comparisons is None or not order:
        return None
    first, inequality = order[0], comparisons.inequality
    if right.comparable(first.expression) != inequality.left or first.descending != inequality.operator.startswith("<"):
        return None
    # The window carries the last of equal times.
    return AsOf(ties=[SortKey(key.variable, not key.descending, not key.nulls_first) for key in right.sort_keys(order[1:])])


def running_calls(right: Rows, calls: Mapping[Variable, Call]) -> AsOf | None:
    """Return None unless the correlation and the calls of an aggregate allow running results."""
    are_running = all(WindowCall(call, _EARLIER_ROWS).is_running for call in calls.values())
    return AsOf(calls=calls) if are_running and is_as_of(right) else None


def join_as_of(left: Rows, right: Rows, as_of: AsOf) -> Variable:
    """Add the results of the calls to the left rows, or else the columns of the nearest right row.

    Return a column that is NULL if no right row matches, and otherwise true.
    """
    algebra, comparisons = left.algebra, _comparisons(right)
    assert comparisons is not None
    left_columns, inequality = in_order(left.relation.columns), comparisons.inequality
    is_right = algebra.variable("IS_RIGHT", BOOLEAN)
    left_values: dict[Variable, Expression] = {}
    right_values: dict[Variable, Expression] = dict.fromkeys(left_columns, NULL)
    shared: list[Variable] = []
    for comparison in (*comparisons.equalities, inequality):
        operand, sql_type = comparison.right, algebra.type(comparison.right)
        # If a left column serves both sides, later steps know that the rows are sorted and placed by it.
        if isinstance(operand, Variable) and operand not in shared and sql_type == algebra.type(comparison.left):
            shared.append(operand)
        else:
            shared.append(algebra.variable_for(operand, BIGINT if sql_type == INTEGER else sql_type))
            left_values[shared[-1]] = operand
        right_values[shared[-1]] = comparison.left
    *keys, time = shared

    # A result takes the place of a right column, so the window reads a copy.
    copies = {column: algebra.variable(column.name, column.type) for column in in_order(right.relation.columns)}
    left_values |= dict.fromkeys((*copies.values(), is_right), NULL)
    right_values |= {copy: column for column, copy in copies.items()} | {is_right: TRUE}
    can_match = [IsNull(each.left, negated=True) for each in (*comparisons.equalities, inequality) if not each.operator.startswith("IS")]
    parts = [Compute(left.relation, left_values), Compute(filtered(right.relation, can_match), right_values)]

    has_match = algebra.variable("ASOF", BOOLEAN)
    calls = {has_match: Call("ASOF", (is_right, is_right))}
    if as_of.calls is None:
        calls |= {column: Call("ASOF", (copy, is_right)) for column, copy in copies.items()}
    else:
        calls |= {result: _over_copies(call, copies, is_right) for result, call in as_of.calls.items()}
    # A left row without a time precedes all right rows. One with an equal time precedes them if the inequality is strict.
    order = [SortKey(time, inequality.operator.startswith(">"), nulls_first=True)]
    order.append(SortKey(is_right, nulls_first=not inequality.operator.endswith("=")))
    order += _copied_keys(as_of.ties, copies)
    window_calls = {result: WindowCall(call, _EARLIER_ROWS) for result, call in calls.items()}
    both = Concatenation(parts, [*left_columns, *left_values])
    left.relation = Filter(AsOfMatch(both, keys, order, window_calls, frozenset(left_columns)), [IsNull(is_right)])
    return has_match


def _over_copies(call: Call, copies: Mapping[Variable, Variable], is_right: Variable) -> Call:
    """An aggregate skips the left rows, whose copies are NULL. COUNT(*) needs an argument for that."""
    arguments = tuple(copies[argument] for argument in call.arguments) or (is_right,)
    return call._replace(arguments=arguments, order=_copied_keys(call.order, copies))


def _copied_keys(keys: Iterable[SortKey], copies: Mapping[Variable, Variable]) -> tuple[SortKey, ...]:
    return tuple(key._replace(variable=copies[key.variable]) for key in keys)
