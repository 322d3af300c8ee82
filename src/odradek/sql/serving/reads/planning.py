"""Binds a query that ends, once, and chooses its route from the bound tree. The routes are tried from the cheapest to the most general:

1. A row plan, if there is no table, or if a key or an index narrows each one (constant, lookup, index).
   Failing that, a row plan that also reads whole followed tables, if those are small now (small table).
2. A column scan, if the query filters and projects one view, or one table that has state stores.
3. DuckDB. A query that may name a topic is bound on this route, because its columns come from the topic's records.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from typing import Final, NoReturn, final

from odradek.sql.engines.adhoc.program import Program, Translated
from odradek.sql.engines.adhoc.sources import Sources
from odradek.sql.errors import LimitExceeded
from odradek.sql.language.analysis.null_rule import null_rule_warnings
from odradek.sql.language.binder import tree
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.references import expand_views
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parameters import nodes_of, with_fixed_clock
from odradek.sql.language.syntax.queries import Query, Select, SourceRef
from odradek.sql.serving.reads.bound_queries import (
    BoundQuery,
    BoundTable,
    bind_query,
    is_filter_and_projection,
    stored_columns,
    table_of,
    used_columns,
)
from odradek.sql.serving.reads.duckdb_plans import new_translation
from odradek.sql.serving.reads.ksqldb_statements import for_binder, ksqldb_source, ksqldb_table, result_columns
from odradek.sql.serving.reads.light_queries import is_light
from odradek.sql.serving.reads.lookups.access_paths import StoredTable
from odradek.sql.serving.reads.lookups.index_reads import index_layouts
from odradek.sql.serving.reads.lookups.lookup_keys import KeyPath
from odradek.sql.serving.reads.plans import PlanCache, Planned, ReadPlan, Route
from odradek.sql.serving.reads.query_shapes import Shape, filter_shape, may_read_clock, shape_of
from odradek.sql.serving.reads.rows.row_expressions import NeedsDuckDb
from odradek.sql.serving.reads.rows.row_plans import RowPlan
from odradek.sql.serving.reads.rows.row_runs import ROWS_MAX
from odradek.sql.serving.reads.table_scans import TableScan

# What compiled code adds to the size of a plan, for each part of its query and each column of its result.
_SIZE_PER_PART: Final = 20
# The event loop expands fewer plain views than this.
_VIEWS_MAX: Final = 4
# Python reads this many rows in less time than DuckDB needs for any query. A run has room for as many joined rows.
SMALL_TABLE_ROWS_MAX: Final = ROWS_MAX // 2


class _MayBeTopic(Exception):
    """A name is not exactly that of a declared source, so the list of topics decides."""


def _needs_topics(_: str) -> NoReturn:
    raise _MayBeTopic


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Planner:
    """The planner of one user's statement. Any thread may call its methods, which raise SqlError."""

    # What the user sees.
    catalog: Catalog
    # The server's own, which has the indexes and the original of each source.
    whole_catalog: Catalog
    functions: Functions
    # Whether the state stores or the copy of a source can be read.
    is_stored: Callable[[Source], bool]
    # Whether a statement reads a source from a version: a followed table, or a view that runs in a circuit.
    is_versioned: Callable[[Source], bool] = lambda source: source.upstream is not None
    # The rows of a followed table. None for any other source, and for a table that has not been loaded.
    row_count: Callable[[Source], int | None] = lambda _: None
    plans: PlanCache
    # The user and the cache's generation, or None if the catalog is a transaction's draft.
    owner: Hashable | None

    def plan(self, query: Query, now_us: int) -> Planned:
        try:
            return self._planned(query, self._expanded(query, now_us))
        except _MayBeTopic:
            warnings = self.warnings(query)
            return Planned(ReadPlan(route=Route.DUCKDB, warnings=warnings), query, Shape(None, (), {}), None)
        except RecursionError:
            raise LimitExceeded("The query is nested too deeply.") from None

    def _expanded(self, query: Query, now_us: int) -> Query:
        query = expand_views(query, self.catalog, self.functions.dialect, _needs_topics)
        return with_fixed_clock(query, now_us) if self.functions.dialect.is_standard else query

    def is_light(self, query: Query) -> bool:
        """Whether the event loop may call `plan`."""
        if not is_light(query, self.functions):
            return False
        views = self.catalog.plain_views
        pending = [node.full_name for node in nodes_of(query) if isinstance(node, SourceRef) and node.full_name in views] if views else []
        for _ in range(_VIEWS_MAX):
            if not pending:
                return True
            view = views[pending.pop()].query
            if not is_light(view, self.functions):
                return False
            pending += [node.full_name for node in nodes_of(view) if isinstance(node, SourceRef) and node.full_name in views]
        return False

    def is_current(self, plan: ReadPlan) -> bool:
        """The user's ACLs, the state of a table's query and the size of a table can change while the catalog does not."""
        if plan.small is not None and plan.small != self._small(plan.sources):
            return False
        sources = self.catalog.sources
        return all(source.name in sources and self.is_stored(source) == (source.name in plan.stored) for source in plan.sources)

    def _small(self, sources: Iterable[Source]) -> frozenset[str]:
        counts = {source.name: self.row_count(source) for source in sources}
        return frozenset(name for name, count in counts.items() if count is not None and count <= SMALL_TABLE_ROWS_MAX)

    def _planned(self, written: Query, query: Query) -> Planned:
        pulled = ksqldb_source(written, self.catalog, self.functions)
        if pulled is not None and pulled.upstream is None and self.is_stored(self._original(pulled)):
            assert isinstance(written, Select)
            query = for_binder(written, pulled, self.functions)
        else:
            pulled = None
        shape = shape_of(query)
        literals = tuple([literal.value for literal in shape.literals])
        key = None if self.owner is None or shape.key is None else (self.owner, self.functions, pulled and pulled.name, shape.key)
        arguments: list[tuple[object, ...] | None] = [()]

        def accepts(plan: ReadPlan) -> bool:
            if plan.is_fallback or not self.is_current(plan):
                return False
            arguments[0] = _arguments(plan, literals)
            return arguments[0] is not None

        plan = self.plans.find(key, shape.literals, accepts)
        if plan is not None:
            if plan.translation is None:
                self.plans.reuse_count += 1
            else:
                plan = replace(plan, warnings=[*self.warnings(written), *plan.label_warnings])
            return Planned(plan, query, shape, key, literals, arguments[0] or ())
        bound = self._bound(query, pulled)
        plan = self._new_plan(written, query, bound, shape, pulled)
        if plan.route is not Route.DUCKDB:
            if any(may_read_clock(node, self.functions) for node in nodes_of(query)):
                key = None
            self.plans.keep(key, plan, _SIZE_PER_PART * (len(shape.key or ()) + len(plan.columns or ())))
        return Planned(plan, query, shape, key, literals, _arguments(plan, literals) or (), None if pulled else bound)

    def _original(self, source: Source) -> Source:
        return self.whole_catalog.sources[source.name]

    def _bound(self, query: Query, pulled: Source | None) -> BoundQuery:
        if pulled is not None:
            return bind_query(query, lambda _: ksqldb_table(pulled), self.functions, is_three_valued=pulled.is_view_or_captured)

        def find_table(reference: SourceRef) -> BoundTable:
            source = None if reference.is_topic else self.catalog.sources.get(reference.full_name)
            if source is None:
                raise _MayBeTopic
            return BoundTable.declared(reference, source)

        return bind_query(query, find_table, self.functions)

    def _new_plan(self, written: Query, query: Query, bound: BoundQuery, shape: Shape, pulled: Source | None) -> ReadPlan:
        names = tuple(sorted({table_of(scan).reference.full_name for scan in bound.scans}))
        sources = [self.whole_catalog.sources[name] for name in names]
        stored = {source.name: self._stored_table(source) for source in sources if self.is_stored(source)}
        columns = bound.query.columns
        if pulled is not None:
            assert isinstance(query, Select)
            assert isinstance(bound.query, tree.Select)
            columns = result_columns(query, bound.query, pulled, self.functions)
        rows, small = self._row_plan(bound, shape, stored, is_pull=pulled is not None), None
        if rows is None:
            small = self._small(sources)
        if small:
            whole = {name: table._replace(may_read_whole=name in small) for name, table in stored.items()}
            rows = self._row_plan(bound, shape, whole, is_pull=False)
        scan = None
        if isinstance(bound.query, tree.Select) and is_filter_and_projection(bound.query) and _has_stores(bound.scans[0], stored):
            scan = TableScan(bound.query, columns, sources[0], self.functions, shape, rows, is_pull=pulled is not None)
        executor = rows or scan
        warnings = [*self.warnings(written, pulled), *bound.warnings]
        # A warning quotes a condition, and other labels may need one.
        keeps_literals = bool(warnings) or bound.compares_labels
        return ReadPlan(
            route=_route(rows, scan),
            columns=columns,
            sources=sources,
            names=names,
            stored=frozenset(stored),
            versioned=frozenset(source.name for source in sources if self.is_versioned(source)),
            small=small,
            literals=shape.literals,
            variables=frozenset() if executor is None or keeps_literals else executor.arguments.variables(),
            is_light=is_light(query, self.functions),
            is_pull=scan is not None and (pulled is not None or self.functions.dialect.is_standard),
            warnings=warnings,
            label_warnings=bound.warnings,
            used=used_columns(bound) if any(source.upstream for source in sources) else None,
            rows=rows,
            scan=scan,
        )

    def _stored_table(self, source: Source) -> StoredTable:
        has_copy = self.is_versioned(source)
        return StoredTable(source, index_layouts(source, self.whole_catalog, has_copy=has_copy), has_copy=has_copy)

    def _row_plan(self, bound: BoundQuery, shape: Shape, tables: dict[str, StoredTable], *, is_pull: bool) -> RowPlan | None:
        try:
            return RowPlan(bound.query, shape, tables, self.functions, is_pull=is_pull)
        except NeedsDuckDb:
            return None

    def warnings(self, written: Query, pulled: Source | None = None) -> list[str]:
        """What the text of a query deserves a warning for."""
        if self.functions.dialect.is_standard or (pulled is not None and pulled.is_view_or_captured):
            return []
        return null_rule_warnings(written, self.catalog, self.functions)


