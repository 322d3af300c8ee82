"""How a client comes by a byte stream to a broker: the seam at which TLS and SASL come in.

A connector gives back a stream on which Kafka frames can be exchanged at once. One for TLS wraps the socket before that; one for SASL sends
its handshake (SaslHandshake, SaslAuthenticate) on the stream first. Connections above know of neither.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from odradek.client.connection.core.address import Address
from odradek.config.client.security_settings import SECURITY_PROTOCOL
from odradek.config.settings import Settings

# Twice as much is taken from the socket before anybody asks for it. Responses to fetches have megabytes: with asyncio's own 64 KiB the
# socket would be left and taken up again for each piece.
READ_AHEAD_BYTES: Final = 2 << 20

# A token for OAUTHBEARER, made for each connection.
TokenSource = Callable[[], str | Awaitable[str]]


class Connector(Protocol):
    """Opens a stream to a broker."""

    async def __call__(self, address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Raises OSError when the connection is refused."""
        ...


def connector_for(settings: Settings, token: TokenSource | None = None) -> Connector:
    """How a client with these settings connects. What TLS and SASL need is only loaded for those who have them.

    Raises:
        Misuse: the settings lack something, or name a file that cannot be used.
    """
    if settings[SECURITY_PROTOCOL].upper() == "PLAINTEXT":
        return connect_plaintext
    from odradek.client.connection.secure_connector import secure_connector_for

    return secure_connector_for(settings, token)


async def connect_plaintext(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """A plain TCP stream; requests leave at once.

    Raises:
        OSError: the connection is refused, or the name cannot be resolved.
    """
    reader, writer = await asyncio.open_connection(address.host, address.port, limit=READ_AHEAD_BYTES)
    without_delay(writer)
    return reader, writer


def without_delay(writer: asyncio.StreamWriter) -> None:
    """Requests leave at once, however small."""
    plain: socket.socket = writer.get_extra_info("socket")
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
