"""Lists the streams, tables, views and topics that a session may see, as the relations of PostgreSQL's catalog."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.dialect import Dialect
from odradek.sql.engine.session import EngineSession
from odradek.sql.errors import SqlError
from odradek.sql.postgres.catalog_tables import Index, Relation
from odradek.sql.postgres.result_values import column_name
from odradek.sql.postgres.temporary_views import TemporaryView
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.syntax.queries import AllColumns, Select, SourceRef
from odradek.sql.syntax.statements import QueryStatement
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import unfolded

# Listing the columns of all tables samples every topic, so it stops after this many.
SAMPLED_TOPICS_MAX: Final = 100

_FIRST_OID: Final = 16_384


def star_columns(source: Source) -> tuple[Column, ...]:
    """The columns in the order of `SELECT *` and of `INSERT`, which start with the key."""
    return tuple(one for one in query_columns(source) if one.name not in PSEUDO_NAMES)


async def source_columns(session: EngineSession, source: SourceRef) -> tuple[Column, ...]:
    """Return the columns that `SELECT *` has for a relation."""
    if (declared := session.catalog.sources.get(source.full_name)) is not None and declared.window is None:
        return star_columns(declared)
    return await session.columns_of(QueryStatement(Select((AllColumns(),), source, limit=0))) or ()


async def list_relations(
    session: EngineSession, temporary: Mapping[str, TemporaryView], words: set[str], required: set[str], warnings: list[str]
) -> list[Relation]:
    """Only the topics whose columns a query may read are sampled: those that it requires, or else all. `words` are those in its text."""
    catalog, dialect, oids = session.catalog, session.settings.dialect, set[int]()
    relations = dict(_declared(catalog, dialect, oids))
    hidden = {*(one.topic for one in catalog.sources.values() if one.view or one.is_plain_table), *map(unfolded, relations)}
    hidden.update(topic for database in catalog.databases.values() for topic in database.topics)
    hidden.update(table.topic for table in catalog.sources.values() if table.upstream)
    for topic in await session.topics():
        if topic not in hidden and catalog.noun(topic.upper()) is None:
            relations[topic] = Relation(_new_oid(topic, oids), topic, "topic")
    for name, view in temporary.items():
        columns = _shown(view.columns, dialect)
        relations[name] = Relation(_new_oid(name, oids), unfolded(name), "temporary view", "v", columns, view.text, schema="pg_temp")
    wanted = [] if words.isdisjoint(("pg_attribute", "columns")) else _to_sample(relations, words, required)
    for name in wanted[:SAMPLED_TOPICS_MAX]:
        try:
            columns = await source_columns(session, SourceRef(name, written=name))
            relations[name] = relations[name]._replace(columns=_shown(columns, dialect))
        except SqlError as error:
            warnings.append(f"The columns of {relations[name].name} are unknown: {error.message}")
    if (skipped := len(wanted) - SAMPLED_TOPICS_MAX) > 0:
        warnings.append(f"The columns of {skipped:,} topics are missing, because one query samples at most {SAMPLED_TOPICS_MAX} topics.")
    return sorted(relations.values(), key=lambda one: one.name)


def _to_sample(relations: Mapping[str, Relation], words: set[str], required: set[str]) -> list[str]:
    """Those that the query mentions come first, in case there are too many."""
    spellings = {name: (one.name, f"{one.schema}.{one.name}", str(one.oid)) for name, one in relations.items()}
    wanted = [name for name in spellings if not required.isdisjoint(spellings[name])] or list(spellings)
    return sorted((name for name in wanted if not relations[name].columns), key=lambda name: words.isdisjoint(spellings[name]))


def _declared(catalog: Catalog, dialect: Dialect, oids: set[int]) -> Iterator[tuple[str, Relation]]:
    for name in sorted([*catalog.sources, *catalog.plain_views]):
        schema, shown = _schema_and_name(name)
        parents = [_path(parent) for parent in catalog.parents.get(name, ())]
        oid = _new_oid(_path(name), oids)
        if (view := catalog.plain_views.get(name)) is not None:
            yield name, Relation(oid, shown, "view", "v", _shown(view.columns, dialect), view.definition, parents)
            continue
        source = catalog.sources[name]
        names = {one.name: column_name(one, dialect) for one in source.visible_columns}
        indexes = [
            Index(_new_oid(one.name, oids), unfolded(one.name), [names[column] for column in one.columns], False, one.is_unique)
            for one in catalog.indexes_of(name)
        ]
        # A view's key can be NULL or hidden, and dbt would drop an index that its model does not list.
        if source.needs_every_key and source.view is None and all(key.name in names for key in source.schema.keys):
            indexes.append(
                Index(_new_oid(f"{_path(name)}_pkey", oids), f"{shown}_pkey", [names[key.name] for key in source.schema.keys], True, True)
            )
        columns = () if source.window else _shown(star_columns(source) if dialect.is_standard else source.visible_columns, dialect)
        kind, definition = ("m", source.view.definition) if source.view else ("r", None)
        yield name, Relation(oid, shown, f"{source.noun} on topic {source.topic}", kind, columns, definition, parents, indexes, schema)


def source_schemas(catalog: Catalog) -> set[str]:
    """A database source is a schema, even without tables."""
    tables = [name for name, source in catalog.sources.items() if source.upstream]
    return {*map(unfolded, catalog.databases), *(_schema_and_name(name)[0] for name in tables)}


def _schema_and_name(name: str) -> tuple[str, str]:
    """Only the tables of a database source have a dot in their names."""
    schema, has_schema, table = name.partition(".")
    return (unfolded(schema), unfolded(table)) if has_schema else ("public", unfolded(name))


def _path(name: str) -> str:
    return ".".join(map(unfolded, name.split(".", 1)))


def _shown(columns: Sequence[Column], dialect: Dialect) -> tuple[Column, ...]:
    return tuple(replace(one, name=column_name(one, dialect)) for one in columns)


def _new_oid(name: str, used: set[int]) -> int:
    """A hash keeps a relation's OID the same from one query to the next."""
    oid = _FIRST_OID + zlib.crc32(name.encode()) % (1 << 30)
    while oid in used:
        oid += 1
    used.add(oid)
    return oid
