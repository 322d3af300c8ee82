"""Traces the columns of views to those of their tables. It uses the current catalog, so it follows a migration before the view does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import final

from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.language.catalog.references import spelled_out, with_former_columns
from odradek.sql.language.rows.source_rows import query_columns
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.types.schema import Column
from odradek.sql.runtime.ddl.column_origins import Columns, Origin, origin_of_type, result_origins
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.values.model import DEFAULT_PRECISION


@final
class RelationOrigins:
    """`described` returns the origins that a table's database has published, by the name of each column."""

    def __init__(self, catalog: Catalog, described: Callable[[Source], Mapping[str, Origin]] = lambda table: {}) -> None:
        self._catalog, self._described = catalog, described
        self._known: dict[str, Columns] = {}

    def columns_of(self, reference: SourceRef) -> Columns:
        """None for a topic."""
        if reference.is_topic:
            return None
        return self.named(reference.full_name if reference.binding is None else reference.binding.table)

    def named(self, name: str) -> Columns:
        if name not in self._known:
            # A replacement can make two views read each other for a moment.
            self._known[name] = None
            self._known[name] = self._trace(name)
        return self._known[name]

    def of_query(self, query: Query, columns: Sequence[Column]) -> list[Origin | None]:
        """`query` is a stored one, with pinned names."""
        origins = result_origins(spelled_out(with_former_columns(query, self._catalog)), self.columns_of)
        return origins if origins is not None and len(origins) == len(columns) else [None] * len(columns)

    def _trace(self, name: str) -> Columns:
        if (view := self._catalog.plain_views.get(name)) is not None:
            return _labelled(view.columns, self.of_query(view.query, view.columns))
        if (source := self._catalog.sources.get(name)) is None:
            return None
        maintaining = self._catalog.materializing(name)
        if source.view is not None and maintaining is not None and isinstance(maintaining.plan, ViewQueryPlan):
            return _labelled(source.view.columns, self.of_query(maintaining.plan.statement.query, source.view.columns))
        columns = [column for column in query_columns(source) if column.name not in PSEUDO_NAMES]
        described = {} if source.upstream is None else self._described(source)
        declared = [declared_origin(source, column) for column in columns]
        return _labelled(columns, [described.get(column.standard_name, own) for column, own in zip(columns, declared, strict=True)])


def declared_origin(source: Source, column: Column) -> Origin | None:
    """The decimals of a query's result have the engine's precision, and so do those in a database's domains and arrays."""
    if source.is_derived:
        return None
    origin = origin_of_type(column.type)
    return origin.without_modifier if source.upstream is not None and origin.precision == DEFAULT_PRECISION else origin


def _labelled(columns: Sequence[Column], origins: Sequence[Origin | None]) -> Columns:
    return [(column.standard_name.upper(), origin) for column, origin in zip(columns, origins, strict=True)]
