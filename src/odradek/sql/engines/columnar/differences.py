"""The rows in which two snapshots of a table or a view differ.

Snapshots share their blocks, so a comparison of the bitmaps finds the changed rows without reading any other. A merge moves rows to new
blocks, where their partitions and offsets identify them. So a difference costs as much as the changes and merges between its snapshots.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import repeat
from typing import Final, TypeAlias, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.columnar.arrays import arrow_of, flags_of, numbers_of
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY, SortedKeys
from odradek.sql.engines.columnar.blocks import TIMESTAMP, Block, rows_only_in
from odradek.sql.engines.columnar.table_layout import OFFSET, PARTITION, TableLayout
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.views.encoding import END, Change, consolidator, pack
from odradek.sql.language.types.sql_types import Row

# The old and the new row of a key.
RowPair: TypeAlias = tuple[Row | None, Row | None]

PAGE_ROWS: Final = 4_096
# So few rows are paired in a dict, which is faster than searching the blocks.
_FEW_ROWS_MAX: Final = 32
# The same for recognizing the rows of a merge.
_FEW_STAMPS_MAX: Final = 256
# `boundaries` samples this many keys for each part.
_SAMPLES_PER_PART: Final = 64


@final
class SnapshotDifference:
    """In `removed` and `added`, only the rows that differ are live. Any thread may use it. The methods raise DamagedCopy."""

    def __init__(self, before: TableLayout, after: TableLayout, removed: Sequence[Block], added: Sequence[Block]) -> None:
        self._before = before
        self._after = after
        self.removed = removed
        self.added = added
        # If the snapshots have different layouts, this includes rows that are equal.
        self.count = sum(block.live_count for block in (*removed, *added))

    @property
    def size_bytes(self) -> int:
        """An estimate, with all columns."""
        return sum(block.size_bytes * block.live_count // block.row_count for block in (*self.removed, *self.added))

    def in_columns(self, names: Sequence[str]) -> SnapshotDifference:
        """Return the difference without the keys whose old and new rows are identical in these columns. This decodes no row."""
        remaining = {block: block for block in self.removed}
        added = []
        for block in self.added:
            numbers, is_changed = block.live_rows(), block.live_flags()
            for other, positions, old_rows in matches(_keys_at(block, numbers), self.removed):
                new_rows = numbers[positions]
                old, new = _columns_at(self._before, other, old_rows, names), _columns_at(self._after, block, new_rows, names)
                is_identical = identical_rows(old, new, len(new_rows))
                is_changed[new_rows[is_identical]] = False
                remaining[other] = remaining[other].without(old_rows[is_identical])
            added.append(block.with_live(is_changed))
        return self._with_blocks(remaining.values(), added)

    def boundaries(self, part_count: int) -> list[bytes]:
        """Return the ends of this many ascending ranges of stored keys, which have similar numbers of changes."""
        stride = 1 + self.count // (part_count * _SAMPLES_PER_PART)
        sample: list[bytes] = []
        for block in (*self.removed, *self.added):
            sample += map(block.keys().at, block.live_rows()[::stride].tolist())
        sample.sort()
        return [*(sample[len(sample) * number // part_count] for number in range(1, part_count)), END]

    def between(self, start: bytes, end: bytes) -> SnapshotDifference:
        """Return the difference in the stored keys from `start` until before `end`."""
        return self._with_blocks(_between(self.removed, start, end), _between(self.added, start, end))

    def _with_blocks(self, removed: Iterable[Block], added: Iterable[Block]) -> SnapshotDifference:
        removed, added = ([block for block in blocks if block.live_count] for blocks in (removed, added))
        return SnapshotDifference(self._before, self._after, removed, added)

    def changes(self, names: Sequence[str]) -> list[Change]:
        """Return the net changes of these columns, with the values that a scan has."""
        changes: list[Change] = []
        for layout, blocks, weight in ((self._before, self.removed, -1), (self._after, self.added, 1)):
            for block in blocks:
                changes += zip(layout.scanned_rows(block.open(), block.live_rows().tolist(), names), repeat(weight))
        if len(changes) < 2:
            return changes
        return consolidator([self._after.type_of(name) for name in names])(changes)

    def pairs(self, names: Sequence[str]) -> Iterator[list[RowPair]]:
        """Yield pages of the keys whose rows differ in these columns. The deletions come first."""
        if self.count <= _FEW_ROWS_MAX:
            yield from filter(None, [self._few_pairs(names)])
            return
        for block, numbers in _pages(self.removed):
            is_deleted = np.ones(len(numbers), bool)
            for _, positions, _ in matches(_keys_at(block, numbers), self.added):
                is_deleted[positions] = False
            if is_deleted.any():
                yield [(row, None) for row in self._before.exact_rows(block.open(), numbers[is_deleted].tolist(), names)]
        for block, numbers in _pages(self.added):
            old_rows: dict[int, Row] = {}
            for other, positions, found in matches(_keys_at(block, numbers), self.removed):
                old_rows.update(zip(positions.tolist(), self._before.exact_rows(other.open(), found.tolist(), names), strict=True))
            page: list[RowPair] = []
            for position, new in enumerate(self._after.exact_rows(block.open(), numbers.tolist(), names)):
                old = old_rows.get(position)
                if old is None or pack(old) != pack(new):
                    page.append((old, new))
            if page:
                yield page

    def _few_pairs(self, names: Sequence[str]) -> list[RowPair]:
        old, new = _by_key(self._before, self.removed, names), _by_key(self._after, self.added, names)
        deleted: list[RowPair] = [(row, None) for key, row in old.items() if key not in new]
        return deleted + [(old.get(key), row) for key, row in new.items() if key not in old or pack(old[key]) != pack(row)]


def _between(blocks: Sequence[Block], start: bytes, end: bytes) -> Iterator[Block]:
    for block in blocks:
        if start <= block.last and block.first < end:
            keys, is_live = block.keys(), block.live_flags()
            is_live[: keys.search(start)] = False
            is_live[keys.search(end) :] = False
            yield block.with_live(is_live)


def _columns_at(layout: TableLayout, block: Block, numbers: Numbers, names: Sequence[str]) -> list[pa.Array]:
    stored_names = [*(layout.stored_names[name] for name in names), *layout.extra_names]
    return [column.take(arrow_of(numbers)) for column in layout.select(block.read(), stored_names).columns]


def identical_rows(own: Sequence[pa.Array], others: Sequence[pa.Array], row_count: int) -> Numbers:
    """Return a flag for each row. Unlike in a comparison, NULL equals NULL, NaN equals NaN, and the two zeros of a double differ."""
    is_identical = np.ones(row_count, bool)
    for left, right in zip(own, others, strict=True):
        is_identical &= _are_identical(left, right)
    return is_identical


def _are_identical(left: pa.Array, right: pa.Array) -> Numbers:
    is_identical: Numbers
    if left.type != right.type:
        is_identical = np.zeros(len(left), bool)
    elif pa.types.is_nested(left.type):
        is_identical = np.array([pack(own) == pack(other) for own, other in zip(left.to_pylist(), right.to_pylist(), strict=True)])
    elif pa.types.is_float64(left.type):
        is_null, is_other_null = flags_of(left.is_null()), flags_of(right.is_null())
        is_identical = (is_null == is_other_null) & (is_null | (numbers_of(left) == numbers_of(right)))
    else:
        is_identical = flags_of(pc.coalesce(pc.equal(left, right), pc.and_(left.is_null(), right.is_null())))
    return is_identical


def _by_key(layout: TableLayout, blocks: Sequence[Block], names: Sequence[str]) -> dict[bytes, Row]:
    found: dict[bytes, Row] = {}
    for block in blocks:
        rows, numbers = block.open(), block.live_rows().tolist()
        found.update(zip(map(rows.keys.at, numbers), layout.exact_rows(rows, numbers, names), strict=True))
    return found


def difference(before: TableSnapshot | None, after: TableSnapshot) -> SnapshotDifference:
    """None stands for an empty table. Raises DamagedCopy."""
    if before is None:
        return block_difference(after.layout, after.layout, (), after.blocks)
    return block_difference(before.layout, after.layout, before.blocks, after.blocks)


def block_difference(before: TableLayout, after: TableLayout, old: Sequence[Block], new: Sequence[Block]) -> SnapshotDifference:
    if old is new:
        return SnapshotDifference(before, after, (), ())
    removed, added = list(rows_only_in(old, new)), list(rows_only_in(new, old))
    # A copy that starts again has a new layout, and its offsets can belong to another log.
    if before is after and removed and added:
        _drop_moved_rows(removed, added, {id(block.content) for block in new})
    return SnapshotDifference(before, after, _without_deletes(removed), _without_deletes(added))


def matches(keys: SortedKeys, blocks: Sequence[Block]) -> Iterator[tuple[Block, Numbers, Numbers]]:
    """Yield each block in which some of the keys are live, with the positions of those keys and their rows."""
    first, last = keys.at(0), keys.at(keys.count - 1)
    for block in blocks:
        if block.first <= last and first <= block.last and (found := block.find(keys)) is not None:
            yield block, *found


def _drop_moved_rows(removed: list[Block], added: list[Block], remaining: set[int]) -> None:
    """`remaining` has the ids of the contents that the later snapshot has. A row has moved only if its block is gone."""
    merged_numbers = [number for number, block in enumerate(removed) if id(block.content) not in remaining]
    if merged_numbers and sum([block.live_count for block in (*removed, *added)]) <= _FEW_STAMPS_MAX:
        removed_stamps, added_stamps = (list(map(_live_stamps, blocks)) for blocks in (removed, added))
        moved = set().union(*removed_stamps).intersection(set().union(*added_stamps))
        removed[:] = map(_without_stamps, removed, removed_stamps, repeat(moved))
        added[:] = map(_without_stamps, added, added_stamps, repeat(moved))
        return
    for added_number, target in enumerate(added):
        overlapping = [number for number in merged_numbers if removed[number].first <= target.last and target.first <= removed[number].last]
        if not overlapping:
            continue
        stamps = _stamps(target)
        order = stamps[0].argsort()
        is_live = target.live_flags()
        for number in overlapping:
            rows, target_rows = _same_stamps(removed[number], stamps, order)
            is_moved = is_live[target_rows]
            if is_moved.any():
                removed[number] = removed[number].without(rows[is_moved])
                is_live[target_rows[is_moved]] = False
        added[added_number] = target.with_live(is_live)


def _live_stamps(block: Block) -> dict[Row, int]:
    """The row numbers by the columns that identify a row."""
    rows, numbers = block.open(), block.live_rows().tolist()
    columns = [map(rows.getter(name), numbers) for name in (OFFSET, TIMESTAMP, PARTITION) if rows.batch.schema.get_field_index(name) >= 0]
    return dict(zip(zip(*columns, strict=True), numbers, strict=True))


def _without_stamps(block: Block, stamps: dict[Row, int], moved: set[Row]) -> Block:
    numbers = [number for stamp, number in stamps.items() if stamp in moved]
    if len(numbers) == block.live_count:
        return replace(block, live_count=0)
    return block.without(np.array(numbers)) if numbers else block


def _stamps(block: Block) -> list[Numbers]:
    """Return a number that few rows share, and then the columns that identify a row."""
    batch = block.read()
    offsets, timestamps_ms = numbers_of(batch.column(OFFSET)), numbers_of(batch.column(TIMESTAMP))
    if batch.schema.get_field_index(PARTITION) < 0:
        return [offsets, timestamps_ms]
    return [offsets ^ (numbers_of(batch.column(PARTITION)) << 48), offsets, timestamps_ms]


def _same_stamps(block: Block, stamps: Sequence[Numbers], order: Numbers) -> tuple[Numbers, Numbers]:
    """Return the live rows of a block whose stamps another block has, and their numbers there. `order` sorts the first of `stamps`."""
    rows, own = block.live_rows(), _stamps(block)
    other_rows = order[np.minimum(stamps[0].searchsorted(own[0][rows], sorter=order), len(order) - 1)]
    is_same = np.ones(len(rows), bool)
    for own_column, other_column in zip(own, stamps, strict=True):
        is_same &= own_column[rows] == other_column[other_rows]
    return rows[is_same], other_rows[is_same]


def _without_deletes(blocks: Sequence[Block]) -> list[Block]:
    """Only a table with several partitions keeps its deletes."""
    remaining = []
    for block in blocks:
        if block.live_count and block.open().row_bits is not None:
            remaining.append(block.with_live(block.live_flags() & flags_of(block.read().column(HAS_ROW))))
        else:
            remaining.append(block)
    return [block for block in remaining if block.live_count]


def _pages(blocks: Sequence[Block]) -> Iterator[tuple[Block, Numbers]]:
    for block in blocks:
        numbers = block.live_rows()
        for start in range(0, len(numbers), PAGE_ROWS):
            yield block, numbers[start : start + PAGE_ROWS]


def _keys_at(block: Block, numbers: Numbers) -> SortedKeys:
    if len(numbers) == block.row_count:
        return block.keys()
    return SortedKeys(block.read().column(KEY).take(arrow_of(numbers)))
