"""Where the groups of the source go on in the copies.

A place is known for every offset that a group has committed (`copied_offsets`). A group gets it in the target only while nobody uses the
group there, and only forwards: whoever has gone on in the target is not taken back.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import Committed
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.flow import Flow


@final
@dataclass(frozen=True, slots=True)
class GroupPlace:
    """Offsets that mean the same record: the next one of a group."""

    copy: TopicPartition
    source_offset: int
    copy_offset: int
    metadata: str


def places_in_copy(
    flow: Flow, committed: Mapping[TopicPartition, Committed], offsets: Mapping[TopicPartition, CopiedOffsets]
) -> list[GroupPlace]:
    """The places of a group that has committed these offsets in the source; none for partitions that are not copied."""
    places = []
    for partition, one in sorted(committed.items()):
        known = offsets.get(partition)
        copy_offset = None if known is None or not flow.copies(partition.topic) else known.translated(one.offset)
        if copy_offset is not None:
            copy = TopicPartition(flow.naming.in_target(partition.topic), partition.partition)
            places.append(GroupPlace(copy, one.offset, copy_offset, one.metadata))
    return places


def places_in_original(
    back: Flow, committed: Mapping[TopicPartition, Committed], offsets: Mapping[TopicPartition, CopiedOffsets]
) -> list[GroupPlace]:
    """The places of a group that has read copies of the flow `back`, and returns to what they are copies of."""
    places = []
    for partition, one in sorted(committed.items()):
        topic = back.naming.in_source(partition.topic)
        original = None if topic is None or not back.copies(topic) else TopicPartition(topic, partition.partition)
        known = None if original is None else offsets.get(original)
        offset = None if known is None else known.translated_back(one.offset)
        if original is not None and offset is not None:
            places.append(GroupPlace(original, one.offset, offset, one.metadata))
    return places


def ahead_of(places: Iterable[GroupPlace], there: Mapping[TopicPartition, Committed]) -> dict[TopicPartition, int]:
    """What there is to commit in the target, where the group has committed `there`."""
    return {one.copy: one.copy_offset for one in places if one.copy not in there or there[one.copy].offset < one.copy_offset}
