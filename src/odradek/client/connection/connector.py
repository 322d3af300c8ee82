"""Chooses how a client opens a byte stream to a broker.

A connector returns a stream that is ready for Kafka requests: the TLS handshake and SASL authentication are already done.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.client.connection.core.address import Address
from odradek.client.connection.streams import Connector as Connector
from odradek.client.connection.streams import TokenSource as TokenSource
from odradek.client.connection.streams import open_socket
from odradek.config.client.security_settings import SECURITY_PROTOCOL
from odradek.config.settings import Settings

# The stream buffers up to twice this many bytes. Fetch responses are megabytes long, and with asyncio's default of 64 KiB the stream would
# pause and resume reading for each piece.
READ_AHEAD_BYTES: Final = 2 << 20


def connector_for(settings: Settings, token: TokenSource | None = None) -> Connector:
    """Return the connector for these settings. The TLS and SASL modules are imported only if needed.

    Raises:
        Misuse: a required setting is missing, or a file is unusable.
    """
    if settings[SECURITY_PROTOCOL].upper() == "PLAINTEXT":
        return connect_plaintext
    from odradek.client.arguments import check_callback
    from odradek.client.connection.secure_connector import secure_connector_for

    check_callback("token", token)
    return secure_connector_for(settings, token)


async def connect_plaintext(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a plaintext TCP stream with TCP_NODELAY.

    Raises:
        OSError: the connection is refused, or the host name cannot be resolved.
    """
    return await asyncio.open_connection(sock=await open_socket(address), limit=READ_AHEAD_BYTES)
