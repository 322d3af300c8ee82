"""Decides why a copy may differ from its source table. DDL changes rows without events, so rows of an older table version can be wrong.

A copy stores a *tag* with each row: the id of its table version, and any columns that the copy could not store. A difference therefore
survives restarts, and disappears with the last row that has it. Rows of an unknown version count as rows of the oldest one.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple, TypeAlias

from odradek.changes.column_types import keeps_values
from odradek.changes.order import TIMESTAMP
from odradek.changes.versions import ID_LENGTH, Period, TableVersion, Versions

# The most differences that a copy reports.
REPORTED_MAX: Final = 10


class Cause(StrEnum):
    """The values are stored."""

    OTHER_KEY = "other-key"
    OLD_KEY = "old-key"
    KEYLESS = "keyless"
    GONE = "gone"
    TRUNCATED = "truncated"
    NOT_IN_SNAPSHOT = "not-in-snapshot"
    COMPACTED = "compacted"
    DROPPED = "dropped"
    ADDED = "added"
    CHANGED = "changed"
    UNFIT = "unfit"
    UNAVAILABLE = "unavailable"
    REJECTED = "rejected"


# The cause, and its column or key.
Difference: TypeAlias = tuple[Cause, str]

_SNAPSHOT: Final = "Snapshot the table again; the source's topic.repair=true does that automatically."
_REPAIR: Final = "Repair the topic (topic.repair=true on the source), or capture the table into a new topic and {recreate}."
_TEXTS: Final = {
    Cause.OTHER_KEY: ("The source's key is ({}), which is not the PRIMARY KEY of this copy", "To follow it, {recreate} with that key."),
    Cause.OLD_KEY: ("Rows with the former key ({}) may be missing, duplicated or outdated", _REPAIR),
    Cause.KEYLESS: ("Events without a key cannot update or delete rows", "Give the source table a primary key, and {recreate}."),
    Cause.GONE: ("The source has no column {}; it may have been dropped or renamed", "To follow it, {alter}."),
    Cause.TRUNCATED: ("A TRUNCATE was not applied, so its rows remain", _REPAIR),
    Cause.NOT_IN_SNAPSHOT: ("A new snapshot has not included some rows so far, so they may have been deleted", _REPAIR),
    Cause.COMPACTED: ("The schema of the key ({}) has changed, so compaction may have kept older rows without their deletes", _REPAIR),
    Cause.DROPPED: ("The column {} was dropped or renamed, but older rows still have it", _SNAPSHOT),
    Cause.ADDED: ("The column {} was added or renamed, and older rows may lack its value", _SNAPSHOT),
    Cause.CHANGED: ("The column {} was retyped or replaced, and older rows may have other values", _SNAPSHOT),
    Cause.UNFIT: ("Values of the column {} do not fit its type in this copy", "To store them, {widen}."),
    Cause.UNAVAILABLE: (
        "Updates had a placeholder instead of the unchanged, TOASTed value of {}",
        "Set REPLICA IDENTITY FULL or the source's topic.repair=true, and snapshot the table again. "
        "If the database has the placeholder's text as a value, change that value.",
    ),
    Cause.REJECTED: ("Changes were rejected and skipped", "Fix the logged error, and snapshot the table again."),
}


class Copy(NamedTuple):
    """What a copy declares. With None, it takes the source's key or all its columns. A name also matches in upper case."""

    key: Collection[str] | None = None
    columns: Collection[str] | None = None
    # Whether the copy stores a column with this name and type label as it was written, so that any other type means other values.
    is_verbatim: Callable[[str, str], bool] = lambda name, label: False
    # Whether the source's catalog vouches for its columns. The newest event lacks a column of nulls that was added after it.
    is_described: bool = False
    # The upper-case names of the columns whose missing value it gives to older rows.
    completed: Collection[str] = ()


def tag_of(version_id: str, marks: Iterable[Difference]) -> str:
    found = sorted(set(marks))
    return version_id + json.dumps(found) if found else version_id


def version_of(tag: str) -> str:
    return tag[:ID_LENGTH]


def marks_of(tag: str) -> list[Difference]:
    return [(Cause(cause), column) for cause, column in json.loads(tag[ID_LENGTH:] or "[]")]


def is_same_key(found: Iterable[str], declared: Iterable[str]) -> bool:
    return {name.upper() for name in found} == {name.upper() for name in declared}


