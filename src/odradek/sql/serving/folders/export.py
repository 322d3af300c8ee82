"""Writes each definition as a file. A statement stays as it was written, unless it would now create something else."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from odradek.base.sql_labels import sql_label
from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import KSQLDB
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.formatting import format_statement, string_literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import SourceRef
from odradek.sql.language.syntax.tokens import StatementText
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER, STRING
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.settings import EXACTLY_ONCE, GUARANTEE, OWNER, SERVICE_ID, SqlSettings
from odradek.sql.serving.folders.comparison import DEFAULT_SETTINGS, TOPIC_PROPERTIES, difference, unstated_properties
from odradek.sql.serving.folders.connectors import connector_notes
from odradek.sql.serving.folders.definitions import QUERY_STATE, Defining, Definition, Key, Piece, read_catalog, text_of
from odradek.sql.serving.folders.messages import Export
from odradek.sql.serving.folders.sinks import export_notes
from odradek.sql.serving.folders.trial import Trial
from odradek.web.access.caller import principal_of

_DIFFERS = "-- This statement no longer gives the existing definition, because its sources have changed. `odradek apply` shows how.\n"


def export_folder(trial: Trial) -> Export:
    files: dict[str, str] = {}
    visible = list(read_catalog(trial.visible, trial.services.settings).values())
    foreign = _foreign_keys(visible, trial)
    definitions = [definition for definition in visible if definition.key not in foreign]
    for existing in definitions:
        stem = re.sub(r"[^a-z0-9_-]", "-", existing.name.lower())[:100]
        while f"sql/{stem}.sql" in files:
            stem += "_"
        files[f"sql/{stem}.sql"] = _file(existing, trial)
    notes = [
        f"{name} no longer gives the existing definition; see its comment" for name, text in files.items() if text.startswith(_DIFFERS)
    ]
    notes += [
        f"the source {sql_label(source.name)} is exported without its password; to create it elsewhere, add WITH (PASSWORD = '...') "
        "with a variable, or with a reference such as ${env:NAME} if the Connect worker has that config provider"
        for source in definitions
        if isinstance(source.statement, s.CreateDatabaseSource) and source.statement.password is None
    ]
    for definition in definitions:
        if isinstance(definition.statement, s.CreateSink):
            notes += export_notes(definition.name, trial)
        if isinstance(definition.statement, s.CreateDatabaseSource | s.CreateSink):
            notes += connector_notes(definition, trial)
    unowned = [sql_label(one.name) for one in definitions if one.owner is None and one.kind != "index"]
    if unowned and trial.permissions.caller.has_acls:
        notes.append(f"these definitions have no owner, so elsewhere they will belong to the user who applies them: {', '.join(unowned)}")
    notes += [
        f"the query of {sql_label(one.name)} was terminated, or is another user's, but it will run in another cluster"
        for one in definitions
        if isinstance(one.statement, s.CreateAsSelect) and one.query_id is None
    ]
    catalog = trial.visible.catalog
    exported = {one.name for one in definitions if one.key[0] == "relation"}
    # A user sees only the columns of another user's definition on a shared topic.
    shared = {name for name, source in catalog.sources.items() if source.is_derived and name not in exported}
    shared.update(definition.name for definition in visible if definition.key in foreign)
    if shared:
        notes.append(f"omitted SQL definitions, because they are other users': {', '.join(sorted(map(sql_label, shared)))}")
    own_sinks = {source.topic for name, source in catalog.sources.items() if source.is_derived and name in exported}
    return Export(files, trial.footprint(), [*notes, *_sampling_notes(trial, exported)], own_sinks)


def _foreign_keys(definitions: list[Definition], trial: Trial) -> set[Key]:
    """A team can see other users' definitions over the topics that it may read, but it can neither create nor repair them."""
    caller = trial.permissions.caller
    if not caller.has_acls or caller.is_admin:
        return set()

    def is_foreign(owner: str | None) -> bool:
        return owner not in (None, caller.principal) and not caller.may_act_as(str(owner))

    foreign = {definition.key for definition in definitions if is_foreign(definition.owner)}
    # An index belongs to the owner of its view or followed table.
    owners = trial.state.source_owners
    indexes = {
        definition.key
        for definition in definitions
        if isinstance(definition.statement, s.CreateIndex) and is_foreign(principal_of(owners[definition.statement.view]))
    }
    return foreign | indexes


