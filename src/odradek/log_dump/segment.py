"""Reads a log segment or metadata snapshot for `odradek log dump`.

The file is read one batch at a time, so memory use is bounded by its largest batch. Every checksum is verified.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from odradek.base.errors import CorruptRecords
from odradek.log_dump.record_decoding import Fields, LogKind, record_fields, time_text
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.compression import Codec
from odradek.records.header import BatchHeader
from odradek.storage.files.names import offset_of
from odradek.storage.segment.intact_batches import intact_batches

# The bytes up to and including the magic byte, which determines the format of the rest.
_FRONT_SIZE: Final = 17
_ZEROS_PIECE_SIZE: Final = 1 << 16


def segment_batches(path: Path, kind: LogKind, *, has_records: bool) -> Iterator[tuple[Fields, list[Fields]]]:
    """Yield each batch in the file, with its records if `has_records`.

    Raises:
        CorruptRecords: a batch is truncated or malformed. All earlier batches have been yielded.
    """
    for position, batch in raw_batches(path):
        yield _batch_and_records(batch, position, kind, has_records=has_records)


def salvaged_batches(path: Path, kind: LogKind, *, has_records: bool) -> Iterator[tuple[Fields, list[Fields]]]:
    """Like `segment_batches`, for a `.truncated` file. Its invalid ranges are skipped."""
    with path.open("rb") as file:

        def read(size: int, position: int) -> bytes:
            file.seek(position)
            return file.read(size)

        for position, header in intact_batches(read, 0, path.stat().st_size, offset_of(path.name) or 0):
            yield _batch_and_records(read(header.size, position), position, kind, has_records=has_records)


def raw_batches(path: Path) -> Iterator[tuple[int, bytes]]:
    """Yield the position and bytes of each batch, without validation.

    Raises:
        CorruptRecords: a batch is truncated. All earlier batches have been yielded.
    """
    with path.open("rb") as file:
        file_size = path.stat().st_size
        position = 0
        while position < file_size:
            batch = _next_batch(file, position, file_size)
            if batch is None:
                return
            yield position, batch
            position += len(batch)


def _next_batch(file: BinaryIO, position: int, file_size: int) -> bytes | None:
    file.seek(position)
    front = file.read(_FRONT_SIZE)
    if not any(front) and _is_zero_to_the_end(file):
        # The rest is preallocated space (`log.preallocate`) or zeros left by a crash.
        return None
    size = int.from_bytes(front[8:12], "big", signed=True) + 12
    if len(front) < _FRONT_SIZE or position + size > file_size:
        raise CorruptRecords(f"the file ends inside the batch at position {position}: only {file_size - position} bytes remain")
    if size < _FRONT_SIZE:
        raise CorruptRecords(f"the batch at position {position} has an invalid size")
    return front + file.read(size - _FRONT_SIZE)


def _is_zero_to_the_end(file: BinaryIO) -> bool:
    while piece := file.read(_ZEROS_PIECE_SIZE):
        if any(piece):
            return False
    return True


def _batch_and_records(batch: bytes, position: int, kind: LogKind, *, has_records: bool) -> tuple[Fields, list[Fields]]:
    try:
        (found,) = iterate_batches(batch)
        check_crc(batch, 0, found.header)
    except (CorruptRecords, ValueError) as error:
        raise CorruptRecords(f"the batch at position {position} is corrupt: {error}") from error
    fields = _batch_fields(found.header, position)
    if not has_records:
        return fields, []
    is_control = found.header.magic >= 2 and found.header.is_control()
    try:
        return fields, [record_fields(record, kind, is_control=is_control) for record in decode_records(batch)]
    except (CorruptRecords, ValueError) as error:
        # The checksum is valid, so the producer sent these bytes, and later batches are unaffected.
        return fields | {"unreadable": str(error)}, []


def _batch_fields(header: BatchHeader, position: int) -> Fields:
    codec = header.codec()
    return {
        "position": position,
        "first_offset": header.base_offset,
        "last_offset": header.last_offset(),
        "records": header.record_count if header.record_count >= 0 else None,
        "size_bytes": header.size,
        "codec": Codec(codec).name.lower() if codec in list(Codec) else f"unknown ({codec})",
        "timestamp": time_text(header.max_timestamp),
        "leader_epoch": header.partition_leader_epoch,
        "producer_id": header.producer_id,
        "producer_epoch": header.producer_epoch,
        "first_sequence": header.base_sequence,
        "last_sequence": header.last_sequence(),
        "flags": _flags(header),
        "magic": header.magic,
        "crc": header.crc,
    }


def _flags(header: BatchHeader) -> str:
    if header.magic < 2:
        return ""
    named = {
        "control": header.is_control(),
        "transactional": header.is_transactional(),
        "append-time": header.is_log_append_time(),
        "delete-horizon": header.has_delete_horizon(),
    }
    return ",".join(name for name, is_set in named.items() if is_set)
