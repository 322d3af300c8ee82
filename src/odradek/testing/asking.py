"""Asks a cluster one thing from a test, which may have an event loop of its own: the client runs in a thread for as long as it takes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, TypeVar

from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses

Result = TypeVar("Result")

CLIENT_ID: Final = "odradek-testing"
TIMEOUT_S: Final = 30.0


def ask(addresses: Sequence[str], work: Callable[[AdminClient], Awaitable[Result]]) -> Result:
    """The result of `work` with a client of the cluster.

    Raises:
        ClientError: it refuses, or cannot be reached.
    """

    async def run() -> Result:
        async with connected(parse_addresses(",".join(addresses)), ClientIdentity(CLIENT_ID, VERSION), timeout_s=TIMEOUT_S) as admin:
            return await work(admin)

    return aside(run())


def aside(work: Coroutine[Any, Any, Result]) -> Result:
    """Run `work` on a loop of its own, in a thread for as long as it takes."""
    with ThreadPoolExecutor(1, thread_name_prefix=CLIENT_ID) as thread:
        return thread.submit(asyncio.run, work).result()