def _sampling_notes(trial: Trial, exported: set[str]) -> Iterator[str]:
    catalog, registry = trial.visible.catalog, trial.services.registry
    queries = {name: one.query for name, one in catalog.plain_views.items()}
    queries |= {str(one.sink): view_plan_of(one).statement.query for one in catalog.queries.values() if one.kind == "VIEW"}
    for name, query in queries.items():
        if name not in exported:
            continue
        for topic in sorted({one.name for one in nodes_of(query) if isinstance(one, SourceRef) and one.is_topic}):
            if not (registry and registry.latest(f"{topic}-value")):
                remedy = "for an empty cluster, declare them with CREATE STREAM"
                yield f"view {sql_label(name)} infers its columns from the records of {topic}; {remedy}"


def _file(existing: Definition, trial: Trial) -> str:
    given = trial.services.settings.given
    server = KSQLDB.settings | trial.services.settings.planning | {GUARANTEE: given.get(GUARANTEE, EXACTLY_ONCE[GUARANTEE])}
    overrides = {
        name: value
        for name, value in existing.settings.items()
        if name != SERVICE_ID.name and not value == DEFAULT_SETTINGS.get(name) == server.get(name)
    }
    settings = trial.settings(overrides)
    stated = overrides if existing.owner is None else overrides | {OWNER.name: existing.owner}
    if existing.query_id is not None and trial.state.deployments[existing.query_id].is_paused:
        stated = stated | {QUERY_STATE: "paused"}
    head = "".join(f"SET {string_literal(name)} = {string_literal(value)};\n" for name, value in sorted(stated.items()))
    texts = [text_of(one, settings.dialect) for one in _spellings(existing.statement, trial, settings)]
    for text in texts:
        with suppress(SqlError):
            parsed = Piece("", StatementText(text), overrides, settings.dialect).parse(trial.visible.catalog.types)
            if difference(parsed, existing, trial) is None:
                return f"{head}{text}\n"
    return f"{_DIFFERS}{head}{texts[0]}\n"


def _spellings(statement: Defining, trial: Trial, settings: SqlSettings) -> Iterator[s.Statement]:
    """The second spelling follows renames and ALTER, and depends on neither custom types nor the latest schema."""
    catalog = trial.visible.catalog
    if isinstance(statement, s.CreateAsSelect | s.CreateView):
        added = unstated_properties(statement, catalog.sources[statement.name], settings)
        kept = {name: one for name, one in statement.properties.items() if name not in ("FORCE", *TOPIC_PROPERTIES)}
        # The topic's other settings are exported with the topics.
        if topic := trial.environment(settings).topic(catalog.sources[statement.name].topic):
            kept["PARTITIONS"] = Literal(topic.partitions, INTEGER)
        statement = replace(statement, properties=kept | {name: Literal(value, STRING) for name, value in added.items()})
    yield statement
    if isinstance(statement, s.CreatePlainView):
        statement = replace(statement, text=f"CREATE VIEW v AS {catalog.plain_views[statement.name].definition};")
    elif isinstance(statement, s.CreateSource):
        columns = tuple(_declared(one, statement.kind) for one in catalog.sources[statement.name].schema.columns)
        kept = {name: one for name, one in statement.properties.items() if name not in TOPIC_PROPERTIES}
        if catalog.sources[statement.name].skips_errors:
            kept["ON_ERROR"] = Literal("SKIP", STRING)
        else:
            kept.pop("ON_ERROR", None)
        watermark = catalog.sources[statement.name].watermark
        statement = replace(statement, columns=columns, properties=kept, watermark=None if watermark is None else watermark.clause)
    yield replace(statement, text=format_statement(statement))


def _declared(column: Column, kind: str) -> s.ColumnDefinition:
    if column.part == "headers":
        return s.ColumnDefinition(column.name, column.type, "HEADERS", column.header_key)
    if column.part == "value":
        return s.ColumnDefinition(column.name, column.type, is_required=column.is_required)
    return s.ColumnDefinition(column.name, column.type, "KEY" if kind == "STREAM" else "PRIMARY KEY")
