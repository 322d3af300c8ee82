"""Reads record batches: iterates over the batches in log data and decodes their records.

The last batch may be truncated, as in a fetch response or in a file after a crash. This module decodes magic 2. `records.legacy` decodes
magic 0 and 1, which old segments can still contain.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.quick_tuple import NamedTuple
from odradek.records.compression import Codec, decompress
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, BatchHeader, batch_size_at, is_crc_right, parse_header
from odradek.records.legacy import check_legacy_crc, legacy_header, read_legacy_records
from odradek.records.record import Header, Record, read_records

__all__ = ["BatchAt", "BatchHeader", "Codec", "Header", "Record", "check_crc", "decode_records", "iterate_batches", "parse_header"]

# The maximum decompressed size of a batch. Kafka streams and has no limit. Ours is far above any `max.message.bytes` in use and keeps one
# malicious batch from exhausting the node's memory.
DECOMPRESSED_SIZE_MAX: Final = 256 << 20


class BatchAt(NamedTuple):
    """A batch of any magic and its position in the data. It ends at `position + header.size`."""

    position: int
    header: BatchHeader


def iterate_batches(data: bytes, position: int = 0, end: int | None = None) -> Iterator[BatchAt]:
    """Yield the complete batches of `data` in order, ignoring a truncated last batch. Checksums are not verified (`check_crc`).

    Raises:
        CorruptRecords: a batch has an invalid size or magic.
    """
    end = len(data) if end is None else end
    while True:
        size = batch_size_at(data, position, end)
        if size == 0:
            return
        if size < 0:
            raise CorruptRecords(f"the record batch at {position} has an invalid size or magic")
        header = parse_header(data, position) if data[position + 16] == CURRENT_MAGIC else legacy_header(data, position)
        yield BatchAt(position, header)
        position += size


def check_crc(data: bytes, position: int, header: BatchHeader) -> None:
    """Verify the checksum of a batch of any magic.

    Raises:
        CorruptRecords: the checksum does not match.
    """
    if header.magic != CURRENT_MAGIC:
        check_legacy_crc(data, position, header)
        return
    if not is_crc_right(data, position, header.size):
        raise CorruptRecords(f"the record batch at offset {header.base_offset} fails its checksum")


def decode_records(data: bytes, position: int = 0, *, size_max: int = DECOMPRESSED_SIZE_MAX) -> list[Record]:
    """Decode the records of the batch at `position`, of any magic and including control records. The checksum is not verified.

    Raises:
        CorruptRecords: the batch is truncated, malformed, or larger than `size_max` when decompressed.
    """
    size = batch_size_at(data, position, len(data))
    if size <= 0:
        raise CorruptRecords(f"the record batch at {position} is incomplete")
    if data[position + 16] != CURRENT_MAGIC:
        return read_legacy_records(data, position, size_max)
    header = parse_header(data, position)
    body = batch_body(data, position, header, size_max=size_max)
    records = read_records(body, header.record_count, header.base_offset, header.base_timestamp)
    if header.is_log_append_time():
        for record in records:
            record.timestamp = header.max_timestamp
    return records


def batch_body(data: bytes, position: int, header: BatchHeader, *, size_max: int = DECOMPRESSED_SIZE_MAX) -> bytes:
    """The records of a batch of magic 2 as uncompressed bytes.

    Raises:
        CorruptRecords: the codec is unknown, the data malformed, or larger than `size_max`.
    """
    body = data[position + HEADER_SIZE : position + header.size]
    if header.codec() == Codec.NONE or (header.record_count == 0 and not body):
        return body
    return decompress(known_codec(header), body, size_max)


def known_codec(header: BatchHeader) -> Codec:
    """Return the codec of a batch.

    Raises:
        CorruptRecords: the codec id is unknown.
    """
    try:
        return Codec(header.codec())
    except ValueError:
        raise CorruptRecords(f"the record batch at offset {header.base_offset} has the unknown codec {header.codec()}") from None
