"""Which batches of a log may be served without computing their checksums, and the verification of the others.

A fetch sends file ranges without reading them, and some clients do not verify checksums. A batch is therefore trusted only while it has
stayed in memory since this process wrote or verified it. Everything that the log had when it was opened starts unverified. So does the rest
of a segment whose pages a read has missed, because the kernel reads ahead.
"""

from __future__ import annotations

import zlib
from typing import Final, NamedTuple, final

from odradek.records.header import CURRENT_MAGIC, LENGTH_END, MAGIC_POSITION, batch_size_at
from odradek.storage.files.filesystem import File
from odradek.storage.segment.scan import intact_prefix, size_announced

# This many readers can be at different offsets without verifying a batch twice.
RANGES_MAX: Final = 32
# A thread verifies in blocks of this size, so that it holds neither much memory nor the GIL for long.
BLOCK_BYTES: Final = 256 << 10


class Intact(NamedTuple):
    """The size of the intact batches at the start of a range, and the offset after them."""

    size: int
    next_offset: int


@final
class VerifiedOffsets:
    """The verified ranges of one log. `failed_offset` is that of the latest batch that a thread has found corrupt, or -1."""

    __slots__ = ("_ranges", "failed_offset")

    def __init__(self) -> None:
        # Disjoint pairs of a first offset and the offset after the last, the most recently verified last.
        self._ranges: list[tuple[int, int]] = []
        self.failed_offset = -1

    def covers(self, first_offset: int, end_offset: int) -> bool:
        return any(start <= first_offset and end_offset <= end for start, end in self._ranges)

    def add(self, first_offset: int, end_offset: int) -> None:
        if end_offset <= first_offset:
            return
        kept = []
        for start, end in self._ranges:
            if start <= end_offset and first_offset <= end:
                first_offset, end_offset = min(first_offset, start), max(end_offset, end)
            else:
                kept.append((start, end))
        self._ranges = [*kept, (first_offset, end_offset)][-RANGES_MAX:]

    def forget(self, first_offset: int, end_offset: int) -> None:
        kept = []
        for start, end in self._ranges:
            if start < first_offset:
                kept.append((start, min(end, first_offset)))
            if end > end_offset:
                kept.append((max(start, end_offset), end))
        self._ranges = kept[-RANGES_MAX:]


@final
class Verification:
    """Verifies the batches from `first_offset` to before `end_offset` in a thread (`page_cache.PageCheck`)."""

    __slots__ = ("_end_offset", "_first_offset", "_intact", "_is_corrupt", "_verified")

    def __init__(self, verified: VerifiedOffsets, first_offset: int, end_offset: int) -> None:
        self._verified = verified
        self._first_offset = first_offset
        self._end_offset = end_offset
        self._intact: Intact | None = None
        self._is_corrupt = False

    def run(self, file: File, position: int, size: int) -> None:
        self._intact = verify_range(file, position, size, self._first_offset, self._end_offset)
        self._is_corrupt = self._intact.size < size

    def finish(self) -> None:
        if self._intact is None:
            return
        self._verified.add(self._first_offset, self._intact.next_offset)
        if self._is_corrupt:
            self._verified.failed_offset = self._intact.next_offset


def verify_range(file: File, position: int, size: int, first_offset: int, end_offset: int) -> Intact:
    """Verify the whole batches that a read has found for the offsets from `first_offset` to before `end_offset`. Blocks on the disk.

    Raises:
        OSError: the file could not be read.
    """
    intact = Intact(0, first_offset)
    wanted = BLOCK_BYTES
    while intact.size < size:
        left = size - intact.size
        block = file.pread(min(wanted, left), position + intact.size)
        found = verify_block(block, intact.next_offset, end_offset, is_first=intact.size == 0)
        if found.size:
            intact = Intact(intact.size + found.size, found.next_offset)
            wanted = BLOCK_BYTES
            continue
        batch_size = int(size_announced(block))
        if not wanted < batch_size <= left:
            return intact
        wanted = batch_size
    return Intact(size, end_offset)


def verify_block(block: bytes, first_offset: int, end_offset: int, *, is_first: bool = True) -> Intact:
    """Verify the batches at the start of `block`. Only the first batch of a read may start before `first_offset`."""
    size, next_offset = intact_prefix(block, first_offset, end_offset, is_first)
    if size > 0 or len(block) <= MAGIC_POSITION or block[MAGIC_POSITION] >= CURRENT_MAGIC:
        return Intact(int(size), int(next_offset))
    # A message in one of Kafka's older formats, which have another checksum.
    message_size = int(batch_size_at(block, 0, len(block)))
    stored_crc = int.from_bytes(block[LENGTH_END:MAGIC_POSITION], "big")
    is_intact = message_size > 0 and zlib.crc32(memoryview(block)[MAGIC_POSITION:message_size]) == stored_crc
    return Intact(message_size if is_intact else 0, first_offset)
