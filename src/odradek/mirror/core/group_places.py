"""Translates the committed offsets of consumer groups from the source to the target.

Committed offsets are translated with `copied_offsets`. They are synced to the target only while the group has no members there, and only
forward, so a group that has advanced in the target is never rewound.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import Committed
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.origin import Origin


@final
@dataclass(frozen=True, slots=True)
class GroupPlace:
    """The source and target offsets of the next record that a group reads from one partition."""

    copy: TopicPartition
    source_offset: int
    copy_offset: int
    metadata: str
    may_be_early: bool = False
    # Whether the target has records that the group has read after one that it has not.
    is_reordered: bool = False


def places_in_copy(
    flow: Flow,
    committed: Mapping[TopicPartition, Committed],
    offsets: Mapping[TopicPartition, CopiedOffsets],
    origins: Mapping[TopicPartition, Origin] | None = None,
) -> list[GroupPlace]:
    """Translate a group's committed source offsets. Partitions that are not copied are omitted."""
    places = []
    for partition, one in sorted(committed.items()):
        if origins and partition in origins and origins[partition].offsets.runs:
            if place := _place_in_both(partition, one, offsets.get(partition, CopiedOffsets()), origins[partition].offsets):
                places.append(place)
            continue
        known = offsets.get(partition)
        copy_offset = None if known is None or not flow.selects(partition.topic) else known.translated(one.offset)
        if known is not None and copy_offset is not None:
            copy = TopicPartition(flow.naming.in_target(partition.topic), partition.partition)
            places.append(GroupPlace(copy, one.offset, copy_offset, one.metadata, known.may_be_early(one.offset, copy_offset)))
    return places


def _place_in_both(partition: TopicPartition, committed: Committed, own: CopiedOffsets, opposite: CopiedOffsets) -> GroupPlace | None:
    """A topic that was mirrored in both directions has two mappings. The group continues at the first record that it has not read."""
    offset = committed.offset
    if opposite.runs[0].source > 0 and opposite.translated_back(offset) is None:
        return None
    unread = [found for found in (own.first_copy_from(offset), opposite.first_original_from(offset)) if found is not None]
    copy_offset = min(unread, default=max(own.copy_end, opposite.source_end))
    read_again = (own.first_original_from(copy_offset), opposite.first_copy_from(copy_offset))
    is_reordered = any(found is not None and found < offset for found in read_again)
    return GroupPlace(partition, offset, copy_offset, committed.metadata, is_reordered=is_reordered)


def places_in_original(
    back: Flow, committed: Mapping[TopicPartition, Committed], offsets: Mapping[TopicPartition, CopiedOffsets]
) -> list[GroupPlace]:
    """Translate the offsets of a group that has consumed the copies made by the flow `back`, for failback to the original topics."""
    places = []
    for partition, one in sorted(committed.items()):
        topic = back.naming.in_source(partition.topic)
        original = None if topic is None or not back.selects(topic) else TopicPartition(topic, partition.partition)
        known = None if original is None else offsets.get(original)
        offset = None if known is None else known.translated_back(one.offset)
        if known is not None and original is not None and offset is not None:
            places.append(GroupPlace(original, one.offset, offset, one.metadata, known.may_be_early(offset, one.offset)))
    return places


def translation_warnings(flow: Flow, group: str, committed: Iterable[TopicPartition], places: Sequence[GroupPlace]) -> Iterator[str]:
    """A sentence for each way in which the group may not continue at its next record."""
    if early := [str(one.copy) for one in places if one.may_be_early]:
        yield f"the group {group} may read records of {', '.join(early)} again, because the mirror has thinned out its older offset ranges"
    if reordered := [str(place.copy) for place in places if place.is_reordered]:
        yield f"the group {group} may read records of {', '.join(reordered)} again, because the two clusters have them in different orders"
    placed_topics = {place.copy.topic for place in places}
    copies = {
        flow.copy_of(partition)
        for partition in committed
        if flow.copies(partition.topic) or flow.naming.in_target(partition.topic) in placed_topics
    }
    if places and (omitted := sorted(copies - {one.copy for one in places})):
        yield (
            f"the group {group} gets no offset for {', '.join(map(str, omitted))}, because no replicated record precedes a commit; "
            "it skips records there unless its auto.offset.reset is earliest"
        )


def checkpoint_warnings(
    flow: Flow, group: str, checkpoints: Sequence[GroupPlace], offsets: Mapping[TopicPartition, CopiedOffsets]
) -> Iterator[str]:
    """`translation_warnings` for an unreachable source. The group is assumed to read every partition of its topics."""
    by_copy = {TopicPartition(flow.naming.in_target(one.topic), one.partition): known for one, known in offsets.items()}
    places = [
        replace(one, may_be_early=one.copy in by_copy and by_copy[one.copy].may_be_early(one.source_offset, one.copy_offset))
        for one in checkpoints
    ]
    topics = {one.copy.topic for one in checkpoints}
    return translation_warnings(flow, group, [one for one in offsets if flow.naming.in_target(one.topic) in topics], places)


def ahead_of(places: Iterable[GroupPlace], there: Mapping[TopicPartition, Committed]) -> dict[TopicPartition, int]:
    """Return the offsets that are ahead of `there`, the group's committed offsets in the target."""
    return {one.copy: one.copy_offset for one in places if one.copy not in there or there[one.copy].offset < one.copy_offset}
