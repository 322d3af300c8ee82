"""Samples a cluster in the background, so that pages about the whole cluster cost little however large it is.

The interval grows with the CPU time of a sample, which bounds the load on the console and on the brokers.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from contextlib import suppress
from typing import Final, Self, final

from odradek.client import AdminClient, ClientError
from odradek.client.connection.core.address import Address
from odradek.health.history import History
from odradek.health.sample import Sample, relisted, take_sample
from odradek.protocol.standby import StandbyStatus

log = logging.getLogger("odradek.console")

INTERVAL_S_MIN: Final = 5.0
INTERVAL_S_MAX: Final = 60.0
INTERVAL_PER_COST: Final = 20
# A page takes a new sample if that is this cheap.
CHEAP_S: Final = 0.1
# Sampling pauses when no page has used the samples for this long.
IDLE_S: Final = 900.0
# A monitor that samples even then does so at this interval. It must be shorter than a gap in the history.
UNUSED_INTERVAL_S: Final = 120.0
ROLE_WAIT_S_MAX: Final = 2.0


@final
class Monitor:
    """Samples during an `async with` block. With `is_always_sampled`, it keeps sampling rarely while no page is open."""

    def __init__(self, admin: AdminClient, *, is_always_sampled: bool) -> None:
        self.history = History()
        self._admin = admin
        self._is_always_sampled = is_always_sampled
        self._latest: Sample | ClientError | None = None
        self._taken_s = self._listed_s = self._changed_s = self._cost_s = 0.0
        # A monitor that is always sampled starts with the server, and any other for a user's page.
        self._used_s = -math.inf if is_always_sampled else time.monotonic()
        self._applications: set[str] = set()
        self._reports_role = True
        self._sampling: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        self._loop = asyncio.create_task(self._run(), name="console sampling")
        return self

    async def __aexit__(self, *_: object) -> None:
        tasks = [task for task in (self._loop, self._sampling) if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    @property
    def interval_s(self) -> float:
        return min(max(INTERVAL_S_MIN, INTERVAL_PER_COST * self._cost_s), INTERVAL_S_MAX)

    @property
    def age_s(self) -> float:
        """The age of the latest sample."""
        return time.monotonic() - self._taken_s

    @property
    def broker_addresses(self) -> list[Address]:
        """The brokers of the latest sample."""
        return [one.address for one in self._latest.cluster.brokers.values()] if isinstance(self._latest, Sample) else []

    def invalidate(self) -> None:
        """Make the next page list the topics and groups again, because the user has changed the cluster."""
        self._changed_s = time.monotonic()

    async def recent(self, cheap_s: float = CHEAP_S) -> Sample:
        """A new sample of a small cluster, or the latest of a large one. Raises ClientError if the cluster is unreachable."""
        self._used_s = time.monotonic()
        if not isinstance(self._latest, Sample) or self._cost_s < cheap_s or self._used_s - self._taken_s > 3 * self.interval_s:
            await self._refresh()
        if isinstance(self._latest, Sample) and self._listed_s < self._changed_s:
            started_s = time.monotonic()
            self._latest, self._listed_s = await relisted(self._admin, self._latest), started_s
        if not isinstance(self._latest, Sample):
            raise (self._latest or ClientError("the console has disconnected from the cluster")).with_traceback(None)
        return self._latest

    async def current(self) -> Sample:
        """A sample that was started after this call, for a check that must not miss a recent change."""
        if self._sampling is not None and not self._sampling.done():
            await self._refresh()
        await self._refresh()
        return await self.recent()

    async def _run(self) -> None:
        while True:
            if self._is_due(time.monotonic()):
                try:
                    await self._refresh()
                except Exception:
                    log.exception("sampling the cluster failed; retrying at the next interval")
            await asyncio.sleep(self.interval_s)

    def _is_due(self, now_s: float) -> bool:
        if now_s - self._used_s < IDLE_S:
            return True
        return self._is_always_sampled and (not isinstance(self._latest, Sample) or now_s - self._taken_s >= UNUSED_INTERVAL_S)

    async def _refresh(self) -> None:
        """Concurrent callers share one sample."""
        if self._sampling is None or self._sampling.done():
            self._sampling = asyncio.create_task(self._take(), name="console sample")
        sampling = self._sampling
        await asyncio.wait([sampling])
        with suppress(asyncio.CancelledError):
            sampling.result()

    async def _standby_status(self) -> StandbyStatus | None:
        """A cluster without standbys gets no second query, because Apache Kafka logs an error for each."""
        if not self._reports_role:
            return None
        try:
            status = await asyncio.wait_for(self._admin.standby.status(), ROLE_WAIT_S_MAX)
        except ClientError, TimeoutError:
            return None
        self._reports_role = status is not None
        return status

    async def _take(self) -> None:
        started_s, cpu_s = time.monotonic(), time.thread_time()
        try:
            self._latest = await take_sample(self._admin, time.time_ns() // 1_000_000, self._applications, await self._standby_status())
        except ClientError as error:
            self._latest = error
            return
        if self._latest.are_groups_known:
            self._applications = {name for name, group in self._latest.groups.items() if group.is_streams}
        self.history.add(self._latest)
        self._taken_s = self._listed_s = started_s
        self._cost_s = time.thread_time() - cpu_s
