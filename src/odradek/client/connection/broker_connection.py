"""A connection to one broker. Responses arrive in request order, and each request uses the highest version that both sides support.

The connection's owner calls `run` in a task. Anything that breaks the stream (EOF, an oversized frame, an unexpected response or a request
timeout) closes the connection and fails all pending requests with `ConnectionLost`.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import ssl
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Final, TypeVar, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, ProtocolViolation
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.failover import DIRECT, Route
from odradek.client.connection.core.negotiation import UNCHECKED_VERSION_MAX, BrokerVersions, first_release_with, version_to_ask_again
from odradek.client.connection.core.negotiation import VERSION as VERSION
from odradek.client.connection.frame_receiver import SIZE_BYTES, Frame, FrameReceiver
from odradek.client.connection.streams import SaslStreamReader
from odradek.client.errors import BrokerError, ClientError, ConnectionLost, RequestTimedOut, UnsupportedByBroker
from odradek.net.keepalive import limit_retransmission
from odradek.net.tls_refusal import refusal_of
from odradek.protocol import apis
from odradek.protocol.api_keys import FETCH
from odradek.protocol.headers import RequestHeader, decode_response_header, encode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

ResponseType = TypeVar("ResponseType", bound=Message)

# The producer's `max.in.flight.requests.per.connection`. Further requests wait for a response.
IN_FLIGHT_MAX: Final = 5


@final
@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """The client id, used in logs and quotas, and the software name and version (KIP-511)."""

    client_id: str
    software_version: str
    software_name: str = "odradek"


# A frame and the position of its body. A fetch response is too large to copy just to strip the header.
_Frame = tuple[bytes, int]
# The prefix of a large frame that is copied to decode its header. No broker puts tagged fields there.
_HEADER_BYTES_MAX: Final = 1 << 10


@dataclass(slots=True)
class _Waiting:
    correlation_id: int
    header_version: int
    # Only fetch responses may stay views of a receive buffer. Their parts are copied when they are extracted.
    is_fetch: bool
    response: asyncio.Future[_Frame]
    route: Route
    # When a healthy broker responds at the latest, in event loop time.
    expected_s: float


@final
class Connection:
    """Usage: start `run` in a task, call `negotiate`, then `request` any number of times, then `close`."""

    def __init__(self, address: Address, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, identity: ClientIdentity) -> None:
        self.address = address
        # Called whenever a request starts to wait for its response.
        self.on_request: Callable[[], None] | None = None
        self._has_retransmission_limit = False
        self._writer = writer
        self._identity = identity
        self._waiting: deque[_Waiting] = deque()
        self._room = asyncio.Semaphore(IN_FLIGHT_MAX)
        self._correlation_ids = count()
        self._versions: BrokerVersions | None = None
        self._lost_because: str | None = None
        self._is_closed_by_peer = False
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        # Keep the SASL session only if it expires.
        self._session = reader if isinstance(reader, SaslStreamReader) and reader.renew_at is not None else None
        self._reauthenticating = asyncio.Lock()
        FrameReceiver(writer, self._take, self._end)

    @property
    def is_usable(self) -> bool:
        return self._lost_because is None

    def oldest_request(self) -> tuple[float, Route] | None:
        """Return when the next response is expected, in event loop time, and the first waiting request's route, if any is waiting."""
        if not self._waiting:
            return None
        # A request without a leader or coordinator, such as Metadata, must not hide the route of one that it blocks.
        route = next((waiting.route for waiting in self._waiting if waiting.route is not DIRECT), DIRECT)
        return self._waiting[0].expected_s, route

    def abandon(self, reason: str) -> None:
        """Close the connection now. The pending requests raise `ConnectionLost` with this reason."""
        self._lose(reason)

    async def run(self) -> None:
        """Read responses until the connection closes for any reason."""
        try:
            await asyncio.shield(self._ended)
        except asyncio.CancelledError:
            self._lose("the client closed the connection")
            raise

    async def negotiate(self, timeout_s: float) -> None:
        """Fetch the broker's supported API versions. This must precede all other requests.

        Raises:
            ConnectionLost: the connection closed before the response arrived.
            BrokerError: the response has an error code.
        """
        asked = ApiVersionsRequest(
            client_software_name=self._identity.software_name, client_software_version=self._identity.software_version
        )
        response = await self._negotiate_in(asked, UNCHECKED_VERSION_MAX, timeout_s)
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            version = version_to_ask_again(response)
            again = asked if version >= ApiVersionsRequest.FLEXIBLE_VERSION_MIN else ApiVersionsRequest()
            response = await self._negotiate_in(again, version, timeout_s)
        if response.error_code != ErrorCode.NONE:
            raise BrokerError(response.error_code)
        self._versions = BrokerVersions(response.api_keys, response.finalized_features)

    async def request(
        self,
        request: Message,
        response_type: type[ResponseType],
        timeout_s: float,
        *,
        version_min: int = 0,
        version_max: int | None = None,
        route: Route = DIRECT,
    ) -> ResponseType:
        """Send `request` in the highest common version within the bounds, and return the response.

        The pool uses `route` to recognize a failover while the response is overdue.

        Raises:
            ConnectionLost: the connection closed, or no response arrived within `timeout_s`.
            UnsupportedByBroker: there is no common version, or that version cannot represent the request.
        """
        version = self._version_of(request, version_min, version_max)
        try:
            frame = await self._exchange(request, version, timeout_s, route)
        except Misuse as error:
            name = request.NAME.removesuffix("Request")
            raise UnsupportedByBroker(f"the broker at {self.address} offers {name} only up to version {version}: {error}") from error
        return self._decoded(response_type, frame, version)

    async def tell(self, request: Message, timeout_s: float, *, version_max: int | None = None) -> None:
        """Send a request that has no response, and return once the transport has accepted it.

        Raises:
            ConnectionLost: the connection is closed, or the write blocks for `timeout_s`.
            UnsupportedByBroker: there is no common version.
        """
        version = self._version_of(request, 0, version_max)
        if self.is_usable and not self._has_retransmission_limit:
            # No response can time out, so without a failover only the kernel notices that the broker's host has vanished.
            self._has_retransmission_limit = True
            if (plain := self._writer.get_extra_info("socket")) is not None:
                limit_retransmission(plain, timeout_s)
        try:
            if self._session is not None:
                async with asyncio.timeout(timeout_s):
                    await self._reauthenticate_if_due(self._session)
            self._writer.write(self._framed(request, version, next(self._correlation_ids) & 0x7FFFFFFF))
            async with asyncio.timeout(timeout_s):
                await self._writer.drain()
        except (OSError, TimeoutError) as error:
            is_late = isinstance(error, TimeoutError) and error.errno is None
            self._lose(f"the broker read nothing for {timeout_s:.3g} s" if is_late else reason_of(error))
            raise self._loss() from error

    def level_of(self, feature: str) -> int:
        """Return the cluster's finalized level of a feature, or 0 if the feature is unknown."""
        return 0 if self._versions is None else self._versions.level_by_feature.get(feature, 0)

    async def close(self) -> None:
        """Close the connection and fail all pending requests."""
        self._lose("the client closed the connection")
        with suppress(OSError):
            await self._writer.wait_closed()

    # Requests

    def _version_of(self, request: Message, version_min: int, version_max: int | None) -> int:
        """Return the highest common version. Raises UnsupportedByBroker if there is none."""
        assert self._versions is not None, "negotiate comes first"
        version = self._versions.greatest_common(type(request), version_min=version_min, version_max=version_max)
        if version is None:
            name, release = request.NAME.removesuffix("Request"), first_release_with(type(request))
            what = f"{name}, which was added in Kafka {release}" if release is not None else f"{name} in a version that this client can use"
            raise UnsupportedByBroker(f"the broker at {self.address} does not offer {what}")
        return version

    async def _negotiate_in(self, request: ApiVersionsRequest, version: int, timeout_s: float) -> ApiVersionsResponse:
        frame = await self._exchange(request, version, timeout_s)
        # A broker that does not support the requested version responds in version 0.
        is_unknown_version = frame[0][frame[1] : frame[1] + 2] == ErrorCode.UNSUPPORTED_VERSION.to_bytes(2, "big")
        return self._decoded(ApiVersionsResponse, frame, 0 if is_unknown_version else version)

    async def _exchange(self, request: Message, version: int, timeout_s: float, route: Route = DIRECT) -> _Frame:
        try:
            async with asyncio.timeout(timeout_s):
                async with self._room:
                    if self._session is not None:
                        await self._reauthenticate_if_due(self._session)
                    response = self._send(request, version, route)
                    await self._writer.drain()
                    return await response
        except TimeoutError:
            self._lose(f"no response within {timeout_s:.3g} s")
            raise RequestTimedOut(f"{self.address}: no response within {timeout_s:.3g} s") from None
        except OSError as error:
            self._lose(reason_of(error), is_by_peer=error.errno == errno.ECONNRESET)
            raise self._loss() from error

    async def _reauthenticate_if_due(self, session: SaslStreamReader) -> None:
        """Every request passes through the lock, which is first in, first out, so re-authentication does not reorder requests."""
        async with self._reauthenticating:
            if not session.is_due:
                return
            try:
                await session.authenticate(self._send)
            except (ClientError, ProtocolViolation) as error:
                # If the credentials are no longer valid, the next connection reports that to the application.
                self._lose(f"re-authentication failed: {error}")
                raise self._loss() from error
            except BaseException:
                self._lose("re-authentication was interrupted")
                raise

    def _send(self, request: Message, version: int, route: Route = DIRECT) -> asyncio.Future[_Frame]:
        if self._lost_because is not None:
            raise self._loss()
        correlation_id = next(self._correlation_ids) & 0x7FFFFFFF
        out = self._framed(request, version, correlation_id)
        loop = asyncio.get_running_loop()
        response: asyncio.Future[_Frame] = loop.create_future()
        # The caller may already have failed. Retrieve the exception so that asyncio does not log it as unhandled.
        response.add_done_callback(lambda done: done.cancelled() or done.exception())
        header_version = apis.response_header_version(request.API_KEY, version)
        self._waiting.append(
            _Waiting(correlation_id, header_version, request.API_KEY == FETCH, response, route, loop.time() + route.wait_s)
        )
        # With a memoryview, the transport copies the unsent remainder only once.
        self._writer.write(memoryview(out))
        if self.on_request is not None:
            self.on_request()
        return response

    def _framed(self, request: Message, version: int, correlation_id: int) -> bytearray:
        out = bytearray(SIZE_BYTES)
        encode_request_header(out, RequestHeader(request.API_KEY, version, correlation_id, self._identity.client_id))
        request.encode(out, version)
        out[:SIZE_BYTES] = (len(out) - SIZE_BYTES).to_bytes(SIZE_BYTES, "big")
        return out

    def _decoded(self, response_type: type[ResponseType], frame: _Frame, version: int) -> ResponseType:
        try:
            response, _ = response_type.decode(*frame, version)
        except ProtocolViolation as error:
            self._lose(str(error))
            raise ConnectionLost(f"{self.address}: {error}") from error
        return response

    # Responses

    def _take(self, frame: Frame) -> None:
        if not self._waiting:
            raise ProtocolViolation("the broker sent a response without a request")
        first = self._waiting[0]
        head = frame if isinstance(frame, bytes) else bytes(frame[:_HEADER_BYTES_MAX])
        correlation_id, position = decode_response_header(head, 0, first.header_version)
        if correlation_id != first.correlation_id:
            raise ProtocolViolation(f"the broker sent response {correlation_id}, but {first.correlation_id} was expected")
        self._waiting.popleft()
        if not first.response.done():
            first.response.set_result((cast("bytes", frame) if first.is_fetch else bytes(frame), position))

    def _end(self, error: BaseException | None) -> None:
        match error:
            case None:
                self._lose("the broker closed the connection", is_by_peer=True)
            case ssl.SSLError():
                self._lose(str(refusal_of(error)))
            case OSError():
                self._lose(reason_of(error), is_by_peer=error.errno == errno.ECONNRESET)
            case _:
                self._lose(str(error))
        if not self._ended.done():
            self._ended.set_result(None)

    def _loss(self) -> ConnectionLost:
        error = ConnectionLost(f"{self.address}: {self._lost_because}")
        error.is_by_peer = self._is_closed_by_peer
        return error

    def _lose(self, reason: str, *, is_by_peer: bool = False) -> None:
        if self._lost_because is not None:
            return
        self._lost_because = reason
        self._is_closed_by_peer = is_by_peer
        waiting, self._waiting = self._waiting, deque()
        for one in waiting:
            if not one.response.done():
                one.response.set_exception(self._loss())
        # Abort, because unsent data is useless now, and a peer that stopped reading must not delay the close.
        self._writer.transport.abort()


def reason_of(error: OSError) -> str:
    """Return the operating system's text for a connection error. asyncio would replace that text or prefix it with the errno."""
    if isinstance(error, socket.gaierror) or error.errno is None:
        return (error.strerror or str(error)).lower()
    return os.strerror(error.errno).lower()