def _has_stores(scan: tree.Scan, stored: dict[str, StoredTable]) -> bool:
    table = stored.get(table_of(scan).reference.full_name)
    if table is None or table.source.upstream is not None:
        return False
    return {scan.table.columns[index].name for index in scan.used} <= {column.name for column in stored_columns(table.source)}


def _route(rows: RowPlan | None, scan: TableScan | None) -> Route:
    if rows is None:
        return Route.DUCKDB if scan is None else Route.COLUMN_SCAN
    if not rows.accesses:
        return Route.CONSTANT
    if rows.reads_whole_table:
        return Route.SMALL_TABLE
    return Route.LOOKUP if all(isinstance(access.path, KeyPath) for access in rows.accesses) else Route.INDEX


def _arguments(plan: ReadPlan, literals: tuple[object, ...]) -> tuple[object, ...] | None:
    executor = plan.rows or plan.scan
    return () if executor is None else executor.arguments.values(literals)


def for_duckdb(query: Query, functions: Functions, plans: PlanCache, user: str | None) -> Planned:
    """Plan an expanded query whose sources only DuckDB's route can find."""
    shape = shape_of(query)
    key = None if shape.key is None else ((user, plans.generation), functions, "topics", shape.key)
    return Planned(ReadPlan(route=Route.DUCKDB), query, shape, key)


def translate(planned: Planned, sources: Sources, program: Program, plans: PlanCache) -> Translated:
    """Fill `program`, and return DuckDB's query. `sources` must return the same object for equal references. Raises SqlError."""
    plan, query, shape = planned.plan, planned.query, planned.shape
    reused = None

    def accepts(known: ReadPlan) -> bool:
        nonlocal reused
        reused = None if known.translation is None else known.translation.reused(shape, sources, program)
        return reused is not None

    if plans.find(planned.key, shape.literals, accepts) and reused is not None:
        plans.reuse_count += 1
        return reused.finished(program, query)
    filters = None if planned.key is None else filter_shape(query, shape, program.functions)
    translation = new_translation(query, planned.bound, filters, sources, program)
    translated = translation.finished(program, query)
    if filters is not None and program.is_reusable:
        kept = replace(
            plan,
            route=Route.DUCKDB,
            literals=shape.literals,
            variables=translation.variables,
            rows=None,
            scan=None,
            translation=translation,
            is_fallback=plan.route is not Route.DUCKDB,
        )
        plans.keep(planned.key, kept, translation.size + len(shape.key or ()))
    return translated
