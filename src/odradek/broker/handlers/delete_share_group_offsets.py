"""DeleteShareGroupOffsets (key 92): deletes the start offsets and delivery state that an empty share group has for some topics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.broker.handlers.share_group_steps import complete_change, require_share_groups, start_change
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.shard import Refusal
from odradek.protocol.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: DeleteShareGroupOffsetsRequest, context: RequestContext) -> DeleteShareGroupOffsetsResponse:
    """Return one result for each distinct topic."""
    require_share_groups(node)
    group_id = request.group_id
    if not group_id:
        raise RequestRefused(ErrorCode.INVALID_GROUP_ID, "The group id must not be empty.")
    results: list[DeleteShareGroupOffsetsResponseTopic] = []
    names: dict[Uuid, str] = {}
    for name in dict.fromkeys(topic.topic_name for topic in request.topics):
        is_allowed = node.access is None or node.access.may(context, AclOperation.READ, ResourceKind.TOPIC, name)
        topic = node.image.topics.by_name.get(name)
        if is_allowed and topic is not None:
            names[topic.id] = name
        else:
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED
            results.append(DeleteShareGroupOffsetsResponseTopic(name, ZERO_UUID, code, error_entry(code).sentence))
    change = await start_change(
        node, group_id, lambda groups, ticket, now: groups.changes.delete_offsets(ticket, group_id, names.keys(), now)
    )
    errors: dict[Uuid, Refusal | None] = {}
    for key, error in (await complete_change(node, change, context)).items():
        errors[key.topic_id] = errors.get(key.topic_id) or error
    for topic_id, name in names.items():
        result = DeleteShareGroupOffsetsResponseTopic(name, topic_id if topic_id in errors else ZERO_UUID)
        error = errors.get(topic_id, Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "There is no offset information to delete."))
        if error is not None:
            result.error_code, result.error_message = error.code, error.message
        results.append(result)
    return DeleteShareGroupOffsetsResponse(responses=results)
