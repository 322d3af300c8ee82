"""If one task stopped an application whose state fits no position, the other tasks would repeat their work at each attempt to start.

So a worker checks the whole application before it joins its group. This module collects the facts, and `saved_positions` decides.

    inputs = ApplicationInputs(admin, "shop", subtopologies, reports_recreated=False)
    layout = await inputs.layout(looks_for_state=not committed)
    await inputs.check_start(layout, committed, saved)  # raises PositionLost if retention has deleted unread input
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AdminClient, OffsetAndMetadata, TopicPartition
from odradek.services.core.offset_values import is_position_topic
from odradek.streams.assignment.partitions import SubtopologyTopics
from odradek.streams.runtime.positions.position_reader import TIMEOUT_S
from odradek.streams.runtime.positions.saved_positions import (
    SavedPositions,
    check_not_copied,
    check_not_deleted,
    check_not_recreated,
    check_position_known,
)

Offsets = Mapping[TopicPartition, OffsetAndMetadata]


class Layout(NamedTuple):
    """An application's topics at its start."""

    inputs: list[TopicPartition]
    input_ids: dict[str, str]
    changelogs_with_state: list[TopicPartition]


@final
class ApplicationInputs:
    """The methods change nothing, and raise PositionLost and ClientError."""

    def __init__(self, admin: AdminClient, group_id: str, parts: Sequence[SubtopologyTopics], *, reports_recreated: bool) -> None:
        self._admin = admin
        self._group_id = group_id
        self._reports_recreated = reports_recreated
        self.repartition_topics = {topic for part in parts for topic in part.repartition_sources}
        self._named_topics = self.repartition_topics.union(*(part.source_topics for part in parts))
        self._patterns = [pattern for part in parts for pattern in part.source_patterns]
        self._changelogs = {topic for part in parts for topic in part.changelogs}

    def has(self, topic: str) -> bool:
        if topic in self._named_topics:
            return True
        return not is_position_topic(topic) and any(pattern.fullmatch(topic) for pattern in self._patterns)

    async def layout(self, *, looks_for_state: bool) -> Layout:
        names = None if self._patterns else sorted(self._named_topics | self._changelogs)
        topics = (await self._admin.describe_topics(names)).topics
        partitions = [TopicPartition(name, index) for name, topic in sorted(topics.items()) for index in topic.partitions]
        inputs = [partition for partition in partitions if self.has(partition.topic)]
        changelogs = [partition for partition in partitions if looks_for_state and partition.topic in self._changelogs]
        ends = await self._offsets_at(changelogs, LATEST_TIMESTAMP)
        return Layout(
            inputs=inputs,
            input_ids={partition.topic: topics[partition.topic].topic_id.hex() for partition in inputs},
            changelogs_with_state=[partition for partition, end in ends.items() if end > 0],
        )

    async def check_start(self, layout: Layout, committed: Offsets, saved: SavedPositions) -> None:
        """`saved` may be empty if every input has an offset, unless a mirror has copied it."""
        missing = [partition for partition in layout.inputs if partition not in committed]
        check_not_copied(self._group_id, saved, committed, await self._with_records(missing) if saved.is_copy else ())
        check_position_known(self._group_id, saved, layout.changelogs_with_state)
        offsets = {partition: committed[partition] for partition in layout.inputs if partition in committed}
        await self.check_exist(offsets | saved.offsets(missing, layout.input_ids), saved.recreated(missing, layout.input_ids))

    async def check_exist(self, offsets: Offsets, recreated: Collection[TopicPartition]) -> None:
        """Check that the sources still have the records from these offsets on."""
        if not self._reports_recreated:
            check_not_recreated(self._group_id, self._of_sources(recreated))
        check_not_deleted(self._group_id, offsets, await self._offsets_at(self._of_sources(offsets), EARLIEST_TIMESTAMP))

    def _of_sources(self, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
        return sorted(partition for partition in partitions if partition.topic not in self.repartition_topics)

    async def _with_records(self, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
        starts, ends = await self._offsets_at(partitions, EARLIEST_TIMESTAMP), await self._offsets_at(partitions, LATEST_TIMESTAMP)
        return [partition for partition in partitions if starts[partition] < ends[partition]]

    async def _offsets_at(self, partitions: Collection[TopicPartition], timestamp: int) -> Mapping[TopicPartition, int]:
        return (await self._admin.offsets_at(list(partitions), timestamp, timeout_s=TIMEOUT_S)).all() if partitions else {}
