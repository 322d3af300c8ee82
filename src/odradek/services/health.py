"""Reports a service that has lost its brokers, or has input and makes no progress, within a minute.

    async with ServiceHealth("mirror", admin.requester, positions) as health:
        health.problems()      # for readiness; liveness must not depend on it
        health.families()      # for Prometheus

It compares the service's positions with end offsets that it requests itself, so it does not rely on a consumer that may be stuck.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final, Self, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.base.prometheus import Family, Metric, escaped
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import ClientError
from odradek.net.renewing_tls import process_expiries, warn_of_expiries
from odradek.security.certificate_expiry import expiry_families
from odradek.services.core.progress import STALL_S, LogEnd, PartPositions, ProgressWatch

log = logging.getLogger("odradek.health")

INTERVAL_S: Final = 8.0
REQUEST_S_MAX: Final = 5.0
# A service is briefly not ready during every start and rebalance.
WARNING_AFTER_CHECKS: Final = 2

READY: Final = Metric("odradek_service_ready", ("component",), "1 if the service reaches its brokers and none of its parts is stalled.")
BROKERS: Final = Metric("odradek_service_brokers_reachable", ("component",), "0 if no broker has responded for 30 seconds.")
STALLED: Final = Metric("odradek_service_stalled", ("component", "part"), "1 for each part that has input and makes no progress.")


@final
class ServiceHealth:
    """`positions` returns the parts that should be working, such as tasks or queries, without those that a user has paused.

    If it raises OdradekError or does not return in time, the previous positions count as unchanged. Use the requester of an admin client.
    """

    def __init__(
        self,
        service: str,
        requester: Requester,
        positions: Callable[[], Awaitable[PartPositions]],
        *,
        other_problems: Callable[[], Sequence[str]] = tuple,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """`other_problems` returns the service's own reasons for not being ready."""
        self.service = service
        self._requester = requester
        self._positions = positions
        self._other_problems = other_problems
        self._now_s = now_s
        self._parts: PartPositions = {}
        self._watch = ProgressWatch()
        self._reached_s = now_s()
        self._broker_error: str | None = None

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._run(), name="service health")
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])

    @property
    def has_brokers(self) -> bool:
        return self._broker_error is None or self._now_s() - self._reached_s < STALL_S

    @property
    def stalled(self) -> dict[str, str]:
        """A sentence for each stalled part."""
        return self._watch.stalled

    def problems(self) -> list[str]:
        """The reasons why the service is not ready, or an empty list."""
        lost = [] if self.has_brokers else [f"no broker has responded for {self._now_s() - self._reached_s:.0f} s: {self._broker_error}"]
        return [*lost, *self.stalled.values(), *self._other_problems()]

    def families(self) -> Iterator[Family]:
        return health_families([self])

    async def check(self) -> None:
        """Make one observation."""
        with suppress(OdradekError, TimeoutError):
            async with asyncio.timeout(REQUEST_S_MAX):
                self._parts = await self._positions()
        partitions = sorted({one for positions in self._parts.values() for one in positions})
        try:
            cluster = await self._requester.cluster(dict.fromkeys(one.topic for one in partitions), Deadline.after(REQUEST_S_MAX))
        except ClientError as error:
            self._broker_error = str(error)
            return
        self._reached_s, self._broker_error = self._now_s(), None
        self._watch.observe(self._parts, await self._ends(cluster, partitions), self._now_s())

    async def _run(self) -> None:
        unready_count, loop = 0, asyncio.get_running_loop()
        while True:
            next_s = loop.time() + INTERVAL_S
            try:
                await self.check()
                warn_of_expiries()
            except Exception as error:  # a monitor that ended would report the service as ready forever
                self._broker_error = f"the health check failed with {error!r}"
            problems = self.problems()
            if not problems and unready_count >= WARNING_AFTER_CHECKS:
                log.info("the service is ready again", extra={"service": self.service})
            unready_count = unready_count + 1 if problems else 0
            if unready_count == WARNING_AFTER_CHECKS:
                log.warning("the service is not ready", extra={"service": self.service, "reason": problems[0]})
            await asyncio.sleep(next_s - loop.time())

    async def _ends(self, cluster: Cluster, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, LogEnd]:
        by_leader: dict[int, list[TopicPartition]] = {}
        for one in partitions:
            if (described := cluster.partition(one)) is not None and described.leader_id != NO_LEADER:
                by_leader.setdefault(described.leader_id, []).append(one)
        results = await asyncio.gather(*(self._ends_at(node_id, some) for node_id, some in by_leader.items()))
        return {one: end for result in results for one, end in result.items()}

    async def _ends_at(self, node_id: int, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, LogEnd]:
        """One attempt, so that an unavailable partition does not hide the others."""
        stable: dict[TopicPartition, int] = {}
        high: dict[TopicPartition, int] = {}
        with suppress(ClientError):
            connection = await self._requester.pool.to_node(node_id, REQUEST_S_MAX)
            for found, call in ((stable, ListOffsets(LATEST_TIMESTAMP, isolation_level=1)), (high, ListOffsets(LATEST_TIMESTAMP))):
                for ask in call.asks(partitions):
                    found.update(call.read(node_id, ask, await connection.request(ask.request, ask.response_type, REQUEST_S_MAX)).done)
        return {one: LogEnd(stable[one], high[one]) for one in high if one in stable}


def health_families(services: Sequence[ServiceHealth]) -> Iterator[Family]:
    """The metrics of the services in one process."""
    yield READY, [((escaped(one.service),), int(not one.problems())) for one in services]
    yield BROKERS, [((escaped(one.service),), int(one.has_brokers)) for one in services]
    yield STALLED, [((escaped(one.service), escaped(part)), 1) for one in services for part in one.stalled]
    yield from expiry_families(process_expiries())
