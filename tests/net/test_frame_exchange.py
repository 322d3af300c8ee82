"""An exchange keeps watching its socket between requests."""

import asyncio
import socket

import pytest

from odradek.net.frame_exchange import FrameExchange

FRAME = b"\x00\x00\x00\x02ok"


@pytest.fixture
def sockets():
    own, peer = socket.socketpair()
    with own, peer:
        own.setblocking(False)
        yield own, peer


def test_only_the_end_of_an_idle_connection_is_reported(sockets):
    own, peer = sockets

    async def scenario():
        exchange, ended = FrameExchange(own), asyncio.Event()
        for _ in range(3):
            exchange.resume()
            asyncio.get_running_loop().call_soon(peer.send, FRAME)
            assert await exchange.exchange(FRAME) == b"ok"
            exchange.rest(ended.set)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            assert not ended.is_set()
        peer.close()
        await ended.wait()
        exchange.close()

    asyncio.run(scenario())


def test_connection_that_ends_during_an_exchange_fails_it(sockets):
    own, peer = sockets

    async def scenario():
        asyncio.get_running_loop().call_soon(peer.shutdown, socket.SHUT_WR)
        with pytest.raises(ConnectionResetError):
            await FrameExchange(own).exchange(FRAME)

    asyncio.run(scenario())


def test_authenticated_socket_is_free_for_another_owner(sockets):
    own, peer = sockets

    class Session:
        async def authentication(self):
            return (frame for frame in [FRAME])

    async def scenario():
        loop = asyncio.get_running_loop()
        loop.call_soon(peer.send, FRAME)
        await FrameExchange(own).authenticate(Session())
        assert not loop.remove_reader(own.fileno())

    asyncio.run(scenario())
