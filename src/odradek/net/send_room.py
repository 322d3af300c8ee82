"""Gives some sockets a larger kernel send buffer, so that they accept a whole in-memory response in one call.

A socket that accepts 256 KiB at a time needs many event loop iterations, and its peer waits for each, which makes reading old records a
fifth slower. Large buffers use kernel memory, so only a limited number of sockets get one.
"""

from __future__ import annotations

import socket
from functools import cache
from typing import Final, final

ROOM_BYTES: Final = 2 << 20
# Further sockets keep the system's default buffer size.
SOCKETS_MAX: Final = 32


@cache
def is_granted() -> bool:
    """Whether the system grants `ROOM_BYTES`. A smaller grant would only disable the kernel's automatic tuning."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, ROOM_BYTES)
        return probe.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= ROOM_BYTES


@final
class SendRoom:
    """Counts the sockets of a node that have a larger buffer."""

    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    def take(self) -> bool:
        """Reserve a large buffer if one is available. The caller must `give_back` when its socket closes."""
        if self._count >= SOCKETS_MAX or not is_granted():
            return False
        self._count += 1
        return True

    def give_back(self) -> None:
        assert self._count > 0, "released more often than acquired"
        self._count -= 1
