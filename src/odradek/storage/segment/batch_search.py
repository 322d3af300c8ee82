"""Scans batch headers in a segment file to find an exact position after an index lookup.

Each fetch does two such scans over a few kilobytes of headers, so this module is compiled and allocates no objects.
"""

from __future__ import annotations

from typing import Final

from librt.strings import read_i32_be, read_i64_be
from mypy_extensions import i64

from odradek.base.errors import CorruptRecords
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, LENGTH_END, MAGIC_POSITION
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.filesystem import File

# The read size, which is somewhat more than the distance between two index entries.
HEADER_BLOCK_BYTES: Final[i64] = 8192
LAST_OFFSET_DELTA_POSITION: Final[i64] = 23
# The number of header bytes that each step needs: through the last offset delta.
_LOOKED_AT: Final[i64] = 27


def position_of_offset(file: File, position: i64, end: i64, offset: i64, never_waits: bool = False, is_strict: bool = False) -> i64:
    """The position of the first batch from `position` on whose last offset is at least `offset`, or -1 if there is none before `end`.

    Raises:
        CorruptRecords: a batch header is invalid or, with `is_strict`, a batch extends past `end`.
        NotInMemory: `never_waits` is set and the data is not in the page cache.
    """
    block = b""
    block_position = position
    while position + HEADER_SIZE <= end:
        index = position - block_position
        if index + _LOOKED_AT > len(block):
            block = read_part(file, HEADER_BLOCK_BYTES, position, never_waits)
            block_position = position
            index = 0
        size = _batch_size(block, index)
        if position + size > end:
            if is_strict:
                raise CorruptRecords("a batch extends past the end of its segment")
            return -1
        last_offset_delta = i64(read_i32_be(block, index + LAST_OFFSET_DELTA_POSITION))
        if read_i64_be(block, index) + last_offset_delta >= offset:
            return position
        position += size
    return -1


def boundary_at_most(file: File, position: i64, end: i64, limit: i64, never_waits: bool = False) -> tuple[i64, i64]:
    """The position and offset of the last batch boundary, possibly `end`, at or below `limit`. `position` must be a batch boundary.

    The offset is -1 if `position` itself is that boundary and is not below `limit`.

    Raises:
        CorruptRecords: a batch header is invalid.
        NotInMemory: `never_waits` is set and the data is not in the page cache.
    """
    next_offset: i64 = -1
    block = b""
    block_position = position
    # The index lookup nearly always ends close to the limit. If it did not, the batch in between is larger than a block.
    size = limit - position
    while position < limit and position + HEADER_SIZE <= end:
        index = position - block_position
        if index + _LOOKED_AT > len(block):
            # Read only the header of a large batch, and no batch past the limit.
            wanted = _LOOKED_AT if size > HEADER_BLOCK_BYTES else min(HEADER_BLOCK_BYTES, limit - position + _LOOKED_AT)
            block = read_part(file, int(wanted), position, never_waits)
            block_position = position
            index = 0
        size = _batch_size(block, index)
        next_position = position + size
        if next_position > limit:
            return position, read_i64_be(block, index)
        next_offset = read_i64_be(block, index) + i64(read_i32_be(block, index + LAST_OFFSET_DELTA_POSITION)) + 1
        position = next_position
    return position, next_offset


def _batch_size(block: bytes, index: i64) -> i64:
    if index + _LOOKED_AT > len(block):
        raise CorruptRecords("the file ends inside the header of a batch")
    length = i64(read_i32_be(block, index + 8))
    magic: i64 = block[index + MAGIC_POSITION]
    if magic != CURRENT_MAGIC or length + LENGTH_END < HEADER_SIZE:
        raise CorruptRecords(f"not a batch of magic 2: magic {magic}, length {length}")
    return length + LENGTH_END
