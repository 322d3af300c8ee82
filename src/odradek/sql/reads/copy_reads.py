"""Fetches the rows of one read from a snapshot of a followed table."""

from __future__ import annotations

from odradek.sql.copies.table_snapshot import TableSnapshot
from odradek.sql.reads.access_paths import Access, KeyRead
from odradek.sql.reads.index_reads import IndexRead
from odradek.sql.reads.row_runs import NotSmall
from odradek.sql.types.sql_types import Row


def read_copy(snapshot: TableSnapshot, access: Access, read: KeyRead | IndexRead, rows_max: int, *, may_verify: bool) -> list[Row]:
    if isinstance(read, IndexRead):
        parts = [snapshot.find(read.ranges, access.names, rows_max, may_verify=may_verify)]
    elif len(read.keys) <= rows_max:
        keys = read.keys if len(read.keys) == 1 else sorted(read.keys, key=snapshot.layout.stored_key)
        parts = [snapshot.get(key, access.names, may_verify=may_verify) for key in keys]
    else:
        raise NotSmall
    if None in parts:
        raise NotSmall
    return [row for part in parts for row in part or ()]
