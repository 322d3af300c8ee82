"""ConsumerGroupDescribe (key 69): the members of consumer-protocol groups, with their current and target assignments.

Clients try this API first, and fall back to DescribeGroups for each group that returns GROUP_ID_NOT_FOUND.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.steps import Steps, map_in_steps
from odradek.broker.access.operations import operations_on
from odradek.broker.handlers.protocol_gates import require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.shard import Unfinished
from odradek.protocol.messages.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    DescribedGroup,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node


HIDDEN_TOPICS: Final = "The group has topics that the client is not authorized to describe."


async def handle(node: Node, request: ConsumerGroupDescribeRequest, context: RequestContext) -> ConsumerGroupDescribeResponse:
    """One description for each group."""
    require_protocol(node, "consumer")
    groups = [await _describe(node, group_id) for group_id in request.group_ids]
    if node.access is not None:
        groups = [await node.slices.finish(_as_allowed(node.access, group, context)) for group in groups]
    if request.include_authorized_operations:
        for group in groups:
            if group.error_code == ErrorCode.NONE:
                group.authorized_operations = operations_on(node.access, context, ResourceKind.GROUP, group.group_id)
    return ConsumerGroupDescribeResponse(groups=groups)


def _as_allowed(access: Access, group: DescribedGroup, context: RequestContext) -> Steps[DescribedGroup]:
    """Hide the whole group unless the client may describe every assigned topic. As in Kafka, subscriptions do not count."""
    topics = {
        assigned.topic_name
        for member in group.members
        for assigned in (*member.assignment.topic_partitions, *member.target_assignment.topic_partitions)
    }
    if all((yield from map_in_steps(lambda name: access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name), topics))):
        return group
    return DescribedGroup(group_id=group.group_id, error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, error_message=HIDDEN_TOPICS)


async def _describe(node: Node, group_id: str) -> DescribedGroup:
    if not group_id:
        return DescribedGroup(group_id=group_id, error_code=ErrorCode.INVALID_GROUP_ID)
    try:
        response = await node.groups.ask(group_id, lambda shard, ticket, now: shard.describe_consumer(ticket, group_id))
    except RequestRefused as refused:
        return DescribedGroup(group_id=group_id, error_code=refused.code)
    if isinstance(response, Unfinished):
        response = await node.slices.finish(response.steps)
    return cast(ConsumerGroupDescribeResponse, response).groups[0]
