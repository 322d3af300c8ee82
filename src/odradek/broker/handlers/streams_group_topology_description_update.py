"""StreamsGroupTopologyDescriptionUpdate (key 93): a member sends its processing topology for StreamsGroupDescribe (KIP-1331)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.protocol_gates import require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(
    node: Node, request: StreamsGroupTopologyDescriptionUpdateRequest, context: RequestContext
) -> StreamsGroupTopologyDescriptionUpdateResponse:
    require_protocol(node, "streams")
    raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "The broker has no streams group topology description plugin configured.")
