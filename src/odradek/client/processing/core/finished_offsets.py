"""The records past a committed offset that have already finished, and their encoding in the commit's metadata.

The committed offset is never past an unfinished record, so a client that ignores the metadata only repeats work. The encoding is a header
(start, end, leader epoch, remainder width) and the distances between the unfinished offsets as Rice codes. With a width of 0 that is a
bitmap, and larger widths suit a few slow records in a long range. The size has a bound that depends only on the count and the range, and
that bound never grows when a record finishes. So a consumer can check it before it takes more records.
"""

from __future__ import annotations

import base64
import struct
from bisect import bisect_left
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final, final

from odradek.client.consumer.core.offsets import FINISHED_OFFSETS_PREFIX

_HEADER: Final = struct.Struct(">qqiB")
_WIDTH_MAX: Final = 62


@final
@dataclass(frozen=True, slots=True)
class FinishedOffsets:
    """All records from `start` up to `end` have finished, except the `unfinished` ones. `start` is the offset to commit.

    `leader_epoch` is the newest epoch among these records. A record with a newer one was written after a log truncation, and only has
    the offset of a finished record.
    """

    start: int
    end: int
    unfinished: frozenset[int]
    leader_epoch: int

    def __contains__(self, offset: int) -> bool:
        return self.start <= offset < self.end and offset not in self.unfinished


def finished_offsets(unfinished: Collection[int], position: int, leader_epoch: int, inherited: FinishedOffsets | None) -> FinishedOffsets:
    """The progress of a reader that has finished the records before `position`, except the `unfinished` ones.

    `inherited` is what the previous owner of the partition had finished.
    """
    # After a seek to an earlier offset, the records from `position` on are read again.
    offsets = {offset for offset in unfinished if offset < position}
    start = min(offsets, default=position)
    if inherited is None or not inherited.start <= position < inherited.end:
        return FinishedOffsets(start, position, frozenset(offsets), leader_epoch)
    offsets.update(offset for offset in inherited.unfinished if offset >= position)
    return FinishedOffsets(start, inherited.end, frozenset(offsets), inherited.leader_epoch)


def size_bound(unfinished_count: int, offset_count: int) -> int:
    """The most bytes that `encode` needs for this many unfinished records in a range of `offset_count` offsets."""
    width = _best_width(unfinished_count, offset_count)
    return _HEADER.size + (_bit_count(unfinished_count, offset_count, width) + 7) // 8


def encode(finished: FinishedOffsets, bytes_max: int) -> bytes:
    """The result is empty if nothing past `start` has finished. If the range does not fit, its end is omitted and will be repeated."""
    start, end = finished.start, finished.end
    offsets = sorted(finished.unfinished)
    if size_bound(len(offsets), end - start) > bytes_max:
        too_many = bisect_left(range(len(offsets)), True, key=lambda count: size_bound(count, offsets[count] - start) > bytes_max)
        if too_many == 0:
            return b""
        end = offsets[too_many - 1]
        del offsets[too_many - 1 :]
    while offsets and offsets[-1] == end - 1:
        end = offsets.pop()
    if end == start:
        return b""
    width = _best_width(len(offsets), end - start)
    return _HEADER.pack(start, end, finished.leader_epoch, width) + _rice_codes(offsets, start, width)


def decode(data: bytes, committed_offset: int) -> FinishedOffsets | None:
    """Return None unless `data` belongs to this offset. A tool may have moved the offset and kept the metadata."""
    if len(data) < _HEADER.size:
        return None
    start, end, leader_epoch, width = _HEADER.unpack_from(data)
    if start != committed_offset or end <= start or width > _WIDTH_MAX:
        return None
    bits = "".join(f"{byte:08b}" for byte in data[_HEADER.size :])
    offsets = []
    next_offset = start
    position = 0
    while (separator := bits.find("1", position)) >= 0:
        quotient = separator - position
        position = separator + 1 + width
        remainder = int("0" + bits[separator + 1 : position], 2)
        offset = next_offset + (quotient << width) + remainder
        if position > len(bits) or offset >= end:
            return None
        offsets.append(offset)
        next_offset = offset + 1
    return FinishedOffsets(start, end, frozenset(offsets), leader_epoch)


def metadata_capacity(characters_max: int) -> int:
    """How many encoded bytes fit into metadata of this length."""
    return max(characters_max - len(FINISHED_OFFSETS_PREFIX), 0) // 4 * 3


def to_metadata(finished: FinishedOffsets, bytes_max: int) -> str:
    """The metadata that `Consumer.process` commits with `finished.start`."""
    data = encode(finished, bytes_max)
    if not data:
        return ""
    return FINISHED_OFFSETS_PREFIX + base64.b64encode(data).decode()


def from_metadata(metadata: str, committed_offset: int) -> FinishedOffsets | None:
    """Return None for metadata of any other origin."""
    if not metadata.startswith(FINISHED_OFFSETS_PREFIX):
        return None
    try:
        data = base64.b64decode(metadata.removeprefix(FINISHED_OFFSETS_PREFIX), validate=True)
    except ValueError:
        return None
    return decode(data, committed_offset)


def _bit_count(unfinished_count: int, offset_count: int, width: int) -> int:
    finished_count = max(offset_count - unfinished_count, 0)
    return unfinished_count * (width + 1) + (finished_count >> width)


def _best_width(unfinished_count: int, offset_count: int) -> int:
    widths = range(min(offset_count.bit_length(), _WIDTH_MAX) + 1)
    return min(widths, key=lambda width: _bit_count(unfinished_count, offset_count, width))


def _rice_codes(offsets: Sequence[int], start: int, width: int) -> bytes:
    """Each distance is its quotient by 2**width as that many zeros, a one, and the remainder in `width` bits."""
    codes = []
    next_offset = start
    for offset in offsets:
        quotient, remainder = divmod(offset - next_offset, 1 << width)
        codes.append("0" * quotient + f"{(1 << width) | remainder:b}")
        next_offset = offset + 1
    bits = "".join(codes)
    byte_count = (len(bits) + 7) // 8
    return int("0" + bits.ljust(8 * byte_count, "0"), 2).to_bytes(byte_count)
