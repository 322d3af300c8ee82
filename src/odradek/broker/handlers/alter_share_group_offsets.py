"""AlterShareGroupOffsets (key 91): sets the start offsets of an empty share group, and discards the delivery state of those partitions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.share_group_steps import complete_change, require_share_groups, start_change
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.share.state import UNSET, ShareKey
from odradek.protocol.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: AlterShareGroupOffsetsRequest, context: RequestContext) -> AlterShareGroupOffsetsResponse:
    """Return one result for each partition. A group that does not exist is created."""
    require_share_groups(node)
    group_id = request.group_id
    if not group_id:
        raise RequestRefused(ErrorCode.INVALID_GROUP_ID, "The group id must not be empty.")
    response = AlterShareGroupOffsetsResponse()
    offsets: dict[ShareKey, int] = {}
    for requested in request.topics:
        is_allowed = node.access is None or node.access.may(context, AclOperation.READ, ResourceKind.TOPIC, requested.topic_name)
        topic = node.image.topics.by_name.get(requested.topic_name) if is_allowed else None
        result = AlterShareGroupOffsetsResponseTopic(requested.topic_name)
        if topic is not None:
            result.topic_id = topic.id
        for partition in requested.partitions:
            index = partition.partition_index
            if topic is None or index not in topic.partitions:
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED
                result.partitions.append(AlterShareGroupOffsetsResponsePartition(index, code, error_entry(code).sentence))
            elif partition.start_offset < UNSET:
                message = "The start offset must not be negative, except for -1, which applies share.auto.offset.reset."
                result.partitions.append(AlterShareGroupOffsetsResponsePartition(index, ErrorCode.INVALID_REQUEST, message))
            else:
                offsets[ShareKey(group_id, topic.id, index)] = partition.start_offset
                result.partitions.append(AlterShareGroupOffsetsResponsePartition(index))
        response.responses.append(result)
    change = await start_change(node, group_id, lambda groups, ticket, now: groups.changes.alter_offsets(ticket, group_id, offsets, now))
    errors = await complete_change(node, change, context)
    for result in response.responses:
        for altered in result.partitions:
            if (error := errors.get(ShareKey(group_id, result.topic_id, altered.partition_index))) is not None:
                altered.error_code, altered.error_message = error.code, error.message
    return response
