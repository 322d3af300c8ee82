"""Finds keys and ranges of keys in the blocks of a table or of an index.

A *chain* is a list of blocks whose ranges of keys are ascending and disjoint. Merging keeps the number of chains logarithmic in the number
of rows, and a search opens one block of each chain at most.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple, TypeAlias, final

import numpy as np

from odradek.sql.engines.columnar.block_files import BlockFile
from odradek.sql.engines.columnar.block_rows import BlockRows
from odradek.sql.engines.columnar.blocks import Block, following

# A live key, and where its row is.
Entry: TypeAlias = tuple[bytes, BlockRows, int]

# A search tests this many replaced rows one by one, before it tests the whole block with NumPy.
_SKIPPED_ROWS_MAX: Final = 32
_key_of: Final = itemgetter(0)


class Unverified(Exception):
    """A file's checksum has to be verified first, which is too slow for the event loop."""


@final
class OpenBlocks(dict[Block, BlockRows]):
    """The blocks that one read has used, so that it checks each file only once. A lookup raises Unverified and DamagedCopy."""

    __slots__ = ("may_verify",)

    def __init__(self, may_verify: bool) -> None:
        self.may_verify = may_verify

    def __missing__(self, block: Block) -> BlockRows:
        if not self.may_verify and isinstance(block.content, BlockFile) and not block.content.was_verified:
            raise Unverified
        rows = self[block] = block.open()
        return rows


class _Chain(NamedTuple):
    blocks: list[Block]
    last_keys: list[bytes]


@final
class BlockSearch:
    """It skips deletes, which only a table with several partitions keeps."""

    def __init__(self, blocks: Sequence[Block]) -> None:
        chains: list[_Chain] = []
        for block in sorted(blocks, key=attrgetter("first")):
            chain = next((chain for chain in chains if chain.last_keys[-1] < block.first), None)
            if chain is None:
                chains.append(_Chain([block], [block.last]))
            else:
                chain.blocks.append(block)
                chain.last_keys.append(block.last)
        # Most keys are in the largest chain.
        self._chains = sorted(chains, key=lambda chain: sum(block.live_count for block in chain.blocks), reverse=True)

    def find(self, key: bytes, opened: OpenBlocks) -> Entry | None:
        for blocks, last_keys in self._chains:
            position = bisect_left(last_keys, key)
            if position == len(blocks) or key < blocks[position].first:
                continue
            block = blocks[position]
            rows = opened[block]
            row = rows.keys.search(key)
            if block.is_live(row) and rows.keys.at(row) == key:
                return (key, rows, row) if _is_set(rows.row_bits, row) else None
        return None

    def scan(self, opened: OpenBlocks, start: bytes, end: bytes, count: int, is_reverse: bool) -> list[Entry]:
        """Return the first `count` entries with start <= key < end, or the last ones in descending order."""
        found: list[Entry] = []
        for chain in self._chains:
            added = _scan_chain(chain, opened, start, end, count, is_reverse)
            if not added:
                continue
            found = sorted(found + added, key=_key_of, reverse=is_reverse)[:count] if found else added
            if len(found) == count and is_reverse:
                start = following(found[-1][0])
            elif len(found) == count:
                end = found[-1][0]
        return found


def _scan_chain(chain: _Chain, opened: OpenBlocks, start: bytes, end: bytes, count: int, is_reverse: bool) -> list[Entry]:
    blocks, last_keys = chain
    positions = range(bisect_left(last_keys, start), min(bisect_left(last_keys, end) + 1, len(blocks)))
    found: list[Entry] = []
    for position in reversed(positions) if is_reverse else positions:
        block = blocks[position]
        if end <= block.first:
            continue
        rows = opened[block]
        keys = rows.keys
        first_row = 0 if start <= block.first else keys.search(start)
        end_row = block.row_count if block.last < end else keys.search(end)
        candidates = range(first_row, end_row)
        wanted = _visible_rows(block, rows, candidates[::-1] if is_reverse else candidates, count - len(found))
        found += [(keys.at(row), rows, row) for row in wanted]
        if len(found) == count:
            break
    return found


def _visible_rows(block: Block, rows: BlockRows, candidates: range, count: int) -> Sequence[int]:
    """Return the first `count` candidates that are live and are not deletes."""
    live_bits, row_bits = block.live_bits, rows.row_bits
    if live_bits is None and row_bits is None:
        return candidates[:count]
    found = []
    for row in candidates[: count + _SKIPPED_ROWS_MAX]:
        if (live_bits is None or live_bits[row >> 3] >> (row & 7) & 1) and (row_bits is None or row_bits[row >> 3] >> (row & 7) & 1):
            found.append(row)
            if len(found) == count:
                return found
    if len(candidates) <= count + _SKIPPED_ROWS_MAX:
        return found
    flags = block.live_flags()
    if row_bits is not None:
        flags &= np.unpackbits(np.frombuffer(row_bits, np.uint8), count=block.row_count, bitorder="little").view(bool)
    numbers = np.arange(candidates.start, candidates.stop, candidates.step)
    visible: list[int] = numbers[flags[numbers]][:count].tolist()
    return visible


def _is_set(bits: bytes | None, row: int) -> bool:
    return bits is None or bool(bits[row >> 3] >> (row & 7) & 1)
