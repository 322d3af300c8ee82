"""The first compaction pass, which finds the latest offset of each key in the dirty range. Compiled by mypyc.

It processes a bounded number of records per step, because a step blocks the rest of the process.
"""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from odradek.base.errors import CorruptRecords
from odradek.records.batch import batch_body, check_crc
from odradek.records.control import control_type_of
from odradek.records.header import CONTROL_FLAG, CURRENT_MAGIC, HEADER_SIZE, MAGIC_POSITION, TRANSACTIONAL_FLAG, batch_size_at, parse_header
from odradek.records.record_size import check_record_sizes
from odradek.storage.cleaner.latest_offsets import LatestOffsets
from odradek.storage.cleaner.record_walk import RecordWalk
from odradek.storage.cleaner.transactions import CleanedTransactions


def marker_key(data: bytes, position: i64, size: i64, record_count: i64) -> bytes | None:
    """The key of the record in the control batch at `position`, None if the batch was emptied."""
    walk = RecordWalk(data, position + HEADER_SIZE, position + size, record_count)
    if not walk.advance() or walk.key_begin < 0:
        return None
    return data[walk.key_begin : walk.key_end]


@final
class KeyScan:
    """Adds every key at or after `first_offset` to `latest`. `position` is the position of the next batch in the block.

    `is_full` is set when the offset map is full. The records after its `latest_offset` are left for a later compaction.
    """

    __slots__ = (
        "_base_offset",
        "_block",
        "_first_offset",
        "_last_offset",
        "_latest",
        "_record_bytes_max",
        "_transactions",
        "_walk",
        "is_full",
        "position",
    )

    def __init__(self, latest: LatestOffsets, transactions: CleanedTransactions, first_offset: i64, record_bytes_max: i64) -> None:
        self._record_bytes_max = record_bytes_max
        self._latest = latest
        self._transactions = transactions
        self._first_offset = first_offset
        self._block = b""
        self._walk: RecordWalk | None = None
        self._base_offset: i64 = 0
        self._last_offset: i64 = 0
        self.position: i64 = 0
        self.is_full = False

    def begin_block(self, block: bytes) -> None:
        """Continue with `block`, which starts at a batch boundary and may end in a partial batch."""
        self._block = block
        self.position = 0

    def step(self, records_max: i64) -> bool:
        """Process about `records_max` records. Return False when the block has no complete batch left or the offset map is full.

        Raises:
            CorruptRecords: a batch is damaged.
            OversizedRecord: a record exceeds `max.decompressed.message.bytes`.
        """
        left = records_max
        while left > 0:
            walk = self._walk
            if walk is None:
                if not self._open_batch():
                    return False
                left -= 1
            elif self._note_records(walk, left):
                self._walk = None
                self._latest.latest_offset = self._last_offset
                left -= 1
            else:
                return not self.is_full
        return True

    def _open_batch(self) -> bool:
        """Examine the next batch, and set `_walk` if its keys need scanning. Return False if there is no complete batch."""
        block = self._block
        position = self.position
        size = batch_size_at(block, position, len(block))
        if size == 0:
            return False
        if size < HEADER_SIZE or block[position + MAGIC_POSITION] != CURRENT_MAGIC:
            raise CorruptRecords("expected a batch of magic 2")
        header = parse_header(block, position)
        self.position = position + size
        last_offset = header.last_offset()
        has_records = header.record_count > 0
        if header.attributes & CONTROL_FLAG != 0:
            if header.producer_id >= 0 and has_records:
                key = marker_key(block, position, size, header.record_count)
                self._transactions.is_marker_needless(header.producer_id, last_offset, control_type_of(key))
            has_records = False
        elif header.attributes & TRANSACTIONAL_FLAG != 0 and self._transactions.is_aborted(header.producer_id, last_offset):
            has_records = False
        if last_offset < self._first_offset:
            return True
        check_crc(block, position, header)
        if not has_records:
            self._latest.latest_offset = last_offset
            return True
        self._base_offset = header.base_offset
        self._last_offset = last_offset
        if header.codec() == 0:
            self._walk = RecordWalk(block, position + HEADER_SIZE, position + size, header.record_count)
        else:
            body = batch_body(block, position, header)
            check_record_sizes(body, self._record_bytes_max)
            self._walk = RecordWalk(body, 0, len(body), header.record_count)
        return True

    def _note_records(self, walk: RecordWalk, records_max: i64) -> bool:
        """Add the keys of up to `records_max` records. Return whether the batch is finished."""
        latest = self._latest
        body = walk.body
        for _ in range(records_max):
            if not walk.advance():
                return True
            offset = self._base_offset + walk.offset_delta
            if walk.key_begin >= 0 and offset >= self._first_offset and not latest.put(body, walk.key_begin, walk.key_end, offset):
                self.is_full = True
                return False
        return False
