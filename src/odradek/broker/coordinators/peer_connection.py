"""One connection of a peer channel: negotiates the API versions, and then exchanges one request at a time.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be
from mypy_extensions import i16, i32, i64

from odradek.base.error_codes import error_entry
from odradek.base.errors import ProtocolViolation
from odradek.broker.coordinators.peer_calls import Batch
from odradek.net.peer_client import API_VERSIONS_VERSION, SOFTWARE_NAME
from odradek.net.sasl_session import SaslSession
from odradek.net.socket_transport import SocketTransport
from odradek.protocol.api_keys import API_VERSIONS
from odradek.protocol.apis import API_BY_KEY
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame

CORRELATION_ID_MAX: Final = 0x7FFF_FFFF


@final
class PeerConnection:
    """`batch` is the request in flight. Without one, the channel closes the connection at `deadline_ms`."""

    __slots__ = ("_client_id", "_correlation_id", "_session", "_transport", "_version", "_version_by_key", "batch", "deadline_ms")

    def __init__(self, client_id: str, deadline_ms: int) -> None:
        self._client_id = client_id.encode()
        self._correlation_id: i64 = 0
        self._transport: SocketTransport | None = None
        self._session: SaslSession | None = None
        self._version_by_key: dict[int, int] = {}
        # The version of the request in flight.
        self._version: i64 = 0
        self.batch: Batch | None = None
        self.deadline_ms = deadline_ms

    @property
    def is_session_due(self) -> bool:
        """Whether the SASL session may expire before the next request arrives. Sessions are renewed only after a response."""
        return self._session is not None and self._session.is_due()

    @property
    def close_reason(self) -> str:
        reason = None if self._transport is None else self._transport.connection.close_reason
        return reason or "the node closed the connection"

    def request_versions(self, transport: SocketTransport, session: SaslSession | None) -> None:
        """Take over the connected transport, and send ApiVersions."""
        self._transport = transport
        self._session = session
        body = bytearray()
        ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1").encode(body, API_VERSIONS_VERSION)
        out = self._header(API_VERSIONS, API_VERSIONS_VERSION)
        out.write(bytes(body))
        transport.connection.send(finished_frame(out))

    def read_versions(self, data: bytes, start: i64, end: i64) -> None:
        """Raises ProtocolViolation unless the frame is a successful ApiVersions response."""
        cursor = self._body(data, start, end)
        response, _ = ApiVersionsResponse.decode(data[cursor.position : end], 0, API_VERSIONS_VERSION)
        if response.error_code:
            raise ProtocolViolation(f"the node returned an error: {error_entry(response.error_code).code.name}")
        for served in response.api_keys:
            if served.api_key in API_BY_KEY:
                self._version_by_key[served.api_key] = min(served.max_version, API_BY_KEY[served.api_key].version_max)

    def send(self, batch: Batch) -> None:
        """Send a request in the highest version that both brokers support.

        Raises:
            ProtocolViolation: the broker does not support the API.
        """
        assert self._transport is not None, "an idle connection has negotiated its versions"
        self.batch = batch
        self.deadline_ms = batch.deadline_ms
        api = batch.lane.api
        self._version = self._version_by_key.get(api.key, -1)
        if self._version < api.version_min:
            raise ProtocolViolation(f"the node does not support {API_BY_KEY[api.key].name}")
        out = self._header(api.key, self._version)
        api.write_request(out, batch.calls, self._version)
        self._transport.connection.send(finished_frame(out))

    def read_response(self, data: bytes, start: i64, end: i64) -> Batch:
        """Store the results in the calls of the request in flight, and return it.

        Raises:
            ProtocolViolation: the frame is not the response to that request.
        """
        batch = self.batch
        if batch is None:
            raise ProtocolViolation("the node sent a response without a request")
        cursor = self._body(data, start, end)
        cursor.skip_tagged_fields()
        batch.lane.api.read_response(cursor, batch.calls, self._version)
        self.batch = None
        return batch

    def close(self) -> None:
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort("")

    def _header(self, api_key: int, version: i64) -> BytesWriter:
        self._correlation_id = (self._correlation_id + 1) & CORRELATION_ID_MAX
        out = BytesWriter()
        write_i32_be(out, 0)
        write_i16_be(out, i16(api_key))
        write_i16_be(out, i16(version))
        write_i32_be(out, i32(self._correlation_id))
        write_i16_be(out, i16(len(self._client_id)))
        out.write(self._client_id)
        out.append(0)
        return out

    def _body(self, data: bytes, start: i64, end: i64) -> FrameCursor:
        cursor = FrameCursor(data, start, end)
        correlation_id = cursor.i32()
        if correlation_id != self._correlation_id:
            raise ProtocolViolation(f"the response is to request {correlation_id}, not {self._correlation_id}")
        return cursor
