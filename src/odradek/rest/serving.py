"""Runs a REST proxy and its background tasks."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from typing import Final

from odradek.net.loopback import is_loopback
from odradek.rest.access import ProxyAccess
from odradek.rest.application import RestApplication
from odradek.rest.callers import Callers
from odradek.rest.health import Health
from odradek.rest.settings import CONNECTIONS, ORIGINS, STALL_MS
from odradek.services.health import INTERVAL_S
from odradek.web.access.audit import Audit
from odradek.web.access.kafka_logins import VERIFY_S
from odradek.web.connection_limits import ConnectionLimits
from odradek.web.host import HostSettings, hosting
from odradek.web.periodic import repeating
from odradek.web.serving import Served, ServerAddress, TlsFiles

log = logging.getLogger("odradek.rest")

EXPIRY_INTERVAL_S: Final = 1


@asynccontextmanager
async def serving_rest(
    callers: Callers,
    address: ServerAddress,
    *,
    tls: TlsFiles | None = None,
    allowed_hosts: Collection[str] = (),
    audit: Audit | None = None,
) -> AsyncIterator[Served]:
    """Serve for the duration of the block. The cluster does not have to be up. Raises StartRefused."""
    if callers.settings.has_sasl and tls is None and not is_loopback(address.host):
        log.warning(
            "the REST proxy has no TLS, so passwords cross the network in clear text unless a gateway encrypts them",
            extra={"help": "pass --tls-certificate"},
        )
    health = Health(callers)
    await health.check()
    host = HostSettings(
        address=address,
        tls=tls,
        allowed_hosts=allowed_hosts,
        always_checks_host=True,
        origins=callers.settings[ORIGINS],
        # A GET moves a consumer instance's position.
        allows_links=False,
        connections=ConnectionLimits(callers.settings[CONNECTIONS], callers.settings[STALL_MS] / 1_000),
    )
    try:
        async with (
            repeating(health.check, INTERVAL_S),
            repeating(callers.expire, EXPIRY_INTERVAL_S),
            repeating(callers.reauthenticate, VERIFY_S),
            hosting(RestApplication(callers, health), host, ProxyAccess(callers, audit)) as served,
        ):
            try:
                yield served
            finally:
                # This ends the streams. The server then waits for the produce requests in progress.
                for caller in callers.open.values():
                    caller.closed.set()
    finally:
        await asyncio.gather(*(one.close() for one in callers.open.values()))
