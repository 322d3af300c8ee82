"""Converts the columns of a table's copy to the keys and versions that a reader would make of the same records."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.copies.table_snapshot import ChangeBatch, TableSnapshot
from odradek.sql.duck.storage import storage_of
from odradek.sql.rows.source_rows import source_columns
from odradek.sql.types.sql_types import SqlType
from odradek.sql.views.bulk_start import CopyRequest, TableContents, TableSlice
from odradek.sql.views.encoding import key_getter, pack, pack_all
from odradek.sql.views.plan import ReadStep

# All steps process a slice in one turn of the event loop.
SLICE_ROWS: Final = 2_048
_SLICE_BYTES: Final = 1 << 20
# In a copy, this precedes the identity of a key that does not fit the primary key.
_UNFIT_KEY: Final = b"\0"


def table_contents(snapshot: TableSnapshot, request: CopyRequest) -> TableContents:
    """A key belongs to the partition of its latest record."""
    step = request.step
    batches = snapshot.changes([column.name for column in step.columns], request.cursor)
    stored_types = {column.name: column.type for column in source_columns(snapshot.source)}
    slices = (_converted(part, step, stored_types, request.offsets) for batch in batches for part in _parts(_combined(batch)))
    return TableContents(snapshot.row_count, snapshot.versions, slices)


def _combined(batch: ChangeBatch) -> pa.Table:
    arrays = [batch.partitions, batch.keys, batch.timestamps_ms, batch.positions, batch.tags, batch.has_row, *batch.columns]
    return pa.table(arrays, names=[str(index) for index in range(len(arrays))])


def _parts(table: pa.Table) -> Iterator[pa.Table]:
    start = 0
    while start < len(table):
        part = table.slice(start, SLICE_ROWS)
        while len(part) > 1 and part.nbytes > _SLICE_BYTES:
            part = part.slice(0, len(part) // 2)
        start += len(part)
        yield part


def _converted(part: pa.Table, step: ReadStep, stored_types: Mapping[str, SqlType], wanted: Collection[int]) -> TableSlice:
    selected = part.filter(pc.is_in(part.column(0), pa.array(list(wanted), pa.int64())))
    partitions, stored_keys, timestamps_ms, positions, tags, has_row, *arrays = selected.columns
    columns = [storage_of(stored_types[column.name]).values(array) for column, array in zip(step.columns, arrays, strict=True)]
    rows: list[Any] = list(zip(*columns, strict=True))
    key_of = key_getter(step.columns[: len(step.source.key or ())])
    keys, packed_rows = pack_all(list(map(key_of, rows))), pack_all(rows)
    for index in pc.indices_nonzero(pc.invert(has_row.combine_chunks())).to_pylist():
        rows[index], packed_rows[index] = None, b""
        stored_key = stored_keys[index].as_py()
        if stored_key.startswith(_UNFIT_KEY):
            keys[index] = pack(stored_key.removeprefix(_UNFIT_KEY))
    versions = zip(_repetitive(timestamps_ms), _repetitive(partitions), packed_rows, _repetitive(positions), _repetitive(tags), strict=True)
    return TableSlice(keys, list(versions), rows, len(part), part.nbytes, part.column(1)[-1].as_py())


def _repetitive(array: pa.ChunkedArray) -> list[Any]:
    """The values of a column that is often constant."""
    distinct = array.unique()
    values: list[Any] = distinct.to_pylist() * len(array) if len(distinct) == 1 else array.to_pylist()
    return values
