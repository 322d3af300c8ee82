"""Finds the columns of each table on which the result of a bound query depends.

A column that a subquery only passes on counts if its reader uses it. A table can gain columns while a query runs, so a `*` that reaches
the result, or that decides which rows there are, uses *all* columns and not only the present ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import TypeAlias, final

from odradek.sql.language.binder import tree

# The indexes of columns. None stands for all of them, including those that a table may gain.
Indexes: TypeAlias = Collection[int] | None


def column_uses(query: tree.Query) -> list[tuple[tree.Scan, Indexes]]:
    """For each mention of a table. It omits the tables of a subquery whose value is not used."""
    finder = _Finder()
    finder.add_query(query, None)
    return finder.uses


@final
class _Finder:
    def __init__(self) -> None:
        self.uses: list[tuple[tree.Scan, Indexes]] = []
        self._used: set[tree.Input] = set()

    def add_query(self, query: tree.Query, wanted: Indexes) -> None:
        """`wanted` has the columns of the query's result that its reader uses."""
        if isinstance(query, tree.Select):
            self._add_select(query, None if query.distinct else wanted)
        elif isinstance(query, tree.SetOperation):
            self._add_set_operation(query, wanted)
        elif isinstance(query, tree.Recursion):
            self.add_query(query.first, None)
            self.add_query(query.step, None)

    def _add_set_operation(self, union: tree.SetOperation, wanted: Indexes) -> None:
        """Only UNION ALL does not compare whole rows."""
        if wanted is None or union.distinct or union.operator != "UNION":
            wanted = None
        else:
            wanted = {*wanted, *(key.column for key in union.order_columns)}
        for part in union.parts:
            self.add_query(part, wanted)

    def _add_select(self, select: tree.Select, wanted: Indexes) -> None:
        self._add_scalars(select.outputs if wanted is None else (select.outputs[index] for index in wanted))
        self._add_scalars(_other_scalars(select))
        # A lateral subquery uses the fields of the sources before it.
        for item in reversed(select.sources):
            uses_all = item.alias in select.read_whole or (wanted is None and item.alias in select.starred)
            indexes = None if uses_all else [index for index, field in enumerate(item.fields) if field in self._used]
            if isinstance(item.relation, tree.Scan):
                self.uses.append((item.relation, indexes))
            else:
                self.add_query(item.relation, indexes)

    def _add_scalars(self, scalars: Iterable[tree.Scalar]) -> None:
        for scalar in scalars:
            for found in scalar.inputs.values():
                if found not in self._used:
                    self._used.add(found)
                    self._add_input(found)

    def _add_input(self, found: tree.Input) -> None:
        if isinstance(found, tree.OuterValue):
            self._add_scalars([found.value])
        if isinstance(found, tree.AnySubquery):
            self._add_scalars([found.operand])
        if isinstance(found, tree.Subquery):
            self.add_query(found.query, () if isinstance(found, tree.Exists) else None)


def _other_scalars(select: tree.Select) -> Iterator[tree.Scalar]:
    """All that a SELECT evaluates besides its outputs."""
    for item in select.sources:
        yield from item.conditions
        yield from (key.value for key in item.order)
    if select.time_window is not None:
        yield select.time_window.time
    if select.grouping is not None:
        yield from (computed.value for computed in (*select.grouping.keys, *select.grouping.table_calls))
        yield from (scalar for call in select.grouping.calls if isinstance(call, tree.Call) for scalar in call.scalars())
    yield from (scalar for window in select.window_calls for scalar in window.scalars())
    yield from (call.value for call in select.table_calls)
    yield from (key.value for key in select.order_by)
    yield from (*select.where, *select.having, *select.qualify, *select.distinct_on)
