"""The one call of the binder for a client's query, and the description of a table that a bound tree keeps."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias, cast, final

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.column_uses import column_uses
from odradek.sql.language.binder.queries import Binder
from odradek.sql.language.catalog.model import PSEUDO_NAMES, ROWTIME, WINDOW_COLUMNS, Source, Upstream
from odradek.sql.language.database_types.labels import reject_differences
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.rows.source_rows import query_columns
from odradek.sql.language.syntax.fingerprints import is_identical
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.types.schema import Column

# By the name of each table, the upper-case names of the columns on which a result depends, or None for all. It omits an unread table.
UsedColumns: TypeAlias = Mapping[str, frozenset[str] | None]


@final
@dataclass(frozen=True, slots=True)
class BoundTable:
    """All that the binder knows of a source. It has no offsets and no permissions, so a plan can keep it."""

    reference: SourceRef
    columns: Sequence[Column]
    hidden: frozenset[str]
    is_declared: bool
    primary_key: Sequence[Column]
    upstream: Upstream | None = None
    is_table: bool = False

    @classmethod
    def of(cls, reference: SourceRef, table: tree.Table) -> BoundTable:
        primary_key, upstream = getattr(table, "primary_key", ()), getattr(table, "upstream", None)
        return cls(
            reference, tuple(table.columns), table.hidden, table.is_declared, primary_key, upstream, getattr(table, "is_table", False)
        )

    @classmethod
    def declared(cls, reference: SourceRef, source: Source) -> BoundTable:
        primary_key = source.schema.keys if source.needs_every_key and source.view is None else ()
        return cls(reference, query_columns(source), PSEUDO_NAMES, True, primary_key, source.upstream, source.kind == "TABLE")

    def describes(self, table: tree.Table) -> bool:
        current = BoundTable.of(self.reference, table)
        return self == current and all(map(is_identical, self.columns, current.columns))


class BoundQuery(NamedTuple):
    query: tree.Query
    scans: Sequence[tree.Scan]
    # What its labels deserve a warning for, and whether other literals could change that or the tree.
    warnings: Sequence[str] = ()
    compares_labels: bool = False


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
        bound = binder.bind(query)
        if functions.dialect.is_standard:
            reject_differences(binder.labels.warnings)
        return BoundQuery(bound, binder.scans, binder.labels.warnings, binder.labels.comparison_count > 0)
    finally:
        for scan in binder.scans:
            on_scan(scan)


def table_of(scan: tree.Scan) -> BoundTable:
    return cast("BoundTable", scan.table)


def used_columns(bound: BoundQuery) -> UsedColumns:
    used: dict[str, frozenset[str] | None] = {table_of(scan).reference.full_name: frozenset() for scan in bound.scans}
    for scan, indexes in column_uses(bound.query):
        table = table_of(scan)
        names = None if indexes is None else _upper_names([table.columns[index] for index in indexes])
        used[table.reference.full_name] = combined_columns(used.get(table.reference.full_name, frozenset()), names)
    return used


def _upper_names(columns: Sequence[Column]) -> frozenset[str]:
    return frozenset(name.upper() for column in columns for name in (column.name, column.label) if name)


def combined_columns(first: frozenset[str] | None, second: frozenset[str] | None) -> frozenset[str] | None:
    return None if first is None or second is None else first | second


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
