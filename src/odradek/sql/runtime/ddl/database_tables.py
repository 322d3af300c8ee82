"""Declares the tables of a database source."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import msgspec

from odradek.changes.database_url import POSTGRESQL
from odradek.sql.engines.streaming.environment import inferred_column
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, Index
from odradek.sql.language.catalog.databases import ColumnDefinition, DatabaseSource, SourceChange, TableDefinition
from odradek.sql.language.catalog.model import Source, Upstream
from odradek.sql.language.formats.spec import DESCRIBED, MISSING_VALUES, FormatSpec
from odradek.sql.language.rows.change_rows import missing_value
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.runtime.ddl.change_notices import with_source_types
from odradek.sql.runtime.ddl.declarations import check_column_names
from odradek.sql.runtime.ddl.enum_labels import with_added_labels, with_new_texts
from odradek.sql.runtime.ddl.schema_names import name_taken
from odradek.sql.runtime.ddl.sink_commands import with_renamed_tables
from odradek.sql.runtime.ddl.source_collations import described_source, with_collations
from odradek.sql.runtime.ddl.view_bindings import with_followed_views

_UNFIT_DEFAULT: Final = "it was added with a default that does not fit its type in SQL. List it in the source's TEXT COLUMNS."


def changed_catalog(catalog: Catalog, change: SourceChange) -> Catalog:
    if change.is_final:
        return replace(catalog, databases={name: database for name, database in catalog.databases.items() if name != change.source})
    if change.collations:
        catalog = with_collations(catalog, catalog.databases[change.source], change.collations)
    catalog = with_new_texts(catalog, change)
    database = catalog.databases[change.source]
    database = replace(database, qualifiers={**database.qualifiers, **change.qualifiers})
    tables = {collection: table for collection, table in database.tables.items() if collection not in change.removed}
    changed = with_tables(catalog, database, tables | {table.collection: table for table in change.changed})
    changed = with_renamed_tables(changed, database.name)
    return with_added_labels(catalog, with_followed_views(catalog, changed, database.name), database.name)


def with_tables(catalog: Catalog, database: DatabaseSource, tables: Mapping[str, TableDefinition]) -> Catalog:
    """Make these the tables of a source. One that is gone or unusable stays while views depend on it, and reading it is an error."""
    previous = {table.upstream.collection: table for table in catalog.tables_of(database.name) if table.upstream}
    known = catalog.databases[database.name]
    sources = {name: source for name, source in catalog.sources.items() if source.database != database.name}
    needed = {parent for parents in catalog.parents.values() for parent in parents}
    needed |= {name for query in catalog.queries.values() for name in (*query.sources, *query.parents)}
    problems = {}
    # An existing table keeps its name if a new one would have it too.
    for collection in dict.fromkeys([*previous, *sorted(tables)]):
        old, definition = previous.get(collection), tables.get(collection)
        if definition is None:
            problem = f"the table {collection} was dropped or renamed in the database"
        elif old and old.upstream and not old.upstream.problem and _declares_same_table(definition, known.tables.get(collection)):
            is_same = old.staleness_limit_ms == database.staleness_limit_ms
            sources[old.name] = old if is_same else replace(old, staleness_limit_ms=database.staleness_limit_ms)
            continue
        else:
            try:
                table = _declared(database, definition)
                if table.name in sources:
                    raise SqlError(name_taken(table.name))
                sources[table.name] = table if old is None else replace(table, skips_errors=old.skips_errors, skipped=old.skipped)
                continue
            except SqlError as error:
                problem = problems[collection] = error.message.rstrip(".")
        if old and old.upstream and old.name in needed:
            sources[old.name] = replace(old, upstream=replace(old.upstream, problem=problem))
    topics = database.table_topics | {table.topic for table in tables.values()}
    database = replace(database, tables=tables, problems=problems, table_topics=topics)
    return replace(catalog, sources=sources, indexes=_remaining_indexes(catalog, database, known, sources)).with_database(database)


def _declares_same_table(new: TableDefinition, old: TableDefinition | None) -> bool:
    """A new index or identity changes nothing for the table's copy."""
    if new is old or old is None:
        return new is old
    return new != old and msgspec.structs.replace(new, indexes=old.indexes, identity=old.identity) == old


def _remaining_indexes(catalog: Catalog, new: DatabaseSource, old: DatabaseSource, sources: Mapping[str, Source]) -> dict[str, Index]:
    """An index of CREATE INDEX ends with its table or with one of its columns. It outlasts a time in which the table is unusable."""
    former_names = {old.table_name(table.schema, table.table) for table in old.tables.values()}
    names = {new.table_name(table.schema, table.table) for table in new.tables.values()}

    def remains(index: Index) -> bool:
        table = sources.get(index.view)
        if table is None:
            return index.view in names or not (index.view in former_names or index.view in catalog.sources)
        return table.database != new.name or all(map(table.schema.column, index.columns))

    return {name: index for name, index in catalog.indexes.items() if remains(index)}


def _declared(database: DatabaseSource, table: TableDefinition) -> Source:
    if table.problem is not None:
        raise SqlError(table.problem)
    schema = Schema(tuple(map(_column, table.columns)))
    check_column_names(schema.columns)
    children = tuple(database.table_name(*child) for child in table.children)
    missing = tuple((column.field.upper(), column.problem) for column in table.columns if column.problem)
    properties = {DESCRIBED: "true"}
    if table.missing_values:
        properties[MISSING_VALUES] = json.dumps({field.upper(): text for field, text in table.missing_values.items()})
    source = Source(
        database.table_name(table.schema, table.table),
        "TABLE",
        schema,
        table.topic,
        FormatSpec("AVRO", is_debezium=True),
        FormatSpec("AVRO", properties, is_debezium=True),
        is_read_only=True,
        staleness_limit_ms=database.staleness_limit_ms,
        has_source_order=True,
        upstream=Upstream(
            database.name, table.collection, children=children, missing_columns=missing, is_mysql=database.url.kind != POSTGRESQL
        ),
    )
    return _without_unfit_defaults(described_source(with_source_types(source, table.source_types), database.collation_ids))


def _without_unfit_defaults(source: Source) -> Source:
    """The table's copy cannot store such a column. Its other columns and their views must stay readable."""
    assert source.upstream is not None, "it is a table of a source"
    missing, defaults = dict(source.upstream.missing_columns), source.value_format.missing_values
    for column in source.schema.values:
        if column.name in defaults:
            try:
                missing_value(source, column)
            except SqlError:
                missing.setdefault(column.name, _UNFIT_DEFAULT)
    return replace(source, upstream=replace(source.upstream, missing_columns=tuple(missing.items())))


def _column(column: ColumnDefinition) -> Column:
    inferred = inferred_column(column.field.upper(), column.type, "key" if column.is_key else "value", column.name)
    return replace(inferred, has_all_labels=True)


def unused_former_tables(catalog: Catalog, database: DatabaseSource) -> list[Source]:
    """The tables that are gone from the database, and whose last view has been dropped since."""
    former = [table for table in catalog.tables_of(database.name) if table.upstream and table.upstream.problem]
    return [table for table in former if not catalog.dependents(table.name) and not catalog.readers(table.name)]
