"""The one call of the binder for a client's query, and the description of a table that a bound tree keeps."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, cast, final

from odradek.sql.binder import tree
from odradek.sql.binder.queries import Binder
from odradek.sql.catalog.model import PSEUDO_NAMES, ROWTIME, WINDOW_COLUMNS, Source
from odradek.sql.functions.registry import Functions
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.syntax.fingerprints import is_identical
from odradek.sql.syntax.queries import Query, SourceRef
from odradek.sql.types.schema import Column


@final
@dataclass(frozen=True, slots=True)
class BoundTable:
    """All that the binder knows of a source. It has no offsets and no permissions, so a plan can keep it."""

    reference: SourceRef
    columns: Sequence[Column]
    hidden: frozenset[str]
    is_declared: bool
    primary_key: Sequence[Column]

    @classmethod
    def of(cls, reference: SourceRef, table: tree.Table) -> BoundTable:
        return cls(reference, tuple(table.columns), table.hidden, table.is_declared, getattr(table, "primary_key", ()))

    @classmethod
    def declared(cls, reference: SourceRef, source: Source) -> BoundTable:
        primary_key = source.schema.keys if source.needs_every_key and source.view is None else ()
        return cls(reference, query_columns(source), PSEUDO_NAMES, True, primary_key)

    def describes(self, table: tree.Table) -> bool:
        current = BoundTable.of(self.reference, table)
        return self == current and all(map(is_identical, self.columns, current.columns))


class BoundQuery(NamedTuple):
    query: tree.Query
    scans: Sequence[tree.Scan]


def bind_query(
    query: Query,
    find_table: Callable[[SourceRef], BoundTable],
    functions: Functions,
    *,
    is_three_valued: bool = False,
    on_scan: Callable[[tree.Scan], object] = lambda _: None,
) -> BoundQuery:
    """Raises SqlError. `on_scan` also receives the scans that the binder had reached before an error."""
    binder = Binder(find_table, functions, is_three_valued=is_three_valued)
    try:
        return BoundQuery(binder.bind(query), binder.scans)
    finally:
        for scan in binder.scans:
            on_scan(scan)


def table_of(scan: tree.Scan) -> BoundTable:
    return cast("BoundTable", scan.table)


def stored_columns(source: Source) -> tuple[Column, ...]:
    """The columns of a row from a state store."""
    bounds = () if source.window is None else WINDOW_COLUMNS
    return (*source.schema.keys, *bounds, *(column for column in source.schema.columns if column.part != "key"), ROWTIME)


def is_filter_and_projection(query: tree.Query) -> bool:
    """Whether each row of one table gives at most one row of the result, whatever its other rows are."""
    if not isinstance(query, tree.Select) or len(query.sources) != 1 or not isinstance(query.sources[0].relation, tree.Scan):
        return False
    combines_rows = query.grouping or query.window_calls or query.distinct or query.distinct_on or query.order_by or query.offset
    return not (combines_rows or query.time_window or query.qualify or query.table_calls or query.has_subqueries)
