"""Commits a snapshot to the main branch of an unpartitioned Iceberg table, with pyiceberg's manifest writers and catalogs.

pyiceberg's transactions can neither add delete files nor commit a `replace` snapshot, which streaming readers need in order to skip a
compaction. They also reset the branch's retention policy. Every commit requires the snapshot that it was planned on.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, final
from uuid import uuid4

from pyiceberg.exceptions import CommitFailedException
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    ManifestContent,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestFile,
    ManifestWriterV2,
    write_manifest_list,
)
from pyiceberg.table import Table, TableProperties
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import Operation, Snapshot, SnapshotSummaryCollector, Summary, update_snapshot_summaries
from pyiceberg.table.update import (
    AddSnapshotUpdate,
    AssertRefSnapshotId,
    AssertTableUUID,
    SetPropertiesUpdate,
    SetSnapshotRefUpdate,
    TableRequirement,
    TableUpdate,
)
from pyiceberg.utils.properties import property_as_bool, property_as_int

from odradek.base.errors import OdradekError
from odradek.tables.catalog import LOCAL_SCHEME
from odradek.tables.data_files import delete_files
from odradek.tables.durable_files import publish
from odradek.tables.file_names import locations

FORMAT_VERSION: Final = 2
METADATA_SUFFIX: Final = ".metadata.json"
HINT_FILE: Final = "version-hint.text"
# A manifest with this many files is not merged again, which bounds the cost of a merge.
MANIFEST_FILES_MAX: Final = 500
_COMPRESSION: Final = "gzip"


@final
@dataclass(slots=True)
class FileChanges:
    """The data files and delete files that one snapshot adds and removes. A compaction changes no rows."""

    added: list[DataFile] = field(default_factory=list)
    removed: list[DataFile] = field(default_factory=list)
    is_compaction: bool = False
    # Whether to drop the manifest entries of files that earlier snapshots have removed. They hold those files' column bounds.
    drops_old_entries: bool = False
    # Table properties to set, the new files that they name, and those that they named before.
    properties: dict[str, str] = field(default_factory=dict)
    new_paths: list[str] = field(default_factory=list)
    obsolete_paths: list[str] = field(default_factory=list)
    # Whether a rejected attempt to commit these files may have succeeded all the same, or still can.
    is_in_doubt: bool = False
    # A change of the schema that belongs to the same commit.
    updates: Sequence[TableUpdate] = ()
    requirements: Sequence[TableRequirement] = ()

    @property
    def operation(self) -> Operation:
        if self.is_compaction:
            return Operation.REPLACE
        deletes_rows = self.removed or any(one.content != DataFileContent.DATA for one in self.added)
        return Operation.OVERWRITE if deletes_rows else Operation.APPEND

    def discard(self, table: Table) -> None:
        """Delete the new files of a commit that is known to have failed. Those in doubt are left to `orphan_files`."""
        if not self.is_in_doubt:
            delete_files(table, [*self.new_paths, *(one.file_path for one in self.added)])


def commit_snapshot(table: Table, changes: FileChanges, summary: Mapping[str, str], properties: Mapping[str, str]) -> bool:
    """Commit and update `table`. Return False if another writer was faster. After an exception, the outcome is unknown."""
    metadata, parent = table.metadata, table.current_snapshot()
    if metadata.format_version != FORMAT_VERSION:
        raise OdradekError(f"the table has format version {metadata.format_version}, but only version {FORMAT_VERSION} can be written")
    snapshot_id, parent_id, sequence = metadata.new_snapshot_id(), parent and parent.snapshot_id, metadata.next_sequence_number()
    manifests = list(_manifests(table, snapshot_id, changes))
    location = locations(table).new_metadata_location(f"snap-{snapshot_id}-0-{uuid4()}.avro")
    with write_manifest_list(FORMAT_VERSION, table.io.new_output(location), snapshot_id, parent_id, sequence, _COMPRESSION) as writer:
        writer.add_manifests(manifests)
    snapshot = Snapshot(
        snapshot_id=snapshot_id,
        parent_snapshot_id=parent_id,
        sequence_number=sequence,
        manifest_list=location,
        summary=_summary(table, changes, summary),
        schema_id=metadata.current_schema_id,
    )
    branch = metadata.refs.get(MAIN_BRANCH)
    retention = {name: getattr(branch, name, None) for name in ("max_ref_age_ms", "max_snapshot_age_ms", "min_snapshots_to_keep")}
    head = SetSnapshotRefUpdate(ref_name=MAIN_BRANCH, type=SnapshotRefType.BRANCH, snapshot_id=snapshot_id, **retention)
    updates = [
        *changes.updates,
        AddSnapshotUpdate(snapshot=snapshot),
        head,
        SetPropertiesUpdate(updates={**properties, **changes.properties}),
    ]
    # A request that a proxy has repeated conflicts with its own first attempt.
    if commit_updates(table, updates, changes.requirements) or table.snapshot_by_id(snapshot_id) is not None:
        delete_files(table, changes.obsolete_paths)
        return True
    # The other attempt may also be in flight. It cannot succeed once another snapshot has taken its sequence number.
    if all(one.sequence_number != sequence for one in table.snapshots()):
        changes.is_in_doubt = True
        return False
    delete_files(table, [location, *(one.manifest_path for one in manifests if one.added_snapshot_id == snapshot_id)])
    return False


def commit_updates(table: Table, updates: Sequence[TableUpdate], requirements: Sequence[TableRequirement] = ()) -> bool:
    """Commit unless a branch or tag has moved. `table` is current afterwards in both cases."""
    before = table.metadata
    heads = {MAIN_BRANCH: None} | {name: ref.snapshot_id for name, ref in before.refs.items()}
    required = (AssertTableUUID(uuid=before.table_uuid), *(AssertRefSnapshotId(ref=name, snapshot_id=one) for name, one in heads.items()))
    try:
        response = table.catalog.commit_table(table, (*required, *requirements), tuple(updates))
    except CommitFailedException:
        table.refresh()
        return False
    table.metadata, table.metadata_location = response.metadata, response.metadata_location
    write_version_hint(table)
    if property_as_bool(table.properties, TableProperties.METADATA_DELETE_AFTER_COMMIT_ENABLED, False):
        delete_files(table, {one.metadata_file for one in before.metadata_log} - {one.metadata_file for one in table.metadata.metadata_log})
    return True


def _summary(table: Table, changes: FileChanges, more: Mapping[str, str]) -> Summary:
    collector, parent = SnapshotSummaryCollector(), table.current_snapshot()
    for file in changes.added:
        collector.add_file(file, table.schema(), table.specs()[file.spec_id])
    for file in changes.removed:
        collector.remove_file(file, table.schema(), table.specs()[file.spec_id])
    # pyiceberg does not compute the totals of a `replace`, which are those of an overwrite.
    totals = update_snapshot_summaries(Summary(Operation.OVERWRITE, **collector.build()), parent and parent.summary)
    return Summary(changes.operation, **totals.additional_properties, **more)


def _manifests(table: Table, snapshot_id: int, changes: FileChanges) -> Iterator[ManifestFile]:
    """Keep the parent's manifests, except those that lose a file or are due for a merge. Their entries join those of the new files."""
    parent, removed = table.current_snapshot(), {one.file_path for one in changes.removed}
    current = [one for one in parent.manifests(table.io) if one.has_added_files() or one.has_existing_files()] if parent else []
    merged = _due_for_merge(table, current, changes)
    groups: dict[tuple[ManifestContent, int], list[ManifestEntry]] = {}
    for file in changes.added:
        content = ManifestContent.DATA if file.content == DataFileContent.DATA else ManifestContent.DELETES
        entry = ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=snapshot_id, data_file=file)
        groups.setdefault((content, file.spec_id), []).append(entry)
    kept = []
    for manifest in current:
        is_merged = manifest.manifest_path in merged or (changes.drops_old_entries and manifest.deleted_files_count != 0)
        entries = manifest.fetch_manifest_entry(table.io) if removed or is_merged else []
        if is_merged or any(one.data_file.file_path in removed for one in entries):
            groups.setdefault((manifest.content, manifest.partition_spec_id), []).extend(entries)
        else:
            kept.append(manifest)
    for (content, spec_id), entries in groups.items():
        writer_class = ManifestWriterV2 if content == ManifestContent.DATA else _DeleteManifestWriter
        for start in range(0, len(entries), MANIFEST_FILES_MAX):
            output = table.io.new_output(locations(table).new_metadata_location(f"{uuid4()}-m0.avro"))
            with writer_class(table.specs()[spec_id], table.schema(), output, snapshot_id, _COMPRESSION) as writer:
                for entry in entries[start : start + MANIFEST_FILES_MAX]:
                    if entry.snapshot_id == snapshot_id:
                        writer.add(entry)
                    elif entry.data_file.file_path in removed:
                        writer.delete(entry)
                    else:
                        writer.existing(entry)
            yield writer.to_manifest_file()
    yield from kept


