"""Extracts columns from fetched or stored record batches: the records that a consumer would see in an offset range.

Uncompressed records are read in place. Compressed batches are decompressed into one shared buffer before their fields are located, so small
batches cost little more than large ones. That buffer's size is bounded, however much the batches expand.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NoReturn, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import NO_TIMESTAMP
from odradek.records.batch import BatchAt, batch_body, check_crc, decode_records
from odradek.records.columns import RecordColumns
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, BatchHeader
from odradek.records.key_values import NotPlain
from odradek.records.record import read_records, write_record
from odradek.records.visibility import AbortedProducer, Visibility

# A buffer is full at this size. One more batch, of at most `DECOMPRESSED_SIZE_MAX`, still keeps positions within 32 bits.
PIECE_BYTES_MAX: Final = 64 << 20
POSITION_MAX: Final = (1 << 31) - 1


@final
@dataclass(frozen=True, slots=True)
class GatheredRecords:
    """Consecutive records of one partition. `columns` holds positions in `data`."""

    data: bytes | memoryview
    columns: RecordColumns


@dataclass(frozen=True, slots=True)
class _Body:
    """The uncompressed records of one batch."""

    records: bytes
    header: BatchHeader
    record_count: int
    base_offset: int
    base_timestamp: int


def gather(
    data: bytes | memoryview,
    batches: Iterable[BatchAt],
    *,
    first_offset: int,
    until_offset: int,
    aborted: Iterable[AbortedProducer] = (),
) -> Iterator[GatheredRecords]:
    """Yield the records of `batches` from `first_offset` up to `until_offset`, without transaction markers and aborted records.

    Batches in a memoryview are copied out one at a time, so that the current batch stays in the CPU cache.

    Raises:
        CorruptRecords: a batch fails its checksum or is malformed.
    """
    has_short_positions = len(data) <= POSITION_MAX
    in_place = RecordColumns()
    bodies: list[_Body] = []
    size = 0
    visibility = Visibility(aborted)
    for shift, header in batches:
        if header.magic == CURRENT_MAGIC and header.base_offset >= until_offset:
            break
        if isinstance(data, bytes):
            piece, position, shift = data, shift, 0
        else:
            piece, position = bytes(data[shift : shift + header.size]), 0
        check_crc(piece, position, header)
        if not visibility.shows(piece, position, header) or header.last_offset() < first_offset:
            continue
        if has_short_positions and header.magic == CURRENT_MAGIC and header.codec() == 0:
            if bodies:
                yield _gathered(bodies, first_offset, until_offset)
                bodies, size = [], 0
            begin, end, count = position + HEADER_SIZE, position + header.size, header.record_count
            offset, time_ms, append_time_ms = header.base_offset, header.base_timestamp, _append_time_ms(header)
            try:
                in_place.add(piece, shift, begin, end, count, offset, time_ms, append_time_ms, first_offset, until_offset)
            except NotPlain:
                _refuse(_body_of(piece, position, header))
            continue
        if in_place.count:
            yield GatheredRecords(data, in_place)
            in_place = RecordColumns()
        body = _body_of(piece, position, header)
        bodies.append(body)
        size += len(body.records)
        if size >= PIECE_BYTES_MAX:
            yield _gathered(bodies, first_offset, until_offset)
            bodies, size = [], 0
    if in_place.count:
        yield GatheredRecords(data, in_place)
    if bodies:
        yield _gathered(bodies, first_offset, until_offset)


def _append_time_ms(header: BatchHeader) -> int:
    return header.max_timestamp if header.is_log_append_time() else NO_TIMESTAMP


def _body_of(batches: bytes, position: int, header: BatchHeader) -> _Body:
    if header.magic == CURRENT_MAGIC:
        return _Body(batch_body(batches, position, header), header, header.record_count, header.base_offset, header.base_timestamp)
    # Messages with magic 0 or 1 are rare, so they are re-encoded in the current record format.
    records = decode_records(batches, position)
    out = bytearray()
    for record in records:
        write_record(out, record, record.offset - records[0].offset, record.timestamp - records[0].timestamp)
    return _Body(bytes(out), header, len(records), records[0].offset, records[0].timestamp)


def _gathered(bodies: list[_Body], first_offset: int, until_offset: int) -> GatheredRecords:
    data = bodies[0].records if len(bodies) == 1 else b"".join([body.records for body in bodies])
    columns = RecordColumns()
    begin = 0
    for body in bodies:
        end = begin + len(body.records)
        append_time_ms = _append_time_ms(body.header)
        try:
            columns.add(
                data, 0, begin, end, body.record_count, body.base_offset, body.base_timestamp, append_time_ms, first_offset, until_offset
            )
        except NotPlain:
            _refuse(body)
        begin = end
    return GatheredRecords(data, columns)


def _refuse(body: _Body) -> NoReturn:
    """Report why a batch is invalid, by running the full decoder.

    Raises:
        CorruptRecords: always.
    """
    read_records(body.records, body.record_count, body.base_offset, body.base_timestamp)
    raise CorruptRecords(f"the record batch at offset {body.base_offset} cannot be read")