def differences(copy: Copy, versions: Versions, counts: Mapping[str, int], count_until: Callable[[str, int], int]) -> Counter[Difference]:
    """Return the number of rows that each difference affects. `counts` has the number of rows of each tag.

    `count_until` counts the rows whose tags have a prefix, up to a timestamp. It is needed only after a second snapshot, or if the table
    has returned to an earlier version.
    """
    found, rows = Counter[Difference](), Counter[str]()
    periods = sorted((one for one in versions.periods.values() if one.version.columns), key=lambda one: one.first)
    for tag, count in counts.items():
        found.update(dict.fromkeys(marks_of(tag), count))
    if (latest := versions.latest) is None:
        return +found
    for tag, count in counts.items():
        rows[version_of(tag) if version_of(tag) in versions.periods else periods[0].version.id] += count
    if versions.snapshot is not None and (versions.has_events_before_snapshot or counts.get("")):
        found[Cause.NOT_IN_SNAPSHOT, ""] = count_until("", versions.snapshot[TIMESTAMP] - 1)
    names = {form for name in latest.by_name for form in (name, name.upper())}
    expected = () if copy.is_described else copy.columns or ()
    found.update({(Cause.GONE, name): rows.total() for name in expected if name not in names and name not in (copy.key or ())})
    for own in (one for one in periods if rows[one.version.id] > 0):
        count, key = rows[own.version.id], versions.latest_key
        if copy.key is not None and not is_same_key(key, copy.key):
            found[Cause.OTHER_KEY, ", ".join(key)] += count
        elif not key or not own.version.key:
            found[Cause.KEYLESS, ""] += count
        elif own.version.key != key:
            found[Cause.OLD_KEY, ", ".join(own.version.key)] += count
        elif versions.gap and versions.gap > own.last and any(own.version.by_name.get(one) != latest.by_name.get(one) for one in key):
            found[Cause.COMPACTED, ", ".join(key)] += count
        for difference, cause in _later_changes(copy, own, periods, latest).items():
            found[difference] += count if cause.last > own.last else count_until(own.version.id, cause.last[TIMESTAMP])
    return +found


def _later_changes(copy: Copy, own: Period, periods: list[Period], latest: TableVersion) -> dict[Difference, Period]:
    """Return what has happened to the columns of a version's rows, with the last period that shows it."""
    later = [one for one in periods if one is not own and one.last > own.first]
    found: dict[Difference, Period] = {}
    for period in sorted(later, key=lambda one: one.last):
        found |= dict.fromkeys(_changed_columns(copy, own.version, period.version, latest), period)
    for name in latest.by_name.keys() - own.version.by_name.keys():
        if name.upper() in copy.completed:
            continue
        having = [one for one in later if name in one.version.by_name]
        # A default that is set later does not change rows. A column that appears while another disappears may be that one.
        if having and (having[0].version.by_name[name].is_filled or own.version.by_name.keys() - having[0].version.by_name.keys()):
            found[Cause.ADDED, name] = max(having, key=lambda one: one.last)
    if copy.columns is None:
        return found
    return {one: period for one, period in found.items() if one[0] != Cause.DROPPED and {one[1], one[1].upper()} & {*copy.columns}}


def _changed_columns(copy: Copy, old: TableVersion, new: TableVersion, latest: TableVersion) -> Iterator[Difference]:
    moved = _moved_columns(old, new) if old.has_fixed_order and new.has_fixed_order else ()
    for name, label, *_ in old.columns:
        if name not in latest.by_name:
            yield Cause.DROPPED, name
        elif name not in new.by_name or name in moved or _is_retyped(copy, name, label, new.by_name[name].label):
            yield Cause.CHANGED, name


def _is_retyped(copy: Copy, name: str, old: str, new: str) -> bool:
    if old == new or not old or not new or all(one.lstrip("[]").startswith("int ") for one in (old, new)):
        return False
    return copy.is_verbatim(name, old) or copy.is_verbatim(name, new) or not keeps_values(old, new)


def _moved_columns(old: TableVersion, new: TableVersion) -> set[str]:
    """A column that is dropped and added again moves to the end, and two columns that swap their names swap their positions."""
    before, after = ([name for name in one.by_name if name in other.by_name] for one, other in ((old, new), (new, old)))
    moved = {name for name, other in zip(before, after, strict=True) if name != other}
    return moved if len(moved) == 2 else {name for name in moved if after.index(name) > before.index(name)}


def most_serious(found: Iterable[Difference], count: int = REPORTED_MAX) -> list[Difference]:
    return sorted(found, key=lambda one: (list(Cause).index(one[0]), one[1]))[:count]


def difference_texts(found: Mapping[Difference, int], *, recreate: str, alter: str, widen: str = "") -> list[str]:
    """`recreate` and `alter` complete the remedies: how to create this kind of copy again, and how to change one of its columns.

    `widen` is how to make a column hold more values, if that differs from `alter`.
    """
    texts = []
    for cause, subject in most_serious(found):
        what, remedy = _TEXTS[cause]
        advice = remedy.format(recreate=recreate, alter=alter, widen=widen or alter)
        texts.append(f"{what.format(subject)} (rows: {found[cause, subject]:,}). {advice}")
    return texts
