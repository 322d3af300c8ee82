"""Iterates over the batch headers in a segment file (`FileLogInputStream.java`).

Lookups that need only a position use `batch_search`. Recovery, which verifies every checksum, uses `scan`.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.base.errors import CorruptRecords
from odradek.base.quick_tuple import NamedTuple
from odradek.records.header import HEADER_SIZE, BatchHeader, parse_header
from odradek.storage.files.filesystem import File
from odradek.storage.segment.batch_search import HEADER_BLOCK_BYTES


class BatchInFile(NamedTuple):
    """A batch header and its position in the file."""

    position: int
    header: BatchHeader

    @property
    def end(self) -> int:
        return self.position + int(self.header.size)


def scan_headers(file: File, position: int, end: int) -> Iterator[BatchInFile]:
    """Yield the complete batches between `position`, which must be a batch boundary, and `end`.

    Raises:
        CorruptRecords: a batch header is invalid.
    """
    block, block_position = b"", position
    while position + HEADER_SIZE <= end:
        index = position - block_position
        if index + HEADER_SIZE > len(block):
            block, block_position, index = file.pread(HEADER_BLOCK_BYTES, position), position, 0
            if len(block) < HEADER_SIZE:
                return
        header = parse_header(block, index)
        if header.magic != 2 or header.size < HEADER_SIZE:
            raise CorruptRecords(f"no batch of magic 2 at position {position}: magic {header.magic}, size {header.size}")
        found = BatchInFile(position, header)
        if found.end > end:
            return
        yield found
        position = found.end
