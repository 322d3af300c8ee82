"""Chooses the blocks to rewrite next. A merge reads at most FAN_IN blocks, whatever the table's size.

Merging blocks that overlap yields blocks of the next level, each with about 1/FAN_IN of their key range. So a row with a random key is
rewritten once for each FAN_IN-fold growth of its table, and a lookup searches fewer than FAN_IN blocks of each level. A row with an
ascending key is rewritten only while its block is small, or when half of that block has been replaced.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from math import log
from operator import attrgetter
from typing import Final, NamedTuple

import pyarrow as pa

from odradek.sql.engines.columnar import blocks as block_limits
from odradek.sql.engines.columnar.arrays import concatenated
from odradek.sql.engines.columnar.blocks import Block, Store, key_order, new_blocks

FAN_IN: Final = 8
_SMALLEST_CLASS: Final = 3


class Merge(NamedTuple):
    blocks: Sequence[Block]
    level: int


def merged(blocks: list[Block], live_rows: Callable[[Block], pa.RecordBatch], store: Store) -> list[Block]:
    """Return the blocks after all merges that are due."""
    while (merge := next_merge(blocks)) is not None:
        rows = concatenated(list(map(live_rows, merge.blocks)))
        blocks = [block for block in blocks if block not in merge.blocks]
        blocks += new_blocks(rows, key_order(rows), merge.level, store)
    return blocks


def next_merge(blocks: Sequence[Block]) -> Merge | None:
    by_size: defaultdict[int, list[Block]] = defaultdict(list)
    by_level: defaultdict[int, list[Block]] = defaultdict(list)
    for block in sorted(blocks, key=attrgetter("first")):
        size_class = _size_class(block)
        if size_class:
            by_size[size_class].append(block)
        elif 2 * block.live_count < block.row_count:
            return Merge([block], block.level)
        else:
            by_level[block.level].append(block)
    for similar in by_size.values():
        if len(similar) >= FAN_IN:
            return Merge(similar[:FAN_IN], 0)
    for level, peers in sorted(by_level.items()):
        overlapping: list[Block] = []
        for block in peers:
            overlapping = [*(other for other in overlapping if other.last >= block.first), block]
            if len(overlapping) == FAN_IN:
                return Merge(overlapping, level + 1)
    return None


def _size_class(block: Block) -> int:
    """0 is for more than 1/FAN_IN of a full block. Each further class is FAN_IN times smaller."""
    fullness = max(block.row_count / block_limits.BLOCK_ROWS, block.size_bytes / block_limits.BLOCK_BYTES)
    return min(_SMALLEST_CLASS, int(-log(min(1, fullness), FAN_IN)))
