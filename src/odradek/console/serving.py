"""Runs a console."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from odradek.console.application import Console
from odradek.console.http.sessions import Sessions
from odradek.console.settings import ConsoleSettings
from odradek.net.loopback import is_loopback
from odradek.net.renewing_tls import warn_of_expiries
from odradek.web.access.access import Access
from odradek.web.access.audit import Audit
from odradek.web.access.kafka_logins import VERIFY_S
from odradek.web.host import HostSettings, hosting
from odradek.web.periodic import repeating
from odradek.web.serving import Served

log = logging.getLogger("odradek.console")


@asynccontextmanager
async def serving_console(settings: ConsoleSettings, audit: Audit | None = None) -> AsyncIterator[Served]:
    """Serve for the duration of the `async with` block. The clusters do not have to be up.

    Raises:
        StartRefused: the settings are unsafe or invalid, or the address cannot be bound.
    """
    settings.check()
    sessions, access = Sessions(), Access(audit)
    if settings.clusters[0].oidc is not None:
        # Its libraries are optional.
        from odradek.console.http.oidc import Provider

        sessions.provider = Provider(settings.clusters[0].oidc)
    host = HostSettings(
        address=settings.address, tls=settings.tls, allowed_hosts=settings.allowed_hosts, always_checks_host=True, origin_option=""
    )
    async with (
        repeating(sessions.expire, VERIFY_S),
        repeating(sessions.reauthenticate, VERIFY_S),
        repeating(_check_certificates, VERIFY_S),
        hosting(Console(settings, sessions, access.audit), host, access) as served,
    ):
        try:
            if not settings.clusters[0].requires_sign_in:
                await sessions.shared_access(settings.clusters[0], is_always_sampled=True)
            if settings.tls is None and not is_loopback(settings.address.host) and any(one.requires_sign_in for one in settings.clusters):
                log.warning(
                    "the console has no TLS, so passwords cross the network in clear text unless a proxy encrypts them",
                    extra={"help": "pass --tls-certificate, or use a TLS proxy"},
                )
            yield served
        finally:
            # This ends the open streams, which the server would otherwise wait for.
            await sessions.close()


async def _check_certificates() -> None:
    warn_of_expiries()
