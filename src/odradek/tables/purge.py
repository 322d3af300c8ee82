"""Removes the deleted rows of an Iceberg table from its files when a table property requests that.

A purge rewrites each data file that has deletes, commits a snapshot whose manifests do not mention the old files, expires all earlier
snapshots, and deletes the files of failed commits. It covers the rows that were deleted before it started. After a restart it starts again.
"""

from __future__ import annotations

import sys
from typing import Final, final

from pyiceberg.manifest import FileFormat
from pyiceberg.table import Table
from pyiceberg.table.refs import MAIN_BRANCH
from pyiceberg.table.update import SetPropertiesUpdate
from pyiceberg.utils.properties import property_as_bool

from odradek.base.errors import OdradekError
from odradek.tables.data_files import read_rows
from odradek.tables.file_compaction import replace_files
from odradek.tables.orphan_files import delete_orphans
from odradek.tables.second_names import FilesMayBeShared
from odradek.tables.snapshot_expiry import SnapshotExpiry
from odradek.tables.snapshots import FileChanges, commit_snapshot, commit_updates
from odradek.tables.table_positions import offsets_summary

REQUEST_PROPERTY: Final = "odradek.purge.request"
# "REQUEST: done", or "REQUEST: failed: REASON".
RESULT_PROPERTY: Final = "odradek.purge.result"


class _Impossible(OdradekError):
    """The table's owner has to act first."""


def pending_request(table: Table) -> str | None:
    request: str | None = table.properties.get(REQUEST_PROPERTY)
    return None if not request or table.properties.get(RESULT_PROPERTY, "").startswith(f"{request}: ") else request


@final
class Purge:
    """One request. Call `step` for as long as it is pending."""

    def __init__(self, request: str, expiry: SnapshotExpiry) -> None:
        self.request = request
        self._expiry = expiry
        self._paths: set[str] | None = None
        # The sequence number of the first snapshot without a trace of the rows.
        self._clean_sequence: int | None = None

    def step(self, table: Table) -> None:
        """Do a bounded amount of work."""
        try:
            _check_expirable(table)
            if self._clean_sequence is None:
                self._rewrite_next(table)
            elif earlier := [one for one in table.snapshots() if one.sequence_number < self._clean_sequence]:
                if table.current_snapshot() in earlier:
                    raise _Impossible("the table was rolled back meanwhile")
                self._expiry.expire(table, (), earlier)
            elif not delete_orphans(table, self._expiry, sys.maxsize):
                self._finish(table, "done")
        except (_Impossible, FilesMayBeShared) as error:
            self._finish(table, f"failed: {error}")

    def _rewrite_next(self, table: Table) -> None:
        tasks = {task.file.file_path: task for task in table.scan().plan_files() if task.delete_files}
        self._paths = set(tasks) if self._paths is None else self._paths & tasks.keys()
        if self._paths:
            task = tasks[min(self._paths)]
            if not table.spec().is_unpartitioned() or (task.file.file_format, task.file.spec_id) != (
                FileFormat.PARQUET,
                table.spec().spec_id,
            ):
                raise _Impossible("a file with deleted rows is partitioned or not Parquet; rewrite it with another engine")
            replace_files(table, [task], read_rows(table, task))
        elif commit_snapshot(table, FileChanges(is_compaction=True, drops_old_entries=True), offsets_summary(table), {}):
            self._clean_sequence = table.metadata.last_sequence_number

    def _finish(self, table: Table, outcome: str) -> None:
        commit_updates(table, [SetPropertiesUpdate(updates={RESULT_PROPERTY: f"{self.request}: {outcome}"})])


def _check_expirable(table: Table) -> None:
    if others := sorted(table.metadata.refs.keys() - {MAIN_BRANCH}):
        raise _Impossible(f"tags or branches keep old snapshots; remove {', '.join(others)}")
    if not property_as_bool(table.properties, "gc.enabled", True):
        raise _Impossible("gc.enabled=false forbids deleting files")
