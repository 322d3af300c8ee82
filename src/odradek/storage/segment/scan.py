"""Validates and replays the batches of a segment during recovery.

Recovery is bound by reads and checksums, so the per-batch work is compiled and allocates only for batches that carry producer state.
`recovery.rebuild` reads the files and passes blocks of bytes. The scan updates `SegmentEnd`, the indexes and the producer entries directly,
collects leader epoch starts, and delegates transactions to its owner.

A batch is valid if its size, magic and checksum are correct and its offsets follow those of the previous batch. The scan ends at the first
invalid batch (`LogSegment.recover`).
"""

from __future__ import annotations

from typing import Final, Protocol, final

from librt.strings import read_i16_be, read_i32_be, read_i64_be
from mypy_extensions import i64

from odradek.records.header import (
    ATTRIBUTES_POSITION,
    CONTROL_FLAG,
    CURRENT_MAGIC,
    HEADER_SIZE,
    LENGTH_END,
    MAGIC_POSITION,
    MAX_TIMESTAMP_POSITION,
    SEQUENCE_MAX,
    TRANSACTIONAL_FLAG,
    batch_size_at,
    is_crc_right,
)
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.segment.batch_search import LAST_OFFSET_DELTA_POSITION
from odradek.storage.segment.segment_end import INT32_MAX, SegmentEnd

LEADER_EPOCH_POSITION: Final[i64] = 12
PRODUCER_ID_POSITION: Final[i64] = 43
PRODUCER_EPOCH_POSITION: Final[i64] = 51
BASE_SEQUENCE_POSITION: Final[i64] = 53


class ScanOwner(Protocol):
    """The callbacks through which recovery handles transactions."""

    def begin_transaction(self, producer_id: int, first_offset: int) -> None: ...

    def note_marker(self, block: bytes, start: int) -> None:
        """Handle the producer's control batch at position `start` of `block`."""
        ...


@final
class SegmentScan:
    """Scans the segment at `base_offset`. `producers` is the state at the segment's start, and is updated in place."""

    __slots__ = ("base_offset", "end", "epoch_starts", "is_over", "latest_epoch", "next_offset", "owner", "producers")

    def __init__(self, owner: ScanOwner, base_offset: i64, end: SegmentEnd, producers: dict[int, ProducerEntry], latest_epoch: i64) -> None:
        self.owner = owner
        self.base_offset = base_offset
        self.end = end
        self.producers = producers
        self.latest_epoch = latest_epoch
        self.next_offset = base_offset
        # (leader epoch, start offset) of each newly found epoch.
        self.epoch_starts: list[tuple[int, int]] = []
        self.is_over = False

    def take(self, block: bytes) -> i64:
        """Process the valid batches at the start of `block`, and return their total size.

        Unless the scan is over, the remaining bytes are the start of an incomplete batch.
        """
        index: i64 = 0
        limit: i64 = len(block)
        while True:
            size = batch_size_at(block, index, limit)
            if size == 0:
                return index
            if size < HEADER_SIZE or i64(block[index + MAGIC_POSITION]) != CURRENT_MAGIC or not is_crc_right(block, index, size):
                self.is_over = True
                return index
            if not self._note(block, index, size):
                return index
            index += size

    def _note(self, block: bytes, index: i64, size: i64) -> bool:
        """Process the batch at `index`. If its offsets are out of order or out of range, end the scan and return False."""
        base_offset = read_i64_be(block, index)
        last_offset_delta = i64(read_i32_be(block, index + LAST_OFFSET_DELTA_POSITION))
        last_offset = base_offset + last_offset_delta
        if base_offset < self.next_offset or last_offset - self.base_offset > INT32_MAX:
            self.is_over = True
            return False
        self.end.note_batch(last_offset, read_i64_be(block, index + MAX_TIMESTAMP_POSITION), size)
        leader_epoch = i64(read_i32_be(block, index + LEADER_EPOCH_POSITION))
        if leader_epoch > self.latest_epoch:
            self.latest_epoch = leader_epoch
            self.epoch_starts.append((leader_epoch, base_offset))
        producer_id = read_i64_be(block, index + PRODUCER_ID_POSITION)
        if producer_id >= 0:
            self._replay(block, index, producer_id, base_offset, last_offset_delta)
        self.next_offset = last_offset + 1
        return True

    def _replay(self, block: bytes, index: i64, producer_id: i64, base_offset: i64, last_offset_delta: i64) -> None:
        attributes = i64(read_i16_be(block, index + ATTRIBUTES_POSITION))
        if attributes & CONTROL_FLAG != 0:
            self.owner.note_marker(block, index)
            return
        epoch = i64(read_i16_be(block, index + PRODUCER_EPOCH_POSITION))
        entry = self.producers.get(producer_id)
        if entry is None:
            entry = ProducerEntry(producer_id, epoch)
            self.producers[producer_id] = entry
        base_sequence = i64(read_i32_be(block, index + BASE_SEQUENCE_POSITION))
        last_sequence: i64 = -1
        if base_sequence >= 0:
            last_sequence = (base_sequence + last_offset_delta) & SEQUENCE_MAX
        max_timestamp = read_i64_be(block, index + MAX_TIMESTAMP_POSITION)
        entry.add_batch(epoch, last_sequence, base_offset + last_offset_delta, last_offset_delta, max_timestamp)
        if attributes & TRANSACTIONAL_FLAG != 0 and entry.transaction_first_offset < 0:
            entry.transaction_first_offset = base_offset
            self.owner.begin_transaction(producer_id, base_offset)


def size_announced(rest: bytes) -> i64:
    """The declared size of the batch at the start of `rest`, or 0 if its length field is incomplete."""
    if len(rest) < LENGTH_END:
        return 0
    return i64(read_i32_be(rest, 8)) + LENGTH_END


def intact_prefix(block: bytes, first_offset: i64, end_offset: i64, is_first: bool) -> tuple[i64, i64]:
    """The size of the valid batches at the start of `block`, and the offset after them.

    Their offsets must ascend from `first_offset` to before `end_offset`. With `is_first`, the first batch may start earlier.
    """
    index: i64 = 0
    limit: i64 = len(block)
    next_offset = first_offset
    # The start of the previous batch and the offset before it, if that batch follows an offset gap.
    gap_index: i64 = -1
    gap_offset: i64 = 0
    while True:
        size = batch_size_at(block, index, limit)
        if size < HEADER_SIZE or i64(block[index + MAGIC_POSITION]) != CURRENT_MAGIC or not is_crc_right(block, index, size):
            return index, next_offset
        base_offset = read_i64_be(block, index)
        last_offset_delta = i64(read_i32_be(block, index + LAST_OFFSET_DELTA_POSITION))
        if base_offset >= end_offset - last_offset_delta:
            return index, next_offset
        if base_offset < next_offset and not (is_first and index == 0):
            # The checksum does not cover the base offset, so the gap before the previous batch may be the corruption.
            return (index, next_offset) if gap_index < 0 else (gap_index, gap_offset)
        gap_index = index if base_offset > next_offset else -1
        gap_offset = next_offset
        next_offset = base_offset + last_offset_delta + 1
        index += size
