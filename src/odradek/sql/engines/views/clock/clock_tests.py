"""Plans the comparisons with NOW(). Each becomes a step that compares a column with a *bound*, an expression of the clock alone."""

from __future__ import annotations

from dataclasses import replace
from functools import partial, reduce
from typing import Final, final

from odradek.sql.engines.views.algebra import MIRRORED, TRUE, Algebra
from odradek.sql.engines.views.clock.clock_bounds import is_clock, slack_ms, uses_clock
from odradek.sql.engines.views.clock.clock_terms import separated
from odradek.sql.engines.views.domains import is_exact, substituted
from odradek.sql.engines.views.relations import (
    Aggregate,
    ClockTest,
    Compute,
    Explode,
    Filter,
    Join,
    Recomputed,
    Relation,
    filtered,
    in_order,
    unsupported,
    variables_in,
)
from odradek.sql.language.binder.comparable import compared_types, is_container
from odradek.sql.language.binder.conditions import conjuncts
from odradek.sql.language.binder.lowering import lowered
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Comparison, Expression, Logical, rewrite, walk
from odradek.sql.language.types.sql_types import BOOLEAN, is_standard_only

_SERIES_HINT: Final = (
    "Fill the gaps in the query that reads the view. Or filter a fixed series: FROM generate_series(timestamptz '2027-01-01', "
    "timestamptz '2030-01-01', interval '1 hour') AS h LEFT JOIN ... WHERE h BETWEEN now() - interval '1 day' AND now()."
)


def without_clock(relation: Relation, algebra: Algebra) -> Relation:
    """Move the comparisons with NOW() out of a relation's own expressions, into relations below it."""
    match relation:
        case Filter() if uses_clock(*relation.conditions):
            return _filter(relation, algebra)
        case Compute() | Explode() if uses_clock(*relation.values.values()):
            tests = _Tests(algebra, relation.input)
            values = {target: tests.replaced(value) for target, value in relation.values.items()}
            return replace(relation, input=tests.inputs[0], values=values)  # type: ignore[arg-type]
        case Join("INNER") if timed := [one for one in relation.conditions if uses_clock(one)]:
            return _filter(Filter(replace(relation, conditions=[one for one in relation.conditions if one not in timed]), timed), algebra)
        case Join() if uses_clock(*relation.conditions):
            relation = _with_pairs(relation, algebra)
            tests = _Tests(algebra, relation.left, relation.right)
            conditions = list(map(tests.replaced, relation.conditions))
            return replace(relation, left=tests.inputs[0], right=tests.inputs[1], conditions=conditions)
    return relation


def _filter(relation: Filter, algebra: Algebra) -> Relation:
    """The other conditions go first, so that fewer rows are stored."""
    conditions = [part for one in relation.conditions for part in conjuncts(_as_comparisons(one))]
    result = filtered(relation.input, [one for one in conditions if not uses_clock(one)])
    for condition in filter(uses_clock, conditions):
        tests = _Tests(algebra, result)
        rest = tests.replaced(condition)
        (result,) = tests.inputs
        result = replace(result, mark=None) if isinstance(result, ClockTest) and result.mark == rest else Filter(result, [rest])
    return result


def _with_pairs(join: Join, algebra: Algebra) -> Join:
    """If a comparison needs both sides, pair the right rows with a domain of the left columns, so that it needs only the right side."""
    left, right = join.left.columns, join.right.columns
    tests = (node for one in join.conditions for node in walk(one) if isinstance(node, Comparison | ast.Between | ast.InList))
    mixed = [one for one in tests if uses_clock(one) and variables_in(one) & left and variables_in(one) & right]
    if not mixed or join.kind == "FULL":
        return join
    keys = [one for one in join.conditions if not uses_clock(one) and all(map(is_exact, variables_in(one) & left))]
    copies = {one: algebra.variable(one.name, one.type) for one in in_order(variables_in(*mixed, *keys) & left) if is_exact(one)}
    domain = Aggregate(Compute(Recomputed(join.left), {copy: one for one, copy in copies.items()}), list(copies.values()), {})
    copied = dict[Expression, Expression](zip(mixed, substituted(mixed, copies), strict=True))
    conditions = [rewrite(one, copied.get) for one in join.conditions if one not in keys]
    conditions += [Comparison("IS NOT DISTINCT FROM", one, copy) for one, copy in copies.items()]
    return replace(join, right=Join("INNER", domain, join.right, substituted(keys, copies)), conditions=conditions)


