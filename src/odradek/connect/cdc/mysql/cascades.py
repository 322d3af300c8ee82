"""Finds the tables whose rows a foreign key may have changed. InnoDB does that without an event in the binlog. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.data.database_table import Table

_NAME: Final = r"`(?:[^`]|``)+`"
_NAMES: Final = rf"\(({_NAME}(?:, ?{_NAME})*)\)"
_FOREIGN_KEY: Final = re.compile(
    rf"^  CONSTRAINT ({_NAME}) FOREIGN KEY {_NAMES} REFERENCES (?:({_NAME})\.)?({_NAME}) {_NAMES}([A-Z ]*),?$", re.MULTILINE
)
_CHANGING_ACTION: Final = "(CASCADE|SET NULL|SET DEFAULT)"
# Stands for a delete among the names of changed columns.
_DELETED: Final = ""


class ForeignKey(NamedTuple):
    """The actions are empty unless they change the child. Column names are in lower case."""

    child: Table
    columns: tuple[str, ...]
    parent: Table
    referenced: tuple[str, ...]
    on_delete: str
    on_update: str

    def effect(self, changes: Collection[str]) -> set[str]:
        """The changes of the child that can follow from those of the parent."""
        effect: set[str] = set()
        if self.on_delete and _DELETED in changes:
            effect |= {_DELETED} if self.on_delete == "CASCADE" else set(self.columns)
        if self.on_update and any(name in changes for name in self.referenced):
            effect |= set(self.columns)
        return effect


class Cascade(NamedTuple):
    """If they are known, the changed rows had and have one of the `values` in the key's first column, or null with `sets_null`."""

    key: ForeignKey
    values: frozenset[Any] | None
    only_deletes: bool
    sets_null: bool


class DeclaredKey(NamedTuple):
    """Any foreign key, as SHOW CREATE TABLE prints it. `actions` has its ON DELETE and ON UPDATE clauses."""

    name: str
    columns: tuple[str, ...]
    parent: Table
    referenced: tuple[str, ...]
    actions: str


def declared_keys(table: Table, definition: str) -> Iterator[DeclaredKey]:
    for name, columns, database, parent, referenced, actions in _FOREIGN_KEY.findall(definition):
        parent_table = Table(0, _unquoted(database) or table.schema, _unquoted(parent))
        yield DeclaredKey(_unquoted(name), _column_names(columns), parent_table, _column_names(referenced), actions)


def cascading_keys(table: Table, definition: str) -> list[ForeignKey]:
    """Those in the result of SHOW CREATE TABLE that can change the table's rows."""
    keys = []
    for key in declared_keys(table, definition):
        on_delete, on_update = ("".join(re.findall(f"ON {event} {_CHANGING_ACTION}", key.actions)) for event in ("DELETE", "UPDATE"))
        if on_delete or on_update:
            columns, referenced = (tuple(map(str.lower, names)) for names in (key.columns, key.referenced))
            keys.append(ForeignKey(table, columns, key.parent, referenced, on_delete, on_update))
    return keys


@final
class Cascades:
    """It collects the changes of a poll first, because that poll may also have added a foreign key."""

    def __init__(self, *, is_enabled: bool) -> None:
        self._is_enabled = is_enabled
        self.foreign_keys: Sequence[ForeignKey] = ()
        self._changes: dict[Table, set[str]] = {}
        # The first referenced column of the changed rows. None stands for a value that is not known to be an integer.
        self._values: dict[ForeignKey, set[Any]] = {}

    def on_rows(self, builder: ChangeEvents, operation: str, rows: Sequence[tuple[Any, Any]]) -> None:
        """`rows` has each row before and after the change."""
        if not self._is_enabled or operation == "c":
            return
        changes = self._changes.setdefault(builder.table, set())
        for key in self.foreign_keys:
            if key.parent == builder.table:
                self._note_values(key, builder, rows)
        if operation == "d":
            changes.add(_DELETED)
            return
        for name, position in builder.positions.items():
            if any(before[position] != after[position] for before, after in rows):
                changes.add(name.lower())

    def _note_values(self, key: ForeignKey, builder: ChangeEvents, rows: Sequence[tuple[Any, Any]]) -> None:
        values = self._values.setdefault(key, set())
        by_name = {name.lower(): position for name, position in builder.positions.items()}
        if not by_name.keys() >= set(key.referenced):
            values.add(None)
            return
        positions = [by_name[name] for name in key.referenced]
        for before, after in rows:
            if after is None or any(before[position] != after[position] for position in positions):
                changed = (row[positions[0]] for row in (before, after) if row is not None)
                values.update(value if isinstance(value, int) else None for value in changed)

    def take(self) -> list[Cascade]:
        """The foreign keys through which the collected changes may have reached a table."""
        changes, self._changes = self._changes, {}
        referenced, self._values = self._values, {}
        effects: dict[ForeignKey, set[str]] = {}
        parents = list(changes)
        while parents:
            parent = parents.pop()
            for key in self.foreign_keys:
                effect = key.effect(changes[parent]) if key.parent == parent else None
                if not effect:
                    continue
                effects[key] = effect
                if not effect <= changes.setdefault(key.child, set()):
                    changes[key.child] |= effect
                    parents.append(key.child)
        cascades = []
        for key, effect in effects.items():
            values = referenced.get(key, {None})
            # The binlog lacks what another foreign key has done to the parent.
            is_indirect = any(other.child == key.parent and key.effect(changed) for other, changed in effects.items())
            actions = () if effect == {_DELETED} else (key.on_delete, key.on_update)
            is_known = not is_indirect and None not in values and "SET DEFAULT" not in actions
            cascades.append(Cascade(key, frozenset(values) if is_known else None, effect == {_DELETED}, "SET NULL" in actions))
        return cascades


def _unquoted(name: str) -> str:
    return name[1:-1].replace("``", "`")


def _column_names(text: str) -> tuple[str, ...]:
    return tuple(_unquoted(name) for name in re.findall(_NAME, text))
