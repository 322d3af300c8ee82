"""StreamsGroupDescribe (key 89): the topology and members of streams groups, with their current and target tasks (KIP-1071)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.access.operations import operations_on
from odradek.broker.handlers.protocol_gates import require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.group.streams.streams_groups import StreamsGroups
from odradek.protocol.messages.streams_group_describe import DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node
    from odradek.coordinator.group.shard import GroupShard
    from odradek.coordinator.shard import Moment, Outcome, Ticket

HIDDEN_TOPICS: Final = "The described group uses topics that the client is not authorized to describe."


async def handle(node: Node, request: StreamsGroupDescribeRequest, context: RequestContext) -> StreamsGroupDescribeResponse:
    """One description for each group."""
    require_protocol(node, "streams")
    groups = [await _describe(node, group_id, request) for group_id in request.group_ids]
    if node.access is not None:
        groups = [_as_allowed(node.access, group, context) for group in groups]
    if request.include_authorized_operations:
        for group in groups:
            if group.error_code == ErrorCode.NONE:
                group.authorized_operations = operations_on(node.access, context, ResourceKind.GROUP, group.group_id)
    return StreamsGroupDescribeResponse(groups=groups)


def _as_allowed(access: Access, group: DescribedGroup, context: RequestContext) -> DescribedGroup:
    """Hide the whole group unless the client may describe every topic of its topology."""
    names: set[str] = set()
    for one in () if group.topology is None else group.topology.subtopologies or ():
        names.update(one.source_topics, one.repartition_sink_topics)
        names.update(topic.name for topic in (*one.repartition_source_topics, *one.state_changelog_topics))
    if all(access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name) for name in names):
        return group
    return DescribedGroup(group_id=group.group_id, error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, error_message=HIDDEN_TOPICS)


async def _describe(node: Node, group_id: str, request: StreamsGroupDescribeRequest) -> DescribedGroup:
    if not group_id:
        return DescribedGroup(group_id=group_id, error_code=ErrorCode.INVALID_GROUP_ID)

    def describe(shard: GroupShard, ticket: Ticket, now: Moment) -> Outcome:
        return shard.of_type(StreamsGroups).describe(ticket, group_id, with_topology_description=request.include_topology_description)

    try:
        response = await node.groups.ask(group_id, describe)
    except RequestRefused as refused:
        return DescribedGroup(group_id=group_id, error_code=refused.code)
    return cast(StreamsGroupDescribeResponse, response).groups[0]
