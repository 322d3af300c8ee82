"""Chooses how a client opens a byte stream to a broker.

A connector returns a stream that is ready for Kafka requests: the TLS handshake and SASL authentication are already done.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.client.connection.core.address import Address
from odradek.client.connection.streams import Connector as Connector
from odradek.client.connection.streams import TokenSource as TokenSource
from odradek.client.connection.streams import without_delay
from odradek.config.client.security_settings import SECURITY_PROTOCOL
from odradek.config.settings import Settings

# Twice as much is taken from the socket before anybody asks for it. Responses to fetches have megabytes: with asyncio's own 64 KiB the
# socket would be left and taken up again for each piece.
READ_AHEAD_BYTES: Final = 2 << 20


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
