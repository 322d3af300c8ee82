"""Runs a service only while its cluster is a primary. Otherwise a passive server holds its port, and tells callers why.

    async with ClusterRole(client) as role:
        await serve_by_role("connect", role, active=serve_worker, passive=serve_nothing)

Each change of the role stops one server completely before the other starts, so a passive service has no task, query or connection to an
outside system. After a promotion, the service loads its state from the topics, as at any start.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Final

from starlette.requests import Request

from odradek.base.errors import OdradekError
from odradek.services.cluster_role import PASSIVE, ClusterRole
from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.application import JsonApplication
from odradek.web.host import HostSettings, hosting
from odradek.web.metrics import PATH as METRICS_PATH
from odradek.web.metrics import HttpMetrics
from odradek.web.negotiation import MediaTypes
from odradek.web.refusal import HttpRefusal
from odradek.web.serving import Served, stopped_by_signal

log = logging.getLogger("odradek.health")

RETRY_AFTER: Final = {"Retry-After": "5"}

# Waits for a signal, or until the role changes.
Wait = Callable[[], Awaitable[None]]
# Starts a server, awaits its argument, and stops the server.
Phase = Callable[[Wait], Awaitable[None]]


async def serve_by_role(service: str, role: ClusterRole, *, active: Phase, passive: Phase) -> None:
    """Alternate between the two servers until SIGINT or SIGTERM arrives, or a server ends or fails for another reason."""
    while True:
        was_passive = role.is_passive
        if was_passive:
            log.warning("the service is passive", extra={"service": service, "reason": role.reason})
        if not await _run_phase(role, passive if was_passive else active):
            return
        if was_passive:
            log.warning("the cluster was promoted; the service becomes active", extra={"service": service})


async def _run_phase(role: ClusterRole, phase: Phase) -> bool:
    """Return whether the phase ended because the role changed."""
    was_passive, has_changed, is_stopped = role.is_passive, False, False

    async def wait() -> None:
        nonlocal has_changed, is_stopped
        stopped = asyncio.create_task(stopped_by_signal())
        changed = asyncio.create_task(role.until(is_passive=not was_passive))
        try:
            await asyncio.wait([stopped, changed], return_when=asyncio.FIRST_COMPLETED)
            is_stopped = stopped.done()
            has_changed = not is_stopped
        finally:
            stopped.cancel()
            changed.cancel()
            await asyncio.wait([stopped, changed])

    try:
        await phase(wait)
    except OdradekError:
        # A cluster that has just become read-only fails the writes with which a service starts or stops.
        if is_stopped:
            raise
        if not has_changed:
            await role.refresh()
        if role.is_passive == was_passive:
            raise
        return True
    return has_changed


@asynccontextmanager
async def serving_passive(
    service: str,
    message: Callable[[], str],
    host: HostSettings,
    access: AccessSettings,
    client: Mapping[str, str],
    media_types: MediaTypes | None = None,
) -> AsyncIterator[Served]:
    """Serve the probes and the metrics during the block, and reject all other requests with `message`. Raises StartRefused."""

    def reject(request: Request) -> None:
        if request.scope["path"] != METRICS_PATH:
            raise HttpRefusal(503, message(), headers=RETRY_AFTER)

    metrics = HttpMetrics(f"odradek_{service}", lambda: [(PASSIVE, [((service,), 1)])])
    application = JsonApplication([], media_types=media_types, metrics=metrics, problems=lambda: [message()], guard=reject)
    async with open_access(service, without_audit_topic(access), client) as callers, hosting(application, host, callers) as served:
        yield served


def without_audit_topic(access: AccessSettings) -> AccessSettings:
    """A read-only cluster cannot store audit entries, so they go to the audit file or the log."""
    return replace(access, audit_topic="")


def on_port(host: HostSettings, port: int) -> HostSettings:
    """The settings with which the next server keeps the free port that the first one chose."""
    return replace(host, address=replace(host.address, port=port))
