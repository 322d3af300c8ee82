"""Where sockets come from: `SystemNetwork` asks the operating system; the simulator gives sockets that are queues in this process.

`Socket` is the part of `socket.socket` that listener and transport use, so that the same code runs on both. The number that `fileno`
gives is one that the running loop's `add_reader` knows.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from typing import Any, Protocol

from odradek.net.addresses import addresses_of, family_of, number_of
from odradek.net.readiness import Readiness, readiness_of
from odradek.net.turn import Turn


class Socket(Protocol):
    """A non-blocking stream socket, listening or connected; calls and errors as in the standard library."""

    def fileno(self) -> int: ...

    def accept(self) -> tuple[Socket, Any]: ...

    def getsockname(self) -> Any: ...

    def setblocking(self, flag: bool, /) -> None: ...

    def setsockopt(self, level: int, name: int, value: int, /) -> None: ...

    def recv_into(self, buffer: bytearray | memoryview, /) -> int: ...

    def send(self, data: bytes | memoryview, flags: int = 0, /) -> int: ...

    def shutdown(self, how: int, /) -> None: ...

    def close(self) -> None: ...


class Network(Protocol):
    """The addresses that a node can be reached at."""

    def listen(self, host: str, port: int, *, backlog: int) -> Socket:
        """A socket bound to `host` (empty: every interface) and `port` (0: any free one), listening.

        Raises:
            OSError: the address is in use or is not one of this machine's.
        """
        ...

    def addresses_of(self, host: str) -> list[str]:
        """Every address of the machine called `host`. May take as long as a name server does.

        Raises:
            OSError: nobody knows the name.
        """
        ...

    async def connect(self, host: str, port: int) -> Socket:
        """A connection to who listens at `host` and `port`.

        Raises:
            ConnectionRefusedError: the machine is there, and nobody listens.
            OSError: there is no way to the machine, or nobody knows its name.
        """
        ...

    def readiness(self, loop: asyncio.AbstractEventLoop, turn: Turn) -> Readiness:
        """What says, in `loop`, which of this network's sockets are ready."""
        ...


class SystemNetwork:
    """The operating system's sockets."""

    __slots__ = ()

    def listen(self, host: str, port: int, *, backlog: int) -> socket.socket:
        if not host and socket.has_dualstack_ipv6():
            return socket.create_server(("", port), family=socket.AF_INET6, backlog=backlog, dualstack_ipv6=True)
        address = addresses_of(host)[0] if host else ""
        return socket.create_server((address, port), family=family_of(address), backlog=backlog)

    def addresses_of(self, host: str) -> list[str]:
        return addresses_of(host)

    async def connect(self, host: str, port: int) -> socket.socket:
        loop = asyncio.get_running_loop()
        # A number is no question to a name server.
        number = number_of(host)
        address = number if number is not None else (await loop.run_in_executor(None, addresses_of, host))[0]
        connected = socket.socket(family_of(address), socket.SOCK_STREAM)
        try:
            connected.setblocking(False)
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await _connect(connected, (address, port))
        except BaseException:
            connected.close()
            raise
        return connected

    def readiness(self, loop: asyncio.AbstractEventLoop, turn: Turn) -> Readiness:
        return readiness_of(loop, turn)


async def _connect(connecting: socket.socket, address: tuple[str, int]) -> None:
    """As `loop.sock_connect`, which loads all of OpenSSL in order to refuse sockets with TLS.

    Raises:
        OSError: the connection did not come about.
    """
    error = connecting.connect_ex(address)
    if error in (errno.EINPROGRESS, errno.EINTR):
        await until_ready(connecting, is_for_reading=False)
        error = connecting.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error != 0:
        raise OSError(error, f"{os.strerror(error)}: {address[0]}, port {address[1]}")


async def until_ready(connected: Socket, *, is_for_reading: bool) -> None:
    """Wait until the socket has something to read, or takes something."""
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    descriptor = connected.fileno()
    add, remove = (loop.add_reader, loop.remove_reader) if is_for_reading else (loop.add_writer, loop.remove_writer)
    add(descriptor, _wake, ready)
    try:
        await ready
    finally:
        remove(descriptor)


def _wake(ready: asyncio.Future[None]) -> None:
    if not ready.done():
        ready.set_result(None)
