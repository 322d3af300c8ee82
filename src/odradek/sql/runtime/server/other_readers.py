"""Keeps the readers of a definition from blocking its owner.

A user who may read a stream, table or view can define others on it, which its owner cannot drop. When the owner drops or changes it,
the same command detaches those definitions. They keep their names, owners and topics, and fail with the reason.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.syntax import statements as s
from odradek.sql.runtime.server.errors import Unavailable

if TYPE_CHECKING:
    from odradek.sql.runtime.server.state import State
    from odradek.web.access.caller import Caller

# Each reader that might survive a replacement costs one more planning. Those beyond this number are detached without that test.
TESTED_READERS_MAX: Final = 50


class Readers(NamedTuple):
    """The reason why each definition, each query and each sink stops working."""

    definitions: dict[str, str]
    queries: dict[str, str]
    sinks: dict[str, str]

    @property
    def is_empty(self) -> bool:
        return not self.definitions and not self.queries and not self.sinks


def with_detached(state: State, definitions: Mapping[str, str], queries: Mapping[str, str], sinks: Mapping[str, str]) -> State:
    """Return the state in which these definitions, queries and sinks depend on nothing."""
    if not definitions and not queries and not sinks:
        return state
    catalog = state.catalog
    parents, plain_views, sources = dict(catalog.parents), dict(catalog.plain_views), dict(catalog.sources)
    for name, reason in definitions.items():
        if name in parents:
            parents[name] = ()
        if name in plain_views:
            plain_views[name] = replace(plain_views[name], problem=reason)
        elif not (sources[name].is_derived or sources[name].view):
            sources[name] = replace(sources[name], is_detached=True)
    catalog = replace(catalog, parents=parents, plain_views=plain_views, sources=sources)
    for name, reason in sinks.items():
        catalog = catalog.with_sink(replace(catalog.sinks[name], problem=reason))

    deployments = dict(state.deployments)
    for query_id, reason in queries.items():
        deployment = deployments[query_id]
        # The query of a source table is identified by its source.
        kept = deployment.query.sources if deployment.query.sink is None else ()
        query = replace(deployment.query, sources=kept, parents=(), problem=reason)
        catalog = catalog.with_query(query)
        # A query restarts when its record changes.
        deployments[query_id] = replace(deployment, query=query, record=msgspec.structs.replace(deployment.record))
    return replace(state, catalog=catalog, deployments=deployments)


def blocking_readers(statement: s.Statement | None, state: State, caller: Caller, plan: Callable[[State], object]) -> Readers:
    """The other users' definitions and queries that a statement has to detach. `plan` raises SqlError if the statement is rejected."""
    nobody = Readers({}, {}, {})
    if isinstance(statement, s.DropDatabaseSource | s.CreateDatabaseSource) and caller.has_acls:
        is_own = statement.name in state.database_owners and caller.may_manage(state.database_owners[statement.name])
        return _readers_of_database(statement, state, caller) if is_own else nobody
    if not isinstance(statement, s.DropSource | s.CreateView | s.CreatePlainView) or not caller.has_acls:
        return nobody
    if state.catalog.noun(statement.name) is None or not caller.may_manage(state.source_owners.get(statement.name)):
        return nobody
    if isinstance(statement, s.DropSource):
        return _readers_of_dropped(statement, state, caller)
    readers = readers_of(state, {statement.name}, (), caller, "changed") if statement.or_replace else nobody
    # A sink follows a replacement.
    readers = readers._replace(sinks={})
    if readers.is_empty or _is_accepted(plan, state, nobody) or not _is_accepted(plan, state, readers):
        return nobody
    return _without_unaffected(readers, state, plan)


