"""Plans CREATE SOURCE and DROP SOURCE. `sources.database_sources` performs their effects on Connect."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import NeedsOtherStatement, SqlError, nearest
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.statements import CreateDatabaseSource, DropDatabaseSource, Statement, TransferOwner
from odradek.sql.runtime.ddl.command import Command, command_id
from odradek.sql.runtime.ddl.database_tables import with_tables
from odradek.sql.runtime.ddl.dropping import deleted_topics
from odradek.sql.runtime.ddl.sink_commands import sink_notices

DATABASE_STATEMENTS: Final = (CreateDatabaseSource, DropDatabaseSource)
STALENESS_LIMIT_MS_DEFAULT: Final = 30_000
# Heartbeats are 5 seconds apart.
STALENESS_LIMIT_MS_MIN: Final = 10_000
_PROPERTIES: Final = frozenset(
    {"PASSWORD", "SSL_PASSWORD", "STALENESS_LIMIT", "TOPIC_PREFIX", "PARTITIONS", "REPLICAS", "PUBLISH_DEFAULTS", "CHECK_ONLY"}
)
_ID_LENGTH: Final = 8
_LISTED_MAX: Final = 10


def is_database_statement(statement: Statement | None) -> bool:
    return isinstance(statement, DATABASE_STATEMENTS) or (isinstance(statement, TransferOwner) and statement.noun == "source")


def plan_database_statement(statement: CreateDatabaseSource | DropDatabaseSource, catalog: Catalog, record_id: str) -> Command:
    if isinstance(statement, DropDatabaseSource):
        return _drop(statement, catalog)
    return _create(statement, catalog, record_id[:_ID_LENGTH])


def with_kept_exclusions(statement: CreateDatabaseSource, catalog: Catalog) -> CreateDatabaseSource:
    """The statement to store. A stored one lists all exclusions, so those of earlier releases keep their meaning."""
    existing, scope = catalog.databases.get(statement.name), statement.scope
    if existing is not None and statement.or_replace and not (scope.excluded_columns or statement.clears_exclusions):
        approved = scope.approved_columns or existing.scope.approved_columns
        scope = scope._replace(excluded_columns=existing.scope.excluded_columns, approved_columns=approved)
    if scope.approved_columns and not scope.excluded_columns:
        hint = "Remove it. A source publishes all columns that EXCLUDE COLUMNS does not list."
        raise SqlError("PUBLISH COLUMNS has no effect without excluded columns.", hint=hint)
    return replace(statement, scope=scope, clears_exclusions=False)


def is_check_only(statement: CreateDatabaseSource) -> bool:
    return WithClause(statement.properties, _PROPERTIES).choice("CHECK_ONLY", ("TRUE", "FALSE")) == "TRUE"


def find_database(name: str, catalog: Catalog) -> DatabaseSource:
    if name not in catalog.databases:
        raise SqlError(f"The source {name} does not exist.", hint=nearest(name, catalog.databases) or "SHOW SOURCES lists the sources.")
    return catalog.databases[name]


def _create(statement: CreateDatabaseSource, catalog: Catalog, new_id: str) -> Command:
    name, identifier = statement.name, command_id("source", statement.name, "create")
    wanted = _described(statement, new_id)
    existing = catalog.databases.get(name)
    if existing is None:
        for other in catalog.databases.values():
            if other.topic_prefix == wanted.topic_prefix:
                raise SqlError(f"The source {other.name} has the topic prefix {other.topic_prefix}.", hint="Set another TOPIC_PREFIX.")
        return Command(catalog.with_database(wanted), identifier, f"Created source {name}.")

    if existing.is_dropping:
        raise SqlError(f"The source {name} is being dropped.", hint=f"Run DROP SOURCE {name} to complete that.")
    updated = replace(
        wanted,
        id=existing.id,
        tables=existing.tables,
        problems=existing.problems,
        table_topics=existing.table_topics,
        collation_ids=existing.collation_ids,
        qualifiers=existing.qualifiers,
    )
    if updated == existing or statement.if_not_exists:
        message = f"The source {name} {'already exists' if statement.if_not_exists else 'is unchanged'}."
        return Command(catalog, identifier, message, message)
    if not statement.or_replace:
        raise SqlError(f"The source {name} already exists.", statement.position, "Use CREATE OR REPLACE SOURCE to change it.")
    _check_replacement(existing, updated, catalog)
    notices = []
    if existing.slot and (existing.url.host, existing.url.port) != (updated.url.host, updated.url.port):
        notices.append(f"If the previous address is another server that still runs, drop the replication slot {existing.slot} there.")
    if set(updated.scope.excluded_columns) - set(existing.scope.excluded_columns):
        notices.append("Earlier records keep the newly excluded columns. To erase them, drop the source and create it again.")
    if revealed := sorted(set(existing.scope.excluded_columns) - set(updated.scope.excluded_columns)):
        notices.append(f"These columns are no longer excluded: {_listed(['.'.join(column) for column in revealed])}.")
    selected = {collection: table for collection, table in existing.tables.items() if updated.selects(table.schema, table.table)}
    return Command(with_tables(catalog, updated, selected), identifier, f"Changed source {name}.", notices=tuple(notices))


def _described(statement: CreateDatabaseSource, new_id: str) -> DatabaseSource:
    clause = WithClause(statement.properties, _PROPERTIES)
    limit_ms = clause.duration_ms("STALENESS_LIMIT")
    if limit_ms is not None and limit_ms < STALENESS_LIMIT_MS_MIN:
        raise clause.error("STALENESS_LIMIT", f"STALENESS_LIMIT must be at least {STALENESS_LIMIT_MS_MIN // 1_000} seconds.")
    prefix = clause.text("TOPIC_PREFIX") if "TOPIC_PREFIX" in clause else statement.name.lower()
    if prefix is None or not re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9_-]{0,63}", prefix):
        raise clause.error("TOPIC_PREFIX", "TOPIC_PREFIX can have up to 64 letters, digits, - and _, and starts with a letter or digit.")
    publish_defaults = clause.choice("PUBLISH_DEFAULTS", ("TRUE", "FALSE"))
    stored = {name: value for name, value in statement.properties.items() if name != "CHECK_ONLY"}
    return DatabaseSource(
        name=statement.name,
        id=new_id,
        url=statement.url,
        selection=statement.tables,
        scope=statement.scope,
        topic_prefix=prefix,
        staleness_limit_ms=limit_ms or STALENESS_LIMIT_MS_DEFAULT,
        partitions=clause.integer("PARTITIONS", 1) or 1,
        replicas=clause.integer("REPLICAS", 1, 32_767),
        publishes_defaults=None if publish_defaults is None else publish_defaults == "TRUE",
        statement=format_statement(replace(statement, properties=stored, or_replace=False, if_not_exists=False)),
    )


def _check_replacement(old: DatabaseSource, new: DatabaseSource, catalog: Catalog) -> None:
    fixed = {
        "database": (old.url.kind, old.url.database) == (new.url.kind, new.url.database),
        "default schema": old.url.default_schema == new.url.default_schema,
        "publication": old.scope.publication == new.scope.publication,
        "TOPIC_PREFIX": old.topic_prefix == new.topic_prefix,
        "PARTITIONS": old.partitions == new.partitions,
        "REPLICAS": old.replicas == new.replicas,
    }
    for part, is_kept in fixed.items():
        if not is_kept:
            raise NeedsOtherStatement(f"The {part} of the source {old.name} cannot change.", hint="Drop the source, or create another one.")
    omitted = {collection for collection, table in old.tables.items() if not new.selects(table.schema, table.table)}
    for table in catalog.tables_of(old.name):
        if table.upstream is not None and table.upstream.collection in omitted and (readers := catalog.downstream(table.name)):
            clause = "FOR SCHEMAS" if new.selection is None else "FOR TABLES"
            raise SqlError(f"{clause} omits {table.name}, but {_listed(readers)} depend on it.", hint="List it, or drop them first.")
    if sinks := [sink.name for sink in catalog.sinks_of((), old.name) if sink.collection in omitted]:
        raise SqlError(
            f"The source would omit the tables of these sinks: {_listed(sinks)}.", hint="List the tables, or drop the sinks first."
        )


def _drop(statement: DropDatabaseSource, catalog: Catalog) -> Command:
    """The source stays in the catalog, without tables, until its connector and topics are deleted."""
    name, identifier = statement.name, command_id("source", statement.name, "drop")
    if name not in catalog.databases and statement.if_exists:
        warning = f"The source {name} does not exist."
        return Command(catalog, identifier, warning, warning)
    database = find_database(name, catalog)
    tables = {table.name for table in catalog.tables_of(name)}
    topics = set(database.topics)
    users = {user for topic in topics for user in catalog.users_of(topic)}
    users |= {view.name for view in catalog.plain_views.values() if not topics.isdisjoint(view.topics)}
    dropped = tables | users
    for user in tables | users:
        dropped.update(catalog.downstream(user))
    dependents = sorted(dropped - tables)
    stopped = [query for query in catalog.queries.values() if not dropped.isdisjoint([query.sink, *query.sources, *query.parents])]
    inserts = [query.id for query in stopped if query.kind == "INSERT"]
    sinks = catalog.sinks_of(dropped, name)
    blockers = [*dependents, *inserts, *(f"the sink {sink.name}" for sink in sinks)]
    if blockers and not statement.cascade:
        message = f"Cannot drop the source {name}, because these depend on it: {_listed(blockers)}."
        raise SqlError(message, hint=f"DROP SOURCE {name} CASCADE drops them too.")

    notices = [f"CASCADE dropped the {catalog.noun(dependent)} {dependent}." for dependent in dependents]
    notices += [f"CASCADE terminated the query {query_id}." for query_id in inserts]
    notices += sink_notices(sinks)
    catalog = catalog.without_sinks([sink.name for sink in sinks])
    views = [catalog.sources[dependent] for dependent in dependents if dependent in catalog.sources and catalog.sources[dependent].view]
    for query in stopped:
        catalog = catalog.without_query(query.id)
    # A table that is unusable at present has kept its indexes.
    unusable = {database.table_name(table.schema, table.table) for table in database.tables.values()} - catalog.sources.keys()
    for relation in dropped | unusable:
        catalog = catalog.without_source(relation)
    for view in views:
        if others := catalog.users_of(view.topic):
            raise SqlError(f"Refusing to delete topic. Found other data sources ({', '.join(others)}) using topic {view.topic}")
    return Command(
        catalog.with_database(replace(database, tables={}, problems={}, is_dropping=True)),
        identifier,
        f"Dropped source {name}.",
        delete_topics=deleted_topics(views, catalog),
        stop=tuple(query.id for query in stopped),
        notices=tuple(notices),
    )


def _listed(names: list[str]) -> str:
    return ", ".join(names[:_LISTED_MAX]) + (f" and {len(names) - _LISTED_MAX} more" if len(names) > _LISTED_MAX else "")
