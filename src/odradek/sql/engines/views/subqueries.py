"""Turns the subqueries in expressions into joins. Each function extends the outer rows, and returns the subquery's value."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.sql.engines.views.algebra import FALSE, NULL, TRUE, when
from odradek.sql.engines.views.as_of import join_as_of
from odradek.sql.engines.views.relations import (
    Aggregate,
    Call,
    Compute,
    Join,
    OneRow,
    Relation,
    SingleValue,
    SortKey,
    Variable,
    in_order,
    variables_in,
)
from odradek.sql.engines.views.rows import Rows
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.binder.tree import AnySubquery
from odradek.sql.language.syntax.expressions import Cast, Comparison, Expression, IsNull, Logical, rewrite
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, STRING


def scalar(outer: Rows, inner: Rows) -> Expression:
    algebra, (output,) = outer.algebra, inner.outputs
    if inner.total_conditions is not None:
        return _of_total(outer, inner, output if variables_in(output) else Cast(output, algebra.type(output) or STRING), None)
    if inner.as_of is not None:
        _, (value,) = single_row(outer, inner)
        return value if algebra.type(value) else Cast(value, STRING)
    # An output with outer columns can be computed only after the join.
    is_deferred = not variables_in(output) <= inner.relation.columns
    values = inner.compute([TRUE, *in_order(variables_in(output) & inner.relation.columns)] if is_deferred else [output])
    value = values[0]
    if algebra.is_unique(inner.relation, algebra.equated(inner.correlation, inner.relation.columns)):
        outer.relation = Join("LEFT", outer.relation, inner.relation, inner.correlation)
        return when(value, output) if is_deferred else value
    count, single = algebra.variable("COUNT(*)", BIGINT), algebra.variable(value.name, value.type)
    picked = {one: algebra.variable(one.name, one.type) for one in values}
    inner.group([], {count: Call("COUNT"), **{result: Call("FIRST", (one,)) for one, result in picked.items()}})
    joined = Join("LEFT", outer.relation, inner.relation, inner.correlation)
    outer.relation = Compute(joined, {single: SingleValue("SINGLE_VALUE", (count, picked[value]))})
    return when(single, rewrite(output, lambda node: picked.get(node) if isinstance(node, Variable) else None)) if is_deferred else single


def has_single_row(inner: Rows) -> bool:
    """Whether `single_row` can join a subquery."""
    return inner.as_of is not None or inner.total_conditions is not None or (isinstance(inner.relation, OneRow) and not inner.correlation)


def single_row(outer: Rows, inner: Rows) -> tuple[list[Expression], list[Expression]]:
    """Return the conditions under which the subquery has its row, and its outputs, which are otherwise NULL."""
    conditions: list[Expression] = []
    padded: frozenset[Variable] = frozenset()
    if inner.total_conditions is not None:
        _join_totals(outer, inner)
        conditions = inner.total_conditions
    elif inner.as_of is not None:
        conditions, padded = [join_as_of(outer, inner, inner.as_of)], inner.relation.columns

    def guarded(output: Expression) -> Expression:
        return when(all_of(conditions), output) if conditions and output not in padded and outer.algebra.type(output) else output

    return conditions, list(map(guarded, inner.outputs))


def exists(outer: Rows, inner: Rows) -> Expression:
    if inner.total_conditions is not None:
        return _of_total(outer, inner, TRUE, FALSE)
    return _mark(outer, inner.relation, inner.correlation)


def quantified(outer: Rows, inner: Rows, operand: Expression, subquery: AnySubquery, *, is_filter: bool) -> Expression:
    """Translate `operand = ANY (inner)`, or the same with another operator. A filter need not distinguish unknown from false."""
    algebra, operator, shared = outer.algebra, subquery.operator, subquery.compared_type
    operand, value = (outer.comparable(algebra.converted(one, shared)) for one in (operand, inner.outputs[0]))
    if inner.total_conditions is not None:
        return _of_total(outer, inner, Comparison(operator, operand, value), FALSE)
    (value,) = inner.compute([value])
    candidates, compared = inner.relation, value
    # Only the extreme value matters for an inequality. That of doubles could be NaN, which is neither less nor greater than any number.
    if operator not in ("=", "<>") and shared != DOUBLE and not is_container(shared):
        compared = algebra.variable(value.name, value.type)
        keys = in_order(variables_in(*inner.correlation) & candidates.columns)
        candidates = Aggregate(candidates, keys, {compared: Call("FIRST", (value,), (SortKey(value, operator[0] == "<"),))})
    found = _mark(outer, candidates, [*inner.correlation, Comparison(operator, operand, compared)])
    if is_filter:
        return found
    (is_null,) = inner.compute([IsNull(value)])
    is_unknown = _mark(outer, inner.relation, [*inner.correlation, Logical("OR", IsNull(operand), is_null)])
    return Logical("OR", found, when(is_unknown, NULL, FALSE))


def _of_total(outer: Rows, inner: Rows, value: Expression, default: Expression | None) -> Expression:
    _join_totals(outer, inner)
    return when(all_of(inner.total_conditions), value, default) if inner.total_conditions else value


def _join_totals(outer: Rows, inner: Rows) -> None:
    if inner.as_of is None:
        outer.relation = Join("LEFT", outer.relation, inner.relation, inner.correlation)
    else:
        join_as_of(outer, inner, inner.as_of)


def _mark(outer: Rows, inner: Relation, conditions: Sequence[Expression]) -> Variable:
    # Without duplicates, only the first and the last match of a key visit its outer rows.
    used = variables_in(*conditions) & inner.columns
    if not outer.algebra.is_unique(inner, used):
        inner = Aggregate(inner, in_order(used), {})
    mark = outer.algebra.variable("HAS_MATCH", BOOLEAN)
    outer.relation = Join("MARK", outer.relation, inner, conditions, mark)
    return mark
