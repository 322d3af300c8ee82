"""Sends each response with a single write.

uvicorn writes a response's head and body separately, and each write is a system call, which costs more than most routes do.
"""

from __future__ import annotations

import asyncio
from typing import Any, final


@final
class JoinedWrites:
    """Wraps a transport and coalesces all writes of one event loop iteration. Other calls are delegated."""

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport = transport
        self._loop = loop
        self._pieces: list[bytes] = []

    def write(self, data: bytes) -> None:
        if not self._pieces:
            self._loop.call_soon(self._flush)
        self._pieces.append(data)

    def write_whole(self, data: bytes) -> None:
        """Write a complete response immediately, after any pending data."""
        self._flush()
        self._transport.write(data)

    def _flush(self) -> None:
        if self._pieces:
            data, self._pieces = b"".join(self._pieces), []
            self._transport.write(data)

    def close(self) -> None:
        """Flush the pending data and close."""
        self._flush()
        self._transport.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


def with_joined_writes(protocol: type[asyncio.Protocol]) -> type[asyncio.Protocol]:
    """Extend a uvicorn protocol to use a `JoinedWrites` transport."""

    class Joined(protocol):  # type: ignore[misc, valid-type]
        def connection_made(self, transport: asyncio.Transport) -> None:
            super().connection_made(JoinedWrites(transport, asyncio.get_running_loop()))

    return Joined
