"""A team that deploys daily replaces the same view for years, but the current state depends on few of those commands.

    offset  statement                                     needed
    0       CREATE MATERIALIZED VIEW totals ...           yes, it has chosen the topic and the formats
    2-8     CREATE OR REPLACE ..., and its three phases   no
    10-16   CREATE OR REPLACE ..., and its three phases   yes, because the view `top` was planned with this revision
    18      CREATE MATERIALIZED VIEW top AS ... totals    yes
    20      PAUSE ALL                                     no
    22      RESUME ALL                                    yes
    24-30   CREATE OR REPLACE ..., and its three phases   yes, it is the current revision

A *revision* is a replacement that keeps the relation's inputs, topic, formats and columns, so that the next one inherits nothing from it.
It may add columns. Revisions and pauses get numbers, as definitions do in `command_ledger`, and the ledger follows both alike.

Some commands overwrite *parts* of a definition, and change nothing else: a migration sets some tables of a source, a sink's replacement
sets its options, and a transfer sets the owner. Only the last such command of each part is needed, and those that were in force when
another needed command read the definition.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple, final

from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import SourceChange
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.ddl.command import command_id
from odradek.sql.runtime.server.state import CommandRecord, Outcome, State


class Links(NamedTuple):
    """The numbers that a command adds to its entry. With `changed`, it is needed only for those, and not for its whole definition."""

    required: set[int]
    changed: tuple[int, ...] = ()


@dataclass(slots=True)
class _History:
    """The numbers that one definition needs."""

    current: int | None = None
    # A query keeps its record if a replacement repeats it, so a rollback has to follow the revision that it undid.
    previous: int | None = None
    # The revision that was started last, even if it was cancelled, and its query.
    latest: int | None = None
    latest_query_id: str | None = None
    pause: int | None = None
    # By part, the command that has overwritten it last.
    parts: dict[str, int] = field(default_factory=dict)

    def pending(self, state: State) -> int | None:
        deployment = state.deployments.get(self.latest_query_id or "")
        return None if deployment is None or deployment.phase == "LIVE" else self.latest


@final
class Revisions:
    def __init__(self, new_numbers: Iterator[int]) -> None:
        self._new_numbers = new_numbers
        # By the number of a definition.
        self._histories: dict[int, _History] = {}

    def needed(self) -> list[int]:
        histories = self._histories.values()
        numbers = [number for history in histories for number in (history.current, history.previous, history.latest, history.pause)]
        numbers += [number for history in histories for number in history.parts.values()]
        return [number for number in numbers if number is not None]

    def forget(self, definition: int) -> None:
        self._histories.pop(definition, None)

    def add(self, record: CommandRecord, before: State, outcome: Outcome, changed: Mapping[int, str], read: set[int]) -> Links:
        """`changed` has the numbers and the names of the existing definitions that the command has changed."""
        if len(changed) == 1:
            ((definition, name),) = changed.items()
            if parts := _overwritten_parts(name, record, before, outcome):
                return self._add_parts(definition, parts, self._in_force(read - {definition}, before))
        if not changed or record.source_change is not None:
            return Links(self._in_force(read, before))
        if outcome.command_id.startswith(("pause/", "resume/")):
            return self._add_pause(before, changed)
        if len(changed) > 1:
            return Links(self._in_force(read, before))
        ((definition, name),) = changed.items()
        history = self._histories.setdefault(definition, _History())
        pending, after = history.pending(before), outcome.state
        required = self._in_force(read - {definition}, before) | {definition}
        if _is_revision(name, record, before, outcome) and (pending is not None or name not in before.replacements):
            started = after.deployments.get(outcome.query_id or "")
            if record.replanned is not None or (started is not None and started.record is not record):
                required |= self._in_force([definition], before)
            history.latest = revision = next(self._new_numbers)
            history.latest_query_id = outcome.query_id
            if name not in after.replacements:
                history.previous, history.current = history.current, revision
            return Links(required | {revision}, (revision,) if pending is None else (revision, pending))
        is_cancelled = name in after.catalog.sources and name not in after.replacements
        if pending is not None and (record.transition is not None or is_cancelled):
            if history.latest_query_id in after.deployments and history.pending(after) is None:
                history.current = pending
            return Links(required, (pending,))
        return Links(self._in_force({*read, definition}, before))

    def _add_parts(self, definition: int, parts: Iterable[str], required: set[int]) -> Links:
        number = next(self._new_numbers)
        self._histories.setdefault(definition, _History()).parts.update(dict.fromkeys(parts, number))
        return Links(required | {definition}, (number,))

    def _add_pause(self, before: State, changed: Mapping[int, str]) -> Links:
        """The command can name the query of a revision."""
        required = self._in_force(changed, before)
        if any(name in before.replacements for name in changed.values()):
            return Links(required)
        pause = next(self._new_numbers)
        for definition in changed:
            self._histories.setdefault(definition, _History()).pause = pause
        return Links(required, (pause,))

    def _in_force(self, definitions: Iterable[int], state: State) -> set[int]:
        histories = [self._histories[definition] for definition in definitions if definition in self._histories]
        numbers = [number for history in histories for number in (history.current, history.pending(state), *history.parts.values())]
        return {number for number in numbers if number is not None}


def _overwritten_parts(name: str, record: CommandRecord, before: State, outcome: Outcome) -> list[str]:
    """For a command that has changed only the definition with this name. Empty if the result depends on what the parts were before."""
    old, new = before.catalog, outcome.state.catalog
    if record.source_change is not None:
        return _migrated_tables(record.source_change, old, new)
    if outcome.command_id == command_id("sink", name, "create") and name in old.sinks:
        return ["options"] if record.sink_target is None else ["options", "target"]
    return ["owner"] if outcome.command_id.endswith("/transfer") else []


def _migrated_tables(change: SourceChange, before: Catalog, after: Catalog) -> list[str]:
    """Empty unless the source keeps its tables, their topics and their problems."""
    if change != SourceChange(source=change.source, changed=change.changed) or before.sources.keys() != after.sources.keys():
        return []
    old, new = before.databases[change.source], after.databases[change.source]
    if old.tables.keys() != new.tables.keys() or replace(old, tables=new.tables) != new:
        return []
    return [table.collection for table in change.changed]


def _is_revision(name: str, record: CommandRecord, before: State, outcome: Outcome) -> bool:
    command, old = outcome.command, before.catalog.sources.get(name)
    if command is None or command.created is None or old is None or not _keeps_layout(old, command.created):
        return False
    if record.detached or record.suspended or record.detached_sinks:
        return False
    if command.start is None:
        return not old.is_derived
    writers = before.catalog.writers(name)
    if len(writers) != 1:
        return False
    query, former = command.start, writers[0]
    has_same_inputs = (set(query.sources), set(query.parents)) == (set(former.sources), set(former.parents))
    return has_same_inputs and query.plan.is_revised == former.plan.is_revised


def _keeps_layout(old: Source, new: Source) -> bool:
    keeps_columns = new.schema.keys == old.schema.keys and set(old.schema.columns) <= set(new.schema.columns)
    return keeps_columns and old == replace(new, schema=old.schema, statement=old.statement, view=old.view, other_topics=old.other_topics)
