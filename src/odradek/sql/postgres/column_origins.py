"""Traces the result columns of a query to the columns of tables that they copy, through subqueries, CTEs and set operations.

An *origin* is whatever the caller knows about a table's column. The query must be valid. A result column has no origin if it is a cast,
or if that is not certain. Any other computed value, to which PostgreSQL gives no length or precision, has the origin `computed`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, Generic, TypeAlias, TypeVar, final

from odradek.sql.syntax import queries as q
from odradek.sql.syntax.expressions import Case, Cast, ColumnRef, Expression, FunctionCall

Origin = TypeVar("Origin")
# The upper-case name and the origin of each column. None if the columns are unknown.
_Columns: TypeAlias = Sequence[tuple[str, Origin | None]] | None
# These keep a precision that all their arguments have.
_CHOICES: Final = ("COALESCE", "GREATEST", "LEAST")


def result_origins(query: q.Query, columns_of: Callable[[q.SourceRef], _Columns[Origin]], computed: Origin) -> list[Origin | None] | None:
    columns = _Tracer(columns_of, computed).query(query, {})
    return None if columns is None else [origin for _, origin in columns]


@final
class _Tracer(Generic[Origin]):
    def __init__(self, columns_of: Callable[[q.SourceRef], _Columns[Origin]], computed: Origin) -> None:
        self._columns_of = columns_of
        self._computed = computed

    def query(self, query: q.Query, ctes: Mapping[str, _Columns[Origin]]) -> _Columns[Origin]:
        for cte in query.ctes:
            visible = {**ctes, cte.name.upper(): None} if cte.is_recursive else ctes
            ctes = {**ctes, cte.name.upper(): self.query(cte.query, visible)}
        if isinstance(query, q.Select):
            return self._select(query, ctes)
        first, *others = (self.query(part, ctes) for part in query.parts)
        for other in others:
            if first is None or other is None or len(first) != len(other):
                return None
            first = [(name, origin if origin == second else None) for (name, origin), (_, second) in zip(first, other, strict=True)]
        return first

    def _select(self, select: q.Select, ctes: Mapping[str, _Columns[Origin]]) -> _Columns[Origin]:
        relations = list(_relations(select.source))
        scope = [self._relation(relation, ctes) for relation in relations if not isinstance(relation, q.Join)]
        merges_columns = any(isinstance(relation, q.Join) and relation.using is not None for relation in relations)
        columns: list[tuple[str, Origin | None]] = []
        for item in select.items:
            if isinstance(item, q.SelectExpression):
                own_name = item.expression.name if isinstance(item.expression, ColumnRef) else ""
                columns.append(((item.alias or own_name).upper(), self._expression(item.expression, scope, ctes, merges_columns)))
                continue
            if not isinstance(item, q.AllColumns) or (merges_columns and item.source is None):
                return None
            for expanded in _named(scope, item.source):
                if expanded is None:
                    return None
                columns += expanded
        return columns

    def _relation(self, relation: q.SourceRef | q.Subquery, ctes: Mapping[str, _Columns[Origin]]) -> tuple[str, _Columns[Origin]]:
        if isinstance(relation, q.SourceRef):
            name = relation.name.upper()
            columns = ctes[name] if relation.schema is None and name in ctes else self._columns_of(relation)
            return (relation.alias or name).upper(), columns
        columns = self.query(relation.query, ctes)
        if columns is not None:
            renamed = [(name.upper(), origin) for name, (_, origin) in zip(relation.columns, columns, strict=False)]
            columns = [*renamed, *columns[len(renamed) :]]
        return (relation.alias or "").upper(), columns

    def _expression(
        self,
        expression: Expression,
        scope: Sequence[tuple[str, _Columns[Origin]]],
        ctes: Mapping[str, _Columns[Origin]],
        merges_columns: bool,
    ) -> Origin | None:
        if isinstance(expression, q.ScalarSubquery):
            selected = self.query(expression.query, ctes)
            return selected[0][1] if selected else None
        if isinstance(expression, Cast):
            return None
        if not isinstance(expression, ColumnRef):
            origins = [self._expression(choice, scope, ctes, merges_columns) for choice in _choices(expression)]
            return None if origins and self._computed not in origins else self._computed
        relations, name = _named(scope, expression.source), expression.name.upper()
        if merges_columns and None in relations:
            return None
        origins = [origin for columns in relations for own_name, origin in columns or () if own_name == name]
        return origins[0] if origins and origins.count(origins[0]) == len(origins) else None


def _choices(expression: Expression) -> Sequence[Expression]:
    """The operands whose precision the result can have."""
    if isinstance(expression, Case) and expression.default is not None:
        return [*(when.result for when in expression.whens), expression.default]
    if isinstance(expression, FunctionCall) and expression.name == "NULLIF":
        return expression.arguments[:1]
    return expression.arguments if isinstance(expression, FunctionCall) and expression.name in _CHOICES else ()


def _named(scope: Sequence[tuple[str, _Columns[Origin]]], alias: str | None) -> list[_Columns[Origin]]:
    """The relations that a qualifier means, or all. A qualifier can have a schema."""
    wanted = None if alias is None else alias.upper().rpartition(".")[2]
    return [columns for own_alias, columns in scope if wanted in (None, own_alias)]


def _relations(relation: q.Relation | None) -> Iterator[q.Relation]:
    if isinstance(relation, q.Join):
        yield from _relations(relation.left)
        yield from _relations(relation.right)
    if relation is not None:
        yield relation
