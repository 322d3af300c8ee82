"""Admin operations on consumer groups: members, offsets and lag."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.cluster_view import listed_groups
from odradek.client.admin.core.group_calls import (
    DeleteGroups,
    DescribeGroups,
    DescribeSessionTimeouts,
    RemoveMembers,
)
from odradek.client.admin.core.group_description import GroupDescription, MemberDescription
from odradek.client.admin.core.group_lag import PartitionLag
from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.admin.core.offset_calls import CommitOffsets, CommittedByPartition, DeleteOffsets, ErrorByPartition, FetchOffsets
from odradek.client.admin.group_lags import group_lags
from odradek.client.admin.offsets import OffsetOperations
from odradek.client.admin.requests import Questions
from odradek.client.arguments import as_names, as_offset_numbers, as_partitions
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.errors import BrokerError


class GroupOperations(OffsetOperations):
    """The consumer group operations of `AdminClient`."""

    async def list_groups(self, *, states: Sequence[str] = (), types: Sequence[str] = ()) -> list[GroupListing]:
        """All groups, sorted by id, optionally filtered by `states` and `types`.

        >>> groups = await admin.list_groups(states=["Empty"])
        >>> "reports" in [group.group_id for group in groups]
        True
        """
        states = as_names(states)
        types = as_names(types)
        return await listed_groups(Questions(self._requester, self._timeout_s, self._deadline()), states, types)

    async def describe_groups(self, group_ids: Collection[str]) -> Outcomes[str, GroupDescription]:
        """Describe consumer groups of either protocol. A missing group (GROUP_ID_NOT_FOUND) or one of another type has an error.

        >>> (await admin.describe_groups(["reports"])).all()["reports"].state
        'Empty'
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(DescribeGroups(), group_ids)

    async def committed_offsets(self, group_ids: Collection[str]) -> Outcomes[str, CommittedByPartition]:
        """The committed offsets of groups; none for a group that does not exist.

        >>> offsets = (await admin.committed_offsets(["reports"])).all()["reports"]
        >>> offsets[TopicPartition("orders", 0)].offset
        1
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(FetchOffsets(), group_ids)

    async def group_lags(self, groups: Collection[GroupDescription]) -> dict[str, list[PartitionLag]]:
        """The lag of groups, by their id.

        >>> groups = (await admin.describe_groups(["reports"])).all()
        >>> (await admin.group_lags(groups.values()))["reports"][0].log_end_offset
        3
        """
        return await group_lags(self._questions, groups)

    async def session_timeouts_ms(self, group_ids: Collection[str]) -> Outcomes[str, int]:
        """The session timeouts of groups of KIP-848. No API has those of classic groups, whose members choose their own.

        >>> (await admin.session_timeouts_ms(["reports"])).done
        {'reports': 45000}
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(DescribeSessionTimeouts(), group_ids)

    async def delete_groups(self, group_ids: Collection[str]) -> Outcomes[str, None]:
        """Delete groups that have no members, with their committed offsets.

        >>> errors = await admin.commit_offsets("old", {TopicPartition("orders", 0): 1})
        >>> (await admin.delete_groups(["old"])).all()
        {'old': None}
        """
        group_ids = as_names(group_ids)
        return await self._questions.each(DeleteGroups(), group_ids)

    async def commit_offsets(self, group_id: str, offsets: Mapping[TopicPartition, int]) -> ErrorByPartition:
        """Set the offsets of a group that has no members.

        >>> await admin.commit_offsets("reports", {TopicPartition("orders", 0): 1})
        {TopicPartition(topic='orders', partition=0): None}
        """
        offsets = as_offset_numbers(offsets)
        return await self._questions.one(CommitOffsets(offsets), group_id)

    async def remove_members(
        self, group_id: str, members: Sequence[MemberDescription], *, reason: str = "removed by an administrator"
    ) -> Mapping[str, BrokerError | None]:
        """Remove members from a classic group. Returns each member's error, by instance id or else by member id.

        >>> group = (await admin.describe_groups(["reports"])).all()["reports"]
        >>> await admin.remove_members("reports", group.members)
        {}
        """
        return await self._questions.one(RemoveMembers(members, reason), group_id)

    async def delete_offsets(self, group_id: str, partitions: Collection[TopicPartition]) -> ErrorByPartition:
        """Delete a group's committed offsets of topics that no member reads.

        >>> errors = await admin.commit_offsets("old", {TopicPartition("orders", 0): 1})
        >>> await admin.delete_offsets("old", [TopicPartition("orders", 0)])
        {TopicPartition(topic='orders', partition=0): None}
        """
        partitions = as_partitions(partitions)
        return await self._questions.one(DeleteOffsets(partitions), group_id)
