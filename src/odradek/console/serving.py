"""Runs a console."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from odradek.console.application import Console
from odradek.console.http.sessions import Sessions
from odradek.console.settings import ConsoleSettings
from odradek.net.loopback import is_loopback
from odradek.web.serving import Served, serving

log = logging.getLogger("odradek.console")

# How long a session can outlive its password or token.
EXPIRY_INTERVAL_S: Final = 15


@asynccontextmanager
async def serving_console(settings: ConsoleSettings) -> AsyncIterator[Served]:
    """Serve for the duration of the `async with` block. The clusters do not have to be up.

    Raises:
        StartRefused: the settings are unsafe or invalid, or the address cannot be bound.
    """
    settings.check()
    sessions = Sessions()
    async with serving(Console(settings, sessions), settings.address, tls=settings.tls) as served:
        expiry = asyncio.create_task(_expire(sessions), name="console session expiry")
        try:
            if not settings.clusters[0].requires_sign_in:
                await sessions.shared_access(settings.clusters[0], is_always_sampled=True)
            if settings.tls is None and not is_loopback(settings.address.host) and any(one.requires_sign_in for one in settings.clusters):
                log.warning("the console has no TLS, so passwords cross the network in clear text unless a proxy encrypts them")
            yield served
        finally:
            expiry.cancel()
            # This ends the open streams, which the server would otherwise wait for.
            await sessions.close()


async def _expire(sessions: Sessions) -> None:
    while True:
        await asyncio.sleep(EXPIRY_INTERVAL_S)
        await sessions.expire()
        await sessions.reauthenticate()
