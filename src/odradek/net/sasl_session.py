"""SASL sessions that expire (KIP-368), as seen by the node that opened the connection."""

from __future__ import annotations

from collections.abc import Generator
from typing import Protocol, runtime_checkable

from odradek.net.network import Network, Socket

# Yields request frames with their size, and is sent each response without its size. Raises ProtocolViolation if authentication fails.
SaslFrames = Generator[bytes, bytes]


class SaslSession(Protocol):
    """The authentication state of one connection."""

    def is_due(self) -> bool:
        """Whether the connection should re-authenticate before its next request."""
        ...

    async def authentication(self) -> SaslFrames:
        """Prepare an authentication. No other request may be in flight while its frames are exchanged."""
        ...


@runtime_checkable
class AuthenticatingNetwork(Protocol):
    """A network that authenticates its connections."""

    async def connect_with_session(self, host: str, port: int) -> tuple[Socket, SaslSession | None]:
        """Like `Network.connect`. The session is None if it never expires."""
        ...


async def connect_with_session(network: Network, host: str, port: int) -> tuple[Socket, SaslSession | None]:
    """Connect through any network, and return the session if there is one that expires."""
    if isinstance(network, AuthenticatingNetwork):
        return await network.connect_with_session(host, port)
    return await network.connect(host, port), None
