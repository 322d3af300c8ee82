"""A client's socket: the TLS negotiation, the framing of messages, and buffered output with backpressure."""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from typing import Final, final

from odradek.sql.serving.postgres.wire.messages import LIMIT_EXCEEDED, PostgresError, violation

# PostgreSQL's limit for the messages of a client that has not authenticated.
STARTUP_BYTES_MAX: Final = 10_000
_FLUSH_BYTES: Final = 64 << 10
_RECEIVE_BYTES: Final = 32 << 10
_SSL_REQUEST: Final = struct.pack("!II", 8, 80_877_103)
_GSS_REQUEST: Final = struct.pack("!II", 8, 80_877_104)


class _Protocol(asyncio.StreamReaderProtocol, asyncio.BufferedProtocol):
    """Reports the end of the connection even while nothing reads from it. Its buffer spares asyncio a large allocation for each read."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        super().__init__(reader)
        self.on_end: Callable[[], None] = lambda: None
        # It receives the input instead of the reader, until it returns False.
        self.intercept: Callable[[bytes], bool] | None = None
        self.unread_bytes = 0
        self._received = memoryview(bytearray(_RECEIVE_BYTES))

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._received

    def buffer_updated(self, nbytes: int) -> None:
        data = self._received[:nbytes].tobytes()
        if self.intercept is None or not self.intercept(data):
            self.intercept = None
            self.unread_bytes += nbytes
            self.data_received(data)

    def eof_received(self) -> bool | None:
        self.on_end()
        return super().eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self.on_end()
        super().connection_lost(exc)


@final
class Channel:
    """The methods raise OSError or EOFError if the client has gone."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, protocol: _Protocol, *, is_encrypted: bool) -> None:
        self.is_encrypted = is_encrypted
        self.has_ended = False
        self.on_end: Callable[[], None] = lambda: None
        self._reader = reader
        self._writer = writer
        self._output = bytearray()
        self._header = b""
        self._protocol = protocol
        protocol.on_end = self._end

    def _end(self) -> None:
        self.has_ended = True
        self.on_end()

    def offer_input(self, answer: Callable[[bytes], bytes | None]) -> None:
        """Let a function respond to the input as it arrives, until it returns None. Call this between two requests, after `flush`."""
        transport = self._writer.transport

        def intercept(data: bytes) -> bool:
            # Only `flush` can wait for a client that does not read.
            response = None if transport.get_write_buffer_size() else answer(data)
            if response is not None:
                transport.write(response)
            return response is not None

        if not (self._protocol.unread_bytes or self._header):
            self._protocol.intercept = intercept

    async def _read(self, size: int) -> bytes:
        data = await self._reader.readexactly(size)
        self._protocol.unread_bytes -= size
        return data

    async def receive_startup(self, start: bytes) -> bytes:
        """Return the body of the first message, which has no type. `start` is the part of it that `open_channel` has read."""
        start = start or await self._read(8)
        size = int.from_bytes(start[:4])
        if not 8 <= size <= STARTUP_BYTES_MAX:
            raise violation("invalid length of startup packet")
        return start[4:] + await self._read(size - 8)

    async def receive(self, size_max: int, copy_size_max: int = 0) -> tuple[bytes, bytes]:
        """Return the type and the body of the next message. A cancelled call loses no input."""
        self._header = header = self._header or await self._read(5)
        size_max = max(size_max, copy_size_max) if header.startswith(b"d") else size_max
        size = int.from_bytes(header[1:]) - 4
        if size < 0:
            raise violation("invalid message length")
        if size > size_max:
            raise PostgresError(LIMIT_EXCEEDED, f"the message has {size:,} bytes, and the limit is {size_max:,}", is_fatal=True)
        body = await self._read(size)
        self._header = b""
        return header[:1], body

    def send(self, data: bytes) -> None:
        """Buffer a message until `flush`."""
        self._output += data

    @property
    def is_full(self) -> bool:
        return len(self._output) >= _FLUSH_BYTES

    async def flush(self) -> None:
        """Write the buffered messages, and wait while the client is behind."""
        if self._writer.is_closing():
            raise ConnectionResetError
        was_full = self.is_full
        if self._output:
            self._writer.write(bytes(self._output))
            self._output.clear()
        await self._writer.drain()
        if was_full:
            # `drain` does not yield while the client keeps up, and other connections must not wait for a large result.
            await asyncio.sleep(0)

    async def close(self, timeout_s: float) -> None:
        """Send what is buffered and close. The connection is dropped if the client does not read it in time."""
        self._protocol.intercept = None
        try:
            async with asyncio.timeout(timeout_s):
                if self._output and not self._writer.is_closing():
                    self._writer.write(bytes(self._output))
                self._writer.close()
                await self._writer.wait_closed()
        except OSError:
            pass
        finally:
            self._writer.transport.abort()


async def open_channel(client: socket.socket, tls: ssl.SSLContext | None) -> tuple[Channel, bytes]:
    """Negotiate TLS. Return the channel, and the first bytes of the startup message if they were read.

    This reads exactly the bytes of each request from the bare socket. Plaintext that follows an SSLRequest therefore fails the handshake,
    and can never pass for encrypted input.
    """
    loop = asyncio.get_running_loop()
    start = await _receive_request(client)
    declined = set()
    while start in (_SSL_REQUEST, _GSS_REQUEST) and start not in declined and (tls is None or start == _GSS_REQUEST):
        declined.add(start)
        await loop.sock_sendall(client, b"N")
        start = await _receive_request(client)
    is_encrypted = start == _SSL_REQUEST and tls is not None
    if is_encrypted:
        await loop.sock_sendall(client, b"S")
    reader = asyncio.StreamReader()
    transport, protocol = await loop.connect_accepted_socket(lambda: _Protocol(reader), client, ssl=tls if is_encrypted else None)
    writer = asyncio.StreamWriter(transport, protocol, reader, loop)
    return Channel(reader, writer, protocol, is_encrypted=is_encrypted), b"" if is_encrypted else start


async def _receive_request(client: socket.socket) -> bytes:
    data = b""
    while len(data) < 8:
        if not (piece := await asyncio.get_running_loop().sock_recv(client, 8 - len(data))):
            raise EOFError
        data += piece
    return data
