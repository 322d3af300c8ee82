"""Rebuilds a batch after removing records or to set its delete horizon (`MemoryRecords.buildRetainedRecordsInto`).

The fields that identify the batch to producers, followers and consumers are preserved: base offset, last offset, leader epoch, producer and
sequence. Compiled by mypyc.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64, u8

from odradek.records.builder import assemble_batch
from odradek.records.compression import Codec, compress
from odradek.records.header import CODEC_MASK, DELETE_HORIZON_FLAG, LOG_APPEND_TIME_FLAG, BatchHeader
from odradek.records.plain_batch import write_varint
from odradek.storage.cleaner.record_walk import RecordWalk

NO_TIMESTAMP: Final[i64] = -1
INT32_MAX: Final[i64] = 0x7FFF_FFFF


@final
class KeptRecords:
    """The retained records of one batch, as byte ranges of its uncompressed `body`. Timestamps are deltas from its base timestamp."""

    __slots__ = ("_run_begin", "_run_end", "_runs", "body", "count", "first_timestamp", "has_tombstone", "latest_timestamp")

    def __init__(self, body: bytes) -> None:
        self.body = body
        self._runs: list[tuple[int, int]] = []
        self._run_begin: i64 = 0
        self._run_end: i64 = -1
        self.count: i64 = 0
        self.first_timestamp: i64 = 0
        self.latest_timestamp: i64 = 0
        self.has_tombstone = False

    def keep(self, record: RecordWalk) -> None:
        """Retain the walk's current record."""
        timestamp = record.timestamp_delta
        if self.count == 0:
            self.first_timestamp = timestamp
            self.latest_timestamp = timestamp
        elif timestamp > self.latest_timestamp:
            self.latest_timestamp = timestamp
        self.count += 1
        if not record.has_value:
            self.has_tombstone = True
        if record.begin != self._run_end:
            self._close_run()
            self._run_begin = record.begin
        self._run_end = record.end

    def runs(self) -> list[tuple[int, int]]:
        """The byte ranges of the retained records in `body`."""
        self._close_run()
        self._run_end = -1
        return self._runs

    def _close_run(self) -> None:
        if self._run_end >= 0:
            self._runs.append((self._run_begin, self._run_end))


def rebuilt_batch(header: BatchHeader, kept: KeptRecords, delete_horizon_ms: i64) -> bytes:
    """Build a batch of the retained records. `delete_horizon_ms` is -1 unless the delete horizon is being set now."""
    attributes = header.attributes
    has_append_time = attributes & LOG_APPEND_TIME_FLAG != 0
    if delete_horizon_ms >= 0:
        attributes |= DELETE_HORIZON_FLAG
        base_timestamp = delete_horizon_ms
    elif attributes & DELETE_HORIZON_FLAG != 0:
        base_timestamp = header.base_timestamp
    elif has_append_time:
        base_timestamp = header.max_timestamp
    else:
        base_timestamp = header.base_timestamp + kept.first_timestamp
    if has_append_time:
        # With LogAppendTime, consumers see the append time on every record, regardless of the producer's timestamps.
        body = _retimed(kept, header.max_timestamp - base_timestamp, 0)
        max_timestamp = header.max_timestamp
    else:
        shift = header.base_timestamp - base_timestamp
        body = _joined(kept) if shift == 0 else _retimed(kept, shift, 1)
        max_timestamp = max(NO_TIMESTAMP, header.base_timestamp + kept.latest_timestamp)
    codec = Codec(attributes & CODEC_MASK)
    return assemble_batch(
        body if codec is Codec.NONE else compress(codec, body),
        base_offset=header.base_offset,
        leader_epoch=header.partition_leader_epoch,
        attributes=attributes,
        last_offset_delta=header.last_offset_delta,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        record_count=kept.count,
    )


def emptied_batch(header: BatchHeader) -> bytes:
    """An empty batch that preserves the offsets and the producer's sequence (`DefaultRecordBatch.writeEmptyHeader`)."""
    return assemble_batch(
        b"",
        base_offset=header.base_offset,
        leader_epoch=header.partition_leader_epoch,
        attributes=header.attributes & ~(CODEC_MASK | DELETE_HORIZON_FLAG),
        last_offset_delta=header.last_offset_delta,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=header.max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        record_count=0,
    )


def _joined(kept: KeptRecords) -> bytes:
    body = kept.body
    out = BytesWriter()
    for begin, end in kept.runs():
        out.write(body[begin:end])
    return out.getvalue()


def _retimed(kept: KeptRecords, shift: i64, factor: i64) -> bytes:
    """Re-encode the records with each timestamp delta set to `delta * factor + shift`. No other field depends on the batch."""
    body = kept.body
    out = BytesWriter()
    for begin, end in kept.runs():
        record = RecordWalk(body, begin, end, INT32_MAX)
        while record.end < i64(end):
            record.advance()
            timestamp = record.timestamp_delta * factor + shift
            rest = body[record.after_timestamp : record.end]
            write_varint(out, 1 + _varlong_size(timestamp) + len(rest))
            out.append(0)
            _write_varlong(out, timestamp)
            out.write(rest)
    return out.getvalue()


def _varlong_size(value: i64) -> i64:
    left = (~value if value < 0 else value) >> 6
    size: i64 = 1
    while left > 0:
        left >>= 7
        size += 1
    return size


def _write_varlong(out: BytesWriter, value: i64) -> None:
    """Append a zigzag varlong: the sign and six bits in the first byte, then seven bits per byte."""
    sign: i64 = 1 if value < 0 else 0
    left = ~value if value < 0 else value
    byte = ((left & 0x3F) << 1) | sign
    left >>= 6
    while left > 0:
        out.append(u8(byte | 0x80))
        byte = left & 0x7F
        left >>= 7
    out.append(u8(byte))
