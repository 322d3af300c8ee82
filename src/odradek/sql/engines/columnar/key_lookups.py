"""Finds the rows of a snapshot that have any of many values in some columns: by the primary key, by an index, or by a scan.

The result can have further rows, because close values can have the same bytes in an index. The caller compares the values again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.columnar.arrays import flags_of
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.block_rows import HAS_ROW, BlockRows, SortedKeys
from odradek.sql.engines.columnar.block_search import BlockSearch, Entry, OpenBlocks
from odradek.sql.engines.columnar.blocks import following
from odradek.sql.engines.columnar.differences import PAGE_ROWS, matches
from odradek.sql.engines.columnar.table_index import TableIndex, UnusableIndex, stored_key_of
from odradek.sql.engines.columnar.table_snapshot import KeyRanges, TableSnapshot
from odradek.sql.engines.duck.storage import Storage, storage_of
from odradek.sql.engines.views.encoding import END, are_plain
from odradek.sql.engines.views.indexes import IndexColumns, IndexedColumn, is_indexable, key_index_columns, value_encoder
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import DecimalType, Row

# Row numbers in one block.
Found: TypeAlias = tuple[BlockRows, Sequence[int]]

# From this many keys on, the vectorized search of each block is faster than a binary search for each key.
_VECTORIZED_KEYS_MIN: Final = 64
# A search for one range costs about as much as a scan of this many rows.
_SCANNED_ROWS_PER_RANGE: Final = 400
_SCANNED_KEYS_MIN: Final = 256
# See `TableLayout.stored_key`.
_UNFIT_KEYS: Final = (b"\0", b"\1")


class LookupPath(NamedTuple):
    """The columns whose values make up a whole key, or a prefix of the key or of an index. Without any, a lookup scans."""

    names: tuple[str, ...]
    is_whole_key: bool = False
    table_index: TableIndex | None = None


def lookup_path(snapshot: TableSnapshot, by: Collection[str]) -> LookupPath:
    schema = snapshot.source.schema
    key = tuple([column.name for column in schema.keys])
    if all(name in by for name in key):
        return LookupPath(key, is_whole_key=True)
    wanted = {column.name for column in wanted_index(snapshot, by)}
    prefix = key_index_columns(schema)[: len(wanted)]
    if set(prefix) == wanted:
        return LookupPath(prefix)
    for columns, index in snapshot.indexes.items():
        leading = columns[: len(wanted)]
        if {name for name, text_key in leading if text_key is None} == wanted:
            return LookupPath(tuple([column.name for column in leading]), table_index=index)
    return LookupPath(())


def wanted_index(snapshot: TableSnapshot, by: Collection[str]) -> IndexColumns:
    """Its columns are in the table's order, so that all lookups by the same columns share it."""
    columns = snapshot.source.schema.columns
    return tuple([IndexedColumn(column.name) for column in columns if column.name in by and is_indexable(column.type)])


def find_rows(snapshot: TableSnapshot, path: LookupPath, by: Sequence[str], keys: Collection[Row]) -> Iterator[Found]:
    """`keys` have the values of `by`. Raises DamagedCopy, and UnusableIndex after it has discarded the path's index."""
    if not keys or not snapshot.blocks:
        return
    is_dense = len(keys) >= _SCANNED_KEYS_MIN and len(keys) * _SCANNED_ROWS_PER_RANGE > snapshot.row_count
    if not path.names or (is_dense and not path.is_whole_key and all(_is_comparable(snapshot, name) for name in path.names)):
        yield from _scan(snapshot, by, keys)
        return
    positions = list(map(by.index, path.names))
    opened = OpenBlocks(may_verify=True)
    if path.is_whole_key:
        stored_key = snapshot.layout.stored_key
        stored_keys = {stored_key(tuple([key[position] for position in positions])) for key in keys}
        yield from _by_stored_keys(snapshot, [data for data in stored_keys if data >= _UNFIT_KEYS[1]], opened)
        prefixes = set()
    else:
        encoders = [(position, value_encoder(snapshot.layout.type_of(by[position]))) for position in positions]
        prefixes = {b"".join([encode(key[position]) for position, encode in encoders]) for key in keys}
    ranges = [(prefix, prefix + END) for prefix in prefixes]
    if path.table_index is not None:
        yield from _by_index(snapshot, path.table_index, ranges, opened)
    else:
        for entries in _pages(snapshot.search, [*ranges, _UNFIT_KEYS], opened):
            yield from _grouped(entries)


