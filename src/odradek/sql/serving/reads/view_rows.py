"""Scans the snapshot of a view that runs in a circuit."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final

import pyarrow as pa

from odradek.sql.engines.columnar.block_search import OpenBlocks
from odradek.sql.engines.columnar.blocks import following
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.engines.columnar.table_snapshot import KeyRanges, TableSnapshot
from odradek.sql.engines.columnar.view_layout import has_packed_rows
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.copy_reads import read_columns
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.rows.row_runs import NotSmall

# A secondary index is used for this share of a view's rows, within these bounds. A scan of the columns is faster for more.
_INDEXED_RATIO_MAX: Final = 0.002
_INDEXED_ROWS_MIN: Final = 1_000
_INDEXED_ROWS_MAX: Final = 50_000
_PAGE_ROWS: Final = 1_000


def indexed_rows(snapshot: TableSnapshot, names: Sequence[str], read: IndexRead | None) -> list[Row] | None:
    """Return at least the rows in the ranges of a secondary index, or None if the caller has to scan. Raises DamagedCopy."""
    if read is not None and read.index_columns:
        rows_max = min(max(int(_INDEXED_RATIO_MAX * snapshot.row_count), _INDEXED_ROWS_MIN), _INDEXED_ROWS_MAX)
        with suppress(NotSmall):
            return read_columns(snapshot, names, read, rows_max, may_verify=True)
    return None


def scanned_ranges(read: IndexRead | None) -> KeyRanges:
    return ALL_KEYS if read is None or read.index_columns else read.ranges


def _has_altered_values(snapshot: TableSnapshot) -> bool:
    """Whether the columns lack the exact form of some value. This opens every block. Raises DamagedCopy."""
    return any(has_packed_rows(block.read()) for block in snapshot.blocks)


def column_batches(snapshot: TableSnapshot, names: Sequence[str], used: Collection[str], key_ranges: KeyRanges) -> Iterator[pa.RecordBatch]:
    """The columns that are not `used` are NULL. Raises DamagedCopy."""
    selected = [name for name in names if name in used]
    for row_count, arrays in snapshot.select(selected, key_ranges):
        by_name = dict(zip(selected, arrays, strict=True))
        yield pa.RecordBatch.from_arrays([by_name.get(name, pa.nulls(row_count)) for name in names], names)


def _row_pages(snapshot: TableSnapshot, names: Sequence[str], key_ranges: KeyRanges) -> Iterator[list[Row]]:
    """Yield the exact values. Raises DamagedCopy."""
    for start, end in key_ranges:
        entries = snapshot.search.scan(OpenBlocks(may_verify=True), start, end, _PAGE_ROWS, False)
        while entries:
            yield snapshot.rows_at(entries, names)
            entries = snapshot.search.scan(OpenBlocks(may_verify=True), following(entries[-1][0]), end, _PAGE_ROWS, False)


def exact_pages(snapshot: TableSnapshot, names: Sequence[str], read: IndexRead | None) -> Iterator[list[Row]] | None:
    """Return the rows that an index finds, or those of a view with altered values. None means that `column_batches` is better."""
    found = indexed_rows(snapshot, names, read)
    if found is not None:
        return (found[start : start + _PAGE_ROWS] for start in range(0, len(found), _PAGE_ROWS))
    return _row_pages(snapshot, names, scanned_ranges(read)) if _has_altered_values(snapshot) else None
