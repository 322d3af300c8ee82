"""Schedules the compaction, snapshot expiry and cleanup of one Iceberg table, so that their cost per commit does not grow with it."""

from __future__ import annotations

import logging
from functools import partial
from typing import Final, final

from pyiceberg.table import Table

from odradek.tables.file_compaction import FileCompaction
from odradek.tables.orphan_files import delete_orphans
from odradek.tables.purge import Purge, pending_request
from odradek.tables.second_names import FilesMayBeShared
from odradek.tables.snapshot_expiry import MAX_AGE_PROPERTY, SnapshotExpiry, has_retention, limit_of

log = logging.getLogger("odradek.tables")

# A run reads every manifest, so a table with many files waits for more commits.
COMMITS_MIN: Final = 10
FILES_PER_COMMIT: Final = 100
# Snapshots also age in a table that gets no commits.
INTERVAL_MS_MAX: Final = 3_600_000
SNAPSHOTS_WARNED: Final = 1_000
ORPHAN_AGE_PROPERTY: Final = "odradek.orphan-files.min-age-ms"
ORPHAN_AGE_MS: Final = 3_600_000
_SHARED_FILES_HELP: Final = "if the table has a second name in the catalog, unregister that name without purging it"


@final
class Maintenance:
    """Its methods block, and propagate pyiceberg's errors. Concurrent runs on several nodes are safe."""

    def __init__(self) -> None:
        self._compaction, self._expiry = FileCompaction(), SnapshotExpiry()
        self._table_id: object = None
        self._due_sequence = self._due_ms = self._cleaned_ms = 0
        self._has_warned = False
        self._sharing_warning_due_ms = 0
        self._purge: Purge | None = None

    def run_if_due(self, table: Table, now_ms: int) -> bool:
        """Do a bounded amount of work. Return whether some may be left."""
        if (request := pending_request(table)) is not None:
            if self._purge is None or self._purge.request != request:
                self._purge = Purge(request, self._expiry)
            self._purge.step(table)
            return True
        self._purge = None
        head, metadata = table.current_snapshot(), table.metadata
        is_due = metadata.last_sequence_number >= self._due_sequence or now_ms >= self._due_ms or metadata.table_uuid != self._table_id
        if head is None or not is_due:
            return False
        files_count = int(head.summary["total-data-files"] or 0)
        self._due_sequence = metadata.last_sequence_number + max(COMMITS_MIN, files_count // FILES_PER_COMMIT)
        self._due_ms, self._table_id = now_ms + INTERVAL_MS_MAX, metadata.table_uuid
        if len(metadata.snapshots) >= SNAPSHOTS_WARNED and not has_retention(metadata) and not self._has_warned:
            self._has_warned = True
            log.warning("table snapshots never expire", extra={"table": ".".join(table.name()), "property_to_set": MAX_AGE_PROPERTY})
        return self._run_jobs(table, now_ms)

    def _run_jobs(self, table: Table, now_ms: int) -> bool:
        errors, is_unfinished = [], False
        for job in (partial(self._expire, now_ms=now_ms), self._compaction.run, partial(self._clean_if_due, now_ms=now_ms)):
            try:
                is_unfinished |= job(table)
            except Exception as error:  # raised below, so that one failing job does not stop the others
                errors.append(error)
        if is_unfinished:
            self._due_ms = now_ms
        if errors:
            raise errors[0]
        return is_unfinished

    def _expire(self, table: Table, now_ms: int) -> bool:
        try:
            return self._expiry.run(table, now_ms)
        except FilesMayBeShared as error:
            if now_ms >= self._sharing_warning_due_ms:
                self._sharing_warning_due_ms = now_ms + INTERVAL_MS_MAX
                log.warning(
                    "table snapshots were not expired",
                    extra={"table": ".".join(table.name()), "reason": str(error), "help": _SHARED_FILES_HELP},
                )
            return False

    def _clean_if_due(self, table: Table, now_ms: int) -> bool:
        age_ms = limit_of(table.metadata, ORPHAN_AGE_PROPERTY, ORPHAN_AGE_MS)
        if now_ms - self._cleaned_ms < age_ms:
            return False
        self._cleaned_ms = now_ms
        try:
            is_unfinished = delete_orphans(table, self._expiry, now_ms - age_ms)
        except FilesMayBeShared as error:
            log.warning(
                "the files of failed commits or expired snapshots were not deleted",
                extra={"table": ".".join(table.name()), "reason": str(error), "help": _SHARED_FILES_HELP},
            )
            return False
        if is_unfinished:
            self._cleaned_ms = 0
        return is_unfinished
