"""Turns the stored batches of a partition into batches that a producer may send.

A large batch keeps its compressed records, and only gets a new header. The others are decoded and merged: small ones, because each would
cost a request, and those that a broker would reject, with the gaps of compaction, an append time or an old format.

A batch's sequence number is the offset that it must get. The result depends only on the input, so a resumed restore builds the same
batches, and the broker recognizes one that the interrupted restore had already sent.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from odradek.backup.topic.survey import PartitionSurvey
from odradek.base.identifiers import NO_LEADER_EPOCH
from odradek.records.batch import BatchHeader, Codec, Record, decode_records, known_codec
from odradek.records.builder import assemble_batch, encode_batch, record_size_bound
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, SEQUENCE_MAX
from odradek.records.visibility import Visibility

FORWARDED_BYTES_MIN: Final = 32 << 10


class Outgoing(NamedTuple):
    """`content` is empty if the target already has the batch."""

    offset: int
    record_count: int
    content: bytes


@final
class Rebatcher:
    """The target has the offsets below `written_end`. A merged batch has at most `merged_bytes_max`, unless it is a single record."""

    def __init__(self, survey: PartitionSurvey, *, producer_id: int, written_end: int, merged_bytes_max: int) -> None:
        self._start = survey.start
        self._visibility = Visibility(survey.aborted)
        self._producer_id = producer_id
        self._written_end = written_end
        self._merged_bytes_max = merged_bytes_max
        self._next_offset = 0
        self._merged: list[Record] = []
        self._merged_bytes = int(HEADER_SIZE)
        self._codec = Codec.NONE

    def add(self, batch: bytes, header: BatchHeader) -> Iterator[Outgoing]:
        if not self._visibility.shows(batch, 0, header):
            return
        if self._can_forward(header):
            yield from self.flush()
            yield self._advance(header.record_count, self._forwarded(batch, header))
            return
        for record in decode_records(batch):
            if record.offset < self._start:
                continue
            size = record_size_bound(record)
            if self._merged_bytes + size > self._merged_bytes_max:
                yield from self.flush()
            self._merged.append(record)
            self._merged_bytes += size
            if header.codec() != Codec.NONE:
                self._codec = known_codec(header)

    def flush(self) -> Iterator[Outgoing]:
        if not self._merged:
            return
        records, codec = self._merged, self._codec
        self._merged, self._merged_bytes, self._codec = [], int(HEADER_SIZE), Codec.NONE
        content = b""
        if self._next_offset + len(records) > self._written_end:
            sequence = self._next_offset & SEQUENCE_MAX
            content = encode_batch(records, compression=codec, producer_id=self._producer_id, producer_epoch=0, base_sequence=sequence)
        yield self._advance(len(records), content)

    def _can_forward(self, header: BatchHeader) -> bool:
        if header.magic != CURRENT_MAGIC or header.is_log_append_time() or header.has_delete_horizon():
            return False
        is_whole = header.base_offset >= self._start and header.record_count == header.last_offset_delta + 1
        return is_whole and header.size >= FORWARDED_BYTES_MIN

    def _forwarded(self, batch: bytes, header: BatchHeader) -> bytes:
        if self._next_offset + header.record_count <= self._written_end:
            return b""
        return assemble_batch(
            batch[HEADER_SIZE:],
            base_offset=0,
            leader_epoch=NO_LEADER_EPOCH,
            attributes=header.codec(),
            last_offset_delta=header.last_offset_delta,
            base_timestamp=header.base_timestamp,
            max_timestamp=header.max_timestamp,
            producer_id=self._producer_id,
            producer_epoch=0,
            base_sequence=self._next_offset & SEQUENCE_MAX,
            record_count=header.record_count,
        )

    def _advance(self, record_count: int, content: bytes) -> Outgoing:
        outgoing = Outgoing(self._next_offset, record_count, content)
        self._next_offset += record_count
        return outgoing
