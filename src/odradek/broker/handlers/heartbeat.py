"""Heartbeat (key 12): a classic group member renews its session, and learns whether it must rejoin."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: HeartbeatRequest, context: RequestContext) -> HeartbeatResponse:
    """A coordinator that is still loading accepts every heartbeat, because no session timer has started yet."""
    try:
        response = await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.heartbeat(ticket, request, now))
    except RequestRefused as refused:
        if refused.code is not ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            raise
        return HeartbeatResponse()
    return cast(HeartbeatResponse, response)
