"""Schedules the compaction and snapshot expiry of one Iceberg table, so that their cost per commit does not grow with the table."""

from __future__ import annotations

import logging
from typing import Final, final

from pyiceberg.table import Table

from odradek.tables.file_compaction import FileCompaction
from odradek.tables.purge import Purge, pending_request
from odradek.tables.snapshot_expiry import MAX_AGE_PROPERTY, SnapshotExpiry, has_retention

log = logging.getLogger("odradek.tables")

# A run reads every manifest, so a table with many files waits for more commits.
COMMITS_MIN: Final = 10
FILES_PER_COMMIT: Final = 100
# Snapshots also age in a table that gets no commits.
INTERVAL_MS_MAX: Final = 3_600_000
SNAPSHOTS_WARNED: Final = 1_000


@final
class Maintenance:
    """Its methods block, and propagate pyiceberg's errors. Concurrent runs on several nodes are safe."""

    def __init__(self) -> None:
        self._compaction, self._expiry = FileCompaction(), SnapshotExpiry()
        self._table_id: object = None
        self._due_sequence = self._due_ms = 0
        self._has_warned = False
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
        has_snapshots_left = self._expiry.run(table, now_ms)
        if is_unfinished := self._compaction.run(table) or has_snapshots_left:
            self._due_ms = now_ms
        return is_unfinished
