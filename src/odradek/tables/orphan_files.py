"""Deletes the files that crashes and failed commits have left in a table's directories.

Safety does not depend on clocks. After the files are listed, an empty snapshot is committed. A commit that is still in flight was planned
on an earlier snapshot, so the catalog now rejects it, and no writer retries with its old files. A minimum age spares work in progress.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator
from typing import Final

from pyarrow import fs
from pyiceberg.exceptions import ValidationError
from pyiceberg.serializers import FromInputFile
from pyiceberg.table import Table, TableProperties
from pyiceberg.utils.properties import property_as_bool

from odradek.tables.data_files import delete_files
from odradek.tables.file_names import listable_io, locations, name_prefix
from odradek.tables.second_names import UNSEARCHABLE_REASON, FilesMayBeShared, is_declared_unshared
from odradek.tables.snapshot_expiry import SnapshotExpiry
from odradek.tables.snapshots import FileChanges, commit_snapshot
from odradek.tables.table_location import tables_sharing_location
from odradek.tables.table_positions import offsets_summary

log = logging.getLogger("odradek.tables")

# The sequence number of the latest cleanup's snapshot.
CLEANUP_PROPERTY: Final = "odradek.orphan-files.sequence-number"
# The most that one run deletes.
FILES_MAX: Final = 200
_METADATA_NAME: Final = re.compile(r"\d+-[0-9a-f-]+(\.gz)?\.metadata\.json")


def delete_orphans(table: Table, expiry: SnapshotExpiry, written_before_ms: int) -> bool:
    """Do a bounded amount of work. Return whether some may be left. Raises FilesMayBeShared."""
    if not property_as_bool(table.properties, "gc.enabled", True):
        return False
    if expiry.preload(table):
        return True
    if not (orphans := _find(table, expiry, written_before_ms)):
        return False
    properties = {CLEANUP_PROPERTY: str(table.metadata.next_sequence_number())}
    if not commit_snapshot(table, FileChanges(is_compaction=True), offsets_summary(table), properties):
        return True
    # A branch or a staged snapshot may have been added meanwhile.
    needed = _needed_names(table, expiry)
    deleted = [path for path in orphans if _name(path) not in needed]
    delete_files(table, deleted)
    log.info("deleted the files of failed commits", extra={"table": ".".join(table.name()), "files": len(deleted)})
    return len(orphans) == FILES_MAX


def _find(table: Table, expiry: SnapshotExpiry, written_before_ms: int) -> list[str]:
    needed, prefix = _needed_names(table, expiry), name_prefix(table)
    unused = {path for path in _list_files(table, written_before_ms) if _name(path) not in needed}
    written = [path for path in unused if prefix in _name(path)]
    drops_metadata = property_as_bool(table.properties, TableProperties.METADATA_DELETE_AFTER_COMMIT_ENABLED, False)
    candidates = [path for path in unused if drops_metadata and _METADATA_NAME.fullmatch(_name(path))]
    metadata = [path for path in candidates[:FILES_MAX] if _is_own_metadata(table, path)]
    if not written and not metadata:
        return []
    # A table that is registered under a second name has the same UUID, and its own metadata files.
    others = tables_sharing_location(table)
    if others is not None and table.metadata.table_uuid not in others:
        return (written + metadata)[:FILES_MAX]
    if not written:
        return []
    if others is not None:
        raise FilesMayBeShared("unreferenced files remain, because the table has a second name in the catalog")
    if not is_declared_unshared(table):
        raise FilesMayBeShared(f"unreferenced files remain, because {UNSEARCHABLE_REASON}")
    return written[:FILES_MAX]


def _needed_names(table: Table, expiry: SnapshotExpiry) -> set[str]:
    """Names are compared instead of paths, which engines spell differently. A property can name a file too."""
    metadata_files = (table.metadata_location, *(one.metadata_file for one in table.metadata.metadata_log))
    return set(map(_name, (*expiry.needed(table), *metadata_files, *table.properties.values())))


def _is_own_metadata(table: Table, path: str) -> bool:
    try:
        return bool(FromInputFile.table_metadata(table.io.new_input(path)).table_uuid == table.metadata.table_uuid)
    except FileNotFoundError, EOFError, ValueError, ValidationError:
        return False


def _list_files(table: Table, written_before_ms: int) -> Iterator[str]:
    io, provider = listable_io(table), locations(table)
    if io is None:
        return
    for root in {provider.data_path, provider.metadata_path}:
        scheme, netloc, path = io.parse_location(root, io.properties)
        for file in io.fs_by_scheme(scheme, netloc).get_file_info(fs.FileSelector(path, allow_not_found=True, recursive=True)):
            if file.is_file and file.mtime_ns // 1_000_000 < written_before_ms:
                yield root + file.path.removeprefix(path)


def _name(path: str) -> str:
    return path.rpartition("/")[2]
