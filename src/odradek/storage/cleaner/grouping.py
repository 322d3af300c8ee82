"""Groups segments to merge during compaction, so that segments do not keep shrinking (`Cleaner.groupSegmentsBySize`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.base.quick_dataclass import dataclass

INT32_MAX: Final = (1 << 31) - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentSize:
    """A segment that is to be cleaned, with the sizes of its files in bytes."""

    base_offset: int
    size: int
    offset_index_bytes: int
    time_index_bytes: int


def grouped(segments: Sequence[SegmentSize], *, segment_bytes: int, index_bytes: int, end_offset: int) -> list[list[SegmentSize]]:
    """Group adjacent segments that fit into one segment's size limits and 31-bit relative offsets. `end_offset` follows the last one."""
    groups: list[list[SegmentSize]] = []
    for index, segment in enumerate(segments):
        last_offset = (segments[index + 1].base_offset if index + 1 < len(segments) else end_offset) - 1
        if groups and _fits(groups[-1], segment, last_offset, segment_bytes, index_bytes):
            groups[-1].append(segment)
        else:
            groups.append([segment])
    return groups


def _fits(group: Sequence[SegmentSize], segment: SegmentSize, last_offset: int, segment_bytes: int, index_bytes: int) -> bool:
    return (
        sum(member.size for member in group) + segment.size <= segment_bytes
        and sum(member.offset_index_bytes for member in group) + segment.offset_index_bytes <= index_bytes
        and sum(member.time_index_bytes for member in group) + segment.time_index_bytes <= index_bytes
        and (segment.size == 0 or last_offset - group[0].base_offset <= INT32_MAX)
    )
