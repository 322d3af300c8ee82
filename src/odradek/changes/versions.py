"""The versions of a source table that its events have shown, and when. Copies store them as JSON."""

from __future__ import annotations

import json
from collections.abc import Container
from dataclasses import dataclass
from functools import cached_property
from hashlib import blake2b
from typing import Final, NamedTuple, Self, final

from odradek.changes.order import POSITION, TIMESTAMP, Stamp

ID_LENGTH: Final = 12
VERSIONS_MAX: Final = 64


class SourceColumn(NamedTuple):
    name: str
    # See `type_label`.
    label: str
    # Whether existing rows may have got a value when the column was added.
    is_filled: bool
    is_nullable: bool = True


@final
@dataclass(frozen=True)
class TableVersion:
    """A tombstone shows the key but no columns. `has_fixed_order` is true if the database cannot reorder columns."""

    key: tuple[str, ...]
    columns: tuple[SourceColumn, ...] = ()
    has_fixed_order: bool = False

    @cached_property
    def text(self) -> str:
        return json.dumps([self.key, self.columns, self.has_fixed_order], separators=(",", ":"))

    @cached_property
    def id(self) -> str:
        return blake2b(self.text.encode(), digest_size=ID_LENGTH // 2).hexdigest()

    @cached_property
    def by_name(self) -> dict[str, SourceColumn]:
        return {one.name: one for one in self.columns}

    @classmethod
    def parse(cls, text: str) -> Self:
        key, columns, has_fixed_order = json.loads(text)
        return cls(tuple(key), tuple(SourceColumn(*one) for one in columns), has_fixed_order)


@final
@dataclass(slots=True)
class Period:
    """The first and the last event of a version."""

    version: TableVersion
    first: Stamp
    last: Stamp


@final
class Versions:
    """The result does not depend on the order in which partitions are read."""

    def __init__(self, text: str = "") -> None:
        stored, snapshot, gap = json.loads(text) if text else ((), None, None)
        # The first event of the latest complete snapshot. Rows from before it may have been deleted without an event.
        self.snapshot: Stamp | None = snapshot and tuple(snapshot)
        # The latest record that followed missing offsets.
        self.gap: Stamp | None = gap and tuple(gap)
        periods = (Period(TableVersion.parse(version), tuple(first), tuple(last)) for version, first, last in stored)
        self.periods = {one.version.id: one for one in periods}

    @property
    def text(self) -> str:
        return json.dumps(
            [[[one.version.text, one.first, one.last] for one in self.periods.values()], self.snapshot, self.gap], separators=(",", ":")
        )

    @property
    def latest(self) -> TableVersion | None:
        """The newest version that has columns."""
        found = max((one for one in self.periods.values() if one.version.columns), key=lambda one: one.last, default=None)
        return found.version if found else None

    @property
    def latest_key(self) -> tuple[str, ...]:
        return max(self.periods.values(), key=lambda one: one.last).version.key if self.periods else ()

    @property
    def has_events_before_snapshot(self) -> bool:
        return self.snapshot is not None and any(one.first[TIMESTAMP] < self.snapshot[TIMESTAMP] for one in self.periods.values())

    def labels(self, column: str) -> set[str]:
        """Return the types that a column is known to have had."""
        return {one.version.by_name[column].label for one in self.periods.values() if column in one.version.by_name} - {""}

    def note(self, version: TableVersion, stamp: Stamp) -> None:
        if (period := self.periods.get(version.id)) is None:
            self.periods[version.id] = Period(version, stamp, stamp)
        elif stamp > period.last:
            period.last = stamp
        elif stamp < period.first:
            period.first = stamp

    def note_snapshot(self, stamp: Stamp) -> None:
        """All events of one snapshot have the same log position."""
        if (known := self.snapshot) is None or (stamp < known if stamp[POSITION] == known[POSITION] else stamp > known):
            self.snapshot = stamp

    def note_gap(self, stamp: Stamp) -> None:
        self.gap = max(stamp, self.gap or stamp)

    def merge(self, other: Versions) -> None:
        if other.gap is not None:
            self.note_gap(other.gap)
        if other.snapshot is not None:
            self.note_snapshot(other.snapshot)
        for one in other.periods.values():
            self.note(one.version, one.first)
            self.note(one.version, one.last)

    def limit(self, live_ids: Container[str] = ()) -> None:
        """Forget the oldest versions beyond the limit, first those of which the copy has no rows."""
        older = sorted(self.periods, key=lambda one: self.periods[one].last)[:-2]
        for one in sorted(older, key=lambda one: one in live_ids)[: max(0, len(self.periods) - VERSIONS_MAX)]:
            del self.periods[one]
