"""Tells a service whether its cluster is a primary. On a standby or a stopped primary, a service must be passive.

    async with ClusterRole(client_settings) as role:
        if role.is_passive:
            await role.until(is_passive=False)

A cluster that does not report a role counts as a primary. That is safe, because a standby rejects writes and has no coordinators.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Final, Self, final

from odradek.base.prometheus import Metric
from odradek.base.restored_history import is_restored_between
from odradek.client.admin.admin import Admin
from odradek.client.errors import BrokerError, ClientError, UnsupportedByBroker
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.protocol.standby import UNHEARD_POLL_S, UNHEARD_WAIT_S, StandbyStatus

log = logging.getLogger("odradek.health")

PASSIVE: Final = Metric("odradek_service_passive", ("component",), "1 while the service waits for the promotion of its cluster.")
# The role can change at any time only in a cluster that has a peer.
INTERVAL_WITH_PEER_S: Final = 0.25
INTERVAL_S: Final = 5.0
# A rolling upgrade can add the support, but Apache Kafka logs an error for each query.
INTERVAL_UNSUPPORTED_S: Final = 3_600.0
REQUEST_S_MAX: Final = 5.0


def has_standby(status: StandbyStatus | None) -> bool:
    return status is not None and bool(status.standbys)


def has_standby_or_backup(status: StandbyStatus | None) -> bool:
    """Whether a disaster would return the cluster to a point that is a few seconds old."""
    return has_standby(status) or (status is not None and bool(status.backups))


def is_lossless_between(status: StandbyStatus | None, earlier_epoch: int, later_epoch: int) -> bool:
    """Whether only planned switches lie between two leader epochs. An outdated status cannot vouch for a later history."""
    if status is None or not status.was_planned:
        return False
    return earlier_epoch >= status.loss_generation and not is_restored_between(status.generation, later_epoch)


@final
class ClusterRole:
    """Polls the role during an `async with` block. While the cluster is unreachable, the last known role applies."""

    def __init__(self, client: Mapping[str, object]) -> None:
        """`client` has `bootstrap.servers` and the security settings. Other settings are not used."""
        names = ("bootstrap.servers", *(setting.name for setting in SECURITY_SETTINGS))
        settings = {name: client[name] for name in names if name in client}
        self._admin = Admin(settings={**settings, "default.api.timeout.ms": round(REQUEST_S_MAX * 1_000)}, client_id="odradek-role")
        self._status: StandbyStatus | None = None
        self._interval_s = INTERVAL_WITH_PEER_S
        self._updated = asyncio.Event()

    async def __aenter__(self) -> Self:
        await self._admin.start()
        try:
            await self.refresh()
        except BaseException:
            await self._admin.close()
            raise
        self._polling = asyncio.create_task(self._poll(), name="cluster role")
        return self

    async def __aexit__(self, *_: object) -> None:
        self._polling.cancel()
        await asyncio.wait([self._polling])
        await self._admin.close()

    @property
    def status(self) -> StandbyStatus | None:
        """The last known status. Any thread may read it."""
        return self._status

    @property
    def is_passive(self) -> bool:
        return self._status is not None and not self._status.accepts_writes

    @property
    def is_readable(self) -> bool:
        """False on a standby without a consistent point, which shows every partition as empty."""
        return self._status is None or self._status.role != "standby" or self._status.point_ms is not None

    @property
    def reason(self) -> str:
        """Why a service is passive."""
        if self._status is not None and self._status.role == "stopped":
            return "a standby has taken over from its cluster; connect to that cluster's services"
        return "its cluster is a standby; it becomes active after `odradek standby promote`"

    def notice(self, title: str) -> str:
        """The error that a passive service, such as the "SQL server", returns."""
        return f"This {title} is passive, because {self.reason}"

    async def until(self, *, is_passive: bool) -> None:
        while self.is_passive != is_passive:
            self._updated.clear()
            await self._updated.wait()

    async def wait_for_standbys(self) -> None:
        """Call this before the first write to an outside system, which a promoted standby may now be writing to."""
        if not self._has_unheard_standby:
            return
        log.warning("waiting to hear whether a standby has taken over from this cluster", extra={"limit_s": UNHEARD_WAIT_S})
        try:
            async with asyncio.timeout(UNHEARD_WAIT_S):
                while self._has_unheard_standby:
                    await asyncio.sleep(UNHEARD_POLL_S)
        except TimeoutError:
            log.warning("a standby has not contacted this cluster since its start; if that standby was promoted, stop this service")

    @property
    def _has_unheard_standby(self) -> bool:
        return self._status is not None and self._status.has_unheard_standby

    async def refresh(self) -> None:
        """Query the role now. The service itself reports an unreachable cluster."""
        try:
            status = await self._admin.standby.status()
        except ClientError as error:
            log.debug("cannot read the cluster's role", extra={"reason": str(error)})
            is_rejected = isinstance(error, BrokerError | UnsupportedByBroker) and not error.retriable
            self._interval_s = INTERVAL_UNSUPPORTED_S if is_rejected and self._status is None else min(self._interval_s, INTERVAL_S)
            return
        if status is not None:
            self._status = status
            self._interval_s = INTERVAL_WITH_PEER_S if self.is_passive or has_standby(status) else INTERVAL_S
            self._updated.set()
        elif self._status is None:
            self._interval_s = INTERVAL_UNSUPPORTED_S

    async def _poll(self) -> None:
        while True:
            await asyncio.sleep(self._interval_s)
            await self.refresh()
