"""ReadShareGroupState (key 84): a partition leader loads the state of share partitions (KIP-932)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.requests.context import RequestContext
from odradek.broker.share_state import rpcs
from odradek.protocol.message import Message
from odradek.protocol.messages.read_share_group_state import ReadShareGroupStateRequest

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: ReadShareGroupStateRequest, context: RequestContext) -> Message:
    """Return one result for each partition."""
    return await rpcs.READ.serve(node.share_coordinator.decide, request)
