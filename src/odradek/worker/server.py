"""The HTTP server of a worker: `/livez`, `/readyz` and `/metrics`. `http.listener` enables it."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Protocol

from odradek.client.admin.admin import Admin
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.services.core.progress import PartPositions
from odradek.services.health import ServiceHealth
from odradek.web.application import JsonApplication
from odradek.web.host import HostSettings
from odradek.web.metrics import HttpMetrics
from odradek.web.program_server import serving_program
from odradek.web.serving import ServerAddress, TlsFiles
from odradek.worker import metrics
from odradek.worker.settings import HTTP_ALLOWED_HOSTS, HTTP_CERTIFICATE, HTTP_KEY, HTTP_KEY_PASSWORD, HTTP_USERS, WorkerSettings

log = logging.getLogger("odradek.worker")


class Observed(Protocol):
    def statistics(self) -> ProcessingStatistics | None: ...

    def problems(self) -> Sequence[str]: ...

    def is_live(self) -> bool: ...


@asynccontextmanager
async def serving_worker(worker: Observed, settings: WorkerSettings, admin: Admin) -> AsyncIterator[None]:
    """Serve during the block. Raises StartRefused if the address, the users file or a certificate cannot be used."""
    async with ServiceHealth("worker", admin.requester, _no_positions, other_problems=worker.problems) as health:
        scrape = HttpMetrics(metrics.PREFIX, lambda: [*metrics.families(settings.group_id, worker.statistics()), *health.families()])
        application = JsonApplication([], metrics=scrape, problems=health.problems)
        async with serving_program("worker", application, _host(settings, worker.is_live), settings.values[HTTP_USERS]) as served:
            log.info("serving probes and metrics", extra={"url": served.url})
            yield


async def _no_positions() -> PartPositions:
    """A slow handler or a rate limit is not a stall, so the worker reports its own problems."""
    return {}


def _host(settings: WorkerSettings, is_live: Callable[[], bool]) -> HostSettings:
    assert settings.listener is not None
    values = settings.values
    certificate = values[HTTP_CERTIFICATE]
    return HostSettings(
        address=ServerAddress(*settings.listener),
        tls=TlsFiles(certificate=certificate, key=values[HTTP_KEY], password=values[HTTP_KEY_PASSWORD]) if certificate else None,
        allowed_hosts=values[HTTP_ALLOWED_HOSTS],
        host_option=HTTP_ALLOWED_HOSTS.name,
        is_live=is_live,
    )
