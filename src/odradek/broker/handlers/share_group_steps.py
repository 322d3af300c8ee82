"""What the share group handlers have in common: the feature check, and the steps that involve both coordinators."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import SHARE_GROUP_STATE_TOPIC
from odradek.coordinator.group.share.share_groups import ShareGroups
from odradek.coordinator.group.share.state_changes import StateChange
from odradek.coordinator.shard import Moment, Outcome, Payload, Refusal, Ticket
from odradek.coordinator.share.state import ShareKey
from odradek.metadata.feature_levels import SHARE_VERSION

if TYPE_CHECKING:
    from odradek.broker.node import Node


def require_share_groups(node: Node, *, is_heartbeat: bool = False) -> None:
    """Raises RequestRefused with UNSUPPORTED_VERSION if `share.version` is 0. As in Kafka, a heartbeat gets no message."""
    if node.image.features.level(SHARE_VERSION) < 1:
        message = "Share groups are disabled. Upgrade the feature share.version to 1."
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, None if is_heartbeat else message)


async def call_share_groups(node: Node, group_id: str, operation: Callable[[ShareGroups, Ticket, Moment], Outcome]) -> object:
    """Run `operation` on the group's shard, and return the value of its `Payload`, if any.

    Raises:
        RequestRefused: the shard returned an error, is loading, or is not on this node.
    """
    response = await node.groups.ask(group_id, lambda shard, ticket, now: operation(shard.of_type(ShareGroups), ticket, now))
    return response.value if isinstance(response, Payload) else None


async def start_change(node: Node, group_id: str, operation: Callable[[ShareGroups, Ticket, Moment], Outcome]) -> object:
    """Like `call_share_groups`, for the admin requests whose errors always have a message."""
    try:
        return await call_share_groups(node, group_id, operation)
    except RequestRefused as error:
        raise RequestRefused(error.code, error.message or error_entry(error.code).sentence) from error


async def complete_change(node: Node, started: object, context: RequestContext) -> Mapping[ShareKey, Refusal | None]:
    """Send a `StateChange` to the share coordinators and record the result in the group. Return each partition's error, or None.

    Raises:
        RequestRefused: this node no longer coordinates the group.
    """
    change = cast(StateChange, started)
    if not change.start_offsets and not change.deleted:
        return {}
    await node.auto_topics.ensure(SHARE_GROUP_STATE_TOPIC, context)
    if change.deleted:
        errors = await node.share_state.delete(change.deleted)
    else:
        errors = await node.share_state.initialize(change.start_offsets, change.state_epoch)
    await call_share_groups(node, change.group_id, lambda groups, ticket, now: groups.changes.finish(ticket, change, errors.keys(), now))
    return {key: errors.get(key) for key in change.deleted or change.start_offsets}


async def delete_state_of_group(node: Node, group_id: str, context: RequestContext) -> None:
    """Delete all state of an empty share group.

    Raises:
        RequestRefused: the group has members, or some state could not be deleted.
    """
    change = await call_share_groups(node, group_id, lambda groups, ticket, now: groups.changes.delete_offsets(ticket, group_id, None, now))
    for error in (await complete_change(node, change, context)).values():
        if error is not None:
            raise RequestRefused(error.code, error.message)
