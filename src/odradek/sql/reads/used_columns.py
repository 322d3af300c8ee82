"""Finds the columns of each table on which a query's result can depend. It runs before binding, while the tables may still change.

It may list too many, but never too few: an unqualified name counts for every relation that could have it. All names are in upper case.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Final, TypeAlias, final

from odradek.sql.binder.names import matching
from odradek.sql.catalog.catalog import PlainView
from odradek.sql.syntax.expressions import ColumnRef, Node
from odradek.sql.syntax.parameters import nodes_of
from odradek.sql.syntax.queries import (
    AllColumns,
    Exists,
    InSubquery,
    Join,
    OrderItem,
    Query,
    Relation,
    ScalarSubquery,
    Select,
    SelectExpression,
    SourceRef,
    Subquery,
    Union,
)

# None stands for all columns.
Columns: TypeAlias = frozenset[str] | None
# The columns of a table in their order, by its upper-case name. None if they are not known.
ColumnLookup: TypeAlias = Callable[[str], tuple[str, ...] | None]
# A column gets this suffix if an earlier one has its name.
_DUPLICATE_SUFFIX: Final = re.compile(r"_\d+$")


def used_columns(query: Query, plain_views: Mapping[str, PlainView], columns_of: ColumnLookup) -> dict[str, Columns]:
    """By the name of each table and CTE."""
    finder = _Finder(plain_views, columns_of)
    finder.visit(query, None)
    return finder.found


def combined(first: Columns, second: Columns) -> Columns:
    return None if first is None or second is None else first | second


@final
class _Finder:
    def __init__(self, plain_views: Mapping[str, PlainView], columns_of: ColumnLookup) -> None:
        self.found: dict[str, Columns] = {}
        self._plain_views, self._columns_of = plain_views, columns_of
        self._visited: set[tuple[int, Columns]] = set()

    def visit(self, query: Query, wanted: Columns) -> None:
        """`wanted` has the columns of the query's result that its reader uses."""
        if (id(query), wanted) in self._visited:
            return
        self._visited.add((id(query), wanted))
        if isinstance(query, Select):
            self._visit_select(query, wanted)
        else:
            self._visit_union(query, wanted)
        # Only the query and the later CTEs can read a CTE that is not recursive.
        for cte in reversed(query.ctes):
            self.visit(cte.query, None if cte.is_recursive else self.found.get(cte.name.upper()))

    def _visit_union(self, union: Union, wanted: Columns) -> None:
        """The first part names the columns, and the others match them by position. Only UNION ALL does not compare whole rows."""
        if union.operator != "UNION" or union.distinct or union.order_by:
            wanted = None
        first, *others = union.parts
        self.visit(first, wanted)
        layout = self._star_layout(first)
        for part in others:
            has_same_names = layout is not None and self._star_layout(part) == layout
            self.visit(part, wanted if has_same_names else None)
        self._visit_nested([node for item in union.order_by for node in nodes_of(item)])

    def _star_layout(self, query: Query) -> list[str | None] | None:
        """For a SELECT from one table: the table's column at each position that a star fills. None for other queries."""
        if not (isinstance(query, Select) and isinstance(query.source, SourceRef)) or query.source.columns:
            return None
        columns = self._columns_of(_table_name(query.source))
        if columns is None:
            return None
        layout: list[str | None] = []
        for item in query.items:
            if isinstance(item, AllColumns):
                layout += columns
            elif isinstance(item, SelectExpression):
                layout.append(None)
            else:
                return None
        return layout

    def _visit_select(self, select: Select, wanted: Columns) -> None:
        parts = list(_from_clause(select.source))
        relations = [part for part in parts if not isinstance(part, Join)]
        joins = [part for part in parts if isinstance(part, Join)]
        order_by = tuple(item for item in select.order_by if not _is_output_name(item, select))
        roots: list[Node] = [replace(select, source=None, ctes=(), order_by=order_by)]
        roots += [join.condition for join in joins if join.condition is not None]
        roots += [relation for relation in relations if isinstance(relation, Subquery) and relation.is_lateral]
        # These include the nodes of subqueries, which can be correlated.
        nodes = [node for root in roots for node in nodes_of(root)]
        references = [node for node in nodes if isinstance(node, ColumnRef)]
        aliases = {_alias(relation) for relation in relations}
        for relation in relations:
            other_aliases = aliases - _qualifiers(relation)
            used = _referenced(references, aliases, other_aliases)
            for join in joins:
                is_natural = join.using == ()
                used = combined(used, None if is_natural else frozenset(map(str.upper, join.using or ())))
            if any(isinstance(item, AllColumns) and not _is_among(item.source, other_aliases) for item in select.items):
                used = combined(used, _before_renaming(wanted) if _only_passes_star_on(select) else None)
            self._visit_relation(relation, used)
        self._visit_nested(nodes)

    def _visit_nested(self, nodes: list[Node]) -> None:
        for node in nodes:
            if isinstance(node, Exists):
                self.visit(node.query, frozenset())
            elif isinstance(node, ScalarSubquery | InSubquery):
                self.visit(node.query, None)

    def _visit_relation(self, relation: SourceRef | Subquery, used: Columns) -> None:
        if isinstance(relation, Subquery):
            is_renamed = bool(relation.columns) or relation.is_scalar_function
            self.visit(relation.query, None if is_renamed else used)
            return
        name = _table_name(relation)
        if relation.binding is not None and used is not None:
            used = frozenset(column.current for column in relation.binding.columns if {column.name, (column.label or "").upper()} & used)
        self.found[name] = combined(self.found.get(name, frozenset()), used)
        for view in {*matching(relation.name, self._plain_views), *matching(relation.full_name, self._plain_views)}:
            self.visit(self._plain_views[view].query, None)


