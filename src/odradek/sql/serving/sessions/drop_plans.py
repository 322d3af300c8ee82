"""EXPLAIN DROP: what the statement would remove. It is planned like the statement itself, and changes nothing."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.base.sql_labels import sql_label
from odradek.sql.answers import Entity
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.ddl.command import Command
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.writer import DETACHED_NOTICE, TRIAL_NUMBERS, Change, plan_change


async def explain_drop(state: State, change: Change) -> Entity:
    """Raises the SqlError with which the statement would be rejected."""
    permissions = change.permissions
    environment = permissions.environment(change.settings)
    _, outcome = await permissions.thread.run(plan_change, state, change, TRIAL_NUMBERS + state.command_count, environment)
    command = outcome.command
    assert command is not None
    label = sql_label if change.settings.dialect.is_standard else str
    # The plan names only what the user may see.
    before = permissions.visible(state).catalog
    effects = [{"action": "drop", "kind": kind, "name": label(name)} for kind, name in _dropped(before, command)]
    inserts = [query.id for query in before.queries.values() if query.kind == "INSERT" and query.id in command.stop]
    effects += [{"action": "terminate", "kind": "query", "name": query_id} for query_id in inserts]
    effects += [{"action": "delete", "kind": "topic", "name": topic} for topic in command.delete_topics]
    warnings = [] if command.warning is None else [command.warning]
    if DETACHED_NOTICE in command.notices:
        warnings.append("Views or queries of other users read this. They would fail until their owners recreate them.")
    return {"@type": "drop_plan", "effects": effects, "warnings": [{"message": warning} for warning in warnings]}


def _dropped(before: Catalog, command: Command) -> Iterator[tuple[str, str]]:
    """The kind and the name of each definition."""
    after = command.catalog
    for name, database in sorted(before.databases.items()):
        if name in after.databases and after.databases[name].is_dropping and not database.is_dropping:
            yield "source", name
    for name in sorted([*before.sources, *before.plain_views]):
        if (noun := before.noun(name)) and after.noun(name) is None:
            yield noun, name
    yield from (("index", name) for name in sorted(before.indexes.keys() - after.indexes.keys()))
    yield from (("sink", name) for name in sorted(before.sinks.keys() - after.sinks.keys()))