def _due_for_merge(table: Table, manifests: Sequence[ManifestFile], changes: FileChanges) -> set[str]:
    if not property_as_bool(table.properties, TableProperties.MANIFEST_MERGE_ENABLED, True):
        return set()
    small = {one.manifest_path for one in manifests if one.added_files_count + one.existing_files_count < MANIFEST_FILES_MAX}
    count = property_as_int(table.properties, TableProperties.MANIFEST_MIN_MERGE_COUNT, TableProperties.MANIFEST_MIN_MERGE_COUNT_DEFAULT)
    return small if changes.is_compaction or len(small) >= count else set()


@final
class _DeleteManifestWriter(ManifestWriterV2):  # type: ignore[misc]
    def content(self) -> ManifestContent:
        return ManifestContent.DELETES

    def new_writer(self) -> Any:
        writer = super().new_writer()
        writer.metadata = {**writer.metadata, "content": "deletes"}
        return writer


def write_version_hint(table: Table) -> None:
    """Write a pointer to the latest metadata file, for engines such as DuckDB that read a directory without a catalog."""
    # A table without a snapshot may still be in another table's directory.
    if not table.metadata.last_sequence_number:
        return
    directory, _, name = table.metadata_location.rpartition("/")
    hint = name.removesuffix(METADATA_SUFFIX).encode()
    # A Java catalog writes file:/PATH.
    if directory.startswith("file:/"):
        # Write under a temporary name, so that no reader sees a partial file.
        path = Path(directory.removeprefix(LOCAL_SCHEME).removeprefix("file:"), HINT_FILE)
        partial = path.with_name(f"{HINT_FILE}.{name}")
        partial.write_bytes(hint)
        publish(partial, path)
        return
    with table.io.new_output(f"{directory}/{HINT_FILE}").create(overwrite=True) as stream:
        stream.write(hint)
