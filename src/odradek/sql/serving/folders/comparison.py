"""Decides whether the catalog has what a definition would create now."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Read
from odradek.sql.language.catalog.references import spelled_out
from odradek.sql.language.dialect import KSQLDB
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import AllColumns, SourceRef
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.ddl.replacing import encoding_name
from odradek.sql.runtime.ddl.view_commands import replanning_reason
from odradek.sql.runtime.ddl.view_sources import ViewSources
from odradek.sql.runtime.server.settings import EXACTLY_ONCE, OFFSET_RESET, SERVICE_ID, SqlSettings
from odradek.sql.serving.folders.definitions import Definition, without_spelling
from odradek.sql.serving.folders.trial import Trial

DEFAULT_SETTINGS: Final = KSQLDB.settings | SqlSettings({}).planning | EXACTLY_ONCE
_TOPIC_PREFIX: Final = "ksql.output.topic.name.prefix"
# These have no effect on a query that exists.
_CREATION_SETTINGS: Final = (SERVICE_ID.name, OFFSET_RESET, _TOPIC_PREFIX, "ksql.persistence.default.")
# These are compared with the topic, and not with the earlier statement.
TOPIC_PROPERTIES: Final = ("PARTITIONS", "REPLICAS", "RETENTION_MS")
_UNCOMPARED_VIEW_PROPERTIES: Final = ("KAFKA_TOPIC", "FORMAT", "KEY_FORMAT", "VALUE_FORMAT", "ENCODING", "FORCE")


def difference(wanted: Definition, existing: Definition, trial: Trial) -> str | None:
    """Return what differs. Raises SqlError if `wanted` is invalid."""
    new, old, settings = wanted.statement, existing.statement, trial.settings(wanted.settings)
    catalog, environment = trial.visible.catalog, trial.environment(settings)
    if type(new) is not type(old) or wanted.kind != existing.kind:
        return "kind"
    if isinstance(new, s.CreateSource):
        fresh = plan_command(new, "", catalog.without_source(new.name), environment, 0)
        declared, created = replace(catalog.sources[new.name], statement=""), fresh.created
        if created is not None and isinstance(old, s.CreateSource) and new.properties == old.properties:
            # A declaration has followed the keys that its topic had at the time.
            created = replace(created, key_format=declared.key_format)
        return "declaration" if fresh.create_topic or created != declared else None
    if isinstance(new, s.CreatePlainView):
        return None if plan_command(replace(new, or_replace=True), "", catalog, environment, 0).warning else "query"
    if isinstance(new, s.CreateIndex):
        fresh = plan_command(new, "", replace(catalog, indexes={}), environment, 0)
        return None if fresh.catalog.indexes[new.name] == catalog.indexes[new.name] else "columns"
    if isinstance(new, s.CreateType | s.CreateDatabaseSource | s.CreateSink):
        return None if new == old else wanted.kind
    assert isinstance(old, s.CreateAsSelect | s.CreateView | s.InsertSelect)
    if not isinstance(old, s.InsertSelect):
        catalog.check_attached(existing.name)
    facts = Facts(environment)
    if isinstance(new, s.CreateView):
        queries = ViewSources(catalog, facts).pin(new.query), spelled_out(old.query)
        columns = [[one.columns for one in nodes_of(query) if isinstance(one, SourceRef)] for query in queries]
        has_new_input = columns[0] != columns[1]
    else:
        queries = without_spelling(new.query), without_spelling(old.query)
        steps = catalog.queries[existing.query_id].plan.root.walk() if existing.query_id else ()
        has_new_input = any(step.source.schema != catalog.source(step.source.name).schema for step in steps if isinstance(step, Read))
    streams = {name: value for name, value in wanted.settings.items() if not name.startswith("ksql.")}
    unstated = {} if isinstance(new, s.InsertSelect) else unstated_properties(new, catalog.sources[new.name], settings)
    if "ENCODING" not in new.properties:
        # A view keeps its encoding, whatever the default was when it was created.
        unstated.pop("ENCODING", None)
    differs = {
        **dict.fromkeys(unstated, True),
        "query": queries[0] != queries[1] or getattr(new, "is_final", False) != getattr(old, "is_final", False),
        "properties": _properties(new) != _properties(old),
        "settings": _lasting(settings.dialect.settings | settings.planning | streams) != _lasting(existing.settings),
        "columns for *": has_new_input and any(isinstance(one, AllColumns) for one in nodes_of(new.query)),
    }
    part = next((part for part, is_different in differs.items() if is_different), None)
    if part is None and isinstance(new, s.CreateView) and (query := catalog.replacement(new.name) or catalog.materializing(new.name)):
        return replanning_reason(query, catalog, facts)
    return part


def unstated_properties(statement: s.CreateAsSelect | s.CreateView, sink: Source, settings: SqlSettings) -> dict[str, str]:
    """The topic and formats of an existing sink, where the statement alone would give others. A view keeps them when it is replaced."""
    given = {name: str(one.value) for name, one in statement.properties.items()}
    topic = given.get("KAFKA_TOPIC", settings.planning[_TOPIC_PREFIX] + statement.name)
    formats = {"KEY_FORMAT": sink.key_format.name, "VALUE_FORMAT": sink.value_format.name} if sink.view else {}
    found = {name: actual for name, actual in formats.items() if given.get("FORMAT", given.get(name, "JSON")).upper() != actual}
    default_encoding = "STANDARD" if settings.dialect.is_standard else "KSQLDB"
    if sink.view and given.get("ENCODING", default_encoding).strip().upper() != encoding_name(sink):
        found["ENCODING"] = encoding_name(sink)
    return found if topic == sink.topic else found | {"KAFKA_TOPIC": sink.topic}


def _properties(statement: s.CreateAsSelect | s.CreateView | s.InsertSelect) -> dict[str, str]:
    skipped = _UNCOMPARED_VIEW_PROPERTIES if isinstance(statement, s.CreateView) else ("KAFKA_TOPIC",)
    return {name: str(one.value) for name, one in statement.properties.items() if name not in (*skipped, *TOPIC_PROPERTIES)}


def _lasting(settings: Mapping[str, str]) -> dict[str, str]:
    return {name: value.lower() for name, value in {**DEFAULT_SETTINGS, **settings}.items() if not name.startswith(_CREATION_SETTINGS)}
