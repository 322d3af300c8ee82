"""Moves conditions toward the sources.

On the way they become join conditions, turn outer joins into inner joins, decide the order of joins, and bound ranks.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from dataclasses import replace
from functools import partial, reduce
from typing import Final, final

from odradek.sql.engines.views.algebra import MIRRORED, Algebra
from odradek.sql.engines.views.early_aggregation import aggregate_early
from odradek.sql.engines.views.encoding import are_plain
from odradek.sql.engines.views.plan import RANK_MAX, too_many_steps
from odradek.sql.engines.views.relations import (
    Aggregate,
    AsOfMatch,
    Call,
    Compute,
    Concatenation,
    Filter,
    Join,
    Rank,
    Ranks,
    Recomputed,
    Relation,
    Unary,
    Variable,
    WindowCall,
    Windowed,
    filtered,
    in_order,
    variables_in,
)
from odradek.sql.engines.views.sessions import with_grouped_ends
from odradek.sql.language.binder.conditions import all_of, conjuncts
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Comparison, Expression, Literal, Logical
from odradek.sql.language.types.sql_types import DOUBLE, STRING

# Grouping sets and NOT IN use their input several times, so nesting them multiplies the relations.
_RELATIONS_MAX: Final = 10_000


@final
class Pushdown:
    def __init__(self, algebra: Algebra) -> None:
        self._algebra = algebra
        self._visits = 0

    def push(self, relation: Relation, conditions: Sequence[Expression] = ()) -> Relation:
        """Return the equivalent of `relation` filtered by the conditions."""
        self._visits += 1
        if self._visits > _RELATIONS_MAX:
            raise too_many_steps()
        while isinstance(relation, Filter):
            conditions = [*_factored(relation.conditions), *conditions]
            relation = relation.input
        match relation:
            case Join("INNER"):
                return self._inner_joins(relation, conditions)
            case Join():
                return self._outer_join(relation, conditions)
            case Rank():
                if relation.last is None and not _is_top([relation], conditions):
                    return self.push(_windowed(relation.input, [relation]), conditions)
                relation, conditions = _bounded(replace(relation, input=self.push(relation.input)), conditions)
            case AsOfMatch(input=Concatenation() as both):
                # A condition on the right rows would let an earlier one match.
                below, conditions = _split(conditions, relation.left_columns)
                left, right = relation.sides
                relation = replace(relation, input=replace(both, parts=[self.push(left, below), self.push(right)]))
            case Windowed():
                # Equal doubles and containers can still differ for a condition.
                below, conditions = _split(conditions, {one for one in relation.partition if are_plain([one.type])})
                relation = replace(relation, input=self.push(relation.input, below))
            case Ranks():
                relation = self._ranks(relation, conditions)
            case Aggregate():
                aggregate = aggregate_early(replace(relation, input=self.push(relation.input)), self._algebra)
                relation = with_grouped_ends(aggregate, self._algebra)
            case Unary():
                below, conditions = _split(conditions, relation.input.columns)
                relation = replace(relation, input=self.push(relation.input, below))
            case Concatenation():
                relation = replace(relation, parts=list(map(self.push, relation.parts)))
        return filtered(relation, conditions)

    def _ranks(self, ranks: Ranks, conditions: Sequence[Expression]) -> Relation:
        """The top rows of the first window look up their ranks in the top rows of each other window."""
        rows = self.push(ranks.input)
        unique = [one for one in self._algebra.unique_keys(rows) if one <= ranks.input.columns]
        needs_key = any(window[0].function == "ROW_NUMBER" for window in ranks.windows[1:])
        if (needs_key and not unique) or not all(_is_top(window, conditions) for window in ranks.windows):
            return reduce(_windowed, ranks.windows, rows)
        result = _stacked(rows, ranks.windows[0], conditions)
        for window in ranks.windows[1:]:
            # These columns determine a row's ranks in the window.
            columns = [*window[0].partition, *(key.variable for key in window[0].order)]
            if window[0].function == "ROW_NUMBER":
                columns = in_order(unique[0])
            keys = {self._algebra.variable(one.name, STRING if one.type == DOUBLE else one.type): _identity(one) for one in columns}
            top = Compute(_stacked(Recomputed(rows), window, conditions), keys)
            lookup = Aggregate(top, list(keys), {one.rank: Call("FIRST", (one.rank,)) for one in window})
            result = Join("INNER", result, lookup, [Comparison("IS NOT DISTINCT FROM", value, key) for key, value in keys.items()])
        return result

    def _outer_join(self, join: Join, conditions: Sequence[Expression]) -> Relation:
        tests = conditions if self._algebra.keeps_first_rules else list(map(_without_sort_keys, conditions))
        needs_left, needs_right = (any(_rejects_nulls(one, side.columns) for one in tests) for side in (join.left, join.right))
        if join.kind == "FULL":
            if needs_left or needs_right:
                sides = (join.left, join.right) if needs_left else (join.right, join.left)
                return self.push(Join("LEFT", *sides, join.conditions), conditions)
            return filtered(Join("FULL", self.push(join.left), self.push(join.right), _factored(join.conditions)), conditions)
        if join.kind == "LEFT" and needs_right:
            return self.push(replace(join, kind="INNER"), conditions)
        left, above = _split(conditions, join.left.columns)
        right, own = _split(_factored(join.conditions), join.right.columns)
        return filtered(replace(join, left=self.push(join.left, left), right=self.push(join.right, right), conditions=own), above)

    def _inner_joins(self, join: Join, given: Sequence[Expression]) -> Relation:
        """Keep the written order, except that an input waits for an equality, and for a join that does not multiply the rows."""
        conditions = list(given)
        inputs = []
        for relation in _flattened(join, conditions):
            own, conditions = _split(conditions, relation.columns)
            implied = [found for one in conditions if (found := _implied(one, relation.columns))]
            inputs.append(self.push(relation, own + implied))
        result = inputs.pop(0)
        while inputs:
            right = max(inputs, key=partial(self._preference, result, conditions))
            inputs.remove(right)
            own, conditions = _split(conditions, result.columns | right.columns)
            result = Join("INNER", result, right, own)
        return filtered(result, conditions)

    def _preference(self, left: Relation, conditions: Sequence[Expression], right: Relation) -> tuple[bool, bool, bool]:
        """Sizes are unknown. But a join on a unique key of one input has at most as many rows as the other."""
        algebra = self._algebra
        usable, _ = _split(conditions, left.columns | right.columns)
        equated = algebra.equated(usable, right.columns)
        if not equated or algebra.keeps_first_rules:
            return False, bool(equated), bool(usable)
        is_on_key = algebra.is_unique(right, equated) or algebra.is_unique(left, algebra.equated(usable, left.columns))
        return is_on_key, True, True


def _flattened(relation: Relation, conditions: list[Expression]) -> list[Relation]:
    """Return the inputs of nested inner joins, and add their conditions to the list."""
    if isinstance(relation, Filter):
        conditions[:0] = _factored(relation.conditions)
        return _flattened(relation.input, conditions)
    if isinstance(relation, Join) and relation.kind == "INNER":
        conditions[:0] = _factored(relation.conditions)
        return _flattened(relation.left, conditions) + _flattened(relation.right, conditions)
    return [relation]


def _split(conditions: Iterable[Expression], columns: Set[Variable]) -> tuple[list[Expression], list[Expression]]:
    """Return the conditions that need only these columns, and the others."""
    within: list[Expression] = []
    others: list[Expression] = []
    for one in dict.fromkeys(conditions):
        (within if variables_in(one) <= columns else others).append(one)
    return within, others


def _alternatives(condition: Expression) -> list[list[Expression]]:
    if isinstance(condition, Logical) and condition.operator == "OR":
        return _alternatives(condition.left) + _alternatives(condition.right)
    return [conjuncts(condition)]


def _any_of(alternatives: Sequence[Sequence[Expression]]) -> Expression | None:
    """Return None if an alternative is empty, and therefore always true."""
    return reduce(partial(Logical, "OR"), map(all_of, alternatives)) if all(alternatives) else None


def _factored(conditions: Iterable[Expression]) -> list[Expression]:
    """Split `(a AND b) OR (a AND c)` into `a` and `b OR c`."""
    found: list[Expression] = []
    for condition in conditions:
        alternatives = _alternatives(condition)
        common = [one for one in alternatives[0] if all(one in other for other in alternatives)]
        rest = _any_of([[one for one in each if one not in common] for each in alternatives])
        found += common if rest is None else [*common, rest]
    return found


def _implied(condition: Expression, columns: Set[Variable]) -> Expression | None:
    return _any_of([_split(one, columns)[0] for one in _alternatives(condition)])


def _without_sort_keys(condition: Expression) -> Expression:
    """A comparison of NUMERIC values compares their sort keys, which are NULL for NULL."""
    match condition:
        case Comparison(_, ast.FunctionCall("SORT_KEY", (left,)), ast.FunctionCall("SORT_KEY", (right,))):
            return replace(condition, left=left, right=right)
    return condition


def _rejects_nulls(condition: Expression, columns: Set[Variable]) -> bool:
    return _becomes_null(condition.operand if isinstance(condition, ast.IsNull) and condition.negated else condition, columns)


def _becomes_null(node: Expression, columns: Set[Variable]) -> bool:
    """Return whether an expression is certainly NULL if all these columns are."""
    match node:
        case Comparison() | ast.Arithmetic() if node.operator != "||" and not node.operator.startswith("IS"):
            return _becomes_null(node.left, columns) or _becomes_null(node.right, columns)
        case ast.Cast() | ast.Unary() | ast.Not() | ast.Like() | ast.Between() | ast.InList():
            return _becomes_null(node.operand, columns)
    return node in columns


def _identity(column: Variable) -> Expression:
    """NaN matches nothing in a join, so a double is joined as text. Adding zero turns -0.0 into 0.0."""
    return ast.Cast(ast.Arithmetic("+", column, Literal(0.0, DOUBLE)), STRING) if column.type == DOUBLE else column


def _is_top(window: Sequence[Rank], conditions: Sequence[Expression]) -> bool:
    last = _bounded(window[0], conditions)[0].last
    return last is not None and last <= RANK_MAX


def _windowed(relation: Relation, window: Sequence[Rank]) -> Relation:
    """Rank all rows."""
    return Windowed(relation, window[0].partition, window[0].order, {one.rank: WindowCall(Call(one.function)) for one in window})


def _stacked(relation: Relation, window: Sequence[Rank], conditions: Sequence[Expression]) -> Relation:
    """Removing the last rows of a window changes no rank. No rank exceeds the one before it, so it inherits that upper bound."""
    last = None
    for rank in window:
        last = _bounded(replace(rank, last=last), conditions)[0].last
        relation = replace(rank, input=relation, last=last)
    return relation


def _bounded(rank: Rank, conditions: Sequence[Expression]) -> tuple[Rank, Sequence[Expression]]:
    """Return the rank with the bounds that the conditions give it, and the remaining conditions."""
    first, lasts = rank.first, [] if rank.last is None else [rank.last]
    others: list[Expression] = []
    for condition in conditions:
        if isinstance(condition, Comparison) and condition.right == rank.rank and condition.operator in MIRRORED:
            condition = Comparison(MIRRORED[condition.operator], condition.right, condition.left)
        match condition:
            case Comparison("=" | "<" | "<=" | ">" | ">=" as operator, rank.rank, Literal(int() as bound)):
                if operator[0] != ">":
                    lasts.append(bound - (operator == "<"))
                if operator[0] != "<":
                    first = max(first, bound + (operator == ">"))
            case ast.Between(rank.rank, Literal(int() as low), Literal(int() as high)):
                first = max(first, low)
                lasts.append(high)
            case ast.InList(rank.rank, values):
                numbers = [one.value for one in values if isinstance(one, Literal) and isinstance(one.value, int)]
                if len(numbers) == len(values):
                    lasts.append(max(numbers))
                others.append(condition)
            case _:
                others.append(condition)
    return replace(rank, first=first, last=min(lasts, default=None)), others
