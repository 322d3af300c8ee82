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

    __slots__ = ("_buffer", "_received", "_resting_in", "_socket")

    def __init__(self, connected: Socket) -> None:
        self._socket = connected
        self._buffer = bytearray(RECEIVE_BYTES)
        self._received = bytearray()
        # The event loop that watches the connection while it is idle.
        self._resting_in: asyncio.AbstractEventLoop | None = None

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
        with suppress(StopIteration):
            frame = next(frames)
            while True:
                frame = frames.send(await self.exchange(frame))

    def rest(self, on_end: Callable[[], None]) -> None:
        """Mark the connection as idle until `resume`. Any input now means that the peer closed it, and `on_end` should close this side.

        A node that is shutting down waits for that, because it cannot know whether another request is coming.
        """
        self._resting_in = asyncio.get_running_loop()
        self._resting_in.add_reader(self._socket.fileno(), on_end)

    def resume(self) -> None:
        """Stop watching the idle connection."""
        if self._resting_in is not None:
            self._resting_in.remove_reader(self._socket.fileno())
            self._resting_in = None

    def close(self) -> None:
        self.resume()
        self._socket.close()

    async def _receive(self, size: int) -> bytes:
        while len(self._received) < size:
            try:
                count = self._socket.recv_into(self._buffer)
            except BlockingIOError:
                await until_ready(self._socket, is_for_reading=True)
                continue
            if count == 0:
                raise ConnectionResetError("the node closed the connection")
            self._received += self._buffer[:count]
        taken = bytes(self._received[:size])
        del self._received[:size]
        return taken
