"""Sends requests to other nodes of the cluster, in the highest API version that both support.

Each request has exclusive use of a connection, so a parked request (a fetch) blocks no other. Connections are pooled for reuse.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.base.quick_tuple import NamedTuple
from odradek.net.frame_exchange import FrameExchange
from odradek.net.late_connections import LateConnections
from odradek.net.network import Network
from odradek.net.sasl_session import SaslSession, connect_with_session
from odradek.protocol import apis
from odradek.protocol.headers import RequestHeader, decode_response_header, encode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

ResponseType = TypeVar("ResponseType", bound=Message)

# The idle connections per address. A new one costs a TLS handshake and an authentication.
IDLE_MAX: Final = 256
# Those beyond this number are closed when they have not been needed for a while.
IDLE_KEPT: Final = 4
SURPLUS_IDLE_S_MAX: Final = 60.0
CORRELATION_IDS: Final = 1 << 31
SOFTWARE_NAME: Final = "odradek-node"


class Address(NamedTuple):
    """Where a node listens for other nodes."""

    host: str
    port: int


@final
class _Connection:
    __slots__ = ("exchange", "idle_since_s", "session", "version_max_by_key")

    def __init__(self, exchange: FrameExchange, session: SaslSession | None) -> None:
        self.exchange = exchange
        self.session = session
        self.idle_since_s = 0.0
        self.version_max_by_key: dict[int, int] = {}


@final
class PeerClient:
    """A client for other nodes. `client_id` identifies this node in their logs."""

    __slots__ = (
        "_client_id",
        "_correlation_ids",
        "_idle",
        "_in_flight",
        "_is_closed",
        "_late",
        "_network",
        "received_bytes",
        "requests_count",
        "responses_count",
        "sent_bytes",
    )

    def __init__(self, network: Network, client_id: str) -> None:
        self._network = network
        self._client_id = client_id
        self._correlation_ids = count()
        self._idle: dict[Address, list[_Connection]] = {}
        # The timeout of each request in flight, and the address that the request went to.
        self._in_flight: dict[asyncio.Timeout, Address] = {}
        self._late = LateConnections(self._connect, self._release)
        self._is_closed = False
        self.requests_count = self.responses_count = self.sent_bytes = self.received_bytes = 0

    async def request(
        self,
        address: Address,
        api: type[Message],
        make: Callable[[int], Message],
        response_type: type[ResponseType],
        timeout_s: float,
        *,
        version_max: int | None = None,
        avoids_pool: bool = False,
    ) -> ResponseType:
        """Send the request that `make` builds for the negotiated version (at most `version_max`), and return the response.

        With `avoids_pool`, it opens a new connection even if one is idle.

        Raises:
            ConnectionRefusedError: nothing is listening at the address.
            OSError: the connection failed or was closed, or the request timed out or was abandoned.
            ProtocolViolation: the response is invalid, or the node does not support the API.
        """
        try:
            async with asyncio.timeout(timeout_s) as timeout:
                self._in_flight[timeout] = address
                try:
                    connection = await (self._late.open(address) if avoids_pool else self._connection_to(address))
                    return await self._request(address, connection, api, make, response_type, version_max)
                finally:
                    del self._in_flight[timeout]
                    if self._is_closed:
                        self._late.cancel_all()
        except OSError, ProtocolViolation:
            # If the node is down, its other pooled connections would fail the next requests too.
            self._close_idle(address)
            raise

    def abandon(self, address: Address) -> None:
        """Close all connections to a node that may never respond. Its requests in flight time out now."""
        self._late.cancel(address)
        self._close_idle(address)
        for timeout, target in self._in_flight.items():
            if target == address and not timeout.expired():
                timeout.reschedule(asyncio.get_running_loop().time())

    def close(self) -> None:
        """Close every idle connection; those in use close when their request ends."""
        self._is_closed = True
        self.close_idle_connections()

    def close_idle_connections(self) -> None:
        """Make the next request to each node resolve its name and connect again."""
        self._late.cancel_all()
        for address in list(self._idle):
            self._close_idle(address)

    async def _request(
        self,
        address: Address,
        connection: _Connection,
        api: type[Message],
        make: Callable[[int], Message],
        response_type: type[ResponseType],
        version_max: int | None,
    ) -> ResponseType:
        try:
            if connection.session is not None and connection.session.is_due():
                await connection.exchange.authenticate(connection.session)
            version = connection.version_max_by_key.get(api.API_KEY, -1)
            if version_max is not None:
                version = min(version, version_max)
            if version < api.VERSION_MIN:
                raise ProtocolViolation(f"the node at {address.host}:{address.port} does not support {api.NAME}")
            response = await self._exchange(connection, make(version), version, response_type)
        except BaseException:
            connection.exchange.close()
            raise
        self._release(address, connection)
        return response

    def _release(self, address: Address, connection: _Connection) -> None:
        idle = self._idle.setdefault(address, [])
        now_s = connection.idle_since_s = asyncio.get_running_loop().time()
        # Requests take the newest connection, so the first one has been idle for longest.
        while len(idle) >= IDLE_KEPT and now_s - idle[0].idle_since_s >= SURPLUS_IDLE_S_MAX:
            idle.pop(0).exchange.close()
        if self._is_closed or len(idle) >= IDLE_MAX:
            connection.exchange.close()
        else:
            idle.append(connection)
            connection.exchange.rest(partial(self._on_ended, address, connection))

    def _on_ended(self, address: Address, connection: _Connection) -> None:
        """Drop an idle connection that the peer has closed."""
        self._idle[address].remove(connection)
        connection.exchange.close()

    def _close_idle(self, address: Address) -> None:
        for connection in self._idle.pop(address, ()):
            connection.exchange.close()

    async def _connection_to(self, address: Address) -> _Connection:
        idle = self._idle.get(address)
        if idle:
            connection = idle.pop()
            connection.exchange.resume()
            return connection
        return await self._late.open(address)

    async def _connect(self, address: Address) -> _Connection:
        connected, session = await connect_with_session(self._network, address.host, address.port)
        connection = _Connection(FrameExchange(connected), session)
        try:
            request = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")
            response = await self._exchange(connection, request, API_VERSIONS_VERSION, ApiVersionsResponse)
            if response.error_code != ErrorCode.NONE:
                raise ProtocolViolation(
                    f"the node at {address.host}:{address.port} returned an error: {ErrorCode(response.error_code).name}"
                )
        except BaseException:
            connection.exchange.close()
            raise
        for served in response.api_keys:
            if served.api_key in apis.API_BY_KEY:
                connection.version_max_by_key[served.api_key] = min(served.max_version, apis.API_BY_KEY[served.api_key].version_max)
        return connection

    async def _exchange(self, connection: _Connection, request: Message, version: int, response_type: type[ResponseType]) -> ResponseType:
        correlation_id = next(self._correlation_ids) % CORRELATION_IDS
        out = bytearray(4)
        encode_request_header(out, RequestHeader(request.API_KEY, version, correlation_id, self._client_id))
        request.encode(out, version)
        out[:4] = (len(out) - 4).to_bytes(4, "big")
        self.requests_count += 1
        self.sent_bytes += len(out)
        frame = await connection.exchange.exchange(bytes(out))
        self.responses_count += 1
        self.received_bytes += 4 + len(frame)
        answered_id, position = decode_response_header(frame, 0, apis.response_header_version(request.API_KEY, version))
        if answered_id != correlation_id:
            raise ProtocolViolation(f"the response is to request {answered_id}, not {correlation_id}")
        response, _ = response_type.decode(frame, position, version)
        return response


# Every release that can share a cluster with this one supports this version.
API_VERSIONS_VERSION: Final = 3
