"""Serves an application over HTTP: binds the sockets, reports the address, and drains requests in progress at shutdown.

    async with serving(application, ServerAddress("127.0.0.1", 0)) as server:
        print(server.url)

The server is uvicorn. The caller handles signals: `stopped_by_signal` waits for SIGINT or SIGTERM.
"""

from __future__ import annotations

import asyncio
import signal
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Final, final

import uvicorn
from starlette.types import ASGIApp

from odradek.base.errors import StartRefused
from odradek.base.process.periodic_collection import periodic_collection
from odradek.net.loopback import EVERY_ADDRESS
from odradek.net.port_overlap import reject_overlap
from odradek.net.renewing_tls import server_context
from odradek.web.connection_limits import ConnectionLimits, with_connection_limits
from odradek.web.fast_path import AtOnce, with_answers_at_once
from odradek.web.joined_writes import with_joined_writes

# How long shutdown waits for requests in progress, which is longer than any route takes.
GRACE_S: Final = 10
IDLE_S_MAX: Final = 75
CONNECTIONS_WAITING_MAX: Final = 1_024


@final
@dataclass(frozen=True, slots=True)
class ServerAddress:
    """The listen address. Port 0 selects a free port. "localhost" binds both loopback addresses, because clients use either."""

    host: str
    port: int


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """A certificate with its chain, and its key, as PEM files."""

    certificate: str
    key: str | None = None
    password: str | None = None

    def context(self) -> ssl.SSLContext:
        """A server context that follows renewals of the files. Raises StartRefused if they are unusable."""
        return server_context(self.certificate, self.key, self.password)


@final
@dataclass(frozen=True, slots=True)
class Served:
    """The address of a running server."""

    host: str
    port: int
    scheme: str

    @property
    def url(self) -> str:
        """The server's base URL."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"


class _Server(uvicorn.Server):
    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Do not capture signals, because uvicorn would raise them again after a clean stop."""
        yield


@asynccontextmanager
async def serving(
    application: ASGIApp,
    address: ServerAddress,
    *,
    tls: TlsFiles | None = None,
    at_once: AtOnce | None = None,
    limits: ConnectionLimits | None = None,
) -> AsyncIterator[Served]:
    """Serve requests for the duration of the `async with` block. `at_once` is tried before the application.

    Raises:
        StartRefused: the address cannot be bound, or the certificate cannot be loaded.
    """
    context = None if tls is None else tls.context()
    sockets = bound_sockets(address)
    try:
        config = uvicorn.Config(
            application,
            lifespan="off",
            ws="none",
            http="httptools",
            log_config=None,
            access_log=False,
            server_header=False,
            timeout_keep_alive=IDLE_S_MAX,
            timeout_graceful_shutdown=GRACE_S,
        )
        config.load()
        config.ssl = context
        protocol = with_joined_writes(config.http_protocol_class)
        if at_once is not None:
            protocol = with_answers_at_once(protocol, at_once)
        config.http_protocol_class = protocol if limits is None else with_connection_limits(protocol, limits)
        server = _Server(config)
        run = asyncio.create_task(server.serve(sockets), name="http server")
        while not server.started and not run.done():
            await asyncio.sleep(0.001)
        if run.done():
            run.result()
        try:
            yield Served(address.host, sockets[0].getsockname()[1], "http" if tls is None else "https")
        finally:
            server.should_exit = True
            await run
    finally:
        for one in sockets:
            one.close()


def bound_sockets(address: ServerAddress) -> list[socket.socket]:
    """Bind a socket on the same port for each address to which the host resolves.

    Raises:
        StartRefused: an address cannot be bound.
    """
    try:
        found = socket.getaddrinfo(
            None if address.host in ("", EVERY_ADDRESS) else address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    except OSError as error:
        raise StartRefused(f"cannot resolve the address {address.host}: {error.strerror}") from error
    bound: list[socket.socket] = []
    port = address.port
    # IPv4 first, because the first socket is the one that the server reports.
    for family, _, _, _, where in sorted(found, key=lambda one: one[0] != socket.AF_INET):
        # asyncio sets TCP_NODELAY only if the protocol is explicit. Otherwise each response waits 40 ms for a delayed ACK.
        one = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        try:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            reject_overlap(str(where[0]), port)
            one.bind((where[0], port, *where[2:]))
            one.listen(CONNECTIONS_WAITING_MAX)
        except OSError as error:
            one.close()
            if bound and family == socket.AF_INET6:
                # The machine has no IPv6, or another process happens to use this port on IPv6 only.
                continue
            for other in bound:
                other.close()
            raise StartRefused(f"cannot listen on port {address.port} of {address.host or 'every address'}: {error.strerror}") from error
        port = one.getsockname()[1]
        bound.append(one)
    return bound


async def stopped_by_signal() -> None:
    """Wait for SIGINT or SIGTERM. A second signal ends the process immediately.

    A caller that handles the signals owns the process, so this also runs the periodic garbage collection.
    """
    loop = asyncio.get_running_loop()
    stopped = asyncio.Event()
    signals = (signal.SIGINT, signal.SIGTERM)
    for one in signals:
        loop.add_signal_handler(one, stopped.set)
    try:
        with periodic_collection():
            await stopped.wait()
    finally:
        for one in signals:
            with suppress(ValueError):
                loop.remove_signal_handler(one)
