"""Requests that describe share groups, and read, set and delete their start offsets (KIP-932)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import groupby
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup
from odradek.client.errors import BrokerError
from odradek.protocol.message import Message
from odradek.protocol.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
    AlterShareGroupOffsetsResponse,
)
from odradek.protocol.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
)
from odradek.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
)
from odradek.protocol.messages.share_group_describe import ShareGroupDescribeRequest, ShareGroupDescribeResponse
from odradek.protocol.share_gaps import GapSummary

SHARE: str = "Share"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ShareMember:
    """One member; others may have the same partitions."""

    member_id: str
    epoch: int
    rack_id: str | None
    client_id: str
    host: str
    subscribed_topics: tuple[str, ...]
    assignment: tuple[TopicPartition, ...]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ShareGroupDescription:
    """One share group."""

    group_id: str
    state: str
    assignor: str
    coordinator_id: int
    epoch: int
    assignment_epoch: int
    members: tuple[ShareMember, ...]


@final
@dataclass(frozen=True, slots=True)
class ShareStart:
    """The start offset, below which all records are complete. `lag` is None if the coordinator does not report it.

    `gaps` counts the offsets that were deleted before the group had finished them. Apache Kafka does not report it.
    """

    offset: int
    lag: int | None
    leader_epoch: int | None = field(default=None, compare=False)
    gaps: GapSummary | None = field(default=None, compare=False)


@final
class DescribeShareGroups:
    """Describes share groups."""

    def __init__(self) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            yield Ask(ShareGroupDescribeRequest(group_ids=part), ShareGroupDescribeResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, ShareGroupDescription]:
        assert isinstance(response, ShareGroupDescribeResponse)
        api_result: ApiResult[str, ShareGroupDescription] = ApiResult()
        for group in response.groups:
            if group.error_code != ErrorCode.NONE:
                api_result.add_error(group.group_id, group.error_code, group.error_message, AT_COORDINATOR)
                continue
            members = tuple(
                ShareMember(
                    member_id=member.member_id,
                    epoch=member.member_epoch,
                    rack_id=member.rack_id,
                    client_id=member.client_id,
                    host=member.client_host,
                    subscribed_topics=tuple(sorted(member.subscribed_topic_names)),
                    assignment=tuple(
                        sorted(
                            TopicPartition(one.topic_name, index) for one in member.assignment.topic_partitions for index in one.partitions
                        )
                    ),
                )
                for member in group.members
            )
            api_result.done[group.group_id] = ShareGroupDescription(
                group_id=group.group_id,
                state=group.group_state,
                assignor=group.assignor_name,
                coordinator_id=node_id,
                epoch=group.group_epoch,
                assignment_epoch=group.assignment_epoch,
                members=members,
            )
        return api_result


@final
class FetchShareStarts:
    """Fetches the start offsets of share groups in their initialized partitions."""

    def __init__(self, *, include_unstarted: bool = False, require_all: bool = False, include_unavailable: bool = False) -> None:
        self._include_unavailable = include_unavailable
        self._require_all = require_all
        self._include_unstarted = include_unstarted
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            groups = [DescribeShareGroupOffsetsRequestGroup(group_id, None) for group_id in part]
            yield Ask(DescribeShareGroupOffsetsRequest(groups=groups, include_gaps=True), DescribeShareGroupOffsetsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, Mapping[TopicPartition, ShareStart]]:
        assert isinstance(response, DescribeShareGroupOffsetsResponse)
        api_result: ApiResult[str, Mapping[TopicPartition, ShareStart]] = ApiResult()
        for group in response.groups:
            if group.error_code != ErrorCode.NONE:
                api_result.add_error(group.group_id, group.error_code, group.error_message, AT_COORDINATOR)
                continue
            failed = next((one for topic in group.topics for one in topic.partitions if one.error_code != ErrorCode.NONE), None)
            if failed is not None and self._require_all:
                api_result.add_error(group.group_id, failed.error_code, failed.error_message, AT_COORDINATOR)
                continue
            api_result.done[group.group_id] = {
                TopicPartition(topic.topic_name, one.partition_index): ShareStart(
                    one.start_offset,
                    one.lag if one.lag >= 0 else None,
                    one.leader_epoch if one.leader_epoch >= 0 else None,
                    GapSummary.unpack(one.gaps) if one.gaps >= 0 else None,
                )
                for topic in group.topics
                for one in topic.partitions
                if one.error_code == ErrorCode.NONE and (one.start_offset >= 0 or self._include_unstarted)
            } | {
                TopicPartition(topic.topic_name, one.partition_index): ShareStart(-1, None, None)
                for topic in group.topics
                for one in topic.partitions
                if one.error_code != ErrorCode.NONE and self._include_unavailable
            }
        return api_result


@final
class AlterShareStarts:
    """Sets the start offsets of an empty share group. The key is the group, and the value has each partition's error."""

    def __init__(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._offsets = offsets

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = [
            AlterShareGroupOffsetsRequestTopic(
                name, [AlterShareGroupOffsetsRequestPartition(one.partition, self._offsets[one]) for one in partitions]
            )
            for name, partitions in groupby(sorted(self._offsets), key=lambda partition: partition.topic)
        ]
        for group_id in keys:
            yield Ask(AlterShareGroupOffsetsRequest(group_id=group_id, topics=topics), AlterShareGroupOffsetsResponse, [group_id])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[TopicPartition, BrokerError | None]]:
        assert isinstance(response, AlterShareGroupOffsetsResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, dict[TopicPartition, BrokerError | None]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(group_id, response.error_code, response.error_message, AT_COORDINATOR)
            return api_result
        api_result.done[group_id] = {
            TopicPartition(topic.topic_name, one.partition_index): (
                None if one.error_code == ErrorCode.NONE else BrokerError(one.error_code, one.error_message)
            )
            for topic in response.responses
            for one in topic.partitions
        }
        return api_result


@final
class DeleteShareStarts:
    """Deletes an empty share group's offsets for these topics. The value has each topic's error."""

    def __init__(self, topics: Collection[str]) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._topics = topics

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = [DeleteShareGroupOffsetsRequestTopic(name) for name in self._topics]
        for group_id in keys:
            yield Ask(DeleteShareGroupOffsetsRequest(group_id=group_id, topics=topics), DeleteShareGroupOffsetsResponse, [group_id])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[str, BrokerError | None]]:
        assert isinstance(response, DeleteShareGroupOffsetsResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, dict[str, BrokerError | None]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(group_id, response.error_code, response.error_message, AT_COORDINATOR)
            return api_result
        api_result.done[group_id] = {
            one.topic_name: None if one.error_code == ErrorCode.NONE else BrokerError(one.error_code, one.error_message)
            for one in response.responses
        }
        return api_result
