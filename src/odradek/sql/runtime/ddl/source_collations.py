"""Makes the columns of a source's tables, and of the views over them, refer to the latest descriptions of their collations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from odradek.changes.catalog import CatalogCollation
from odradek.changes.source_types import description_id, order_name, parse_source_type, split_database_collation, with_descriptions
from odradek.sql.engines.views.collations import used_collations
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.collations.known import remember
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan


def with_collations(catalog: Catalog, database: DatabaseSource, descriptions: Sequence[CatalogCollation]) -> Catalog:
    ids = {**database.collation_ids, **{description.name: remember(description) for description in descriptions}}
    tables = [table.name for table in catalog.tables_of(database.name)]
    fed = {name for table in tables for name in (table, *catalog.downstream(table, with_replacements=False))}
    sources = {name: described_source(source, ids) if name in fed else source for name, source in catalog.sources.items()}
    return replace(catalog, sources=sources).with_database(replace(database, collation_ids=ids))


def described_source(source: Source, ids: Mapping[str, str]) -> Source:
    def described(columns: Iterable[Column]) -> tuple[Column, ...]:
        return tuple(replace(column, source_type=with_descriptions(column.source_type, ids)) for column in columns)

    if not ids:
        return source
    view = source.view and replace(source.view, columns=described(source.view.columns))
    return replace(source, schema=Schema(described(source.schema.columns)), view=view)


def superseded_collations(query: PersistentQuery, catalog: Catalog) -> list[str]:
    """The collations in which a view compares text, and which its inputs now have with another description, or with their first."""
    if not isinstance(query.plan, ViewQueryPlan):
        return []
    inputs = [catalog.sources[name] for name in query.sources if name in catalog.sources]
    current = {(order_name(collation), description_id(collation)) for source in inputs for collation in _collations(source)}
    described = {name for name, found in current if found is not None}
    if not described:
        return []
    used = [collation for collation in sorted(used_collations(query.plan.view)) if order_name(collation) in described]
    return [collation for collation in used if (order_name(collation), description_id(collation)) not in current]


def _collations(source: Source) -> Iterator[str]:
    for column in source.schema.columns:
        source_type, database_collation = split_database_collation(column.source_type)
        yield database_collation
        if source_type is not None:
            yield parse_source_type(source_type).collation
