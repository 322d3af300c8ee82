"""The gaps that power losses have left in a primary's logs, stored so that they outlast the broker that accepted them.

Suppose broker 1 loses the offsets 30 to 40 of a partition and is elected, and the other replicas copy its log. If only broker 1 knew
that gap, its failure would hide the loss from a standby. So it stores the key `gap.TOPIC_ID.PARTITION.30.41`, whose value is the leader
epoch before the gap. The key stays until the log is copied again from another cluster.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import removal_records, value_changes, values_under
from odradek.protocol.internal_records.metadata import ConfigRecord

_GAP: Final = "gap."
# One command stores at most this many gaps.
GAPS_PER_COMMAND_MAX: Final = 500


def gap_rows(image: MetadataImage) -> list[list[Any]]:
    """The gaps of the existing partitions: topic id in hex, partition, first offset, exclusive end offset and previous epoch."""
    rows = []
    for name, epoch in values_under(image, _GAP).items():
        topic_id, index, first_offset, end_offset = name.split(".")
        if has_partition(image, Uuid(bytes.fromhex(topic_id)), int(index)):
            rows.append([topic_id, int(index), int(first_offset), int(end_offset), int(epoch)])
    return rows


def gap_records(image: MetadataImage, rows: list[list[Any]]) -> list[ConfigRecord]:
    """Add these gaps, and remove those of deleted topics. Raises TypeError or ValueError if `rows` are malformed."""
    if len(rows) > GAPS_PER_COMMAND_MAX:
        raise ValueError("gaps")
    wanted = {}
    for topic_text, index, first_offset, end_offset, epoch in [*rows, *gap_rows(image)]:
        topic_id = Uuid(bytes.fromhex(topic_text))
        if has_partition(image, topic_id, int(index)):
            wanted[f"{topic_id.hex()}.{int(index)}.{int(first_offset)}.{int(end_offset)}"] = str(int(epoch))
    return value_changes(image, _GAP, wanted)


def gap_removal_records(image: MetadataImage, keys: Iterable[tuple[Uuid, int]]) -> list[ConfigRecord]:
    """Remove the gaps of these partitions, given by topic id and index."""
    return removal_records(image, (f"{_GAP}{topic_id.hex()}.{index}." for topic_id, index in keys))


def has_partition(image: MetadataImage, topic_id: Uuid, index: int) -> bool:
    topic = image.topics.by_id.get(topic_id)
    return topic is not None and index in topic.partitions