def _from_clause(source: Relation | None) -> Iterator[Relation]:
    while isinstance(source, Join):
        yield source
        yield source.right
        source = source.left
    if source is not None:
        yield source


def _table_name(relation: SourceRef) -> str:
    return (relation.name if "." in relation.name else relation.full_name).upper()


def _before_renaming(wanted: Columns) -> Columns:
    return None if wanted is None else wanted | {_DUPLICATE_SUFFIX.sub("", name) for name in wanted}


def _alias(relation: SourceRef | Subquery) -> str:
    default = relation.name if isinstance(relation, SourceRef) else ""
    return (relation.alias or default).upper()


def _qualifiers(relation: SourceRef | Subquery) -> set[str]:
    """A stored query has a table's schema in its name."""
    alias = _alias(relation)
    return {alias, alias.rpartition(".")[2]}


def _is_among(qualifier: str | None, aliases: set[str]) -> bool:
    return qualifier is not None and qualifier.upper() in aliases


def _referenced(references: list[ColumnRef], aliases: set[str], other_aliases: set[str]) -> Columns:
    names = set()
    for reference in references:
        if _is_among(reference.source, other_aliases):
            continue
        if reference.name == "*" or (reference.may_be_row and not _is_among(reference.name, other_aliases)):
            return None
        names.add(reference.name.upper())
        if reference.source is not None and not _is_among(reference.source, aliases):
            # In `a.b`, the column can be a struct named `a`.
            names.add(reference.source.upper())
    return frozenset(names)


def _is_output_name(key: OrderItem, select: Select) -> bool:
    """In ORDER BY, the alias of a selected value takes precedence over a table's column."""
    name = key.expression
    if not isinstance(name, ColumnRef) or name.source is not None:
        return False
    return any(isinstance(item, SelectExpression) and (item.alias, item.label) == (name.name, name.label) for item in select.items)


def _only_passes_star_on(select: Select) -> bool:
    """Whether the columns of `*` do not decide which rows the SELECT returns."""
    keys = [*select.group_by, *select.distinct_on, *(item.expression for item in select.order_by)]
    may_have_ordinal = not all(any(isinstance(node, ColumnRef) for node in nodes_of(key)) for key in keys)
    return not (select.distinct or may_have_ordinal)
