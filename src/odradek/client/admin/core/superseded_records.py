"""Counts the records that compaction would remove from a partition, because a later record has the same key."""

from __future__ import annotations

from typing import Final, final

from odradek.records.batch import batch_body, iterate_batches
from odradek.records.header import CONTROL_FLAG
from odradek.storage.cleaner.latest_offsets import LatestOffsets, slots_for
from odradek.storage.cleaner.record_walk import RecordWalk

# Enough memory for about twenty million keys of one partition. Further keys count as unique.
KEYS_BYTES_MAX: Final = 512 << 20
LOAD_FACTOR: Final = 0.9
SLOTS_PER_STEP: Final = 1 << 20


@final
class SupersededRecords:
    """Counts the records of one partition, batch by batch in the order of their offsets. Sizes are of uncompressed records."""

    __slots__ = ("_last_sizes", "bytes", "is_complete", "next_offset", "records", "superseded", "superseded_bytes")

    def __init__(self, first_offset: int, end_offset: int) -> None:
        # Here the table holds the size of the last record of each key instead of its offset.
        self._last_sizes = LatestOffsets(slots_for(KEYS_BYTES_MAX, LOAD_FACTOR, end_offset - first_offset), LOAD_FACTOR, 0)
        while self._last_sizes.prepare(SLOTS_PER_STEP):
            pass
        self.next_offset = first_offset
        self.records = 0
        self.bytes = 0
        self.superseded = 0
        self.superseded_bytes = 0
        # Whether there was memory for all keys.
        self.is_complete = True

    def take(self, data: bytes) -> bool:
        """Count the whole batches of `data`; False if there is none.

        Raises:
            CorruptRecords: a batch cannot be read.
        """
        first_offset = self.next_offset
        for position, header in iterate_batches(data):
            self.next_offset = int(header.next_offset())
            if header.attributes & CONTROL_FLAG == 0:
                body = batch_body(data, position, header)
                self._count(RecordWalk(body, 0, len(body), header.record_count), int(header.base_offset), first_offset)
        return self.next_offset > first_offset

    def _count(self, record: RecordWalk, base_offset: int, first_offset: int) -> None:
        while record.advance():
            if base_offset + record.offset_delta < first_offset:
                continue
            size = int(record.end - record.begin)
            self.records += 1
            self.bytes += size
            if record.key_begin < 0:
                self._supersede(size)
                continue
            last_size = int(self._last_sizes.get(record.body, record.key_begin, record.key_end))
            if last_size >= 0:
                self._supersede(last_size)
            self.is_complete = self._last_sizes.put(record.body, record.key_begin, record.key_end, size) and self.is_complete

    def _supersede(self, size: int) -> None:
        self.superseded += 1
        self.superseded_bytes += size
