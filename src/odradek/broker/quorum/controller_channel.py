"""Interfaces for sending requests to the active controller."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message


class ControllerDoor(Protocol):
    """Sends the node's own requests to the controller."""

    async def decide(self, message: Message, api_version: int) -> Message:
        """Like `ControllerChannel.request`, but raises a top-level error as an exception."""
        ...


class ControllerChannel(Protocol):
    """Sends client requests to the active controller, local or remote."""

    async def request(self, message: Message, context: RequestContext) -> Message:
        """Return the controller's response to `message` once its records are committed."""
        ...


class ControllerLine(ControllerDoor, ControllerChannel, Protocol):
    """Sends both client requests and the node's own requests."""
