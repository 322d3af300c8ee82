"""Plans CREATE SINK and DROP SINK, and what the DROP of a relation does to its sinks. `runtime.sinks` performs the effects on Connect."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from odradek.sql.errors import NeedsOtherStatement, NotFound, SqlError, nearest
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.sinks import Sink, TargetTables
from odradek.sql.language.syntax.statements import ControlSink, CreateSink, DropSink, Statement, TransferOwner
from odradek.sql.runtime.ddl.command import Command, command_id
from odradek.sql.runtime.ddl.final_views import check_no_pending_move

SINK_STATEMENTS: Final = (CreateSink, DropSink)
_ID_LENGTH: Final = 8
_RELATION_HINT: Final = "A sink copies a materialized view, a table of a source, or a whole source."


def is_sink_statement(statement: Statement | None) -> bool:
    return isinstance(statement, (*SINK_STATEMENTS, ControlSink)) or (isinstance(statement, TransferOwner) and statement.noun == "sink")


def plan_sink_statement(statement: CreateSink | DropSink, catalog: Catalog, record_id: str, target: TargetTables | None) -> Command:
    """`statement` is a stored one. `target` is None unless Connect has just checked it."""
    if isinstance(statement, DropSink):
        return _drop(statement, catalog)
    return _create(statement, catalog, record_id[:_ID_LENGTH], target)


def find_sink(name: str, catalog: Catalog) -> Sink:
    if name not in catalog.sinks:
        raise SqlError(f"The sink {name} does not exist.", hint=nearest(name, catalog.sinks) or "SHOW SINKS lists the sinks.")
    return catalog.sinks[name]


def _create(statement: CreateSink, catalog: Catalog, new_id: str, target: TargetTables | None) -> Command:
    name, identifier = statement.name, command_id("sink", statement.name, "create")
    existing = catalog.sinks.get(name)
    if existing is not None and statement.if_not_exists:
        message = f"The sink {name} already exists."
        return Command(catalog, identifier, message, message)
    wanted = _described(statement, catalog, new_id)
    if existing is None:
        if wanted.kind == "view":
            check_no_pending_move(wanted.relation, catalog)
        notices = []
        if wanted.kind == "view" and wanted.relation in catalog.databases:
            notices.append(f"The sink copies the view {wanted.relation}. To copy the source of that name, write FROM SOURCE.")
        created = replace(wanted, target=target or TargetTables())
        return Command(catalog.with_sink(created), identifier, f"Created sink {name}.", notices=tuple(notices))

    if existing.problem is not None:
        raise NeedsOtherStatement(
            f"The sink {name} is no longer maintained, because {existing.problem}.", hint="Drop it, and create it again."
        )
    updated = replace(wanted, id=existing.id, first_relation=existing.first_relation, target=target or existing.target)
    if updated.definition == existing.definition and updated.target == existing.target:
        message = f"The sink {name} is unchanged."
        return Command(catalog, identifier, message, message)
    if not statement.or_replace:
        raise SqlError(f"The sink {name} already exists.", statement.position, "Use CREATE OR REPLACE SINK to change it.")
    fixed = {
        "relation": (existing.kind, existing.relation) == (updated.kind, updated.relation),
        "TABLE_NAME or TABLE_PREFIX": existing.table_name == updated.table_name,
        "CONNECTOR_PREFIX": existing.connector == updated.connector,
    }
    for part, is_kept in fixed.items():
        if not is_kept:
            raise fixed_part_error(part, name)
    return Command(catalog.with_sink(updated), identifier, f"Changed sink {name}.")


def fixed_part_error(part: str, name: str) -> SqlError:
    return NeedsOtherStatement(f"The {part} of the sink {name} cannot change.", hint="Drop the sink, or create another one.")


def _described(statement: CreateSink, catalog: Catalog, new_id: str) -> Sink:
    reference = statement.relation
    name = reference.full_name
    options = {option: str(literal.value) for option, literal in statement.properties.items()}
    sink = Sink(name=statement.name, id=new_id, kind="view", relation=name, first_relation=name, url=statement.url, options=options)

    if statement.is_source or (catalog.noun(name) is None and name.upper() in catalog.databases):
        database = catalog.databases.get(name.upper())
        if database is None or database.is_dropping:
            raise SqlError(f"The source {name} does not exist.", reference.position, nearest(name, catalog.databases))
        if "TABLE_NAME" in options:
            raise SqlError("A sink of a whole source has several tables, so it cannot have a TABLE_NAME.", hint="Use TABLE_PREFIX.")
        return replace(sink, kind="source", relation=database.name, first_relation=database.name, database=database.name)

    if "TABLE_PREFIX" in options:
        raise SqlError("TABLE_PREFIX is for a sink of a whole source.", hint="Use TABLE_NAME.")
    table = catalog.database_table(name)
    if table is not None and table.upstream is not None:
        upstream = table.upstream
        if upstream.problem is not None:
            raise SqlError(f"{table.name} cannot be read, because {upstream.problem}.", reference.position)
        if upstream.children:
            children = ", ".join(upstream.children) if upstream.database in catalog.databases else "the tables that inherit from it"
            message = f"{table.name} includes the rows of {children}, which are in other topics."
            raise SqlError(message, reference.position, "Copy a materialized view of it, or the whole source.")
        sink = replace(sink, kind="table", relation=table.name, first_relation=table.name)
        # Only a source's owner sees it, but the statement is planned against the whole catalog too.
        database = catalog.databases.get(upstream.database)
        identity = None if database is None else database.tables[upstream.collection].identity
        return replace(sink, database=upstream.database, collection=upstream.collection, table_id=identity.table if identity else None)

    noun = catalog.noun(name)
    if noun is None:
        raise NotFound(name, f"{name} does not exist.", reference.position, catalog.suggestion(name) or _RELATION_HINT)
    if noun != "materialized view":
        hint = f"{_RELATION_HINT} Create a materialized view over it, or use CREATE SINK CONNECTOR for its records."
        raise SqlError(f"{name} is a {noun}.", reference.position, hint)
    catalog.check_attached(name)
    return sink


def _drop(statement: DropSink, catalog: Catalog) -> Command:
    name, identifier = statement.name, command_id("sink", statement.name, "drop")
    if name not in catalog.sinks and statement.if_exists:
        warning = f"The sink {name} does not exist."
        return Command(catalog, identifier, warning, warning)
    sink = find_sink(name, catalog)
    return Command(catalog.without_sinks([name]), identifier, f"Dropped sink {name}. {_kept_data(sink)}")


def with_renamed_tables(catalog: Catalog, database_name: str) -> Catalog:
    """A sink follows its table to a new name, as its connector does."""
    database = catalog.databases[database_name]
    for sink in catalog.sinks_of((), database_name):
        if sink.table_id is None or sink.collection in database.tables:
            continue
        for collection, table in database.tables.items():
            if table.identity is not None and table.identity.table == sink.table_id:
                catalog = catalog.with_sink(replace(sink, relation=database.table_name(table.schema, table.table), collection=collection))
    return catalog


def sink_notices(sinks: Collection[Sink]) -> list[str]:
    """For the sinks that CASCADE drops."""
    return [f"CASCADE dropped the sink {sink.name}. {_kept_data(sink)}" for sink in sinks]


def check_no_sinks(what: str, sinks: Collection[Sink]) -> None:
    if sinks:
        message = f"Cannot drop {what}, because these sinks depend on it: {', '.join(sink.name for sink in sinks)}."
        raise NeedsOtherStatement(message, hint="Drop them first, or add CASCADE. Their targets keep their data.")


def _kept_data(sink: Sink) -> str:
    return f"Its data stays in {sink.url}, and is no longer updated."
