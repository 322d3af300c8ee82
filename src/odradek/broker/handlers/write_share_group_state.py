"""WriteShareGroupState (key 85): a partition leader persists changes to share partitions (KIP-932)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.requests.context import RequestContext
from odradek.broker.share_state import rpcs
from odradek.protocol.message import Message
from odradek.protocol.messages.write_share_group_state import WriteShareGroupStateRequest

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: WriteShareGroupStateRequest, context: RequestContext) -> Message:
    """Return one result for each partition."""
    return await rpcs.WRITE.serve(node.share_coordinator.decide, request)
