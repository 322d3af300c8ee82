"""Finds the intact batches in a damaged file, without an index."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Final

from odradek.records.header import ATTRIBUTES_POSITION, CURRENT_MAGIC, HEADER_SIZE, MAGIC_POSITION, BatchHeader, parse_header
from odradek.wire.checksum import crc32c

BLOCK_BYTES: Final = 256 << 10
# Records can imitate batch headers, so a search ends once it has checksummed this multiple of the file.
PASSES_MAX: Final = 8

# Takes a size and a position, like `File.pread`.
Read = Callable[[int, int], bytes]


def plausible_header(read: Read, position: int, file_size: int) -> BatchHeader | None:
    """The header at `position`, if it is consistent and its batch fits in the file."""
    data = read(HEADER_SIZE, position)
    if len(data) < HEADER_SIZE or data[MAGIC_POSITION] != CURRENT_MAGIC:
        return None
    header = parse_header(data, 0)
    if HEADER_SIZE <= header.size <= file_size - position and 0 <= header.record_count <= header.last_offset_delta + 1:
        return header
    return None


def has_valid_checksum(read: Read, position: int, header: BatchHeader) -> bool:
    end = position + int(header.size)
    crc = 0
    for start in range(position + ATTRIBUTES_POSITION, end, BLOCK_BYTES):
        crc = crc32c(read(min(BLOCK_BYTES, end - start), start), crc)
    return crc == header.crc


def intact_batches(read: Read, start: int, file_size: int, first_offset: int) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each intact batch from `start` on, in a segment whose offsets continue at `first_offset`."""
    budget_bytes = PASSES_MAX * file_size
    intact_end = start
    for position in _candidates(read, start, file_size, first_offset):
        if position < intact_end:
            continue
        header = plausible_header(read, position, file_size)
        if header is None or header.base_offset < first_offset:
            continue
        budget_bytes -= int(header.size)
        if budget_bytes < 0:
            return
        if has_valid_checksum(read, position, header):
            intact_end = position + int(header.size)
            yield position, header


def _candidates(read: Read, start: int, file_size: int, first_offset: int) -> Iterator[int]:
    """The positions with the right magic and upper half of the base offset. A segment spans at most 2**31 offsets."""
    upper_halves = [re.escape(((first_offset >> 32) + carry).to_bytes(4, "big")) for carry in (0, 1)]
    magic = re.compile(b"\x02(?<=(?:%b).{13})" % b"|".join(upper_halves), re.DOTALL)
    for block_start in range(start, file_size, BLOCK_BYTES):
        for match in magic.finditer(read(BLOCK_BYTES + MAGIC_POSITION, block_start)):
            yield block_start + match.start() - MAGIC_POSITION
