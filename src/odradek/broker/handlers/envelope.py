"""Envelope (key 58): a client request that a broker has forwarded to this controller (KIP-590)."""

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
    """Handle the inner request, and return its response in an envelope.

    Raises:
        RequestRefused: the envelope is invalid, or this controller is not active.
    """
    message, client = opened(request, context)
    try:
        outcome = handler_on(node, client.api_key)(node, message, client)
        response = await outcome if isawaitable(outcome) else outcome
    except RequestRefused as refusal:
        if refusal.code is ErrorCode.NOT_CONTROLLER:
            # The broker retries with the active controller, transparently to the client.
            raise
        response = refusals.refusal(message, client, refusal.code, refusal.message)
    return seal_response(response, client)
