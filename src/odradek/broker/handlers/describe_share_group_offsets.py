"""DescribeShareGroupOffsets (key 90): the start offset and lag of a share group in each partition (KIP-932, KIP-1226).

The lag is the number of offsets between the start offset and the high watermark that are neither acknowledged nor archived.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.broker.handlers.share_group_steps import call_share_groups, require_share_groups
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import SHARE_GROUP_STATE_TOPIC
from odradek.coordinator.group.share.assignor import Partitions
from odradek.coordinator.shard import Refusal
from odradek.coordinator.share.state import UNSET, ShareKey, SharePartitionState
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
)
from odradek.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsResponseGroup as GroupResult
from odradek.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsResponsePartition as PartitionResult
from odradek.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsResponseTopic as TopicResult
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.share_gaps import GapSummary
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

LIST_OFFSETS_TIMEOUT_S: Final = 5.0
CONSUMER_REPLICA_ID: Final = -1


async def handle(node: Node, request: DescribeShareGroupOffsetsRequest, context: RequestContext) -> DescribeShareGroupOffsetsResponse:
    """A group without a topic list gets all topics that have state. A group that is repeated without one is described once."""
    response = DescribeShareGroupOffsetsResponse()
    complete: set[str] = set()
    for group in request.groups:
        if group.topics is None:
            if group.group_id in complete:
                continue
            complete.add(group.group_id)
        try:
            require_share_groups(node)
            topics = await _selected_topics(node, group, context)
            await _fill_in(node, group.group_id, topics, include_gaps=request.include_gaps)
            response.groups.append(GroupResult(group.group_id, topics))
        except RequestRefused as refused:
            response.groups.append(GroupResult(group.group_id, [], refused.code, refused.message or error_entry(refused.code).sentence))
    return response


async def _selected_topics(node: Node, group: DescribeShareGroupOffsetsRequestGroup, context: RequestContext) -> list[TopicResult]:
    """Return the results without offsets. As in OffsetFetch, an unknown topic has no offsets and no error."""
    access = node.access
    if group.topics is None:
        found = await call_share_groups(
            node, group.group_id, lambda groups, ticket, now: groups.initialized_partitions(ticket, group.group_id)
        )
        return [
            TopicResult(topic.name, topic.id, [PartitionResult(index, UNSET) for index in sorted(indexes)])
            for topic_id, indexes in cast(Partitions, found).items()
            if (topic := node.image.topics.by_id.get(topic_id)) is not None
            and (access is None or access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic.name))
        ]
    results = []
    for requested in group.topics:
        result = TopicResult(requested.topic_name, partitions=[PartitionResult(index, UNSET) for index in requested.partitions])
        if access is not None and not access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, requested.topic_name):
            for partition in result.partitions:
                _fail(partition, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        elif (topic := node.image.topics.by_name.get(requested.topic_name)) is not None:
            result.topic_id = topic.id
        results.append(result)
    return results


async def _fill_in(node: Node, group_id: str, topics: list[TopicResult], *, include_gaps: bool) -> None:
    known = node.image.topics
    if SHARE_GROUP_STATE_TOPIC not in known.by_name or not group_id:
        return
    rows = [
        (ShareKey(group_id, topic.topic_id, result.partition_index), TopicPartition(topic.topic_name, result.partition_index), result)
        for topic in topics
        for result in topic.partitions
        if topic.topic_id in known.by_id and result.partition_index in known.by_id[topic.topic_id].partitions
    ]
    states = await node.share_state.summarize(key for key, _, _ in rows)
    started = {partition: None for key, partition, _ in rows if _has_lag(states[key])}
    ends = await _log_offsets(node, started, LATEST_TIMESTAMP)
    log_starts = await _log_offsets(node, started, EARLIEST_TIMESTAMP) if include_gaps else {}
    for key, partition, result in rows:
        state, end = states[key], ends.get(partition)
        if isinstance(state, Refusal):
            # Apache Kafka reports every error as a missing offset. An unavailable coordinator must not look like an unused group.
            if state.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                _fail(result, state.code)
        elif isinstance(end, Refusal):
            _fail(result, end.code)
        else:
            if include_gaps:
                result.gaps = _gaps(state, log_starts.get(partition), node.clock.now_ms()).packed()
            result.leader_epoch = max(state.leader_epoch, 0)
            # A leader stores its start offset when it loads the state. In a partition that never had a record, that is no progress.
            if end == state.start_offset == 0 and state.leader_epoch != UNSET:
                continue
            result.start_offset = state.start_offset
            if end is not None:
                result.lag = end - state.start_offset - state.delivery_complete_count


def _gaps(state: SharePartitionState, log_start: int | Refusal | None, now_ms: int) -> GapSummary:
    """A leader stores a gap at the group's next fetch. Until then, the log start shows how many offsets it has at least."""
    pending_count = log_start - state.start_offset - state.delivery_complete_count if isinstance(log_start, int) else 0
    return GapSummary.unpack(state.gap_summary).with_gap(pending_count, now_ms)


def _has_lag(state: SharePartitionState | Refusal) -> bool:
    return not isinstance(state, Refusal) and UNSET not in (state.start_offset, state.delivery_complete_count)


def _fail(result: PartitionResult, code: ErrorCode) -> None:
    result.error_code, result.error_message = code, error_entry(code).sentence


async def _log_offsets(node: Node, partitions: Collection[TopicPartition], timestamp: int) -> Mapping[TopicPartition, int | Refusal]:
    """Return the high watermarks or the log start offsets."""
    ends: dict[TopicPartition, int | Refusal] = dict.fromkeys(partitions, Refusal(ErrorCode.LEADER_NOT_AVAILABLE))
    remote: dict[int, dict[str, list[ListOffsetsPartition]]] = {}
    for partition in partitions:
        local, registration = node.partitions.get(*partition), node.image.topics.partition(*partition)
        if local is not None and local.is_leader:
            ends[partition] = local.high_watermark if timestamp == LATEST_TIMESTAMP else local.log.log_start_offset
        elif registration is not None and registration.leader not in (NO_LEADER, node.node_id):
            wanted = ListOffsetsPartition(partition.partition, timestamp=timestamp)
            remote.setdefault(registration.leader, {}).setdefault(partition.topic, []).append(wanted)
    for leader, by_topic in remote.items():
        ends |= await _list_offsets(node, leader, [ListOffsetsTopic(name, wanted) for name, wanted in by_topic.items()])
    return ends


async def _list_offsets(node: Node, broker_id: int, topics: list[ListOffsetsTopic]) -> dict[TopicPartition, int | Refusal]:
    request = ListOffsetsRequest(replica_id=CONSUMER_REPLICA_ID, topics=topics)
    try:
        response = await node.brokers.request(broker_id, ListOffsetsRequest, lambda _: request, ListOffsetsResponse, LIST_OFFSETS_TIMEOUT_S)
    except OSError, ProtocolViolation:
        return {}
    return {
        TopicPartition(topic.name, found.partition_index): Refusal(error_entry(found.error_code).code) if found.error_code else found.offset
        for topic in response.topics
        for found in topic.partitions
    }
