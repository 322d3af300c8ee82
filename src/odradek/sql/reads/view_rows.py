"""Scans the snapshot of a view that runs in a circuit."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final

import pyarrow as pa

from odradek.sql.copies.block_search import OpenBlocks
from odradek.sql.copies.blocks import following
from odradek.sql.copies.table_layout import ALL_KEYS
from odradek.sql.copies.table_snapshot import KeyRanges, TableSnapshot
from odradek.sql.copies.view_layout import has_packed_rows
from odradek.sql.reads.copy_reads import read_columns
from odradek.sql.reads.index_reads import IndexRead
from odradek.sql.reads.row_runs import NotSmall
from odradek.sql.types.sql_types import Row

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


def stored_batches(
    snapshot: TableSnapshot, all_names: Sequence[str], used: Collection[str], key_ranges: KeyRanges
) -> Iterator[list[Row] | pa.RecordBatch]:
    """Yield rows of all these columns, in which the unused ones may be NULL. Raises DamagedCopy."""
    if any(has_packed_rows(block.read()) for block in snapshot.blocks):
        yield from _pages(snapshot, all_names, key_ranges)
        return
    names = [name for name in all_names if name in used]
    for row_count, arrays in snapshot.select(names, key_ranges):
        by_name = dict(zip(names, arrays, strict=True))
        yield pa.RecordBatch.from_arrays([by_name.get(name, pa.nulls(row_count)) for name in all_names], all_names)


def _pages(snapshot: TableSnapshot, names: Sequence[str], key_ranges: KeyRanges) -> Iterator[list[Row]]:
    for start, end in key_ranges:
        entries = snapshot.search.scan(OpenBlocks(may_verify=True), start, end, _PAGE_ROWS, False)
        while entries:
            yield snapshot.rows_at(entries, names)
            entries = snapshot.search.scan(OpenBlocks(may_verify=True), following(entries[-1][0]), end, _PAGE_ROWS, False)
