"""Divides a partition's record batches into chunks, the units that queries decode and cache.

The boundaries depend on offsets and batch sizes, but not on fetches. Two scans therefore find mostly the same chunks, even if they start
at different offsets or the log has grown.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetch_calls import FetchedBatches
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.records.batch import check_crc, iterate_batches
from odradek.records.header import HEADER_SIZE
from odradek.records.visibility import Visibility

# A chunk ends with the batch that reaches this size, or a multiple of CHUNK_OFFSETS.
CHUNK_BYTES: Final = 4 << 20
CHUNK_OFFSETS: Final = 32_768
# Towards the end of a scan, chunks shrink to this size, so that an append changes only a small one.
TAIL_OFFSETS: Final = 1024


@final
class Chunk:
    """The batches from offset `first` to `until` that a read_committed consumer sees. The outer two may extend beyond these offsets."""

    def __init__(self, partition: TopicPartition, first: int, scan_until: int) -> None:
        self.partition = partition
        self.first = first
        self.until = first
        self._scan_until = scan_until
        self._boundary = _next_boundary(first, scan_until)
        self._next_offset = first
        self._batches: list[memoryview] = []
        self._size_bytes = 0

    def add(self, batch: memoryview, next_offset: int, *, is_visible: bool) -> bool:
        """Return whether the chunk is complete."""
        if is_visible:
            self._batches.append(batch)
        # A view keeps its whole fetch in memory, so invisible batches count too.
        self._size_bytes += len(batch)
        self._next_offset = next_offset
        self.until = min(next_offset, self._scan_until)
        return next_offset >= self._boundary or self._size_bytes >= CHUNK_BYTES

    def digest(self) -> bytes:
        """Identify the content. A batch's header has its offsets, length, leader epoch, producer, timestamps and checksum."""
        headers = b"".join([batch[:HEADER_SIZE] for batch in self._batches])
        return hashlib.sha256(b"%d %d %b" % (self.first, self.until, headers)).digest()

    def read(self) -> ReadBatches:
        fetched = FetchedBatches(b"".join(self._batches), (), self._next_offset)
        return ReadBatches(self.partition, OffsetRange(self.first, self.until), fetched)


def chunks_of(fetches: Iterable[ReadBatches]) -> Iterator[Chunk]:
    """The fetches must be those of one offset range of one partition. Raises CorruptRecords."""
    chunk: Chunk | None = None
    for read in fetches:
        if chunk is not None and chunk.until != read.wanted.first:
            # The records in between were deleted during the scan.
            yield chunk
            chunk = None
        data = read.fetched.batches
        view = memoryview(data)
        visibility = Visibility(read.fetched.aborted)
        first = read.wanted.first
        for position, header in iterate_batches(data):
            next_offset = header.next_offset()
            is_visible = visibility.shows(data, position, header)
            if not is_visible:
                # The decoders check the other batches.
                check_crc(data, position, header)
            if next_offset <= first:
                continue
            if chunk is None:
                chunk = Chunk(read.partition, first, read.wanted.until)
            if chunk.add(view[position : position + header.size], next_offset, is_visible=is_visible):
                yield chunk
                chunk = None
                first = next_offset
                if first >= read.wanted.until:
                    break
    if chunk is not None:
        yield chunk


def _next_boundary(first: int, scan_until: int) -> int:
    step = CHUNK_OFFSETS
    while step >= TAIL_OFFSETS:
        boundary = (first // step + 1) * step
        if boundary <= scan_until:
            return boundary
        step //= 2
    return scan_until
