"""A *block* is an immutable batch of changes in key order, with a bitmap of those that are still the latest of their keys.

A key is live in at most one block of a table. So blocks need no order, a scan compares no keys, and any blocks can be merged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import ceil
from typing import Final, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.columnar.arrays import arrow_of, flags_of, numbers_of
from odradek.sql.engines.columnar.block_files import BlockFile
from odradek.sql.engines.columnar.block_rows import KEY, BlockRows, SortedKeys

BLOCK_ROWS: Final = 65_536
BLOCK_BYTES: Final = 8 << 20
TIMESTAMP: Final = "timestamp"
# This column is not in row order. It has the sorted hashes of the keys, each with its row number in the lowest bits.
_INDEX: Final = "index"
_ROW_BITS: Final = np.uint64(0xFFFF)
# A binary search for this many keys costs less than the vectorized use of the index. A block of so few rows has no such column.
_SEARCHED_KEYS_MAX: Final = 8

# Returns the batch, if it stays in memory, or its file.
Store = Callable[[pa.RecordBatch], "pa.RecordBatch | BlockFile"]


def following(key: bytes) -> bytes:
    """Return the smallest larger key."""
    return key + b"\0"


@final
@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Block:
    """Reading it raises DamagedCopy."""

    content: BlockRows | BlockFile
    first: bytes
    last: bytes
    row_count: int
    size_bytes: int
    oldest_ms: int
    # How many merges have narrowed its range of keys.
    level: int
    live_count: int
    # One bit for each row, in Arrow's order. None means that all rows are live.
    live_bits: bytes | None = None

    def open(self) -> BlockRows:
        return self.content.open() if isinstance(self.content, BlockFile) else self.content

    def read(self) -> pa.RecordBatch:
        return self.open().batch

    def keys(self) -> SortedKeys:
        return self.open().keys

    def is_live(self, row: int) -> bool:
        return self.live_bits is None or bool(self.live_bits[row >> 3] >> (row & 7) & 1)

    def live_flags(self) -> Numbers:
        if self.live_bits is None:
            return np.ones(self.row_count, bool)
        return np.unpackbits(np.frombuffer(self.live_bits, np.uint8), count=self.row_count, bitorder="little").view(bool)

    def live_rows(self) -> Numbers:
        if self.live_bits is None:
            return np.arange(self.row_count)
        if self.live_count > _SEARCHED_KEYS_MAX:
            return np.flatnonzero(self.live_flags())
        bits, rows = int.from_bytes(self.live_bits, "little"), []
        while bits:
            rows.append(bits.bit_length() - 1)
            bits ^= 1 << rows[-1]
        return np.array(rows[::-1], np.int64)

    def only_live(self, rows: pa.RecordBatch, start: int = 0) -> pa.RecordBatch:
        """Filter consecutive rows of this block, which begin at `start`."""
        if self.live_bits is None:
            return rows
        return rows.filter(pa.Array.from_buffers(pa.bool_(), len(rows), [None, pa.py_buffer(self.live_bits)], offset=start))

    def without(self, live_rows: Numbers) -> Block:
        flags = self.live_flags()
        flags[live_rows] = False
        return self.with_live(flags)

    def row_of(self, key: bytes) -> int | None:
        """For a key between `first` and `last`. Return None unless it is live here."""
        keys = self.keys()
        row = keys.search(key)
        return row if self.is_live(row) and keys.at(row) == key else None

    def without_row(self, row: int) -> Block:
        bits = bytearray(self.live_bits or ((1 << self.row_count) - 1).to_bytes((self.row_count + 7) // 8, "little"))
        bits[row >> 3] ^= 1 << (row & 7)
        return replace(self, live_count=self.live_count - 1, live_bits=bytes(bits))

    def with_live(self, flags: Numbers) -> Block:
        return replace(self, live_count=int(np.count_nonzero(flags)), live_bits=np.packbits(flags, bitorder="little").tobytes())

    def find(self, wanted: SortedKeys) -> tuple[Numbers, Numbers] | None:
        """Return the positions of the wanted keys that are live here, and their rows."""
        start, end = wanted.search(self.first), wanted.search(following(self.last))
        if start == end:
            return None
        if min(end - start, self.row_count) <= _SEARCHED_KEYS_MAX:
            return self._search(wanted, range(start, end))
        positions, rows = self._look_up(wanted.array[start:end], wanted.hashes[start:end])
        return (positions + start, rows) if len(rows) else None

    def _search(self, wanted: SortedKeys, candidates: range) -> tuple[Numbers, Numbers] | None:
        keys = self.keys()
        if len(candidates) <= self.row_count:
            pairs = [(position, keys.search(wanted.at(position))) for position in candidates]
        else:
            pairs = [(wanted.search(keys.at(row)), row) for row in range(self.row_count)]
        found = {
            position: row for position, row in pairs if position in candidates and keys.at(row) == wanted.at(position) and self.is_live(row)
        }
        return (np.array(list(found)), np.array(list(found.values()))) if found else None

    def _look_up(self, wanted: pa.Array, hashes: Numbers) -> tuple[Numbers, Numbers]:
        batch = self.read()
        index = numbers_of(batch.column(_INDEX), np.uint64)
        # A search for ascending values has far fewer cache misses.
        order = hashes.argsort()
        ascending = hashes[order]
        starts = index.searchsorted(ascending & ~_ROW_BITS)
        counts = index.searchsorted(ascending | _ROW_BITS, "right") - starts
        positions = np.repeat(order, counts)
        if not len(positions):
            return positions, positions
        entries = np.repeat(starts + counts - counts.cumsum(), counts) + np.arange(len(positions))
        rows = (index[entries] & _ROW_BITS).astype(np.int64)
        is_same = flags_of(pc.equal(batch.column(KEY).take(arrow_of(rows)), wanted.take(arrow_of(positions))))
        is_found = is_same & self.live_flags()[rows]
        return positions[is_found], rows[is_found]


def key_order(changes: pa.RecordBatch) -> Numbers:
    """The sort is stable."""
    if len(changes) == 1:
        return np.zeros(1, np.int64)
    return numbers_of(pc.sort_indices(changes.column(KEY)))


def latest_of_each_key(changes: pa.RecordBatch) -> Numbers:
    """Return row numbers in key order."""
    order = key_order(changes)
    if len(order) == 1:
        return order
    keys = changes.column(KEY).take(arrow_of(order))
    is_last = np.append(flags_of(pc.not_equal(keys[:-1], keys[1:])), True)
    latest: Numbers = order[is_last]
    return latest


def rows_only_in(own: Sequence[Block], others: Sequence[Block]) -> Iterator[Block]:
    """Yield blocks with the live rows that are not live in the same batch or file among `others`. A merged row counts as another one."""
    by_content = {id(block.content): block for block in others}
    for block in own:
        other = by_content.get(id(block.content))
        if other is None:
            yield block
        elif other is not block and other.live_bits is not None:
            own_bits = (1 << block.row_count) - 1 if block.live_bits is None else int.from_bytes(block.live_bits, "little")
            if bits := own_bits & ~int.from_bytes(other.live_bits, "little"):
                yield replace(block, live_count=bits.bit_count(), live_bits=bits.to_bytes(len(other.live_bits), "little"))


def new_blocks(changes: pa.RecordBatch, order: Numbers, level: int, store: Store) -> Iterator[Block]:
    """`order` selects changes with distinct, ascending keys."""
    size_bytes = changes.nbytes * len(order) / len(changes) if len(order) > 1 else 0
    count = min(len(order), ceil(max(len(order) / BLOCK_ROWS, size_bytes / BLOCK_BYTES)))
    bounds = [len(order) * number // count for number in range(count)]
    for start, end in pairwise([*bounds, len(order)]):
        yield new_block(changes.take(arrow_of(order[start:end])), level, store)


def new_block(rows: pa.RecordBatch, level: int, store: Store) -> Block:
    """The rows have distinct, ascending keys, and are not a slice."""
    keys = SortedKeys(rows.column(KEY))
    if len(rows) <= _SEARCHED_KEYS_MAX:
        stored = store(rows)
    else:
        index = np.sort(keys.hashes & ~_ROW_BITS | np.arange(len(rows), dtype=np.uint64))
        stored = store(rows.append_column(_INDEX, arrow_of(index)))
    has_timestamps = rows.schema.get_field_index(TIMESTAMP) >= 0
    return Block(
        content=stored if isinstance(stored, BlockFile) else BlockRows(stored),
        first=keys.at(0),
        last=keys.at(len(rows) - 1),
        row_count=len(rows),
        size_bytes=rows.get_total_buffer_size(),
        oldest_ms=int(numbers_of(rows.column(TIMESTAMP)).min()) if has_timestamps else 0,
        level=level,
        live_count=len(rows),
    )
