"""Serves a `Host` over HTTP/1.1, HTTP/2 and WebSocket. The server is hypercorn, with the limits and the shutdown of `web.serving`."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final, cast

from hypercorn import protocol as hypercorn_protocol
from hypercorn.asyncio import run as hypercorn_run
from hypercorn.asyncio import serve
from hypercorn.asyncio.tcp_server import TCPServer
from hypercorn.config import Config, Sockets
from hypercorn.events import Closed, Event
from hypercorn.protocol import h2
from starlette.types import ASGIApp, Receive, Scope, Send

from odradek.web.connection_limits import HEAD_BYTES_MAX, ConnectionLimits
from odradek.web.host import HostSettings
from odradek.web.serving import CONNECTIONS_WAITING_MAX, GRACE_S, Served

WEBSOCKET_MESSAGE_BYTES_MAX: Final = 1 << 16
# At shutdown, a connection gets this long to close. An idle client never answers the end of its TLS session.
_CLOSE_S: Final = 1.0
_UNAVAILABLE: Final = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"


class _BoundedBuffer(h2.StreamBuffer):
    """Hypercorn resumes an HTTP/2 response whenever it could send little, even nothing, so a client that does not read grows its buffer."""

    async def push(self, data: bytes) -> None:
        await super().push(data)
        if len(self.buffer) >= h2.BUFFER_HIGH_WATER:
            await self.drain()


class _Discarding:
    async def handle(self, event: object) -> None:
        pass


class _Streams(dict[int, Any]):
    def __missing__(self, stream_id: int) -> _Discarding:
        return _Discarding()


class _Http2(h2.H2Protocol):
    """Hypercorn fails the whole connection if a request's body arrives after its response, as it does after a rejection."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.streams = _Streams()


class _Config(Config):
    def __init__(self, sockets: list[socket.socket], tls: ssl.SSLContext | None, limits: ConnectionLimits, log: logging.Logger) -> None:
        self.limits = limits
        self.transports: set[asyncio.WriteTransport] = set()
        self._sockets = Sockets(sockets if tls else [], [] if tls else sockets, [])
        self._tls = tls
        self.errorlog = log
        self.include_server_header = False
        self.backlog = CONNECTIONS_WAITING_MAX
        # A connection counts as idle until a request's head is complete.
        self.keep_alive_timeout = limits.stall_s
        self.keep_alive_max_requests = 1 << 31
        self.h11_max_incomplete_size = self.h2_max_header_list_size = HEAD_BYTES_MAX
        self.graceful_timeout = GRACE_S
        self.websocket_max_message_size = WEBSOCKET_MESSAGE_BYTES_MAX
        if tls is not None:
            tls.set_alpn_protocols(self.alpn_protocols)

    @property
    def ssl_enabled(self) -> bool:
        return self._tls is not None

    def create_ssl_context(self) -> ssl.SSLContext | None:
        return self._tls

    def create_sockets(self) -> Sockets:
        return self._sockets


class _Connection(TCPServer):
    """Adds the connection limit, and treats a TLS error as a disconnect, which hypercorn leaves unhandled."""

    config: _Config

    async def run(self) -> None:
        transport, transports = self.writer.transport, self.config.transports
        if transport.is_closing():
            return
        if len(transports) >= self.config.limits.count_max:
            self.writer.write(_UNAVAILABLE)
            self.writer.close()
            return
        transports.add(transport)
        try:
            await super().run()
        finally:
            transports.discard(transport)

    async def protocol_send(self, event: Event) -> None:
        try:
            await super().protocol_send(event)
        except OSError:
            await self.protocol.handle(Closed())

    async def _read_data(self) -> None:
        """Hypercorn keeps the socket and the buffers of a connection that the client has closed until its keep-alive timeout."""
        await super()._read_data()
        await self.idle_task.stop()

    async def _close(self) -> None:
        timeout_s = _CLOSE_S if self.context.terminated.is_set() else self.config.limits.stall_s
        timer = self.loop.call_later(timeout_s, self.writer.transport.abort)
        try:
            with suppress(OSError):
                await super()._close()
        finally:
            timer.cancel()

    async def _initiate_server_close(self) -> None:
        await super()._initiate_server_close()
        if self.context.terminated.is_set():
            self.loop.call_later(_CLOSE_S, self.writer.transport.abort)


@asynccontextmanager
async def serving_http2(host: ASGIApp, settings: HostSettings, sockets: list[socket.socket], log: logging.Logger) -> AsyncIterator[Served]:
    """Serve on bound sockets during the block. `log` receives hypercorn's errors. Raises StartRefused."""
    h2.StreamBuffer = _BoundedBuffer  # type: ignore[misc]
    hypercorn_protocol.H2Protocol = _Http2  # type: ignore[attr-defined, assignment]
    hypercorn_run.TCPServer = _Connection  # type: ignore[attr-defined]
    log.setLevel(logging.WARNING)
    config, stopping = _Config(sockets, settings.tls and settings.tls.context(), settings.connections, log), asyncio.Event()
    running = asyncio.create_task(serve(cast("Any", partial(_with_lifespan, host)), config, shutdown_trigger=stopping.wait, mode="asgi"))
    try:
        yield Served(settings.address.host, sockets[0].getsockname()[1], "https" if settings.tls else "http")
    finally:
        stopping.set()
        # hypercorn waits for its connections without a limit.
        await asyncio.wait([running], timeout=GRACE_S + _CLOSE_S)
        for transport in list(config.transports):
            transport.abort()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def _with_lifespan(host: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] != "lifespan":
        await host(scope, receive, send)
        return
    for _ in range(2):
        await send({"type": f"{(await receive())['type']}.complete"})
