"""Holds the PostgreSQL port of a passive SQL server, and rejects each client as a PostgreSQL standby without hot standby does."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from odradek.sql.serving.postgres.wire.channel import open_channel
from odradek.sql.serving.postgres.wire.messages import PostgresError
from odradek.web.serving import ServerAddress, TlsFiles, bound_sockets

CANNOT_CONNECT_NOW: Final = "57P03"
# Each listening socket serves this many clients concurrently, and each for at most this long.
CLIENTS_MAX: Final = 16
CLIENT_S_MAX: Final = 2.0


@asynccontextmanager
async def rejecting_postgres(address: ServerAddress, tls: TlsFiles | None, message: Callable[[], str]) -> AsyncIterator[int]:
    """Listen during the block, and yield the port. Raises StartRefused."""
    context = None if tls is None else tls.context()
    listeners = bound_sockets(address)
    for listener in listeners:
        listener.setblocking(False)
    accepting = asyncio.gather(*(_accept(listener, context, message) for listener in listeners))
    try:
        yield listeners[0].getsockname()[1]
    finally:
        accepting.cancel()
        await asyncio.gather(accepting, return_exceptions=True)
        for listener in listeners:
            listener.close()


async def _accept(listener: socket.socket, tls: ssl.SSLContext | None, message: Callable[[], str]) -> None:
    free_slots = asyncio.Semaphore(CLIENTS_MAX)
    async with asyncio.TaskGroup() as clients:
        while await free_slots.acquire():
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError:
                await asyncio.sleep(CLIENT_S_MAX)
                free_slots.release()
                continue
            clients.create_task(_reject(client, tls, message())).add_done_callback(lambda _: free_slots.release())


async def _reject(client: socket.socket, tls: ssl.SSLContext | None, message: str) -> None:
    channel = None
    try:
        with suppress(OSError, EOFError, PostgresError):
            async with asyncio.timeout(CLIENT_S_MAX):
                channel, start = await open_channel(client, tls)
                await channel.receive_startup(start)
            channel.send(PostgresError(CANNOT_CONNECT_NOW, message, is_fatal=True).encoded())
    finally:
        if channel is None:
            client.close()
        else:
            await channel.close(CLIENT_S_MAX)
