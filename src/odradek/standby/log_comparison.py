"""Finds the differences between a standby's log and its primary's that leader epochs do not show.

Suppose a standby was started with Odradek 0.5.0, and wrote offset 7 in leader epoch 2. Its primary has reached epoch 2 as well, and has
another record at offset 7. So before a leader of the standby continues a log, it compares its last batch with the primary's.

A power loss can also take the offsets 30 to 40 from the primary, and keep the later ones. Both logs then have the same end. So each
snapshot names such *gaps*, and counts only once the standby's leaders have found no record in them.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from typing import Any, NamedTuple

from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_gaps import gap_rows
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.records.header import BatchHeader


class Gap(NamedTuple):
    """A log has lost the records from `first_offset` up to `end_offset`, which is exclusive. The record before has `previous_epoch`."""

    topic_id: Uuid
    partition: int
    first_offset: int
    end_offset: int
    previous_epoch: int

    @property
    def key(self) -> tuple[Uuid, int]:
        return self.topic_id, self.partition


def encode_gaps(gaps: Iterable[Gap]) -> list[list[object]]:
    return [[gap.topic_id.hex(), *gap[1:]] for gap in sorted(gaps)]


def decode_gaps(rows: Iterable[list[Any]]) -> frozenset[Gap]:
    return frozenset(Gap(Uuid(bytes.fromhex(topic_id)), *map(int, numbers)) for topic_id, *numbers in rows)


def stored_gaps(image: MetadataImage) -> frozenset[Gap]:
    """The gaps that this cluster's brokers have accepted while it was a primary."""
    return decode_gaps(gap_rows(image))


def without_gaps(point: PartitionPoint, gaps: Iterable[Gap]) -> PartitionPoint:
    """The offsets of a log with these gaps, without a gap at its end. No fetch could move a standby's log past that."""
    for gap in sorted(gaps, reverse=True):
        if gap.end_offset == point.end:
            end_offset = max(point.start, gap.first_offset)
            point = point._replace(stable=min(point.stable, end_offset), end=end_offset, epoch=gap.previous_epoch)
    return point


class Comparison(Enum):
    SAME = "same"
    DIFFERENT = "different"
    # Compaction has removed or rewritten the batch in one of the clusters.
    UNKNOWN = "unknown"


def compare_batches(own: BatchHeader, of_primary: BatchHeader) -> Comparison:
    """`of_primary` is the first batch that the primary returns for the last offset of `own`."""
    if of_primary.base_offset > own.last_offset():
        return Comparison.UNKNOWN
    if _identity(own) != _identity(of_primary):
        return Comparison.DIFFERENT
    if own.crc == of_primary.crc:
        return Comparison.SAME
    return Comparison.UNKNOWN if _is_rewritten(own) or _is_rewritten(of_primary) else Comparison.DIFFERENT


def _identity(batch: BatchHeader) -> tuple[int, ...]:
    """The fields that compaction keeps."""
    return batch.base_offset, batch.last_offset_delta, batch.partition_leader_epoch, batch.producer_id, batch.base_sequence


def _is_rewritten(batch: BatchHeader) -> bool:
    return batch.record_count <= batch.last_offset_delta or batch.has_delete_horizon()
