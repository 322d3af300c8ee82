"""Runs a REST proxy and its background tasks."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from typing import Final

from odradek.client.services.health import INTERVAL_S
from odradek.net.loopback import is_loopback
from odradek.rest.application import RestApplication
from odradek.rest.callers import Callers
from odradek.rest.health import Health
from odradek.rest.settings import CONNECTIONS, STALL_MS
from odradek.web.connection_limits import ConnectionLimits
from odradek.web.serving import Served, ServerAddress, TlsFiles, serving

log = logging.getLogger("odradek.rest")

EXPIRY_INTERVAL_S: Final = 1
# How long a caller can outlive its password or token.
REAUTHENTICATION_INTERVAL_S: Final = 15


@asynccontextmanager
async def serving_rest(
    callers: Callers, address: ServerAddress, *, tls: TlsFiles | None = None, allowed_hosts: Collection[str] = ()
) -> AsyncIterator[Served]:
    """Serve for the duration of the block. The cluster does not have to be up. Raises StartRefused."""
    if callers.settings.has_sasl and tls is None and not is_loopback(address.host):
        log.warning("the REST proxy has no TLS, so passwords cross the network in clear text unless a gateway encrypts them")
    health = Health(callers)
    await health.check()
    limits = ConnectionLimits(callers.settings[CONNECTIONS], callers.settings[STALL_MS] / 1_000)
    jobs = (health.check, INTERVAL_S), (callers.expire, EXPIRY_INTERVAL_S), (callers.reauthenticate, REAUTHENTICATION_INTERVAL_S)
    tasks = [asyncio.create_task(_repeat(*job)) for job in jobs]
    try:
        async with serving(RestApplication(callers, health, allowed_hosts), address, tls=tls, limits=limits) as served:
            try:
                yield served
            finally:
                # This ends the streams. The server then waits for the produce requests in progress.
                for caller in callers.open.values():
                    caller.closed.set()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await asyncio.gather(*(one.close() for one in callers.open.values()))


async def _repeat(job: Callable[[], Awaitable[None]], interval_s: float) -> None:
    while True:
        await asyncio.sleep(interval_s)
        try:
            await job()
        except Exception as error:  # if this task ended, revoked passwords would stay valid
            log.error("a background task of the REST proxy failed", exc_info=error)
