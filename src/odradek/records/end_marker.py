"""A fast encoder and decoder for the control batch that holds a transaction marker.

Every transaction writes one to each of its partitions, and the log reads it back. The decoder handles only the layout that the encoder
writes; `control` reads any layout.
"""

from __future__ import annotations

from typing import Final

from librt.strings import BytesWriter, read_i16_be, read_i32_be, write_i16_be, write_i32_be
from mypy_extensions import i16, i32, i64

from odradek.records.control import END_MARKER_VERSION, KEY_VERSION, ControlType, EndMarker
from odradek.records.header import CODEC_MASK, CONTROL_FLAG, HEADER_SIZE, TRANSACTIONAL_FLAG, BatchHeader
from odradek.records.plain_batch import batch_around

NO_SEQUENCE: Final[i64] = -1
KEY_SIZE: Final[i64] = 4
VALUE_SIZE: Final[i64] = 6
# One byte each for the size, attributes, timestamp delta, offset delta, header count, key size and value size.
RECORD_SIZE: Final[i64] = 7 + KEY_SIZE + VALUE_SIZE
# Size, attributes, both deltas and key size. Zigzag encoding doubles small non-negative numbers.
FRONT: Final = bytes([(RECORD_SIZE - 1) << 1, 0, 0, 0, KEY_SIZE << 1])
TYPE_AT: Final[i64] = 7
EPOCH_AT: Final[i64] = 12


def encode_end_marker(
    control_type: ControlType,
    *,
    coordinator_epoch: i64,
    producer_id: i64,
    producer_epoch: i64,
    timestamp: i64,
    base_offset: i64 = 0,
    leader_epoch: i64 = -1,
) -> bytes:
    """Encode a commit or abort marker batch. `coordinator_epoch` is the epoch of the coordinator that decided the outcome."""
    assert control_type is ControlType.ABORT or control_type is ControlType.COMMIT
    body = BytesWriter()
    body.write(FRONT)
    write_i16_be(body, i16(KEY_VERSION))
    write_i16_be(body, i16(int(control_type)))
    body.append(VALUE_SIZE << 1)
    write_i16_be(body, i16(END_MARKER_VERSION))
    write_i32_be(body, i32(coordinator_epoch))
    body.append(0)
    attributes = TRANSACTIONAL_FLAG | CONTROL_FLAG
    return batch_around(body.getvalue(), 1, attributes, timestamp, producer_id, producer_epoch, NO_SEQUENCE, base_offset, leader_epoch)


def read_end_marker(data: bytes, start: i64, header: BatchHeader) -> EndMarker | None:
    """Decode the marker in the control batch at `start`. Return None if it has another layout or is not a transaction marker."""
    record = start + HEADER_SIZE
    if header.attributes & CODEC_MASK != 0 or header.size != HEADER_SIZE + RECORD_SIZE or data[record : record + len(FRONT)] != FRONT:
        return None
    if i64(read_i16_be(data, record + len(FRONT))) != KEY_VERSION or data[record + EPOCH_AT - 3] != VALUE_SIZE << 1:
        return None
    if i64(read_i16_be(data, record + EPOCH_AT - 2)) != END_MARKER_VERSION:
        return None
    number = i64(read_i16_be(data, record + TYPE_AT))
    if number == 0:
        control_type = ControlType.ABORT
    elif number == 1:
        control_type = ControlType.COMMIT
    else:
        return None
    return EndMarker(control_type, int(read_i32_be(data, record + EPOCH_AT)))
