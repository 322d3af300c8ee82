"""The client side of a connection to another node, with one request in flight at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.errors import ProtocolViolation
from odradek.net.network import Socket, until_ready
from odradek.net.sasl_session import SaslSession

# `socket.request.max.bytes`: nodes never send larger frames to each other.
FRAME_BYTES_MAX: Final = 100 << 20
RECEIVE_BYTES: Final = 64 << 10
_SIZE_BYTES: Final = 4


@final
class FrameExchange:
    """Owns a connected socket. Close it after abandoning an exchange, or the next exchange would receive the stale response."""

    __slots__ = ("_arrival", "_buffer", "_on_end", "_received", "_socket", "_watched_in")

    def __init__(self, connected: Socket) -> None:
        self._socket = connected
        self._buffer = bytearray(RECEIVE_BYTES)
        self._received = bytearray()
        # The event loop that watches the socket. It keeps watching between requests, because registering costs as much as a request.
        self._watched_in: asyncio.AbstractEventLoop | None = None
        # Set while an exchange waits for input, and while the connection is idle.
        self._arrival: asyncio.Future[None] | None = None
        self._on_end: Callable[[], None] | None = None

    async def exchange(self, frame: bytes) -> bytes:
        """Send the size-prefixed `frame`, and return the response without its size.

        Raises:
            OSError: the connection was lost.
            ProtocolViolation: the response is not a valid frame.
        """
        view = memoryview(frame)
        while view:
            try:
                view = view[self._socket.send(bytes(view)) :]
            except BlockingIOError:
                await until_ready(self._socket, is_for_reading=False)
        size = int.from_bytes(await self._receive(_SIZE_BYTES), "big", signed=True)
        if not 0 <= size <= FRAME_BYTES_MAX:
            raise ProtocolViolation(f"a frame of {size} bytes is not a Kafka response")
        return await self._receive(size)

    async def authenticate(self, session: SaslSession) -> None:
        """Authenticate or re-authenticate the connection. Raises like `exchange`, and ProtocolViolation if the peer rejects it."""
        frames = await session.authentication()
        try:
            with suppress(StopIteration):
                frame = next(frames)
                while True:
                    frame = frames.send(await self.exchange(frame))
        finally:
            # The caller may pass the socket on to another owner.
            self._unwatch()

    def rest(self, on_end: Callable[[], None]) -> None:
        """Mark the connection as idle until `resume`. Any input now means that the peer closed it, and `on_end` should close this side.

        A node that is shutting down waits for that, because it cannot know whether another request is coming.
        """
        self._on_end = on_end
        self._watch()

    def resume(self) -> None:
        """End the idle period."""
        self._on_end = None

    def close(self) -> None:
        self._on_end = None
        self._unwatch()
        self._socket.close()

    async def _receive(self, size: int) -> bytes:
        while len(self._received) < size:
            # TLS may hold decrypted bytes although the socket is not readable.
            if not self._read():
                self._arrival = self._watch().create_future()
                try:
                    await self._arrival
                finally:
                    self._arrival = None
        taken = bytes(self._received[:size])
        del self._received[:size]
        return taken

    def _read(self) -> bool:
        """Return whether anything was received.

        Raises:
            OSError: the connection was lost.
        """
        try:
            count = self._socket.recv_into(self._buffer)
        except BlockingIOError:
            return False
        if count == 0:
            raise ConnectionResetError("the node closed the connection")
        self._received += self._buffer[:count]
        return True

    def _watch(self) -> asyncio.AbstractEventLoop:
        if self._watched_in is None:
            self._watched_in = asyncio.get_running_loop()
            self._watched_in.add_reader(self._socket.fileno(), self._on_readable)
        return self._watched_in

    def _unwatch(self) -> None:
        if self._watched_in is not None:
            self._watched_in.remove_reader(self._socket.fileno())
            self._watched_in = None

    def _on_readable(self) -> None:
        arrival = self._arrival
        if arrival is not None and not arrival.done():
            try:
                if self._read():
                    arrival.set_result(None)
            except Exception as error:  # the exchange raises it
                arrival.set_exception(error)
        elif self._on_end is not None:
            # The readiness may be left over from the last response, which has been read since.
            with suppress(OSError):
                if not self._read():
                    return
            self._on_end()
        else:
            # The input stays in the socket until an exchange needs it.
            self._unwatch()
