"""JoinGroup (key 11): a classic group member joins the next generation."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.protocol.field_versions import JOIN_GROUP_PROTOCOL_NAME_NULLABLE_SINCE
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: JoinGroupRequest, context: RequestContext) -> JoinGroupResponse:
    """The response is sent when the join phase of the rebalance completes."""
    caller = caller_of(context, node.access)
    await node.auto_topics.ensure(GROUP_METADATA_TOPIC, context)
    response = cast(
        JoinGroupResponse, await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.join(ticket, request, caller, now))
    )
    # A missing protocol name is null in versions that allow it, and empty otherwise.
    name = response.protocol_name or ""
    response.protocol_name = name if name or context.api_version < JOIN_GROUP_PROTOCOL_NAME_NULLABLE_SINCE else None
    return response
