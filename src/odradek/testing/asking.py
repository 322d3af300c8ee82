"""Runs one client operation for a test. It uses a temporary thread, because the test may already have a running event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, TypeVar

from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.runtime.loop_time import RealTimeLoop

Result = TypeVar("Result")

CLIENT_ID: Final = "odradek-testing"
TIMEOUT_S: Final = 30.0


def ask(addresses: Sequence[str], work: Callable[[AdminClient], Awaitable[Result]]) -> Result:
    """Run `work` with an admin client and return its result.

    Raises:
        ClientError: the cluster is unreachable or rejects a request.
    """

    async def run() -> Result:
        async with connected(parse_addresses(",".join(addresses)), ClientIdentity(CLIENT_ID, VERSION), timeout_s=TIMEOUT_S) as admin:
            return await work(admin)

    return aside(run())


def aside(work: Coroutine[Any, Any, Result]) -> Result:
    """Run `work` in a new event loop on a temporary thread, and wait for its result."""
    with ThreadPoolExecutor(1, thread_name_prefix=CLIENT_ID) as thread:
        return thread.submit(_run, work).result()


def _run(work: Coroutine[Any, Any, Result]) -> Result:
    with asyncio.Runner(loop_factory=RealTimeLoop) as runner:
        return runner.run(work)
