"""Enforces `max.decompressed.message.bytes` on the decompressed records of a batch. Compiled by mypyc.

As in Kafka, the limit applies to each record without its length prefix, and only in compressed batches. The memory of a whole batch has a
separate limit, which applies during decompression.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mypy_extensions import i64

from odradek.base.errors import OversizedRecord

# Records checked between pauses: a few tenths of a millisecond.
PORTION_RECORDS: Final[i64] = 32_768
VARINT_BITS_MAX: Final[i64] = 35


def check_record_sizes(body: bytes, size_max: i64, pause: Callable[[], None] | None = None) -> None:
    """Check the length prefix of each record in `body`. A malformed record ends the check, and is left to the caller's parser.

    Raises:
        OversizedRecord: a record is larger than `size_max`.
    """
    end: i64 = len(body)
    position: i64 = 0
    count: i64 = 0
    # With the default limit, no record is read at all.
    while end - position > size_max:
        zigzag: i64 = 0
        shift: i64 = 0
        byte: i64 = 0x80
        while byte >= 0x80:
            if position == end or shift == VARINT_BITS_MAX:
                return
            byte = body[position]
            position += 1
            zigzag |= (byte & 0x7F) << shift
            shift += 7
        if zigzag & 1:
            return
        size = zigzag >> 1
        if size > size_max:
            raise OversizedRecord(f"Invalid record size: {size} exceeds the configured maximum record size of {size_max}.")
        position += size
        count += 1
        if pause is not None and count % PORTION_RECORDS == 0:
            pause()
