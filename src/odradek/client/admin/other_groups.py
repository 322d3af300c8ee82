"""Admin operations on share groups and Kafka Streams groups."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.share_group_calls import (
    AlterShareStarts,
    DeleteShareStarts,
    DescribeShareGroups,
    FetchShareStarts,
    ShareGroupDescription,
    ShareStart,
)
from odradek.client.admin.core.streams_group_calls import DescribeStreamsGroups, StreamsGroupDescription
from odradek.client.admin.requesting import Asking
from odradek.client.arguments import as_names, as_offset_numbers
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.errors import BrokerError


@final
class ShareGroups:
    """`admin.share_groups`. Listing and deleting them is the same as for other groups."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Asking) -> None:
        self._questions = questions

    async def describe(self, group_ids: Collection[str]) -> Outcomes[str, ShareGroupDescription]:
        """Describe the groups' members and assignments.

        >>> groups = (await admin.share_groups.describe(["workers"])).all()
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(DescribeShareGroups(), group_ids)

    async def starts(
        self, group_ids: Collection[str], *, include_unstarted: bool = False, require_all: bool = False, include_unavailable: bool = False
    ) -> Outcomes[str, Mapping[TopicPartition, ShareStart]]:
        """The groups' start offsets. With `include_unstarted`, a partition that no member has fetched yet has the offset -1.

        A partition whose leader or share coordinator is unavailable is omitted. With `require_all`, it fails the group instead,
        and with `include_unavailable` it has the offset -1.

        >>> starts = (await admin.share_groups.starts(["workers"])).all()["workers"]
        """
        group_ids = as_names(group_ids)
        call = FetchShareStarts(include_unstarted=include_unstarted, require_all=require_all, include_unavailable=include_unavailable)
        return await self._questions.each(call, group_ids)

    async def set_starts(self, group_id: str, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, BrokerError | None]:
        """Set the start offsets of an empty group. Returns each partition's error, or None.

        >>> errors = await admin.share_groups.set_starts("workers", {TopicPartition("orders", 0): 2})
        """
        offsets = as_offset_numbers(offsets)
        return await self._questions.one(AlterShareStarts(offsets), group_id)

    async def forget_topics(self, group_id: str, topics: Collection[str]) -> Mapping[str, BrokerError | None]:
        """Delete an empty group's offsets for these topics. Returns each topic's error, or None.

        >>> errors = await admin.share_groups.forget_topics("workers", ["orders"])
        """
        topics = as_names(topics)
        return await self._questions.one(DeleteShareStarts(topics), group_id)


@final
class StreamsGroups:
    """`admin.streams_groups`. Listing and deleting them is the same as for other groups."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Asking) -> None:
        self._questions = questions

    async def describe(
        self, group_ids: Collection[str], *, include_topology_description: bool = False
    ) -> Outcomes[str, StreamsGroupDescription]:
        """Describe the groups' topologies and task assignments. `include_topology_description` adds the processors, and needs Kafka 4.4.

        >>> groups = (await admin.streams_groups.describe(["totals"])).all()
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(DescribeStreamsGroups(include_topology_description=include_topology_description), group_ids)
