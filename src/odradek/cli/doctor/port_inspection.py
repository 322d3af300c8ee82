"""Detects whether a port speaks the Kafka protocol and whether it requires TLS or SASL.

`inspect_port` needs no credentials or truststore, and sends only requests that are safe to send without authentication.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from enum import Enum, auto
from typing import Final, final

from odradek.base.errors import OdradekError, ProtocolViolation
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.connector import Connector
from odradek.client.connection.core.address import Address
from odradek.protocol.headers import RequestHeader, encode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.metadata import MetadataRequest
from odradek.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from odradek.security.certificate_expiry import CertificateExpiry, expiries_in

CLIENT_ID: Final = "odradek-doctor"
# The version that every broker since 0.10 understands.
OLDEST_VERSION: Final = 0
_FRAME_BYTES_MAX: Final = 16 << 20
_CORRELATION_ID_BYTES: Final = 4


@final
class Stranger(Enum):
    """A listener that is not a Kafka broker."""

    HTTP = auto()
    SILENT = auto()


@final
@dataclass(frozen=True, slots=True)
class Spoken:
    """What a listener requires of its clients. If `apis` is empty, the probe learned only that it uses TLS."""

    is_tls: bool
    apis: Sequence[ApiVersion] = ()
    # Whether the listener serves unauthenticated clients.
    is_open: bool = False
    mechanisms: Sequence[str] = ()
    is_certificate_wanted: bool = False

    @property
    def protocol(self) -> str:
        """The `security.protocol` that clients need."""
        return ("SASL_" if self.mechanisms else "") + ("SSL" if self.is_tls else "PLAINTEXT")


async def inspect_port(address: Address, timeout_s: float) -> Spoken | Stranger:
    """Identify the listener at `address`, trying plaintext first and then TLS."""
    plain = await _inspected(address, None, timeout_s)
    return plain if plain is not Stranger.SILENT else await _inspected(address, _trusting(), timeout_s)


async def apis_for_client(address: Address, connector: Connector, timeout_s: float) -> Sequence[ApiVersion]:
    """The APIs of a listener that serves the client of `connector`, or nothing if it does not."""
    try:
        reader, writer = await asyncio.wait_for(connector(address), timeout_s)
        with closing(writer):
            response = await first_response(reader, writer, ApiVersionsRequest(), timeout_s)
            apis = ApiVersionsResponse.decode(response, 0, OLDEST_VERSION)[0].api_keys
            # A listener responds to ApiVersions even before SASL authentication.
            is_served = await first_response(reader, writer, MetadataRequest(topics=[]), timeout_s)
    except OSError, EOFError, OdradekError:
        return ()
    return apis if is_served else ()


async def presented_certificate(address: Address, connector: Connector, timeout_s: float) -> list[CertificateExpiry]:
    """The certificate of a TLS listener, or nothing if the handshake fails."""
    try:
        _, writer = await asyncio.wait_for(connector(address), timeout_s)
        with closing(writer):
            session = writer.get_extra_info("ssl_object")
            certificate = session and session.getpeercert(binary_form=True)
    except OSError, EOFError, OdradekError:
        return []
    return expiries_in(ssl.DER_cert_to_PEM_cert(certificate), str(address)) if certificate else []


async def first_response(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: Message, timeout_s: float) -> bytes:
    """Send a request and return the response without its header.

    Returns the first four bytes if the reply is not a Kafka frame, and no bytes if the connection closes or times out.

    Raises:
        SSLError: the peer closed the connection with a TLS alert.
    """
    version = max(OLDEST_VERSION, request.VERSION_MIN)
    out = bytearray(4)
    encode_request_header(out, RequestHeader(request.API_KEY, version, 1, CLIENT_ID))
    request.encode(out, version)
    out[:4] = (len(out) - 4).to_bytes(4, "big")
    try:
        async with asyncio.timeout(timeout_s):
            writer.write(out)
            await writer.drain()
            head = await reader.readexactly(4)
            size = int.from_bytes(head, "big")
            # An implausible size means that these bytes belong to another protocol.
            return head if size > _FRAME_BYTES_MAX else (await reader.readexactly(size))[_CORRELATION_ID_BYTES:]
    except ssl.SSLError:
        raise
    except OSError, TimeoutError, asyncio.IncompleteReadError:
        return b""


def is_certificate_missing(error: ssl.SSLError) -> bool:
    """Return whether a TLS alert indicates that the broker requires a client certificate."""
    return "CERTIFICATE_REQUIRED" in str(error) or "HANDSHAKE_FAILURE" in str(error)


async def _inspected(address: Address, context: ssl.SSLContext | None, timeout_s: float) -> Spoken | Stranger:
    try:
        async with _connected(address, context, timeout_s) as (reader, writer):
            response = await first_response(reader, writer, ApiVersionsRequest(), timeout_s)
            if response == b"HTTP":
                return Stranger.HTTP
            try:
                apis = ApiVersionsResponse.decode(response, 0, OLDEST_VERSION)[0].api_keys
            except ProtocolViolation:
                return Stranger.SILENT if context is None else Spoken(is_tls=True)
            is_open = bool(await first_response(reader, writer, MetadataRequest(topics=[]), timeout_s))
    except ssl.SSLError as error:
        return Spoken(is_tls=True, is_certificate_wanted=True) if is_certificate_missing(error) else Stranger.SILENT
    except OSError, TimeoutError:
        return Stranger.SILENT
    spoken = Spoken(context is not None, apis, is_open)
    return spoken if is_open else replace(spoken, mechanisms=await _mechanisms(address, context, timeout_s))


async def _mechanisms(address: Address, context: ssl.SSLContext | None, timeout_s: float) -> Sequence[str]:
    """Return the enabled SASL mechanisms, which a broker lists in its response to an unknown mechanism."""
    try:
        async with _connected(address, context, timeout_s) as (reader, writer):
            response = await first_response(reader, writer, SaslHandshakeRequest(mechanism="?"), timeout_s)
            return SaslHandshakeResponse.decode(response, 0, OLDEST_VERSION)[0].mechanisms
    except OSError, TimeoutError, ProtocolViolation:
        return ()


@asynccontextmanager
async def _connected(
    address: Address, context: ssl.SSLContext | None, timeout_s: float
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    async with asyncio.timeout(timeout_s):
        reader, writer = await asyncio.open_connection(address.host, address.port, ssl=context)
    try:
        yield reader, writer
    finally:
        writer.close()


def _trusting() -> ssl.SSLContext:
    """Return a TLS context that skips certificate verification. The probe sends no secrets."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
