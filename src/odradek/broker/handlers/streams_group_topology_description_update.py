"""StreamsGroupTopologyDescriptionUpdate (key 93): a member sends its processing topology for StreamsGroupDescribe (KIP-1331)."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.protocol_gates import require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.streams_group_settings import GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS
from odradek.coordinator.group.streams.streams_groups import StreamsGroups
from odradek.protocol.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(
    node: Node, request: StreamsGroupTopologyDescriptionUpdateRequest, context: RequestContext
) -> StreamsGroupTopologyDescriptionUpdateResponse:
    """The coordinator requests the description in a heartbeat response."""
    require_protocol(node, "streams")
    if node.settings[GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS] is None:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "The broker has no streams group topology description plugin configured.")
    for field, value in (("MemberId", request.member_id), ("GroupId", request.group_id)):
        if not value.strip():
            raise RequestRefused(ErrorCode.INVALID_REQUEST, f"{field} can't be empty.")
    response = await node.groups.ask(
        request.group_id, lambda shard, ticket, now: shard.of_type(StreamsGroups).update_description(ticket, request)
    )
    return cast(StreamsGroupTopologyDescriptionUpdateResponse, response)
