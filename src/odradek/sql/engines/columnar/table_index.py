"""A secondary index of a table's copy: further blocks, whose keys are the *entries* of the table's rows.

An entry is the encoding of a row's indexed values, followed by its stored key. It has no row number, so merging the table's blocks leaves
the index as it is, and so does an update of other columns. An index is immutable, and belongs to one snapshot.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from typing import Final, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.changes.source_types import description_id, parse_source_type
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.collation_keys import for_each_distinct_text
from odradek.sql.engines.columnar.arrays import arrow_of, concatenated
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY, SortedKeys
from odradek.sql.engines.columnar.block_search import BlockSearch, Entry
from odradek.sql.engines.columnar.blocks import Block, Store, key_order, new_blocks, rows_only_in
from odradek.sql.engines.columnar.merging import merged
from odradek.sql.engines.columnar.table_layout import TableLayout, encoded_values
from odradek.sql.engines.views.indexes import IndexColumns, TextKey, is_indexable, value_encoder
from odradek.sql.errors import SqlError
from odradek.sql.language.collations.known import keys_checksum
from odradek.sql.language.functions.standard.source_values import text_key_function
from odradek.sql.language.types.sql_types import STRING

# Where the row's stored key starts in an entry.
_KEY_START: Final = "key_start"
# A build sorts this much at a time.
_SORTED_BYTES_MAX: Final = 32 << 20


class UnusableIndex(SqlError):
    """A value has no entry, or an index differs from its table."""


def index_signature(layout: TableLayout, columns: IndexColumns) -> str | None:
    """Return all that the entries depend on, or None if this table or this server cannot compute them."""
    parts: list[object] = []
    for name, text_key in columns:
        column = layout.source.schema.column(name)
        if column is None or name not in layout.stored or not is_indexable(column.type):
            return None
        parts.append(tuple(layout.stored[name]))
        if text_key is None:
            continue
        collation = parse_source_type(text_key.source_type).collation
        try:
            checksum = keys_checksum(collation) if description_id(collation) else 0
        except ValueError:
            return None
        parts.append((column.source_type, checksum, unicodedata.unidata_version))
    return repr(parts)


def indexed_rows(layout: TableLayout, names: Sequence[str], batch: pa.RecordBatch, row_numbers: Numbers) -> pa.RecordBatch:
    """Return the stored keys and these columns of some changes, except deletes."""
    wanted = [KEY, HAS_ROW, *layout.extra_names, *(layout.stored_names[name] for name in names)]
    present = set(batch.schema.names)
    rows = layout.select(batch.select([name for name in wanted if name in present]).take(arrow_of(row_numbers)), wanted)
    has_row = rows.column(HAS_ROW)
    return rows.filter(has_row) if has_row.false_count else rows


def stored_key_of(entry: Entry) -> bytes:
    data, rows, row = entry
    return data[rows.getter(_KEY_START)(row) :]


@final
class TableIndex:
    """The methods take a layout in which the index has its `signature`. They raise UnusableIndex, NoSpace and DamagedCopy."""

    def __init__(self, columns: IndexColumns, signature: str, blocks: Sequence[Block] = ()) -> None:
        self.columns = columns
        self.signature = signature
        self.blocks = blocks
        self.names = [column.name for column in columns]

    @cached_property
    def search(self) -> BlockSearch:
        return BlockSearch(self.blocks)

    def with_blocks(self, blocks: Sequence[Block]) -> TableIndex:
        return TableIndex(self.columns, self.signature, blocks)

    def updated(self, layout: TableLayout, removed: pa.RecordBatch, added: pa.RecordBatch, store: Store) -> TableIndex:
        """Apply one commit. Both batches are `indexed_rows`, in key order."""
        compared = [KEY, *layout.extra_names, *(layout.stored_names[name] for name in self.names)]
        if all(removed.column(name).equals(added.column(name)) for name in compared):
            return self
        if len(removed) and len(added):
            before, after = (self._entries(layout, rows, applies_text_keys=False).column(KEY) for rows in (removed, added))
            removed = removed.filter(pc.invert(pc.is_in(before, after)))
            added = added.filter(pc.invert(pc.is_in(after, before)))
        blocks = list(self.blocks)
        if len(removed):
            blocks = _without(blocks, self._entries(layout, removed))
        if len(added):
            blocks += _sorted_blocks(self._entries(layout, added), store)
        return self.with_blocks(merged(blocks, _live_entries, store))

    def caught_up(
        self, layout: TableLayout, old_blocks: Sequence[Block], table_blocks: Sequence[Block], store: Store, check: Callable[[], None]
    ) -> TableIndex:
        """Turn the index of a table with `old_blocks` into that of one with `table_blocks`. `check` raises to cancel."""

        def entries_only_in(own: Sequence[Block], others: Sequence[Block]) -> Iterator[pa.RecordBatch]:
            for block in rows_only_in(own, others):
                check()
                rows = indexed_rows(layout, self.names, block.read(), block.live_rows())
                if len(rows):
                    yield self._entries(layout, rows)

        blocks = list(self.blocks)
        for entries in _combined(entries_only_in(old_blocks, table_blocks)):
            blocks = _without(blocks, entries)
        for entries in _combined(entries_only_in(table_blocks, old_blocks)):
            blocks = merged([*blocks, *_sorted_blocks(entries, store)], _live_entries, store)
        return self.with_blocks(blocks)

    def _entries(self, layout: TableLayout, rows: pa.RecordBatch, *, applies_text_keys: bool = True) -> pa.RecordBatch:
        parts = []
        for name, text_key in self.columns:
            values, column = rows.column(layout.stored_names[name]), layout.source.schema.column(name)
            assert column is not None
            unstorable = layout.unstorable_values(rows, name)
            if text_key is not None and unstorable:
                raise UnusableIndex("A value has no sort key.")
            if text_key is not None and applies_text_keys:
                parts.append(encoded_values(STRING, _text_keys(text_key, values)))
            elif unstorable:
                exact = [unstorable.get(row, value) for row, value in enumerate(layout.storages[name].values(values))]
                parts.append(pa.array(list(map(value_encoder(column.type), exact)), pa.binary()))
            else:
                parts.append(encoded_values(column.type, values))
        keys = rows.column(KEY)
        entries = pc.binary_join_element_wise(*parts, keys, b"")
        key_starts = pc.subtract(pc.binary_length(entries), pc.binary_length(keys)).cast(pa.int64())
        return pa.RecordBatch.from_arrays([entries, key_starts], [KEY, _KEY_START])


def _text_keys(text_key: TextKey, texts: pa.Array) -> pa.Array:
    key_of = text_key_function(*text_key)
    compute = for_each_distinct_text(lambda row: key_of(row[0]), parse_source_type(text_key.source_type))
    try:
        keys = compute(pa.Table.from_arrays([texts], ["text"]))
        return pa.array([None if key is None else key.encode(errors="surrogatepass") for key in keys], pa.binary())
    except ValueError as error:
        raise UnusableIndex(f"A value has no sort key: {error}") from error


def _sorted_blocks(entries: pa.RecordBatch, store: Store) -> Iterator[Block]:
    return new_blocks(entries, key_order(entries), 0, store)


def _live_entries(block: Block) -> pa.RecordBatch:
    return block.only_live(block.read().select([KEY, _KEY_START]))


def _without(blocks: Sequence[Block], entries: pa.RecordBatch) -> list[Block]:
    keys = SortedKeys(entries.column(KEY).take(arrow_of(key_order(entries))))
    remaining, found_count = [], 0
    for block in blocks:
        found = block.find(keys)
        remaining.append(block if found is None else block.without(found[1]))
        found_count += 0 if found is None else len(found[1])
    if found_count != keys.count:
        raise UnusableIndex("The index lacks the entry of a row.")
    return [block for block in remaining if block.live_count]


def changed_row_count(old_blocks: Sequence[Block], new_blocks: Sequence[Block]) -> int:
    """The number of entries that `caught_up` computes."""
    return sum(block.live_count for block in (*rows_only_in(old_blocks, new_blocks), *rows_only_in(new_blocks, old_blocks)))


def _combined(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    pending: list[pa.RecordBatch] = []
    size_bytes = 0
    for batch in batches:
        pending.append(batch)
        size_bytes += batch.nbytes
        if size_bytes >= _SORTED_BYTES_MAX:
            yield concatenated(pending)
            pending, size_bytes = [], 0
    if pending:
        yield concatenated(pending)