def readers_of(state: State, names: Collection[str], topics: Collection[str], caller: Caller, verb: str = "dropped") -> Readers:
    """What the caller may not manage, and reads one of these definitions or one of the topics that are deleted with them."""
    catalog, found = state.catalog, Readers({}, {}, {})

    def reason(read_names: Iterable[str], read_topics: Iterable[str]) -> str | None:
        if name := next((name for name in read_names if name in names), None):
            return f"it reads {name}, which its owner has {verb}"
        if topic := next((topic for topic in read_topics if topic in topics), None):
            return f"it reads the topic {topic}, which its owner has deleted"
        return None

    for name, owner in state.source_owners.items():
        if name in names or caller.may_manage(owner):
            continue
        if text := reason(catalog.parents.get(name, ()), _topics_read_without_query(catalog, name)):
            found.definitions[name] = text
    for query_id, deployment in state.deployments.items():
        query = deployment.query
        if query.problem or query.sink in names or caller.may_manage(deployment.record.owner):
            continue
        if text := reason([*query.parents, *query.sources], query.plan.topics):
            found.queries[query_id] = text
    for sink in catalog.sinks_of(names):
        if not caller.may_manage(state.sink_owners[sink.name]):
            found.sinks[sink.name] = f"it reads {sink.relation}, which its owner has {verb}"
    return found


def _topics_read_without_query(catalog: Catalog, name: str) -> Collection[str]:
    if name in catalog.plain_views:
        return catalog.plain_views[name].topics
    source = catalog.sources[name]
    return () if source.is_derived or source.view else (source.topic,)


def _readers_of_dropped(statement: s.DropSource, state: State, caller: Caller) -> Readers:
    catalog, dropped = state.catalog, [statement.name]
    if statement.cascade:
        dropped = _with_own_dependents(dropped, state, caller)
    sources = [catalog.sources[name] for name in dropped if name in catalog.sources]
    topics = {source.topic for source in sources if source.view or (source.name == statement.name and statement.delete_topic)}
    return readers_of(state, set(dropped), topics, caller)


def _readers_of_database(statement: s.DropDatabaseSource | s.CreateDatabaseSource, state: State, caller: Caller) -> Readers:
    catalog, database = state.catalog, state.catalog.databases[statement.name]
    if isinstance(statement, s.CreateDatabaseSource):
        replaced = replace(database, url=statement.url, selection=statement.tables, scope=statement.scope)
        tables = database.tables.values() if statement.or_replace else ()
        omitted = [(table.schema, table.table) for table in tables if not replaced.selects(table.schema, table.table)]
        return readers_of(state, {database.table_name(*table) for table in omitted}, (), caller)
    dropped = [table.name for table in catalog.tables_of(statement.name)]
    if statement.cascade:
        dropped = _with_own_dependents(dropped, state, caller)
    view_topics = [catalog.sources[name].topic for name in dropped if name in catalog.sources and catalog.sources[name].view]
    readers = readers_of(state, set(dropped), {*database.topics, *view_topics}, caller)
    for sink in catalog.sinks_of((), database.name):
        if not caller.may_manage(state.sink_owners[sink.name]):
            readers.sinks[sink.name] = f"it reads {sink.relation}, which its owner has dropped"
    return readers


def _with_own_dependents(names: list[str], state: State, caller: Caller) -> list[str]:
    """CASCADE stops at another user's definition."""
    dropped = list(names)
    # The list grows during the loop.
    for name in dropped:
        dependents = [child for child in state.catalog.dependents(name) if child not in dropped]
        dropped += [child for child in dependents if caller.may_manage(state.source_owners.get(child))]
    return dropped


def _without_unaffected(readers: Readers, state: State, plan: Callable[[State], object]) -> Readers:
    """Keep the readers working that do not use what a replacement removes."""
    sink_by_query = {query_id: state.deployments[query_id].query.sink for query_id in readers.queries}
    names = dict.fromkeys([*sink_by_query.values(), *readers.definitions])
    for name in list(names)[:TESTED_READERS_MAX]:
        fewer = Readers(
            {other: text for other, text in readers.definitions.items() if other != name},
            {query_id: text for query_id, text in readers.queries.items() if sink_by_query[query_id] != name},
            readers.sinks,
        )
        if _is_accepted(plan, state, fewer):
            readers = fewer
    return readers


def _is_accepted(plan: Callable[[State], object], state: State, detached: Readers) -> bool:
    try:
        plan(with_detached(state, *detached))
    except Unavailable:
        raise
    except SqlError:
        return False
    return True
