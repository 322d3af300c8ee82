"""Merges the small data files of an Iceberg table, and rewrites files in which many rows are deleted.

Files are merged only with others whose row count has the same number of digits, ten or more at a time. A row is therefore rewritten once
for each tenfold growth of its file, however large the table is.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

import pyarrow as pa
from pyiceberg.manifest import FileFormat
from pyiceberg.table import FileScanTask, Table
from pyiceberg.utils.properties import property_as_bool

from odradek.tables.data_files import exclusive_deletes, read_rows, target_file_bytes, write_rows
from odradek.tables.orphan_files import CLEANUP_PROPERTY
from odradek.tables.snapshots import FileChanges, commit_snapshot
from odradek.tables.table_positions import offsets_summary

ENABLED_PROPERTY: Final = "odradek.compaction.enabled"
FILES_MIN: Final = 10
# The limits of one run: its input files, and the size of their rows in memory.
FILES_MAX: Final = 500
MEMORY_BYTES_MAX: Final = 256 << 20
SMALL_FILE_BYTES_MAX: Final = 16 << 20
# The default of Spark's `rewrite_data_files`.
DELETED_RATIO_MAX: Final = 0.3
ATTEMPTS_MAX: Final = 5


@final
class FileCompaction:
    """The compactions of one table."""

    def __init__(self) -> None:
        # Small files whose rows are too large in memory to be merged.
        self._full: set[str] = set()

    def run(self, table: Table) -> bool:
        """Rewrite one group of files. Return whether work may be left."""
        if not table.spec().is_unpartitioned() or not property_as_bool(table.properties, ENABLED_PROPERTY, True):
            return False
        limit = min(MEMORY_BYTES_MAX, target_file_bytes(table))
        # Other engines may have written other formats, and a file of an earlier partitioning may omit its partition columns.
        readable = FileFormat.PARQUET, table.spec().spec_id
        due = self._due([task for task in table.scan().plan_files() if (task.file.file_format, task.file.spec_id) == readable])
        tasks, parts, size = [], [], 0
        for task in due[:FILES_MAX]:
            rows = read_rows(table, task)
            size += rows.nbytes
            if rows.nbytes > limit // 3 and not _has_many_deletes(task):
                self._full.add(task.file.file_path)
            else:
                tasks.append(task)
                parts.append(rows)
            if size >= limit * 2 // 3:
                break
        if len(tasks) > 1 or any(map(_has_many_deletes, tasks)):
            rows = pa.concat_tables(filter(len, parts), promote_options="permissive") if any(map(len, parts)) else parts[0]
            replace_files(table, tasks, rows)
        return bool(due)

    def _due(self, tasks: Sequence[FileScanTask]) -> list[FileScanTask]:
        paths = {task.file.file_path for task in tasks}
        self._full &= paths
        tiers: dict[int, list[FileScanTask]] = {}
        wasteful = []
        # Oldest first, so that merged files keep narrow ranges of offsets and timestamps.
        for task in reversed(tasks):
            if _has_many_deletes(task):
                wasteful.append(task)
            elif task.file.file_size_in_bytes < SMALL_FILE_BYTES_MAX and task.file.file_path not in self._full:
                tiers.setdefault(len(str(task.file.record_count)), []).append(task)
        return [task for _, tier in sorted(tiers.items()) if len(tier) >= FILES_MIN for task in tier] + wasteful


def _has_many_deletes(task: FileScanTask) -> bool:
    return bool(sum(one.record_count for one in exclusive_deletes(task)) > DELETED_RATIO_MAX * task.file.record_count)


def replace_files(table: Table, tasks: Sequence[FileScanTask], rows: pa.Table) -> None:
    removed = [file for task in tasks for file in (task.file, *exclusive_deletes(task))]
    cleanup = table.properties.get(CLEANUP_PROPERTY)
    changes = FileChanges(write_rows(table, rows), removed, is_compaction=True)
    for _ in range(ATTEMPTS_MAX):
        if commit_snapshot(table, changes, offsets_summary(table), {}):
            return
        # A cleanup may delete the new files as orphans.
        if table.properties.get(CLEANUP_PROPERTY) != cleanup:
            break
        # The rows are still right unless the other writer has removed one of the files or deleted from it.
        current = {task.file.file_path: task.delete_files for task in table.scan().plan_files()}
        if any(current.get(task.file.file_path) != task.delete_files for task in tasks):
            break
    changes.discard(table)
