"""Plans DROP of a stream, a table or a view. With CASCADE, one command also drops everything that depends on it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from odradek.sql.errors import NotFound, SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.statements import DropSource
from odradek.sql.language.types.sql_types import backquoted
from odradek.sql.runtime.ddl.command import Command, command_id, shown_name
from odradek.sql.runtime.ddl.sink_commands import check_no_sinks, sink_notices


def drop(statement: DropSource, catalog: Catalog, dialect: Dialect) -> Command:
    name, source = statement.name, catalog.sources.get(statement.name)
    kind = "materialized view" if statement.is_view else statement.kind.lower()
    identifier = command_id(statement.kind, name, "drop")
    if (noun := catalog.noun(name)) is None:
        if not statement.if_exists:
            raise NotFound(name, f"{kind.capitalize()} {name} does not exist.", statement.position, catalog.suggestion(name))
        warning = f"Source {backquoted(name)} does not exist."
        return Command(catalog, identifier, warning, warning)
    if kind != noun.removeprefix("Debezium "):
        hint = f"Use DROP {noun.removeprefix('Debezium ').upper()}."
        raise SqlError(f"Incompatible data source type is {noun}, but statement was DROP {kind}", statement.position, hint)
    if statement.delete_topic and source and source.is_read_only and not source.view:
        raise SqlError(f"Cannot delete topic for read-only source: {name}")
    dependents = catalog.downstream(name, with_replacements=False)
    names = {name, *dependents} if statement.cascade else {name}
    sources = [catalog.sources[one] for one in sorted(names) if one in catalog.sources]
    # As without CASCADE, a dependent stream or table keeps its topic.
    deleted = [one for one in sources if one.view or (one is source and statement.delete_topic)]
    for one in deleted:
        if others := [other for other in catalog.users_of(one.topic) if other not in (name, *dependents)]:
            raise SqlError(f"Refusing to delete topic. Found other data sources ({', '.join(others)}) using topic {one.topic}")
    stopped = [query for query in catalog.queries.values() if not names.isdisjoint([query.sink, *query.sources, *query.parents])]
    sinks = catalog.sinks_of(names)
    if not statement.cascade:
        _check_unused(name, stopped, catalog)
        check_no_sinks(name, sinks)
    notices = [f"CASCADE dropped the {catalog.noun(one)} {one}." for one in dependents]
    notices += [f"CASCADE terminated the query {one.id}." for one in stopped if one.sink is not None and one.sink not in names]
    notices += sink_notices(sinks)
    catalog = catalog.without_sinks([sink.name for sink in sinks])
    for query in stopped:
        catalog = catalog.without_query(query.id)
    for dropped in names:
        catalog = catalog.without_source(dropped)
    return Command(
        catalog,
        identifier,
        _dropped_message(name, kind, source, dialect),
        delete_topics=deleted_topics(deleted, catalog),
        stop=tuple(query.id for query in stopped),
        notices=tuple(notices),
    )


def _dropped_message(name: str, kind: str, source: Source | None, dialect: Dialect) -> str:
    """ksqlDB calls every stream and table a source. In the standard dialect, that word means a followed database."""
    if dialect.is_standard:
        return f"Dropped {kind} {shown_name(name, dialect)}"
    if source is None:
        return f"View {backquoted(name)} was dropped."
    return f"Source {backquoted(name)} (topic: {source.topic}) was dropped."


def deleted_topics(dropped: Iterable[Source], remaining: Catalog) -> dict[str, tuple[str, ...]]:
    """The topics of these sources with their subjects. A former topic of a view stays if it has found another use."""
    topics: dict[str, tuple[str, ...]] = {}
    for source in dropped:
        unused = [topic for topic in sorted(source.other_topics) if not remaining.users_of(topic)]
        topics |= {topic: replace(source, topic=topic).subjects for topic in (source.topic, *unused)}
    return topics


def _check_unused(name: str, queries: list[PersistentQuery], catalog: Catalog) -> None:
    if dependents := catalog.dependents(name):
        raise SqlError(
            f"Cannot drop {name}.\nThe following streams and/or tables read from this source: [{', '.join(dependents)}].\n"
            f"You need to drop them before dropping {name}.",
            hint="CASCADE drops them too.",
        )
    readers = [one for one in queries if one.kind in ("INSERT", "REPLACEMENT") and name in (*one.sources, *one.parents)]
    writers = [one for one in queries if one.kind == "INSERT" and one.sink == name]
    if readers or writers:
        raise SqlError(
            f"Cannot drop {name}.\nThe following queries read from this source: {listed_ids(readers)}.\n"
            f"The following queries write into this source: {listed_ids(writers)}.\nYou need to terminate them before dropping {name}."
        )


def listed_ids(queries: Iterable[PersistentQuery]) -> str:
    return f"[{', '.join(sorted(query.id for query in queries))}]"
