"""The blocks of a view while a result is written into them. They become a snapshot only if the whole write succeeds."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.columnar.arrays import arrow_of
from odradek.sql.engines.columnar.block_rows import SortedKeys
from odradek.sql.engines.columnar.blocks import Block, Store, latest_of_each_key, new_block, new_blocks
from odradek.sql.engines.columnar.differences import identical_rows, matches
from odradek.sql.engines.columnar.merging import FAN_IN, merged
from odradek.sql.engines.columnar.view_layout import PACKED, ViewLayout
from odradek.sql.language.types.sql_types import Row

# So few keys are searched one by one, without NumPy.
_FEW_KEYS_MAX: Final = 8


@final
class ViewDraft:
    """The methods raise NoSpace and DamagedCopy. `next_serial` is larger than the serial number of any row that the view has had."""

    def __init__(self, layout: ViewLayout, blocks: Sequence[Block], next_serial: int, store: Store) -> None:
        self.blocks = blocks
        self.next_serial = next_serial
        self._layout = layout
        self._store = store

    def present(self, keys: Sequence[bytes]) -> set[bytes]:
        """Return those of some distinct stored keys that have a row."""
        if len(keys) <= _FEW_KEYS_MAX:
            return {key for key in keys for block in self.blocks if block.first <= key <= block.last and block.row_of(key) is not None}
        ascending = sorted(keys)
        found = matches(SortedKeys(pa.array(ascending, pa.binary())), self.blocks)
        return {ascending[position] for _, positions, _ in found for position in positions.tolist()}

    def remove(self, keys: Sequence[bytes]) -> int:
        """Return how many of these distinct stored keys had a row."""
        if len(keys) <= _FEW_KEYS_MAX:
            return sum([self._remove_key(key) for key in keys])
        return self._remove(SortedKeys(pa.array(sorted(keys), pa.binary())))

    def _remove_key(self, key: bytes) -> bool:
        for number, block in enumerate(self.blocks):
            if block.first <= key <= block.last and (row := block.row_of(key)) is not None:
                rest = [block.without_row(row)] if block.live_count > 1 else []
                self.blocks = [*self.blocks[:number], *rest, *self.blocks[number + 1 :]]
                if block.row_count > _FEW_KEYS_MAX and block.live_count == block.row_count // 2:
                    self.merge()
                return True
        return False

    def _remove(self, keys: SortedKeys) -> int:
        reduced = {block: block.without(rows) for block, _, rows in matches(keys, self.blocks)}
        if reduced:
            self.blocks = [block for block in (reduced.get(block, block) for block in self.blocks) if block.live_count]
            self.merge()
        return sum(block.live_count - rest.live_count for block, rest in reduced.items())

    def put(self, keys: pa.Array, columns: Sequence[pa.Array], timestamps_ms: pa.Array) -> int:
        """Write at least one row, and return how many rows were replaced. See `ViewLayout.batch`. The last row of a key counts."""
        rows = self._batch(keys, columns, timestamps_ms)
        latest = latest_of_each_key(rows)
        replaced_count = len(rows) - len(latest)
        if self.blocks:
            replaced_count += self._remove(SortedKeys(keys.take(arrow_of(latest))))
        self.blocks = [*self.blocks, *new_blocks(rows, latest, 0, self._store)]
        self.merge()
        return replaced_count

    def add(self, rows: Mapping[bytes, Row], now_ms: int) -> None:
        """Write rows by their stored keys, none of which has a row."""
        if not rows:
            return
        keys = sorted(rows)
        timestamps_ms = arrow_of(np.full(len(keys), now_ms, np.int64))
        batch = self._batch(pa.array(keys, pa.binary()), self._layout.arrays([rows[key] for key in keys]), timestamps_ms)
        if len(keys) > _FEW_KEYS_MAX:
            self.blocks = [*self.blocks, *new_blocks(batch, np.arange(len(keys)), 0, self._store)]
        else:
            self.blocks = [*self.blocks, new_block(batch, 0, self._store)]
            # The search for a merge would cost more than the write.
            if len([block for block in self.blocks if block.row_count <= _FEW_KEYS_MAX]) < FAN_IN:
                return
        self.merge()

    def _batch(self, keys: pa.Array, columns: Sequence[pa.Array], timestamps_ms: pa.Array) -> pa.RecordBatch:
        self.next_serial += len(keys)
        return self._layout.batch(keys, columns, timestamps_ms, self.next_serial - len(keys))

    def merge(self) -> None:
        self.blocks = merged(list(self.blocks), self.live_rows, self._store)

    def live_rows(self, block: Block) -> pa.RecordBatch:
        return block.only_live(self._layout.select(block.read(), self._layout.all_names))

    def keep_equal_rows(self, earlier: Sequence[Block]) -> None:
        """Replace each row that the earlier blocks have too with theirs. `blocks` becomes `earlier` itself if nothing differs."""
        unmatched = {block: block for block in earlier}
        changed: list[Block] = []
        for block in self.blocks:
            is_changed = block.live_flags()
            for other, rows, other_rows in matches(block.keys(), earlier):
                is_equal = is_changed[rows] & self._are_equal(block, rows, other, other_rows)
                is_changed[rows[is_equal]] = False
                unmatched[other] = unmatched[other].without(other_rows[is_equal])
            rest = block.with_live(is_changed)
            if 2 * rest.live_count >= rest.row_count:
                changed.append(rest)
            elif rest.live_count:
                changed += new_blocks(self.live_rows(rest), np.arange(rest.live_count), rest.level, self._store)
        if not changed and not any(rest.live_count for rest in unmatched.values()):
            self.blocks = earlier
            return
        kept = [block.without(rest.live_rows()) if rest.live_count else block for block, rest in unmatched.items()]
        self.blocks = [*(block for block in kept if block.live_count), *changed]
        self.merge()

    def _are_equal(self, block: Block, rows: Numbers, other: Block, other_rows: Numbers) -> Numbers:
        layout = self._layout
        names = [PACKED, *(layout.stored_names[column.name] for column in layout.columns)]
        own = layout.select(block.read(), names).take(arrow_of(rows))
        others = layout.select(other.read(), names).take(arrow_of(other_rows))
        return identical_rows(own.columns, others.columns, len(rows))
