"""A client connection for the lockstep scheduler. It uses only the generated codec, so a change to our client cannot move a count."""

from __future__ import annotations

import select
import socket
import ssl
from typing import Any, Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.instructions.cluster import PASSWORD, USER
from benchmarks.instructions.lockstep import Wait
from benchmarks.load.request_frames import request_frame
from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.response_errors import report_errors
from odradek.protocol.apis import response_header_version, response_type
from odradek.protocol.message import Message
from odradek.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from odradek.protocol.messages.sasl_handshake import SaslHandshakeRequest

SIZE_BYTES: Final = 4
CORRELATION_ID_BYTES: Final = 4
# Large enough for a whole request or response, so that the kernel's tuning does not decide how a frame is split.
SOCKET_BUFFER_BYTES: Final = 1 << 20


class Rejected(NotMeasurable):
    """A response has an unexpected error."""


class Connection:
    """One request at a time. Any unexpected error code in a response raises `Rejected`."""

    def __init__(self, port: int) -> None:
        self._socket = socket.socket()
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BUFFER_BYTES)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SOCKET_BUFFER_BYTES)
        try:
            self._socket.connect(("127.0.0.1", port))
        except OSError:
            self._socket.close()
            raise
        self._socket.setblocking(False)

    async def start_tls(self, context: ssl.SSLContext) -> None:
        secured = self._socket = context.wrap_socket(self._socket, server_hostname="localhost", do_handshake_on_connect=False)
        while True:
            try:
                return secured.do_handshake()
            except ssl.SSLWantReadError:
                await Wait(descriptor=secured.fileno())

    async def authenticate(self) -> None:
        await self.call(SaslHandshakeRequest(mechanism="PLAIN"), 1)
        await self.call(SaslAuthenticateRequest(auth_bytes=f"\0{USER}\0{PASSWORD}".encode()), 2)

    async def call(self, request: Message, version: int, *, expected: int = ErrorCode.NONE) -> Any:
        await self._send(request_frame(request, version))
        size = int.from_bytes(await self._receive(SIZE_BYTES, is_in_transit=False))
        frame = await self._receive(size, is_in_transit=True)
        body_start = CORRELATION_ID_BYTES + response_header_version(request.API_KEY, version)
        response, _ = response_type(request.API_KEY).decode(frame, body_start, version)
        codes: set[int] = set()
        report_errors(lambda _key, code, _topic: codes.add(code), request.API_KEY, response)
        if unexpected := codes - {expected}:
            raise Rejected(f"{request.NAME} failed with {', '.join(ErrorCode(code).name for code in sorted(unexpected))}")
        return response

    async def _send(self, frame: bytes) -> None:
        while frame:
            try:
                frame = frame[self._socket.send(frame) :]
            except BlockingIOError, ssl.SSLWantWriteError:
                await Wait(descriptor=self._socket.fileno(), events=select.POLLOUT, is_in_transit=True)

    async def _receive(self, size: int, *, is_in_transit: bool) -> bytes:
        received = bytearray()
        while len(received) < size:
            try:
                piece = self._socket.recv(size - len(received))
            except BlockingIOError, ssl.SSLWantReadError:
                await Wait(descriptor=self._socket.fileno(), is_in_transit=is_in_transit)
                continue
            if not piece:
                raise NotMeasurable("a node has closed a connection")
            received += piece
        return bytes(received)

    def close(self) -> None:
        self._socket.close()
