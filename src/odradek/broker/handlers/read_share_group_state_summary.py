"""ReadShareGroupStateSummary (key 87): the group coordinator reads the start offsets of share partitions (KIP-932)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.requests.context import RequestContext
from odradek.broker.share_state import rpcs
from odradek.protocol.message import Message
from odradek.protocol.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: ReadShareGroupStateSummaryRequest, context: RequestContext) -> Message:
    """Return one result for each partition."""
    return await rpcs.SUMMARIZE.serve(node.share_coordinator.decide, request)
