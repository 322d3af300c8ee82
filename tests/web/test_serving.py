"""The server of an application, over real sockets."""

from __future__ import annotations

import asyncio
import socket

import httpx
import pytest
from starlette.requests import Request

from odradek.base.errors import StartRefused
from odradek.web.access.caller import Need
from odradek.web.application import JsonApplication, json_route
from odradek.web.serving import ServerAddress, bound_sockets
from tests.web.hosted import hosted


async def root(_: Request) -> object:
    return {}


def test_server_says_the_port_that_it_got_and_lets_it_go_when_it_stops() -> None:
    async def run() -> None:
        async with hosted(JsonApplication([json_route("GET", "/", root, Need.READ)])) as served:
            async with httpx.AsyncClient() as client:
                assert (await client.get(served.url)).json() == {}
            with pytest.raises(StartRefused, match=f"port {served.port} "):
                bound_sockets(ServerAddress("127.0.0.1", served.port))
        for one in bound_sockets(ServerAddress("127.0.0.1", served.port)):
            one.close()

    asyncio.run(run())


def test_responses_leave_at_once() -> None:
    """asyncio turns Nagle's algorithm off only for sockets whose protocol is named: else a response of two parts waits 40 ms."""
    (listening,) = bound_sockets(ServerAddress("127.0.0.1", 0))
    assert listening.proto == socket.IPPROTO_TCP
    listening.close()
