"""A query under translation, and the operations that its clauses share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, final

from odradek.sql.engines.views.algebra import EQUALITIES, Algebra
from odradek.sql.engines.views.domains import apply_inequalities
from odradek.sql.engines.views.relations import (
    Aggregate,
    Call,
    Rank,
    Relation,
    Retention,
    SortKey,
    Variable,
    filtered,
    unsupported,
    unsupported_correlation,
    variables_in,
)
from odradek.sql.language.binder.tree import Query
from odradek.sql.language.syntax.expressions import Comparison, Expression
from odradek.sql.language.syntax.queries import OrderItem
from odradek.sql.language.types.sql_types import BIGINT, STRING


class AsOf(NamedTuple):
    """What each outer row takes from the rows up to its bound: the results of `calls`, or else the nearest row by `ties`."""

    calls: Mapping[Variable, Call] | None = None
    ties: Sequence[SortKey] = ()


@final
class Rows:
    """Each method replaces `relation` with one that is built on it.

    A correlated subquery is computed for all outer rows together. Its conditions on outer columns wait in `correlation` for the join with
    the outer query, and meanwhile add their keys to each aggregate and rank.
    """

    def __init__(self, algebra: Algebra, relation: Relation, *, has_text_times: bool = False) -> None:
        self.algebra = algebra
        self.relation = relation
        self.has_text_times = has_text_times
        self.outputs: list[Expression] = []
        self.correlation: list[Expression] = []
        # A correlated aggregate without GROUP BY has a row even where `relation` has none. This then holds its HAVING conditions, which
        # must be evaluated after an outer join, like its outputs.
        self.total_conditions: list[Expression] | None = None
        # Set if the subquery's aggregate or its LIMIT 1 is left to an as-of join with the outer query.
        self.as_of: AsOf | None = None

    def compute(self, expressions: Iterable[Expression]) -> list[Variable]:
        self.require_all_rows()
        self.relation, variables = self.algebra.compute(self.relation, expressions)
        if not self.relation.columns.issuperset(variables):
            raise unsupported_correlation("in this position")
        return variables

    def require_all_rows(self) -> None:
        if self.total_conditions is not None:
            hint = "Make the aggregate a plain scalar subquery, and do the rest in the outer query."
            raise unsupported("further processing of a correlated aggregate without GROUP BY", hint)

    def comparable(self, expression: Expression) -> Expression:
        return self.algebra.comparable(expression, has_text_times=self.has_text_times)

    def filter(self, conditions: Sequence[Expression]) -> None:
        if self.total_conditions is not None:
            self.total_conditions += conditions
            return
        self.correlation += [one for one in conditions if not variables_in(one) <= self.relation.columns]
        self.relation = filtered(self.relation, [one for one in conditions if variables_in(one) <= self.relation.columns])

    def _correlation_keys(self) -> list[Variable]:
        apply_inequalities(self)
        keys: list[Variable] = []
        for index, condition in enumerate(self.correlation):
            if variables_in(condition) & self.relation.columns:
                found = self.algebra.across(condition, self.relation.columns)
                if found is None or found.operator not in EQUALITIES:
                    raise unsupported_correlation("in this condition of a scalar, grouped or limited subquery", condition.position)
                keys += self.compute([found.left])
                self.correlation[index] = replace(found, left=keys[-1])
        return keys

    def group(
        self, keys: Sequence[Expression], calls: Mapping[Variable, Call], *, is_total: bool = False, retention: Retention | None = None
    ) -> list[Variable]:
        """Aggregate the rows, and return the columns that show the keys."""
        values = self.compute(keys)
        compared = self.compute(map(self.comparable, values))
        calls, spellings = dict(calls), {}
        for value, key in zip(values, compared, strict=True):
            if key != value:
                spellings[key] = self.algebra.variable(value.name, value.type)
                order = self.compute([Comparison("=", value, key), value]) if value.type == STRING else []
                calls[spellings[key]] = Call("FIRST", (value,), tuple(map(SortKey, order)))
        grouped = list(dict.fromkeys([*self._correlation_keys(), *compared]))
        self.relation = Aggregate(self.relation, grouped, calls, is_total and not self.correlation, retention, spellings)
        if is_total and self.correlation:
            self.total_conditions = []
        return [spellings.get(key, key) for key in compared]

    def ranked(
        self, function: str, partition: Iterable[Expression], order: Sequence[OrderItem], first: int = 1, last: int | None = None
    ) -> Rank:
        """Compute the keys, and return the ranked rows without replacing `relation`."""
        keys, sort_keys = self.window_keys(partition, order)
        return Rank(self.relation, function, keys, sort_keys, self.algebra.variable(function, BIGINT), first, last)

    def window_keys(self, partition: Iterable[Expression], order: Sequence[OrderItem]) -> tuple[list[Variable], list[SortKey]]:
        keys = list(dict.fromkeys([*self._correlation_keys(), *self.compute(map(self.comparable, partition))]))
        return keys, self.sort_keys(order)

    def sort_keys(self, order: Sequence[OrderItem]) -> list[SortKey]:
        values = self.compute(self.comparable(item.expression) for item in order)
        return [SortKey(value, item.descending, bool(item.nulls_first)) for value, item in zip(values, order, strict=True)]

    def limit(self, query: Query, order: Sequence[OrderItem]) -> None:
        offset = query.offset or 0
        if query.limit is None:
            if offset:
                raise unsupported("OFFSET without LIMIT", "Add a LIMIT.", query.position)
        elif self.total_conditions is None or offset or not query.limit:
            self.relation = self.ranked("ROW_NUMBER", (), order, offset + 1, offset + query.limit)
