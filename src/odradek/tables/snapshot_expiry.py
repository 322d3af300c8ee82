"""Expires an Iceberg table's snapshots by the specification's retention policy, and deletes the files that only they referenced.

Nothing expires unless the table has one of the `history.expire` properties. Files are deleted after the commit, and only if no snapshot of
the committed metadata references them. A crash in between leaves orphan files, never a broken table.

A second name of the table may still need those files. If the catalog cannot be searched for one, the snapshots expire so that the metadata
stays small, but their files are left to `orphan_files`, which warns until the owner declares that there is no second name.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from typing import Final, final

from pyiceberg.manifest import ManifestFile
from pyiceberg.table import Table
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import Snapshot
from pyiceberg.table.update import RemoveSnapshotRefUpdate, RemoveSnapshotsUpdate
from pyiceberg.utils.properties import property_as_bool, property_as_int

from odradek.tables.data_files import delete_files
from odradek.tables.file_names import cleanup_can_find
from odradek.tables.second_names import UNSEARCHABLE_REASON, FilesMayBeShared, SecondNameSearch, is_declared_unshared
from odradek.tables.snapshots import commit_updates

MAX_AGE_PROPERTY: Final = "history.expire.max-snapshot-age-ms"
MIN_COUNT_PROPERTY: Final = "history.expire.min-snapshots-to-keep"
MAX_REF_AGE_PROPERTY: Final = "history.expire.max-ref-age-ms"
# Iceberg's default.
MAX_AGE_MS: Final = 5 * 24 * 3_600_000
# The most that one commit expires.
SNAPSHOTS_MAX: Final = 1_000
PRELOADED_MAX: Final = 100


def has_retention(metadata: TableMetadata) -> bool:
    properties = metadata.properties
    return (MAX_AGE_PROPERTY in properties or MIN_COUNT_PROPERTY in properties) and property_as_bool(properties, "gc.enabled", True)


def expired(metadata: TableMetadata, now_ms: int) -> tuple[list[str], list[Snapshot]]:
    """The branches and tags, and the snapshots, that the policy does not retain. Raises ValueError for an invalid property."""
    if not has_retention(metadata):
        return [], []
    max_age_ms = limit_of(metadata, MAX_AGE_PROPERTY, MAX_AGE_MS)
    min_count = max(1, limit_of(metadata, MIN_COUNT_PROPERTY, 1))
    max_ref_age_ms = limit_of(metadata, MAX_REF_AGE_PROPERTY, sys.maxsize)
    by_id = {one.snapshot_id: one for one in metadata.snapshots}
    refs, retained, in_branches = [], set(), set()
    for name, ref in metadata.refs.items():
        snapshot = by_id[ref.snapshot_id]
        if name != MAIN_BRANCH and now_ms - snapshot.timestamp_ms > (ref.max_ref_age_ms or max_ref_age_ms):
            refs.append(name)
            continue
        retained.add(ref.snapshot_id)
        count = 0
        while snapshot is not None and ref.snapshot_ref_type == SnapshotRefType.BRANCH:
            in_branches.add(snapshot.snapshot_id)
            is_recent = now_ms - snapshot.timestamp_ms <= (ref.max_snapshot_age_ms or max_age_ms)
            if is_recent or count < (ref.min_snapshots_to_keep or min_count):
                retained.add(snapshot.snapshot_id)
            snapshot, count = by_id.get(snapshot.parent_snapshot_id), count + 1
    others = (one for one in metadata.snapshots if one.snapshot_id not in retained)
    return refs, [one for one in others if one.snapshot_id in in_branches or now_ms - one.timestamp_ms > max_age_ms]


def limit_of(metadata: TableMetadata, name: str, default: int) -> int:
    value: int = property_as_int(metadata.properties, name, default)
    if value < 0:
        raise ValueError(f"the table property {name} must not be negative")
    return value


@final
class SnapshotExpiry:
    """Caches the paths in the retained manifest lists and manifests, which are immutable, so that each is read once."""

    def __init__(self) -> None:
        self._manifests: dict[str, tuple[str, ...]] = {}
        self._files: dict[str, tuple[str, ...]] = {}
        self._search = SecondNameSearch()

    def run(self, table: Table, now_ms: int) -> bool:
        """Expire the oldest snapshots. Return whether work is left."""
        return self.expire(table, *expired(table.metadata, now_ms))

    def expire(self, table: Table, refs: Sequence[str], due: Sequence[Snapshot]) -> bool:
        """Remove these references and the oldest of these snapshots. Return whether work is left. Raises FilesMayBeShared."""
        snapshots = sorted(due, key=lambda one: one.sequence_number)[:SNAPSHOTS_MAX]
        if not refs and not snapshots:
            return False
        # The snapshots stay too, because no later cleanup or purge would find the files that other engines wrote for them.
        has_second_name = self._search.has_second_name(table)
        if has_second_name:
            raise FilesMayBeShared("old snapshots remain, because the table has a second name in the catalog")
        may_delete = has_second_name is False or is_declared_unshared(table)
        if not may_delete and not cleanup_can_find(table, self._freed_by(table, snapshots)):
            raise FilesMayBeShared(f"old snapshots remain, because {UNSEARCHABLE_REASON}")
        candidates = self._reachable(table, snapshots) | {one.statistics_path for one in table.metadata.statistics}
        updates = [RemoveSnapshotRefUpdate(ref_name=name) for name in refs]
        if ids := [one.snapshot_id for one in snapshots]:
            # Older Java REST catalogs accept only one id in each update.
            groups = [[one] for one in ids] if table.catalog.properties.get("type") == "rest" else [ids]
            updates += [RemoveSnapshotsUpdate(snapshot_ids=group) for group in groups]
        if not commit_updates(table, updates):
            return True
        needed = self.needed(table)
        # Files that were imported from elsewhere may belong to other tables too.
        roots = (table.location(), table.properties.get("write.data.path"), table.properties.get("write.metadata.path"))
        own = tuple(f"{root.rstrip('/')}/" for root in roots if root)
        if may_delete:
            delete_files(table, (path for path in candidates - needed if path.startswith(own)))
        return len(due) > len(snapshots)

    def preload(self, table: Table) -> bool:
        """Read a bounded part of what `needed` reads. Return whether more is left."""
        unread = [one for one in table.snapshots() if one.manifest_list not in self._manifests]
        self._reachable(table, unread[:PRELOADED_MAX])
        return len(unread) > PRELOADED_MAX

    def needed(self, table: Table) -> set[str]:
        """The paths that any snapshot references, and the statistics files."""
        needed = self._reachable(table, table.snapshots()) | {one.statistics_path for one in table.metadata.statistics}
        self._manifests = {path: paths for path, paths in self._manifests.items() if path in needed}
        self._files = {path: paths for path, paths in self._files.items() if path in needed}
        return needed

    def _freed_by(self, table: Table, snapshots: Sequence[Snapshot]) -> set[str]:
        """The paths that only these snapshots reference."""
        ids = {snapshot.snapshot_id for snapshot in snapshots}
        statistics = {file.statistics_path for file in table.metadata.statistics if file.snapshot_id in ids}
        retained = [snapshot for snapshot in table.snapshots() if snapshot.snapshot_id not in ids]
        return statistics | (self._reachable(table, snapshots) - self._reachable(table, retained))

    def _reachable(self, table: Table, snapshots: Iterable[Snapshot]) -> set[str]:
        lists: set[str] = set()
        for snapshot in snapshots:
            lists.add(snapshot.manifest_list)
            if snapshot.manifest_list not in self._manifests:
                self._manifests[snapshot.manifest_list] = tuple(self._load(table, one) for one in snapshot.manifests(table.io))
        manifests = {path for one in lists for path in self._manifests[one]}
        return lists | manifests | {path for one in manifests for path in self._files[one]}

    def _load(self, table: Table, manifest: ManifestFile) -> str:
        path: str = sys.intern(manifest.manifest_path)
        if path not in self._files:
            self._files[path] = tuple(sys.intern(one.data_file.file_path) for one in manifest.fetch_manifest_entry(table.io))
        return path
