"""Records the JDBC sink's changes in its ledger, which decides their order. Every call blocks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, final

from odradek.changes.differences import Cause, is_same_key, marks_of, tag_of, version_of
from odradek.changes.keys import former_identity, value_identity
from odradek.changes.order import TIMESTAMP, Stamp, supersedes
from odradek.changes.versions import ID_LENGTH, Versions
from odradek.connect.connectors.jdbc.copy_status import CopyStatus, has_changed, primary_key
from odradek.connect.connectors.jdbc.ledger import Ledger, Target, entry_of
from odradek.connect.connectors.jdbc.rows import Row, written_type
from odradek.connect.connectors.jdbc.target_columns import follow_columns
from odradek.connect.databases.database import Database, is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy

if TYPE_CHECKING:
    from sqlalchemy import Connection

# Another task may be creating the ledger at the same time.
_PREPARE_ATTEMPTS: Final = 3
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
        # The versions that each topic ended with when this task started, by topic and table.
        self.previewed: defaultdict[tuple[str, str], Versions] = defaultdict(Versions)
        # Whether a table version has appeared since the last audit.
        self.has_new_version = False
        self._status = CopyStatus(database, ledger)
        self._is_prepared = False
        # Why the ledger cannot be used. Rows are then written without it.
        self._failure: str | None = None
        self._known: dict[Target, _Known] = {}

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
        self._status.reload()
        self._known.clear()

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
        self._ledger.rename(connection, target, _entries_by_former(rows))
        latest: dict[str, tuple[Stamp, str]] = {}
        for row in rows:
            if row.is_truncation and row.is_skipped:
                self._ledger.note_skipped_truncate(connection, target, row.change.stamp)
                self._status.invalidate(target)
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
            self._ledger.note_target(connection, target, rows[0].change.stamp)
            if self._database.table(connection, target.schema, target.table) is None:
                self._ledger.forget_rows(connection, target)
        known, seen = self._known[target].versions, Versions()
        for row in rows:
            if row.change.version is not None:
                seen.note(row.change.version, row.change.stamp)
            if row.change.is_snapshot:
                seen.note_snapshot(row.change.stamp)
        seen.limit()
        self._ledger.note_versions(connection, target, seen, known)
        self.has_new_version |= bool(known.periods) and not seen.periods.keys() <= known.periods.keys()
        snapshot = known.snapshot
        known.merge(seen)
        if known.snapshot is not None and known.snapshot != snapshot:
            self._ledger.note_snapshot(connection, target, known.snapshot)
        if (gap := self.gaps.get(target.topic)) is not None and (known.gap is None or gap > known.gap):
            known.note_gap(gap)
            self._ledger.note_gap(connection, target, gap)
            self._status.invalidate(target)
        known.limit(seen.periods)
        self._status.on_written(target, seen, min(row.change.stamp[TIMESTAMP] for row in rows))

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
            self._status.invalidate(target)
            return
        self._ledger.rename(connection, target, _entries_by_former([row]))
        self._mark(connection, target, {_entry(row): (row.change.stamp, tag_of(_tag(row) or _UNWRAPPED, [(Cause.REJECTED, "")]))})

    def explain(self, connection: Connection, row: Row) -> str:
        """Return the migration that may have caused a row's rejection, with its remedy. Call `mark_rejected` first."""
        return self._status.explain(connection, target := _target_of(row), self._known[target].versions, _tag(row))

    def _mark(self, connection: Connection, target: Target, changes: dict[str, tuple[Stamp, str]]) -> None:
        if changes:
            self._ledger.offer(connection, target, changes)
            self._status.invalidate(target)

    def has_former_key(self, connection: Connection, row: Row) -> bool:
        """Whether a row has a key that neither the source nor the table has now. It is not written, and counts as a difference."""
        versions, key = self._known[target := _target_of(row)].versions, row.record.key
        if not isinstance(key, dict) or key.keys() != row.keys.keys() or not (row.change.operation and key):
            return False
        if row.change.version is None:
            # A repair's delete does not show the current key, which another task may have seen.
            versions.merge(self._ledger.history(connection, target)[0])
        periods = [*versions.periods.values(), *self.previewed[target.topic, row.record.topic].periods.values()]
        current_key = max(periods, key=lambda one: one.last).version.key if periods else ()
        if not current_key or is_same_key(key, current_key):
            return False
        table = self._database.table(connection, row.schema, row.table)
        return table is None or is_same_key(primary_key(connection, table), current_key)

    def follow(self, connection: Connection, row: Row) -> None:
        """Prepare the table's columns for the version of a row."""
        known, version = self._known[target := _target_of(row)], row.change.version
        if version is None or not version.columns or version.id in known.followed:
            return
        known.versions.merge(self._ledger.history(connection, target)[0])
        if row.values is not None:
            known.followed.add(version.id)
        if has_changed(known.versions):
            if self._evolves and (table := self._database.table(connection, row.schema, row.table)) is not None:
                follow_columns(self._database, connection, table, version, known.versions, row.schemas)
            self._database.forget_tables()

    @property
    def needs_audit(self) -> bool:
        return self._failure is None and self._status.needs_audit

    def audit(self) -> None:
        """Update the differences of the targets that may have some."""
        self.has_new_version = False
        with self._database.engine.connect() as connection:
            if not self.prepare(connection):
                return
        self._status.audit()

    def warnings(self, topics: Collection[str]) -> Iterator[str]:
        if self._failure is not None:
            yield (
                f"Changes are neither ordered across partitions nor checked, because the ledger tables cannot be used: {self._failure}. "
                "Grant the permission and restart the task, or set ledger.table.prefix to an empty value."
            )
        yield from self._status.warnings(topics)


def _target_of(row: Row) -> Target:
    return Target(row.schema, row.table, row.record.original_topic)


def _entry(row: Row) -> str:
    return entry_of(value_identity(row.keys, written_type(row.record.key_schema)))


def _entries_by_former(rows: Sequence[Row]) -> dict[str, str]:
    """The keys whose entry an earlier release computed differently."""
    found = {}
    for row in rows:
        identity = None if row.is_truncation else former_identity(row.keys, written_type(row.record.key_schema))
        if identity is not None and entry_of(identity) != _entry(row):
            found[entry_of(identity)] = _entry(row)
    return found


def _tag(row: Row) -> str:
    return "" if row.values is None else row.change.version_id or _UNWRAPPED
