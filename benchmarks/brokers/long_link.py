"""A relay on loopback that behaves like a link between two regions: it delays all bytes, and limits those in flight as TCP's window does.

It runs in a thread of the benchmark. It neither loses packets nor limits the total bandwidth, and it ignores the socket buffer sizes that
the two ends have set.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Mapping
from functools import partial
from typing import Final, Self, cast

HOST: Final = "127.0.0.1"
# For each connection and direction. It is the largest send buffer that Linux chooses by default.
WINDOW_BYTES: Final = 4 << 20


class LongLink:
    """Forwards each port of `targets` to its value during a `with` block."""

    def __init__(self, targets: Mapping[int, int]) -> None:
        self.round_trip_s = 0.0
        self.is_held = False
        self.ends: set[_End] = set()
        self._targets = targets
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)

    def __enter__(self) -> Self:
        self._servers = [
            self.loop.run_until_complete(self.loop.create_server(partial(_End, self, target), HOST, port))
            for port, target in self._targets.items()
        ]
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        for server in self._servers:
            server.close()
        for end in list(self.ends):
            end.transport.abort()
        self.loop.run_until_complete(asyncio.sleep(0))
        self.loop.close()

    def hold(self, *, is_held: bool) -> None:
        """Keep back all bytes without closing a connection, or deliver them again."""

        def apply() -> None:
            self.is_held = is_held
            for end in list(self.ends):
                end.deliver()

        self.loop.call_soon_threadsafe(apply)


class _End(asyncio.Protocol):
    """Receives from one socket, and writes to the socket of `other`. An accepted end connects that one to `target_port`."""

    def __init__(self, link: LongLink, target_port: int = 0, other: _End | None = None) -> None:
        self._link = link
        self._target_port = target_port
        self._other = other
        # Each chunk has the time of its arrival. An empty one ends the connection.
        self._chunks: deque[tuple[float, bytes]] = deque()
        self._in_flight_bytes = 0
        self._is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._link.ends.add(self)
        if self._other is None:
            self._connecting = self._link.loop.create_task(self._connect())

    async def _connect(self) -> None:
        try:
            _, self._other = await self._link.loop.create_connection(partial(_End, self._link, other=self), HOST, self._target_port)
        except OSError:
            self.transport.abort()
        self.deliver()

    def data_received(self, data: bytes) -> None:
        self._in_flight_bytes += len(data)
        if self._in_flight_bytes >= WINDOW_BYTES:
            self.transport.pause_reading()
        arrival_s = self._link.loop.time() + self._link.round_trip_s / 2
        self._chunks.append((arrival_s, data))
        self._link.loop.call_at(arrival_s, self.deliver, arrival_s)

    def connection_lost(self, error: Exception | None) -> None:
        self._link.ends.discard(self)
        self.data_received(b"")

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        if self._other is not None:
            self._other.deliver()

    def deliver(self, due_s: float = 0.0) -> None:
        loop, other = self._link.loop, self._other
        while other is not None and self._chunks and self._chunks[0][0] <= max(due_s, loop.time()):
            if self._link.is_held or other._is_full:
                return
            _, data = self._chunks.popleft()
            if not data:
                other.transport.close()
            elif not other.transport.is_closing():
                other.transport.write(data)
            loop.call_later(self._link.round_trip_s / 2, self._acknowledge, len(data))

    def _acknowledge(self, size_bytes: int) -> None:
        self._in_flight_bytes -= size_bytes
        if self._in_flight_bytes < WINDOW_BYTES:
            self.transport.resume_reading()
