"""Keeps the JDBC sink's copies of source tables in order, and finds their differences from the source. Every call blocks."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, final

from odradek.changes.differences import Cause, Copy, Difference, difference_texts, differences, marks_of, tag_of, version_of
from odradek.changes.keys import value_identity
from odradek.changes.order import TIMESTAMP, Stamp, supersedes
from odradek.changes.versions import ID_LENGTH, Versions
from odradek.connect.connectors.jdbc.database import Database, is_passing, reason_of
from odradek.connect.connectors.jdbc.ledger import Ledger, Target, entry_of
from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.jdbc.rows import Row, written_type
from odradek.connect.connectors.jdbc.target_columns import follow_columns, unfit_columns

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

# A deleted key is remembered until the table has changes that are this much newer.
DELETES_RETENTION_MS: Final = 30 * 86_400_000
CLEANUP_INTERVAL_S: Final = 3_600
# Another task may be creating the ledger at the same time.
_PREPARE_ATTEMPTS: Final = 3
_REMEDIES: Final = {"recreate": "recreate the target table", "alter": "alter or drop that column in the target"}
# The version of a row that came without an event.
_UNWRAPPED: Final = "-" * ID_LENGTH


@dataclass(slots=True)
class _Known:
    """What this task has read or written of a target. A rollback discards it."""

    versions: Versions
    # The versions that the table's columns have been compared with.
    followed: set[str] = field(default_factory=set)


@final
class Copies:
    def __init__(self, database: Database, ledger: Ledger, *, evolves: bool) -> None:
        self._database, self._ledger, self._evolves = database, ledger, evolves
        # The latest record of each topic that followed missing offsets.
        self.gaps: dict[str, Stamp] = {}
        self._is_prepared = self._has_loaded = False
        # Why the ledger cannot be used. Rows are then written without it.
        self._failure: str | None = None
        self._known: dict[Target, _Known] = {}
        self._found: dict[Target, Counter[Difference]] = {}
        # For each target without differences: the versions that cannot cause one.
        self._harmless: dict[Target, set[str]] = {}
        # The targets that were written since the last audit, each with its oldest timestamp.
        self._written: dict[Target, int] = {}
        self._snapshots_ms: dict[Target, int] = {}
        self._cleaned_s = time.monotonic()

    def prepare(self, connection: Connection) -> bool:
        """Return whether the ledger can be used. It raises only transient errors."""
        for _ in range(0 if self._is_prepared else _PREPARE_ATTEMPTS):
            try:
                with connection.begin():
                    self._ledger.prepare(connection)
                self._failure = None
                break
            except sqlalchemy.exc.SQLAlchemyError as error:
                if is_passing(error):
                    raise
                self._failure = reason_of(error)
        self._is_prepared = True
        return self._failure is None

    def on_assigned(self) -> None:
        """The previous owner of the partitions may have been the only task that knew of a difference."""
        self._harmless.clear()
        self._known.clear()
        self._has_loaded = False

    def on_rollback(self) -> None:
        self._known.clear()
        self._is_prepared = self._failure is not None

    @contextmanager
    def writing(self, connection: Connection, rows: Sequence[Row]) -> Iterator[None]:
        """Record rows, and set `is_skipped` if a later change has replaced them. The block must write the others."""
        by_target: defaultdict[tuple[str | None, str, str], list[Row]] = defaultdict(list)
        for row in rows:
            by_target[row.schema, row.table, row.record.original_topic].append(row)
        earlier = {target: self._admit(connection, Target(*target), own) for target, own in by_target.items()}
        yield
        for target, tags in earlier.items():
            if tags is not None:
                self._mark_unavailable(connection, Target(*target), by_target[target], tags)

    def _admit(self, connection: Connection, target: Target, rows: Sequence[Row]) -> dict[str, str] | None:
        """If some rows have placeholders, return the previous tags of their keys."""
        self._note_versions(connection, target, rows)
        latest: dict[str, tuple[Stamp, str]] = {}
        for row in rows:
            if row.is_truncation and row.is_skipped:
                self._ledger.note_skipped_truncate(connection, target, row.change.stamp)
                self._harmless.pop(target, None)
            elif row.is_truncation:
                self._ledger.forget_rows(connection, target)
                latest.clear()
            else:
                row.entry = entry = _entry(row)
                row.is_skipped = entry in latest and not supersedes(row.change.stamp, latest[entry][0])
                if not row.is_skipped:
                    latest[entry] = row.change.stamp, _tag(row)
        partial = {row.entry for row in rows if row.unavailable}
        tags = self._ledger.tags(connection, target, partial) if partial else None
        if outdated := self._ledger.offer(connection, target, latest):
            for row in rows:
                row.is_skipped |= row.entry in outdated
        return tags

    def _note_versions(self, connection: Connection, target: Target, rows: Sequence[Row]) -> None:
        if target not in self._known:
            self._known[target] = _Known(self._ledger.history(connection, target)[0])
            self._found.setdefault(target, Counter())
            self._ledger.note_target(connection, target, rows[0].change.stamp)
            if self._database.table(connection, target.schema, target.table) is None:
                self._ledger.forget_rows(connection, target)
        oldest_ms = min(row.change.stamp[TIMESTAMP] for row in rows)
        self._written[target] = min(oldest_ms, self._written.get(target, oldest_ms))
        known, seen = self._known[target].versions, Versions()
        for row in rows:
            if row.change.version is not None:
                seen.note(row.change.version, row.change.stamp)
            if row.change.is_snapshot:
                seen.note_snapshot(row.change.stamp)
        seen.limit()
        self._ledger.note_versions(connection, target, seen, known)
        snapshot = known.snapshot
        known.merge(seen)
        if known.snapshot is not None and known.snapshot != snapshot:
            self._ledger.note_snapshot(connection, target, known.snapshot)
        if (gap := self.gaps.get(target.topic)) is not None and (known.gap is None or gap > known.gap):
            known.note_gap(gap)
            self._ledger.note_gap(connection, target, gap)
            self._harmless.pop(target, None)
        known.limit(seen.periods)
        if not seen.periods.keys() <= self._harmless.get(target, set()):
            self._harmless.pop(target, None)

    def _mark_unavailable(self, connection: Connection, target: Target, rows: Sequence[Row], earlier: dict[str, str]) -> None:
        """A column lacks its value if a new row got the placeholder, or if the row lacked the column, until an event has the value."""
        periods, marked = self._known[target].versions.periods, dict[str, tuple[Stamp, str]]()
        for row in (one for one in rows if not one.is_skipped):
            if row.is_truncation:
                marked.clear()
                continue
            tag = earlier.get(row.entry, "")
            previous, lacking = periods.get(version_of(tag)), {name for _, name in marks_of(tag)}
            names = [
                one
                for one in row.unavailable
                if row.has_stored_placeholder or one in lacking or (previous and one not in previous.version.by_name)
            ]
            earlier[row.entry] = _tag(row) and tag_of(_tag(row), [(Cause.UNAVAILABLE, one) for one in names])
            marked[row.entry] = row.change.stamp, earlier[row.entry]
        self._mark(connection, target, {entry: one for entry, one in marked.items() if len(one[1]) > ID_LENGTH})

    def mark_rejected(self, connection: Connection, row: Row) -> None:
        target = _target_of(row)
        self._note_versions(connection, target, [row])
        if row.is_truncation:
            self._ledger.note_skipped_truncate(connection, target, row.change.stamp)
            self._harmless.pop(target, None)
            return
        self._mark(connection, target, {_entry(row): (row.change.stamp, tag_of(_tag(row) or _UNWRAPPED, [(Cause.REJECTED, "")]))})

    def explain(self, connection: Connection, row: Row) -> str:
        """Return the migration that may have caused a row's rejection, with its remedy. Call `mark_rejected` first."""
        versions = self._known[_target_of(row)].versions
        if not _has_changed(versions) or (table := self._database.table(connection, row.schema, row.table)) is None:
            return ""
        found = differences(_declared(connection, table, versions), versions, {_tag(row): 1}, lambda *_: 0)
        causes = {one: 1 for one in found if one[0] in (Cause.OTHER_KEY, Cause.GONE)}
        causes |= {(Cause.UNFIT, name): 1 for name in unfit_columns(self._database, connection, table, versions, has_integers=True)}
        return " ".join(difference_texts(causes, **_REMEDIES))

    def _mark(self, connection: Connection, target: Target, changes: dict[str, tuple[Stamp, str]]) -> None:
        if changes:
            self._ledger.offer(connection, target, changes)
            self._harmless.pop(target, None)

    def follow(self, connection: Connection, row: Row) -> None:
        """Prepare the table's columns for the version of a row."""
        known, version = self._known[target := _target_of(row)], row.change.version
        if version is None or not version.columns or version.id in known.followed:
            return
        known.versions.merge(self._ledger.history(connection, target)[0])
        if row.values is not None:
            known.followed.add(version.id)
        if _has_changed(known.versions):
            if self._evolves and (table := self._database.table(connection, row.schema, row.table)) is not None:
                follow_columns(self._database, connection, table, version, known.versions, row.schemas)
            self._database.forget_tables()

    @property
    def needs_audit(self) -> bool:
        is_due = bool(self._written) or not self._has_loaded or time.monotonic() - self._cleaned_s >= CLEANUP_INTERVAL_S
        return self._failure is None and (is_due or not self._found.keys() <= self._harmless.keys())

    def audit(self) -> None:
        """Update the differences of the targets that may have some."""
        with self._database.engine.connect() as connection:
            if not self.prepare(connection):
                return
        with self._database.engine.begin() as connection:
            targets = self._ledger.targets(connection)
            self._found = {one: self._found.get(one, Counter()) for one, is_own in targets.items() if is_own or one in self._found}
            tables = Counter((one.schema, one.table) for one in targets)
            for target in self._written.keys() & self._harmless.keys() & targets.keys():
                if self._may_be_outdated(target, self._ledger.history(connection, target)[0]):
                    del self._harmless[target]
            self._written.clear()
            for target in self._found.keys() - self._harmless.keys():
                self._audit(connection, target, is_shared=tables[target.schema, target.table] > 1)
            if time.monotonic() - self._cleaned_s >= CLEANUP_INTERVAL_S:
                self._cleaned_s = time.monotonic()
                for target in self._found:
                    self._ledger.forget_deletes(connection, target, DELETES_RETENTION_MS)
        self._has_loaded = True

    def _may_be_outdated(self, target: Target, versions: Versions) -> bool:
        """Another task may have seen a newer version or snapshot, after which this one has written older rows."""
        snapshot_ms = -1 if versions.snapshot is None else versions.snapshot[TIMESTAMP]
        is_new_snapshot = self._snapshots_ms.get(target, -1) != snapshot_ms
        self._snapshots_ms[target] = snapshot_ms
        return is_new_snapshot or self._written[target] < snapshot_ms or _current_ids(versions) != self._harmless[target]

    def _audit(self, connection: Connection, target: Target, *, is_shared: bool) -> None:
        def count_until(version_id: str, time_ms: int) -> int:
            older = self._ledger.tag_counts(connection, target, time_ms) | {"": counts[""]}
            return sum(count for tag, count in older.items() if tag.startswith(version_id))

        versions, truncated_ms = self._ledger.history(connection, target)
        found = Counter[Difference]()
        self._database.forget_tables()
        if (table := self._database.table(connection, target.schema, target.table)) is not None:
            counts = Counter(self._ledger.tag_counts(connection, target))
            versions.limit(set(map(version_of, counts)))
            if not is_shared and (_has_changed(versions) or versions.has_events_before_snapshot or truncated_ms is not None):
                # These rows were written before the ledger existed.
                counts[""] = max(
                    0, (connection.scalar(sqlalchemy.select(sqlalchemy.func.count()).select_from(table)) or 0) - counts.total()
                )
            found = differences(_declared(connection, table, versions), versions, counts, count_until)
            for name in unfit_columns(self._database, connection, table, versions) if _has_changed(versions) else ():
                found[Cause.UNFIT, name] = counts.total()
            if truncated_ms is not None:
                found[Cause.TRUNCATED, ""] = count_until("", truncated_ms)
        self._found[target] = +found
        if not +found:
            self._harmless[target] = _current_ids(versions) if table is not None and counts.total() else set()

    def warnings(self, topics: Collection[str]) -> Iterator[str]:
        if self._failure is not None:
            yield (
                f"Changes are neither ordered across partitions nor checked, because the ledger tables cannot be used: {self._failure}. "
                "Grant the permission and restart the task, or set ledger.table.prefix to an empty value."
            )
        for target, found in self._found.items():
            for text in difference_texts(found, **_REMEDIES) if target.topic in topics else ():
                yield f"The table {target.table} may differ from its source. {text}"


