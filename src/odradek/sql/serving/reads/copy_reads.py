"""Fetches the rows of one read from a snapshot of a followed table, or of a view that runs in a circuit."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.block_search import Entry, OpenBlocks, Unverified
from odradek.sql.engines.columnar.table_index import TableIndex, UnusableIndex, stored_key_of
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.lookups.access_paths import Access, KeyRead
from odradek.sql.serving.reads.lookups.index_order import read_entries
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.rows.row_runs import NotSmall, TooSlow


def read_copy(snapshot: TableSnapshot, access: Access, read: KeyRead | IndexRead, rows_max: int, *, may_verify: bool) -> list[Row]:
    """Raises DamagedCopy and NotSmall. Without `may_verify`, it raises TooSlow for a file whose checksum has yet to be verified."""
    return read_columns(snapshot, access.names, read, rows_max, may_verify=may_verify)


def read_columns(snapshot: TableSnapshot, names: Sequence[str], read: KeyRead | IndexRead, rows_max: int, *, may_verify: bool) -> list[Row]:
    """Like `read_copy`."""
    opened = OpenBlocks(may_verify)
    try:
        if isinstance(read, KeyRead):
            entries = _by_keys(snapshot, read, rows_max, opened)
        elif read.index_columns:
            entries = _by_index(snapshot, read, rows_max, opened)
        elif read.first is None and snapshot.row_count > rows_max and not read.is_narrowed:
            entries = None
        else:
            entries = read_entries(partial(snapshot.search.scan, opened), read.ranges, read.first, rows_max)
    except Unverified:
        raise TooSlow from None
    if entries is None:
        raise NotSmall
    return snapshot.rows_at(entries, names)


def _by_keys(snapshot: TableSnapshot, read: KeyRead, rows_max: int, opened: OpenBlocks) -> list[Entry] | None:
    if len(read.keys) > rows_max:
        return None
    find, keys = snapshot.search.find, list(map(snapshot.layout.stored_key, read.keys))
    # A view's rows are in the order of the query's keys, as those of a state store are.
    if snapshot.source.view is None:
        keys.sort()
    return [entry for key in keys if (entry := find(key, opened)) is not None]


def _by_index(snapshot: TableSnapshot, read: IndexRead, rows_max: int, opened: OpenBlocks) -> list[Entry] | None:
    index = snapshot.indexes.get(read.index_columns)
    if index is None:
        if snapshot.index_requests is not None:
            snapshot.index_requests.request(read.index_columns)
        # A read may return more rows than it needs, so a small table needs no other route meanwhile.
        is_small = snapshot.row_count <= rows_max
        return read_entries(partial(snapshot.search.scan, opened), ALL_KEYS, None, rows_max) if is_small else None
    try:
        index_entries = read_entries(partial(index.search.scan, opened), read.ranges, read.first, rows_max)
    except DamagedCopy as error:
        _discard(snapshot, index, error)
        return None
    if index_entries is None:
        return None
    entries, find = [], snapshot.search.find
    for index_entry in index_entries:
        entry = find(stored_key_of(index_entry), opened)
        if entry is None:
            _discard(snapshot, index, UnusableIndex("The index has an entry without a row."))
            return None
        entries.append(entry)
    return entries


def _discard(snapshot: TableSnapshot, index: TableIndex, error: SqlError) -> None:
    if snapshot.index_requests is not None:
        snapshot.index_requests.discard(index.columns, error)
