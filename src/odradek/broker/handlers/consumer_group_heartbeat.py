"""ConsumerGroupHeartbeat (key 68): a member joins a group, stays in it or leaves it, and receives its assignment (KIP-848)."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.handlers.protocol_gates import require_offsets_topic, require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: ConsumerGroupHeartbeatRequest, context: RequestContext) -> ConsumerGroupHeartbeatResponse:
    """The response includes the member's assignment if it has changed."""
    require_protocol(node, "consumer", is_heartbeat=True)
    access = node.access
    if access is not None and not all(
        access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name) for name in request.subscribed_topic_names or ()
    ):
        return ConsumerGroupHeartbeatResponse(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, error_message=None)
    await require_offsets_topic(node, context)
    caller = caller_of(context, node.access)
    response = await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.consumer_heartbeat(ticket, request, caller, now))
    return cast(ConsumerGroupHeartbeatResponse, response)
