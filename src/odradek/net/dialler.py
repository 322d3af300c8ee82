"""Outgoing connections that take part in the node's turns: responses are handled with all other input, and requests are sent when the turn
ends.

Use this for continuous exchanges such as replica fetching, and `peer_client` for occasional requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, final

from odradek.base.errors import ProtocolViolation
from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.net.frame_exchange import FRAME_BYTES_MAX
from odradek.net.network import Network
from odradek.net.readiness import Readiness
from odradek.net.sasl_session import SaslFrames, SaslSession, connect_with_session
from odradek.net.socket_transport import SocketTransport
from odradek.net.tls_stream import TlsStream
from odradek.net.tls_transfer import TlsTransfer
from odradek.net.turn import Turn
from odradek.net.workers import WorkerPool

RECEIVE_BYTES: Final = 64 << 10


@final
class Dialler:
    """Opens connections in the turns of one event loop."""

    __slots__ = ("_network", "_pool", "_readiness", "_receive_buffer", "_turn")

    def __init__(self, network: Network, readiness: Readiness, turn: Turn, pool: WorkerPool | None = None) -> None:
        """`pool` decrypts large responses."""
        self._pool = pool
        self._network = network
        self._readiness = readiness
        self._turn = turn
        self._receive_buffer = memoryview(bytearray(RECEIVE_BYTES))

    async def dial(self, host: str, port: int, handler: FrameHandler, on_closed: Callable[[], None]) -> SocketTransport:
        """Open a connection that passes its frames to `handler`. `on_closed` is called once, whichever side closes it.

        The caller keeps at most one request in flight, so that the connection can re-authenticate between requests.

        Raises:
            ConnectionRefusedError: nothing is listening at the address.
            OSError: the host is unreachable or cannot be resolved.
        """
        transport, _ = await self.dial_with_session(host, port, handler, on_closed)
        return transport

    async def dial_with_session(
        self, host: str, port: int, handler: FrameHandler, on_closed: Callable[[], None]
    ) -> tuple[SocketTransport, SaslSession | None]:
        """Like `dial`, for callers whose connection may be idle until its SASL session expires."""
        connected, session = await connect_with_session(self._network, host, port)
        if session is not None:
            handler = _Reauthentication(session, handler).on_frame
        # With TLS, the stream may buffer plaintext that epoll cannot see.
        tls = TlsTransfer(connected, self._pool) if isinstance(connected, TlsStream) else None
        readiness = self._readiness if tls is None else tls.stream
        transport = SocketTransport(readiness, connected, self._turn, self._receive_buffer, lambda _: on_closed(), tls=tls)
        connection = FrameConnection(
            handler,
            connection_id=0,
            listener_name="",
            client=(host, port),
            dialled=(host, port),
            frame_size_max=FRAME_BYTES_MAX,
            on_output=transport.touch,
        )
        transport.start(connection)
        return transport, session


@final
class _Reauthentication:
    """Renews a SASL session between two requests. It holds a response back meanwhile, so the owner sends no new request."""

    __slots__ = ("_frames", "_handler", "_held", "_session", "_starting")

    def __init__(self, session: SaslSession, handler: FrameHandler) -> None:
        self._session = session
        self._handler = handler
        self._held = b""
        self._frames: SaslFrames | None = None
        # The event loop keeps only weak references to tasks.
        self._starting: asyncio.Task[None] | None = None

    def on_frame(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        if self._frames is not None:
            self._continue(connection, self._frames, data[start:end])
        elif self._session.is_due():
            self._held = data[start:end]
            self._starting = asyncio.create_task(self._start(connection), name="re-authentication")
        else:
            self._handler(connection, data, start, end)

    async def _start(self, connection: FrameConnection) -> None:
        try:
            self._frames = await self._session.authentication()
        except ProtocolViolation as violation:
            connection.close(f"re-authentication failed: {violation}")
        else:
            connection.send(next(self._frames))

    def _continue(self, connection: FrameConnection, frames: SaslFrames, response: bytes) -> None:
        try:
            connection.send(frames.send(response))
            return
        except ProtocolViolation as violation:
            connection.close(f"re-authentication failed: {violation}")
            return
        except StopIteration:
            held, self._held, self._frames = self._held, b"", None
        self._handler(connection, held, 0, len(held))
