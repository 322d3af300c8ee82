"""Envelope (key 58): a request that a client has sent to another broker, for this controller to decide (KIP-590)."""

from __future__ import annotations

from inspect import isawaitable
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.handlers.by_key import handler_on
from odradek.broker.requests.envelopes import opened, seal_response
from odradek.protocol.messages.envelope import EnvelopeRequest, EnvelopeResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


async def handle(node: Node, request: EnvelopeRequest, context: RequestContext) -> EnvelopeResponse:
    """What this controller responds to the client, in an envelope of its own.

    Raises:
        RequestRefused: the envelope cannot be opened, or this controller is not the active one.
    """
    message, client = opened(request, context)
    try:
        outcome = handler_on(node, client.api_key)(node, message, client)
        response = await outcome if isawaitable(outcome) else outcome
    except RequestRefused as refusal:
        if refusal.code is ErrorCode.NOT_CONTROLLER:
            # The broker looks for the active controller then, and the client hears nothing of it.
            raise
        response = refusals.refusal(message, client, refusal.code, refusal.message)
    return seal_response(response, client)