def _as_comparisons(node: Expression) -> Expression:
    match node:
        case ast.Between(operand, low, high) if uses_clock(node):
            return Logical("AND", Comparison(">=", operand, low), Comparison("<=", operand, high))
        case ast.InList(operand, values) if uses_clock(node):
            equalities: list[Expression] = [Comparison("=", operand, one) for one in values]
            return reduce(partial(Logical, "OR"), equalities)
    return node


def _is_bound(node: Expression) -> bool:
    return uses_clock(node) and not variables_in(node)


@final
class _Tests:
    """Adds each comparison to the input that has its columns."""

    def __init__(self, algebra: Algebra, *inputs: Relation) -> None:
        self.inputs = list(inputs)
        self._algebra = algebra
        self._marks: dict[Expression, Expression] = {}

    def replaced(self, expression: Expression) -> Expression:
        return rewrite(expression, self._replacement)

    def _replacement(self, node: Expression) -> Expression | None:
        if not uses_clock(node):
            return node
        if isinstance(node, Comparison | ast.Between | ast.InList | ast.Like | ast.IsNull) and _is_bound(node):
            node = Comparison("=", TRUE, node)
        match node:
            case ast.Between() | ast.InList():
                return self.replaced(_as_comparisons(node))
            case Comparison() if (rearranged := separated(node, self._algebra)) is not None:
                return self.replaced(rearranged)
            case ast.FunctionCall("GENERATE_SERIES", bounds) if any(map(_is_bound, bounds)):
                raise unsupported("a series that follows the clock", _SERIES_HINT, node.position)
            case Comparison(operator, left, right) if _is_bound(left):
                return self._replacement(Comparison(MIRRORED.get(operator, operator), right, left))
            case Comparison(operator, left, right) if _is_bound(right):
                if node not in self._marks:
                    self._marks[node] = self._mark(operator, self.replaced(left), right)
                return self._marks[node]
        if is_clock(node) or isinstance(node, ast.Lambda):
            hint = (
                "Put the clock on one side of a comparison and the columns on the other, as in placed > NOW() - INTERVAL '1 hour'. "
                "Compute other values from it in the query that reads the view."
            )
            raise unsupported("this use of the current time, which would change every row all the time", hint, node.position)
        return None

    def _mark(self, operator: str, value: Expression, bound: Expression) -> Expression:
        algebra = self._algebra
        index = next((index for index, one in enumerate(self.inputs) if variables_in(value) <= one.columns), None)
        if index is None:
            hint = "Compare the columns of each side separately, or use an inner join."
            raise unsupported("a comparison of NOW() with both sides of this join or subquery", hint, bound.position)
        if algebra.semantics.has_postgres_operators or is_standard_only(algebra.type(value)):
            # The parts of BETWEEN and IN do not have their casts yet.
            value, bound = ast.children(lowered(Comparison(operator, value, bound), algebra.scope, converts_text_times=False))
        types = compared_types(algebra.type(value) or algebra.type(bound), algebra.type(bound))
        if types is None or is_container(types[0]):
            raise unsupported("a comparison of NOW() within an array, a map or a struct", "Compare the time itself.", bound.position)
        rows, (column,) = algebra.compute(self.inputs[index], [algebra.converted(value, types[0])])
        mark, bound = algebra.variable_for(Comparison(operator, value, bound), BOOLEAN), algebra.converted(bound, types[1])
        self.inputs[index] = ClockTest(rows, column, operator, bound, slack_ms(bound, algebra), mark)
        return mark
