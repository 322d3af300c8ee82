"""Connects to a host name that has several addresses, some of which may refuse the connection or never respond (RFC 8305)."""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Final

from odradek.net.addresses import addresses_of, family_of, number_of

# If an address has not responded after this delay, the next one is tried in parallel.
HEAD_START_S: Final = 0.25

# Connects a non-blocking socket to an IP address and a port, as `loop.sock_connect` does.
SocketConnect = Callable[[socket.socket, tuple[str, int]], Coroutine[object, object, None]]


async def connect_to_host(host: str, port: int, connect: SocketConnect) -> socket.socket:
    """Resolve `host`, and return a non-blocking socket that is connected to the first of its addresses to accept. Nothing is cached.

    Raises:
        OSError: the name cannot be resolved, or every address failed. The error is that of the first address.
    """
    # An IP literal needs no DNS lookup.
    number = number_of(host)
    addresses = [number] if number is not None else await asyncio.get_running_loop().run_in_executor(None, addresses_of, host)
    if len(addresses) == 1:
        return await _connect_to_address(addresses[0], port, connect)
    return await _race(addresses, port, connect)


async def _race(addresses: Sequence[str], port: int, connect: SocketConnect) -> socket.socket:
    untried = deque(addresses)
    attempts: list[asyncio.Task[socket.socket]] = []
    pending: set[asyncio.Task[socket.socket]] = set()
    winner = None
    try:
        while untried or pending:
            if untried:
                attempts.append(asyncio.create_task(_connect_to_address(untried.popleft(), port, connect)))
                pending.add(attempts[-1])
            done, pending = await asyncio.wait(pending, timeout=HEAD_START_S if untried else None, return_when=asyncio.FIRST_COMPLETED)
            for attempt in attempts:
                if attempt in done and attempt.exception() is None:
                    winner = attempt
                    return winner.result()
        return attempts[0].result()
    finally:
        for attempt in attempts:
            if attempt is not winner:
                attempt.cancel()
                attempt.add_done_callback(_close_loser)


def _close_loser(attempt: asyncio.Task[socket.socket]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close()


async def _connect_to_address(address: str, port: int, connect: SocketConnect) -> socket.socket:
    connecting = socket.socket(family_of(address), socket.SOCK_STREAM)
    try:
        connecting.setblocking(False)
        connecting.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await connect(connecting, (address, port))
    except BaseException:
        connecting.close()
        raise
    return connecting
