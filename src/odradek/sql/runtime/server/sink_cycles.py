"""Rejects a statement after which a sink would write tables that feed it.

A sink feeds a source if it writes a table that the source follows. Databases are compared by the identities that their servers report, so
another host name makes no difference.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cache

from odradek.changes.database_identity import may_be_same_database, may_have_name
from odradek.changes.source_config import followed_schemas
from odradek.security.acl import AclOperation
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.sinks import Sink
from odradek.sql.runtime.server.state import State


def check_no_new_cycle(before: State, after: State, visible: State, identity_of: Callable[[DatabaseSource], str]) -> None:
    """`identity_of` returns an empty text if a source has not reported one. The error names only what is `visible`."""
    if not any(sink.target.identity for sink in after.catalog.sinks.values()):
        return
    identities = cache(lambda name: identity_of(after.catalog.databases[name]) if name in after.catalog.databases else "")
    known = _cycles(before, identities)
    for name, cycle in _cycles(after, identities).items():
        if name in known:
            continue
        steps = []
        for sink, source in cycle:
            sink_name = f"the sink {sink}" if sink in visible.catalog.sinks else "another user's sink"
            source_name = f"the source {source}" if source in visible.catalog.databases else "another user's source"
            steps.append(f"{sink_name} writes a table that {source_name} follows")
        message = f"A sink would feed its own source: {', from which '.join(steps)}, and the first sink reads that source."
        raise SqlError(message, hint="Write to another database, or to a schema that the source omits with FOR SCHEMAS or FOR TABLES.")


def _cycles(state: State, identities: Callable[[str], str]) -> dict[str, list[tuple[str, str]]]:
    """For each sink that feeds itself, the sinks on the way, each with the source that it feeds."""
    sinks = [sink for sink in state.catalog.sinks.values() if sink.target.identity and sink.problem is None]
    databases = [database for database in state.catalog.databases.values() if not database.is_dropping]
    inputs = _inputs_by_topic(state)
    read = {sink.name: _sources_of(sink, state, inputs) for sink in sinks}
    fed = {sink.name: [database.name for database in databases if _feeds(sink, database, identities(database.name))] for sink in sinks}

    def successors(name: str) -> Iterator[tuple[str, str]]:
        return ((source, reader) for source in fed[name] for reader, sources in read.items() if source in sources)

    cycles = {}
    for start in read:
        paths: dict[str, list[tuple[str, str]]] = {}
        pending = [(start, list[tuple[str, str]]())]
        # The list grows during the loop.
        for name, path in pending:
            for source, reader in successors(name):
                if reader not in paths:
                    paths[reader] = [*path, (name, source)]
                    pending.append((reader, paths[reader]))
        if start in paths:
            cycles[start] = paths[start]
    return cycles


def _feeds(sink: Sink, database: DatabaseSource, identity: str) -> bool:
    written = sink.target.identity
    if not (may_be_same_database(written, identity) if identity else may_have_name(written, database.url)):
        return False
    follows_all = database.selection is None and not followed_schemas(database.url, database.scope)
    return follows_all or any(database.selects(schema, table) for schema, table in sink.target.tables)


def _inputs_by_topic(state: State) -> dict[str, set[str]]:
    """This includes the replacements of views that are still pending."""
    inputs: dict[str, set[str]] = {}
    for deployment in state.deployments.values():
        query = deployment.query
        written = [topic for operation, topic in deployment.needs if operation is AclOperation.WRITE]
        if query.kind == "REPLACEMENT":
            # Its view's sinks follow it to another topic.
            written.append(state.catalog.sources[str(query.sink)].topic)
        for topic in written:
            inputs.setdefault(topic, set()).update(query.plan.topics)
    return inputs


def _sources_of(sink: Sink, state: State, inputs: dict[str, set[str]]) -> Collection[str]:
    if sink.database is not None:
        return {sink.database}
    topics = {state.catalog.sources[sink.relation].topic}
    while added := {upstream for topic in topics for upstream in inputs.get(topic, ())} - topics:
        topics |= added
    return {name for name, database in state.catalog.databases.items() if not topics.isdisjoint(database.topics)}