def _by_index(snapshot: TableSnapshot, index: TableIndex, ranges: KeyRanges, opened: OpenBlocks) -> Iterator[Found]:
    pages = _pages(index.search, ranges, opened)
    while True:
        try:
            stored_keys = list(map(stored_key_of, next(pages, ())))
        except DamagedCopy as error:
            raise _discarded(snapshot, index, UnusableIndex(error.message)) from error
        if not stored_keys:
            return
        found = _by_stored_keys(snapshot, stored_keys, opened)
        if sum([len(numbers) for _, numbers in found]) != len(stored_keys):
            raise _discarded(snapshot, index, UnusableIndex("The index has an entry without a row."))
        yield from found


def _discarded(snapshot: TableSnapshot, index: TableIndex, error: UnusableIndex) -> UnusableIndex:
    if snapshot.index_requests is not None:
        snapshot.index_requests.discard(index.columns, error)
    return error


def _pages(search: BlockSearch, ranges: KeyRanges, opened: OpenBlocks) -> Iterator[list[Entry]]:
    entries: list[Entry] = []
    # The bytes of an integer beyond 64 bits start like those of NULL or of an unfit key, so the ranges can overlap.
    reached = b""
    for start, end in sorted(ranges):
        if end <= reached:
            continue
        first, reached = max(start, reached), end
        entries += search.scan(opened, first, end, PAGE_ROWS - len(entries), False)
        while len(entries) == PAGE_ROWS:
            yield entries
            entries = search.scan(opened, following(entries[-1][0]), end, PAGE_ROWS, False)
    if entries:
        yield entries


def _by_stored_keys(snapshot: TableSnapshot, stored_keys: Collection[bytes], opened: OpenBlocks) -> list[Found]:
    if len(stored_keys) < max(_VECTORIZED_KEYS_MIN, 16 * len(snapshot.blocks)):
        find = snapshot.search.find
        return _grouped([entry for stored_key in stored_keys if (entry := find(stored_key, opened)) is not None])
    found: list[Found] = []
    for block, _, numbers in matches(SortedKeys(pa.array(sorted(stored_keys), pa.binary())), snapshot.blocks):
        rows = opened[block]
        is_row = slice(None) if rows.row_bits is None else flags_of(rows.batch.column(HAS_ROW))[numbers]
        found.append((rows, numbers[is_row].tolist()))
    return found


def _grouped(entries: Sequence[Entry]) -> list[Found]:
    numbers: defaultdict[BlockRows, list[int]] = defaultdict(list)
    for _, rows, number in entries:
        numbers[rows].append(number)
    return list(numbers.items())


def _is_comparable(snapshot: TableSnapshot, name: str) -> bool:
    """Whether values of a column are equal exactly if Arrow stores the same bytes for them."""
    sql_type = snapshot.layout.type_of(name)
    return isinstance(sql_type, DecimalType) or are_plain([sql_type])


def _scan(snapshot: TableSnapshot, by: Sequence[str], keys: Collection[Row]) -> Iterator[Found]:
    layout = snapshot.layout
    value_sets = {
        name: _value_set(storage_of(layout.type_of(name)), {key[position] for key in keys})
        for position, name in enumerate(by)
        if _is_comparable(snapshot, name)
    }
    for block in snapshot.blocks:
        rows = block.open()
        flags = block.live_flags()
        if rows.row_bits is not None:
            flags &= flags_of(rows.batch.column(HAS_ROW))
        columns = layout.select(rows.batch, [layout.stored_names[name] for name in value_sets]).columns
        for column, value_set in zip(columns, value_sets.values(), strict=True):
            flags &= flags_of(pc.is_in(column, value_set, skip_nulls=False))
        numbers = np.flatnonzero(flags)
        for start in range(0, len(numbers), PAGE_ROWS):
            yield rows, numbers[start : start + PAGE_ROWS].tolist()


def _value_set(storage: Storage, values: Collection[Any]) -> pa.Array:
    """A value that Arrow cannot store becomes NULL, as it does in a view's block."""
    try:
        return storage.array(list(values))
    except SqlError:
        if len(values) == 1:
            return storage.array([None])
        return pa.concat_arrays([_value_set(storage, [value]) for value in values])