def _target_of(row: Row) -> Target:
    return Target(row.schema, row.table, row.record.original_topic)


def _entry(row: Row) -> str:
    return entry_of(value_identity(row.keys, written_type(row.record.key_schema)))


def _tag(row: Row) -> str:
    return "" if row.values is None else row.change.version_id or _UNWRAPPED


def _has_changed(versions: Versions) -> bool:
    return len(_current_ids(versions)) < len(versions.periods)


def _current_ids(versions: Versions) -> set[str]:
    """The newest version, and that of its tombstones."""
    latest, known = versions.latest, [one.version for one in versions.periods.values()]
    return {one.id for one in known if one.key == versions.latest_key and (one == latest or not one.columns)}


def _declared(connection: Connection, table: Table, versions: Versions) -> Copy:
    """Columns that the source never had, and a key that it has not changed, are the user's choice."""
    known, own = [one.version for one in versions.periods.values()], {one.name.lower() for one in table.columns}
    current = versions.latest.by_name if versions.latest else {}
    own -= {name.lower() for name in current}
    columns = {*current, *(name for one in known for name in one.by_name if name.lower() in own)}
    if len({one.key for one in known}) < 2:
        return Copy(None, columns)
    return Copy(sqlalchemy.inspect(connection).get_pk_constraint(table.name, table.schema)["constrained_columns"] or None, columns)
