"""ShareGroupHeartbeat (key 76): a member joins a share group, stays in it or leaves it, and receives its assignment (KIP-932)."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.handlers.protocol_gates import require_offsets_topic
from odradek.broker.handlers.share_group_steps import call_share_groups, complete_change, require_share_groups
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.group.share.heartbeat import HeartbeatResult, check_request
from odradek.coordinator.group.share.state_changes import StateChange
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

log = logging.getLogger(__name__)


async def handle(node: Node, request: ShareGroupHeartbeatRequest, context: RequestContext) -> ShareGroupHeartbeatResponse:
    """The response does not wait for new partitions to be initialized. A later heartbeat assigns them."""
    require_share_groups(node, is_heartbeat=True)
    access = node.access
    if access is not None and not all(
        access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name) for name in request.subscribed_topic_names or ()
    ):
        return ShareGroupHeartbeatResponse(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    if (problem := check_request(request)) is not None:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, problem)
    await require_offsets_topic(node, context)
    caller = caller_of(context)
    result = await call_share_groups(
        node, request.group_id, lambda groups, ticket, now: groups.heartbeat.decide(ticket, request, caller, now)
    )
    response, change = cast(HeartbeatResult, result)
    if change is not None:
        node.share_state.spawn(_initialize(node, change, context))
    return response


async def _initialize(node: Node, change: StateChange, context: RequestContext) -> None:
    # If the group has moved, its new coordinator initializes the partitions again.
    with suppress(RequestRefused):
        errors = [error for error in (await complete_change(node, change, context)).values() if error is not None]
        if errors:
            extra = {"group": change.group_id, "partitions": len(errors), "error": errors[0].code.name}
            log.warning(
                "share partitions could not be initialized; the next heartbeat retries",
                extra={**extra, "help": "if this persists, check that __share_group_state exists and has leaders"},
            )
