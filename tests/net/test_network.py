"""Connections that the operating system makes, or does not."""

from __future__ import annotations

import asyncio
import selectors
import socket

import pytest

from odradek.net.network import SystemNetwork


def test_connection_is_there_when_connect_returns() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        connected = asyncio.run(SystemNetwork().connect(*listening.getsockname()))
        accepted, _ = listening.accept()
        connected.send(b"hello")

        assert accepted.recv(5) == b"hello"
        connected.close()
        accepted.close()


@pytest.mark.skipif(not hasattr(socket, "TCP_CONGESTION"), reason="the system has no choice of congestion control")
def test_loopback_connections_keep_the_default_congestion_control() -> None:
    with socket.socket() as plain:
        default = plain.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0")
    with (
        SystemNetwork().listen("127.0.0.1", 0, backlog=1) as listening,
        asyncio.run(SystemNetwork().connect(*listening.getsockname())) as connected,
        listening.accept()[0] as accepted,
    ):
        controls = [side.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0") for side in (connected, accepted)]

    assert controls == [default] * 2


def test_connection_that_nobody_takes_is_refused_with_its_address() -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        port = silent.getsockname()[1]

        with pytest.raises(ConnectionRefusedError, match=f"127.0.0.1, port {port}"):
            asyncio.run(SystemNetwork().connect("127.0.0.1", port))


def test_loop_forgets_a_connection_that_nobody_waits_for_any_more() -> None:
    selector = selectors.DefaultSelector()

    async def scenario() -> int:
        # A queue that is full leaves further connections unanswered.
        with socket.socket() as full:
            full.bind(("127.0.0.1", 0))
            full.listen(0)
            waiting = [asyncio.ensure_future(SystemNetwork().connect(*full.getsockname())) for _ in range(4)]
            done, pending = await asyncio.wait(waiting, timeout=0.2)
            for connecting in pending:
                connecting.cancel()
            await asyncio.gather(*pending, return_exceptions=True)
            for connected in done:
                connected.result().close()
            assert pending
            return len(selector.get_map())

    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector)) as runner:
        # What is left is the loop's own pipe.
        assert runner.run(scenario()) == 1
