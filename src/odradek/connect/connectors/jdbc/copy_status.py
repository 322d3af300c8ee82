"""Finds the differences of the JDBC sink's tables from their sources. It scans the ledger only if there may be some. Every call blocks."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Final, final

from odradek.changes.differences import Cause, Copy, Difference, difference_texts, differences, version_of
from odradek.changes.order import TIMESTAMP
from odradek.changes.versions import Versions
from odradek.connect.connectors.jdbc.ledger import Ledger, Target
from odradek.connect.connectors.jdbc.target_columns import unfit_columns
from odradek.connect.databases.database import Database
from odradek.connect.databases.library import sqlalchemy

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

# A deleted key is remembered until the table has changes that are this much newer.
DELETES_RETENTION_MS: Final = 30 * 86_400_000
CLEANUP_INTERVAL_S: Final = 3_600
_REMEDIES: Final = {"recreate": "recreate the target table", "alter": "alter or drop that column in the target"}


@final
class CopyStatus:
    def __init__(self, database: Database, ledger: Ledger) -> None:
        self._database, self._ledger = database, ledger
        self._has_loaded = False
        self._found: dict[Target, Counter[Difference]] = {}
        # For each target without differences: the versions that cannot cause one.
        self._harmless: dict[Target, set[str]] = {}
        # The targets that were written since the last audit, each with its oldest timestamp.
        self._written: dict[Target, int] = {}
        self._snapshots_ms: dict[Target, int] = {}
        self._cleaned_s = time.monotonic()

    def reload(self) -> None:
        self._harmless.clear()
        self._has_loaded = False

    def invalidate(self, target: Target) -> None:
        self._harmless.pop(target, None)

    def on_written(self, target: Target, seen: Versions, oldest_ms: int) -> None:
        self._found.setdefault(target, Counter())
        self._written[target] = min(oldest_ms, self._written.get(target, oldest_ms))
        if not seen.periods.keys() <= self._harmless.get(target, set()):
            self.invalidate(target)

    @property
    def needs_audit(self) -> bool:
        is_due = bool(self._written) or not self._has_loaded or time.monotonic() - self._cleaned_s >= CLEANUP_INTERVAL_S
        return is_due or not self._found.keys() <= self._harmless.keys()

    def audit(self) -> None:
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
            if not is_shared and (has_changed(versions) or versions.has_events_before_snapshot or truncated_ms is not None):
                # These rows were written before the ledger existed.
                counts[""] = max(
                    0, (connection.scalar(sqlalchemy.select(sqlalchemy.func.count()).select_from(table)) or 0) - counts.total()
                )
            found = differences(_declared(connection, table, versions), versions, counts, count_until)
            for name in unfit_columns(self._database, connection, table, versions) if has_changed(versions) else ():
                found[Cause.UNFIT, name] = counts.total()
            if truncated_ms is not None:
                found[Cause.TRUNCATED, ""] = count_until("", truncated_ms)
        self._found[target] = +found
        if not +found:
            self._harmless[target] = _current_ids(versions) if table is not None and counts.total() else set()

    def explain(self, connection: Connection, target: Target, versions: Versions, tag: str) -> str:
        if not has_changed(versions) or (table := self._database.table(connection, target.schema, target.table)) is None:
            return ""
        found = differences(_declared(connection, table, versions), versions, {tag: 1}, lambda *_: 0)
        causes = {one: 1 for one in found if one[0] in (Cause.OTHER_KEY, Cause.GONE)}
        causes |= {(Cause.UNFIT, name): 1 for name in unfit_columns(self._database, connection, table, versions, has_integers=True)}
        return " ".join(difference_texts(causes, **_REMEDIES))

    def warnings(self, topics: Collection[str]) -> Iterator[str]:
        for target, found in self._found.items():
            for text in difference_texts(found, **_REMEDIES) if target.topic in topics else ():
                yield f"The table {target.table} may differ from its source. {text}"


def has_changed(versions: Versions) -> bool:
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
    return Copy(primary_key(connection, table) or None, columns)


def primary_key(connection: Connection, table: Table) -> list[str]:
    return sqlalchemy.inspect(connection).get_pk_constraint(table.name, table.schema)["constrained_columns"]
