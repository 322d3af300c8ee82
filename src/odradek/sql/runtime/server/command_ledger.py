"""Most commands of an old service concern definitions that were dropped long ago, and replaying one takes milliseconds.

The ledger finds the commands that the current state still needs. It is pure.

    offset  statement                                      needed
    0       CREATE STREAM sales ...                        yes
    2       CREATE MATERIALIZED VIEW trial AS ... sales    no
    4       CREATE MATERIALIZED VIEW draft AS ... sales    yes, because that view is now called totals
    6       ALTER MATERIALIZED VIEW draft RENAME TO totals yes
    8       DROP MATERIALIZED VIEW trial                   no

A *definition* is one life of a relation, a type, an index, a source, a sink or an INSERT query, from its creation to its removal. A command
is needed if it has changed a needed definition. A definition is needed if it exists, or if a needed command has created or read it.
`command_revisions` finds the replacements, migrations and pauses that later ones have superseded.
`command_summary` checks the result by replaying it, so a dependency that this module misses costs time, but never changes the state.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import count
from typing import Final, NamedTuple, TypeAlias, final

from odradek.sql.language.syntax.statements import CreatePlainView
from odradek.sql.runtime.server.command_revisions import Revisions
from odradek.sql.runtime.server.state import CommandRecord, Outcome, State, maintained_source
from odradek.sql.runtime.server.state_comparison import are_alike

# The kind of a definition, and its current name.
_Name: TypeAlias = tuple[str, str]

_WORD: Final = re.compile(r"\w+")
# This definition is always needed.
_PERMANENT: Final = 0


class Entry(NamedTuple):
    """A command. `changed` and `required` have the numbers of definitions and revisions. `revised` has a revision's definitions."""

    offset: int
    id: str
    changed: tuple[int, ...]
    required: tuple[int, ...]
    revised: tuple[int, ...] = ()


@final
class CommandLedger:
    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self._numbers: dict[_Name, int] = {}
        self._new_numbers = count(_PERMANENT + 1)
        self._revisions = Revisions(self._new_numbers)

    def add(self, offset: int, record: CommandRecord, before: State, outcome: Outcome) -> None:
        """Note a command that has led from `before` to `outcome`."""
        after, numbers = outcome.state, self._numbers
        names = set(_changed_names(before, after))
        required = self._known(_read_names(record, before, outcome))
        changed = self._known(names)
        links = self._revisions.add(record, before, outcome, {numbers[name]: name[1] for name in names if name in numbers}, required)
        required |= links.required
        if links.changed:
            self.entries.append(Entry(offset, record.id, links.changed, tuple(required), tuple(changed)))
            return
        if outcome.command is not None and outcome.command.renamed is not None:
            old_name, new_name = outcome.command.renamed
            numbers["relation", new_name] = numbers.pop(("relation", old_name), _PERMANENT)
            required.add(numbers["relation", new_name])
        for name in sorted(names):
            if not _exists(name, after):
                self._revisions.forget(numbers.pop(name, _PERMANENT))
            elif name not in numbers or _is_redefined(name, record, after):
                self._revisions.forget(numbers.get(name, _PERMANENT))
                numbers[name] = next(self._new_numbers)
                changed.add(numbers[name])
                required.add(numbers[name])
        if after.is_terminated:
            changed.add(_PERMANENT)
        self.entries.append(Entry(offset, record.id, tuple(changed), tuple(required)))

    def _known(self, names: Iterable[_Name]) -> set[int]:
        return {self._numbers[name] for name in names if name in self._numbers}

    def needed(self, all_before: int, *, keeps_revisions: bool) -> list[Entry]:
        """The needed commands, in order. They include all commands before the offset `all_before`."""
        entries_by_definition = defaultdict[int, list[Entry]](list)
        for entry in self.entries:
            for number in (entry.changed + entry.revised) if keeps_revisions else entry.changed:
                entries_by_definition[number].append(entry)
        found = {entry.offset: entry for entry in self.entries if entry.offset < all_before}
        pending = [_PERMANENT, *self._numbers.values(), *self._revisions.needed()]
        pending += [number for entry in found.values() for number in entry.required]
        while pending:
            for entry in entries_by_definition.pop(pending.pop(), ()):
                if entry.offset not in found:
                    found[entry.offset] = entry
                    pending += entry.required
        return sorted(found.values())

    def forget(self, offsets: set[int]) -> None:
        """A command that is not needed never becomes needed again."""
        self.entries = [entry for entry in self.entries if entry.offset not in offsets]


def _definitions(state: State) -> list[tuple[str, Mapping[str, object]]]:
    catalog = state.catalog
    relations = (catalog.sources, catalog.plain_views, catalog.parents, state.source_owners)
    return [
        *(("relation", values) for values in relations),
        ("query", state.deployments),
        ("index", catalog.indexes),
        ("topic", catalog.topic_skips),
        *(("type", values) for values in (catalog.types, state.type_owners)),
        *(("source", values) for values in (catalog.databases, state.database_owners)),
        *(("sink", values) for values in (catalog.sinks, state.sink_owners)),
    ]


def _changed_names(before: State, after: State) -> Iterator[_Name]:
    for (kind, old), (_, new) in zip(_definitions(before), _definitions(after), strict=True):
        if old is new:
            continue
        for name in old.keys() - new.keys():
            yield _definition_of(kind, name, before)
        for name, value in new.items():
            if name not in old or (old[name] is not value and not are_alike(old[name], value)):
                yield _definition_of(kind, name, after)
    for key, (_, record) in after.statements.items():
        if key not in before.statements or before.statements[key][1] is not record:
            yield _definition_of(*key, after)


def _definition_of(kind: str, name: str, state: State) -> _Name:
    """A query belongs to the relation that it maintains, and a followed table to its source."""
    if kind == "query" and name in state.deployments and state.deployments[name].query.kind != "INSERT":
        return "relation", maintained_source(state.deployments[name].query)
    if kind == "relation" and name in state.catalog.sources and (database := state.catalog.sources[name].database) is not None:
        return "source", database
    return kind, name


def _exists(name: _Name, state: State) -> bool:
    return any(kind == name[0] and name[1] in values for kind, values in _definitions(state))


def _is_redefined(name: _Name, record: CommandRecord, after: State) -> bool:
    """Unlike any other replacement, that of a plain view takes nothing from its predecessor."""
    statement, defining_record = after.statements.get(name, (None, None))
    return defining_record is record and isinstance(statement, CreatePlainView)


def _read_names(record: CommandRecord, before: State, outcome: Outcome) -> Iterator[_Name]:
    """The definitions without which a command could not be applied."""
    catalog, after = before.catalog, outcome.state.catalog
    relations = list(record.detached)
    if outcome.command is not None and (query := outcome.command.start) is not None:
        relations += [*query.sources, *query.parents, *filter(None, [query.sink])]
    relations += [parent for name, parents in after.parents.items() if parents != catalog.parents.get(name) for parent in parents]
    relations += [index.view for name, index in after.indexes.items() if name not in catalog.indexes]
    for name, sink in after.sinks.items():
        if sink is not catalog.sinks.get(name):
            yield _definition_of("source" if sink.kind == "source" else "relation", sink.relation, before)
    yield from (_definition_of("relation", name, before) for name in relations)
    yield from (_definition_of("query", query_id, before) for query_id in record.suspended)
    yield from (("sink", name) for name in record.detached_sinks)
    if record.source_change is not None:
        yield "source", record.source_change.source
    if catalog.types:
        words = set(_WORD.findall(record.statement.upper()))
        yield from (("type", name) for name in catalog.types if words.issuperset(_WORD.findall(name.upper())))
