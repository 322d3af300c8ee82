"""Reads Kafka frames from a stream with as few copies as possible, because fetch responses are megabytes long.

`FrameReceiver` replaces the protocol of the asyncio stream that a connector opened. Bytes go from the socket straight into their frame's
buffer, bypassing the `StreamReader`. Writes still use the stream, so flow control and close events are forwarded to its protocol.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import Callable
from typing import Final, cast, final

from odradek.base.errors import ProtocolViolation
from odradek.base.spare_buffers import SpareBuffers

# The default of the broker's `socket.request.max.bytes`, used as the limit for responses.
FRAME_BYTES_MAX: Final = 100 << 20
SIZE_BYTES: Final = 4
# Frames up to this size share a receive buffer and are delivered as bytes. Larger frames are views of a dedicated buffer.
SMALL_BYTES: Final = 64 << 10
# A consumer holds two responses while the third arrives.
SPARE_COUNT_MAX: Final = 3
SPARE_BYTES_MAX: Final = 16 << 20
# Bounds for SO_RCVLOWAT. While at least the minimum of a large frame is missing, the kernel wakes us only when the rest, or the maximum,
# has arrived. Linux grows the socket buffer to fit.
AWAITED_BYTES_MIN: Final = 64 << 10
AWAITED_BYTES_MAX: Final = 1 << 20

Frame = bytes | memoryview


@final
class FrameReceiver(asyncio.BufferedProtocol):
    """Calls `take` with each frame, and `end` once, with the reason, when the stream ends."""

    def __init__(self, writer: asyncio.StreamWriter, take: Callable[[Frame], None], end: Callable[[BaseException | None], None]) -> None:
        transport = writer.transport
        self._below = cast("asyncio.Protocol", transport.get_protocol())
        self._take = take
        self._end = end
        self._small = bytearray(SMALL_BYTES)
        self._filled = 0
        self._large: memoryview | None = None
        self._spares = SpareBuffers(SPARE_COUNT_MAX, SPARE_BYTES_MAX)
        # Use SO_RCVLOWAT only without TLS, because the TLS layer may already have read part of the frame from the socket.
        is_plain = sys.platform == "linux" and transport.get_extra_info("sslcontext") is None
        self._socket: socket.socket | None = transport.get_extra_info("socket") if is_plain else None
        self._awaited_bytes = 1
        transport.set_protocol(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._large is not None:
            return self._large[self._filled :]
        return memoryview(self._small)[self._filled :]

    def buffer_updated(self, nbytes: int) -> None:
        self._filled += nbytes
        try:
            if self._large is None:
                self._take_small()
            elif self._filled == len(self._large):
                frame, self._large, self._filled = self._large, None, 0
                self._take(frame)
        except ProtocolViolation as error:
            self._end(error)
        self._await_bytes(0 if self._large is None else len(self._large) - self._filled)

    def _await_bytes(self, missing: int) -> None:
        """Wake up only when all or much of a large frame has arrived. Otherwise each small piece costs an event loop iteration."""
        awaited = min(missing, AWAITED_BYTES_MAX) if missing >= AWAITED_BYTES_MIN else 1
        if awaited != self._awaited_bytes and self._socket is not None:
            self._awaited_bytes = awaited
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, awaited)

    def _take_small(self) -> None:
        """Deliver all complete frames, and keep the start of the next one."""
        small, position = self._small, 0
        while self._filled - position >= SIZE_BYTES:
            size = int.from_bytes(small[position : position + SIZE_BYTES], "big", signed=True)
            if not 0 <= size <= FRAME_BYTES_MAX:
                raise ProtocolViolation(f"a frame of {size} bytes is not a Kafka response")
            begin = position + SIZE_BYTES
            if begin + size > self._filled:
                if SIZE_BYTES + size > SMALL_BYTES:
                    self._begin_large(size, begin)
                    return
                break
            position = begin + size
            self._take(bytes(memoryview(small)[begin:position]))
        left = self._filled - position
        if position:
            small[:left] = small[position : self._filled]
        self._filled = left

    def _begin_large(self, size: int, begin: int) -> None:
        there = self._filled - begin
        self._large = self._spares.view(size)
        self._large[:there] = memoryview(self._small)[begin : self._filled]
        self._filled = there

    def eof_received(self) -> bool | None:
        self._end(None)
        return self._below.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(exc)
        self._below.connection_lost(exc)

    def pause_writing(self) -> None:
        self._below.pause_writing()

    def resume_writing(self) -> None:
        self._below.resume_writing()
