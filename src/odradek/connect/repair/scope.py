"""Narrows a repair to what a migration has changed. It does no I/O.

A scope is used only if it explains every fact in which two shapes of a table differ. Anything else needs a whole repair.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from odradek.connect.connectors.cdc.capture import Shape
from odradek.connect.connectors.cdc.row_ranges import RowRange

# A scope is stored with each chunk's offset.
SCOPE_BYTES_MAX: Final = 16 << 10


class Scope(msgspec.Struct, frozen=True, omit_defaults=True):
    """It has either `columns` or `ranges`. An empty scope needs no repair."""

    # The lower-case names of the columns that were added, dropped or renamed. All keys and all other values are unchanged.
    # A *fill* publishes the rows again, without a scan for deleted keys.
    columns: frozenset[str] = frozenset()
    # Only these rows may differ. The topic's records before `since_ms` have none of them.
    ranges: tuple[RowRange, ...] = ()
    since_ms: int = 0

    @classmethod
    def parse(cls, text: str) -> Scope | None:
        """A whole repair has no text."""
        return msgspec.json.decode(text, type=cls) if text else None

    @property
    def text(self) -> str:
        """Empty if it takes a whole repair after all."""
        data = msgspec.json.encode(self, order="sorted")
        return "" if len(data) > SCOPE_BYTES_MAX or (self.columns and self.ranges) else data.decode()

    @property
    def condition(self) -> str:
        return " OR ".join(f"({rows.condition})" for rows in self.ranges)

    def union(self, other: Scope) -> Scope:
        return Scope(self.columns | other.columns, tuple(dict.fromkeys(self.ranges + other.ranges)), min(self.since_ms, other.since_ms))


def scope_of_change(old: Shape, new: Shape, old_ms: int) -> Scope | None:
    """The table still had the old shape at `old_ms`. None if it needs a whole repair."""
    if old.problem or new.problem:
        return None
    known = {*old.facts, *old.additions}
    # A row key is a digest of all columns, so nothing is a harmless addition.
    required = {*new.facts, *(() if new.key else new.additions)}
    unexplained = (known - {*new.facts, *new.additions}) | (required - known)
    ranges: list[RowRange] = []
    since_ms = old_ms
    for storage_id in sorted(old.storages.keys() | new.storages.keys()):
        before, after = old.storages.get(storage_id), new.storages.get(storage_id)
        versions = [storage for storage in (before, after) if storage is not None]
        facts = {fact for storage in versions for fact in storage.facts}
        has_same_rows = versions[0].rows == versions[-1].rows
        if has_same_rows and facts.isdisjoint(unexplained):
            continue
        unexplained -= facts
        if before and after and has_same_rows and before.contents == after.contents and before.owner != after.owner:
            continue
        for storage in versions:
            if storage.rows is None or storage.rows.column not in new.key:
                return None
            ranges.append(storage.rows)
        if before is not None:
            since_ms = 0
    if not unexplained:
        return Scope(ranges=tuple(dict.fromkeys(ranges)), since_ms=since_ms) if ranges else Scope()
    changed = old.column_facts.keys() ^ new.column_facts.keys()
    # Columns with the same enum type share facts.
    of_kept = _column_facts(old, new.column_facts.keys())
    of_changed = (_column_facts(old, changed) | _column_facts(new, changed)) - of_kept
    return scope_of_columns(new, changed) if not ranges and unexplained <= of_changed else None


def scope_of_columns(shape: Shape, columns: Collection[str]) -> Scope | None:
    """For columns that were added, dropped or renamed. None if that needs a whole repair."""
    names = frozenset(map(str.lower, columns))
    if shape.problem or not shape.key or not names.isdisjoint(map(str.lower, shape.key)):
        return None
    return Scope(columns=names)


def _column_facts(shape: Shape, columns: Collection[str]) -> set[str]:
    return {fact for name in columns for fact in shape.column_facts.get(name, ())}
