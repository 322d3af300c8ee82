"""What all connectors share: their interface, socket options, and the SASL session of a stream."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Final, Protocol, final

from odradek.client.connection.core.address import Address
from odradek.protocol.message import Message

# Returns a token for OAUTHBEARER. It is called for every authentication.
TokenSource = Callable[[], str | Awaitable[str]]
# Sends a request in a version. Returns the response frame and the position of its body.
Exchange = Callable[[Message, int], Awaitable[tuple[bytes, int]]]
# Authenticates through an exchange. Returns the session's lifetime in milliseconds, or 0 if it never expires.
Authenticate = Callable[[Exchange], Awaitable[int]]

# The part of a session's lifetime after which the client re-authenticates.
RENEWAL_FRACTION: Final = 0.8
# Brokers accept at most one re-authentication per second.
RENEWAL_S_MIN: Final = 1.05


class Connector(Protocol):
    """Opens a stream to a broker."""

    async def __call__(self, address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Raises OSError when the connection is refused."""
        ...


@final
class SaslStreamReader(asyncio.StreamReader):
    """The reader of a stream that uses SASL. The stream's owner re-authenticates through it before the session expires (KIP-368)."""

    def __init__(self, authenticate: Authenticate) -> None:
        super().__init__()
        self._authenticate = authenticate
        # In the event loop's time; None if the session never expires.
        self.renew_at: float | None = None

    @property
    def is_due(self) -> bool:
        return self.renew_at is not None and asyncio.get_running_loop().time() >= self.renew_at

    async def authenticate(self, exchange: Exchange) -> None:
        """Start a new session. Raises AuthenticationFailed if the broker rejects the client."""
        lifetime_s = await self._authenticate(exchange) / 1000
        now = asyncio.get_running_loop().time()
        self.renew_at = now + max(lifetime_s * RENEWAL_FRACTION, RENEWAL_S_MIN) if lifetime_s > 0 else None


def without_delay(writer: asyncio.StreamWriter) -> None:
    """Send requests immediately, however small they are."""
    plain: socket.socket = writer.get_extra_info("socket")
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
