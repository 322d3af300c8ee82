"""What several checks of one verdict need, read once.

    listing, cluster = await readings.metadata()      # the first caller sends the requests, and the others share the result

The checks run concurrently until one deadline. A check of a service must finish although no broker answers, so it uses the methods
that wait only briefly for the brokers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Mapping, Sequence
from typing import Any, Final, TypeVar, final

from odradek.client import AclOperation, AdminClient, ClientError
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.cluster_calls import ClusterListing
from odradek.client.connection.core.cluster import Cluster
from odradek.health.history import History
from odradek.health.queue_finder import QueueFinder
from odradek.health.sample import Sample, sample_groups
from odradek.health.servers import Service, ServiceKind
from odradek.protocol.standby import StandbyStatus
from odradek.services.cluster_permissions import allows_on_cluster

T = TypeVar("T")
# Finding a service's address can itself need a request.
Locator = Callable[[], Coroutine[Any, Any, Service]]

# The part of the whole time after which optional readings are no longer awaited.
OPTIONAL_TIME_RATIO: Final = 0.6


@final
class Readings:
    """`sample` replaces the readings that cost much on a large cluster. Call `close` at the end."""

    def __init__(
        self,
        admin: AdminClient,
        locators: Sequence[tuple[ServiceKind, Locator]],
        read_role: Callable[[], Coroutine[Any, Any, StandbyStatus | None]],
        history: History,
        queue_finder: QueueFinder,
        sample: Sample | None,
        *,
        timeout_s: float,
        now_ms: int,
    ) -> None:
        self.admin = admin
        self.locators = locators
        self.history = history
        self.queue_finder = queue_finder
        self.sample = sample
        self.timeout_s = timeout_s
        self.now_ms = now_ms
        self._read_role = read_role
        self._loop = asyncio.get_running_loop()
        self._started_s = self._loop.time()
        self._tasks: dict[Hashable, asyncio.Task[Any]] = {}

    @property
    def remaining_s(self) -> float:
        return max(0.0, self._started_s + self.timeout_s - self._loop.time())

    async def once(self, key: Hashable, read: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """The result of the first `read` with this key. Cancelling one caller does not affect the others."""
        if key not in self._tasks:
            self._tasks[key] = asyncio.create_task(read(), name="health reading")
        # `asyncio.shield` would log a failure that comes after a caller was cancelled.
        await asyncio.wait([self._tasks[key]])
        result: T = self._tasks[key].result()
        return result

    async def close(self) -> None:
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def metadata(self) -> tuple[ClusterListing, Cluster]:
        """The brokers and the topics that the user may see. Raises ClientError."""
        if self.sample is not None and self.sample.listing is not None:
            return self.sample.listing, self.sample.cluster
        return await self.once("metadata", lambda: agreeing_view(self.admin, None))

    async def group_sample(self) -> Sample:
        """A sample that has at least the topics and the groups. Raises ClientError."""
        if self.sample is not None:
            return self.sample
        _, cluster = await self.metadata()
        return await self.once("groups", lambda: sample_groups(self.admin, cluster, self.now_ms))

    async def may(self, operation: AclOperation) -> bool:
        """Whether the user may do this with the cluster. A request that is denied would add to the audit log at every refresh."""
        return await self.once(operation, lambda: allows_on_cluster(self.admin, operation)) is not False

    async def role(self) -> StandbyStatus | None:
        """None if the cluster does not support standbys. Raises ClientError."""
        return await self.once("role", self._read_role)

    async def is_read_only(self) -> bool:
        """False unless the brokers say so promptly."""
        status = await self.optional(self.role())
        return status is not None and not status.accepts_writes

    async def prompt_topics(self) -> Mapping[str, object] | None:
        """The topics that the user may see, or None unless the brokers return them promptly."""
        metadata = await self.optional(self.metadata())
        return None if metadata is None else metadata[1].topics

    async def optional(self, reading: Awaitable[T]) -> T | None:
        """The result, or None unless it arrives well before the deadline."""
        # A reading that is already there needs a few passes of the event loop.
        wait_s = max(self._started_s + OPTIONAL_TIME_RATIO * self.timeout_s - self._loop.time(), self.remaining_s / 10)
        try:
            return await asyncio.wait_for(reading, wait_s)
        except ClientError, TimeoutError:
            return None


async def concurrently(*steps: Awaitable[None]) -> None:
    """Let every step finish, and then raise the first error. One broker that fails must not hide what the others report."""
    for result in await asyncio.gather(*steps, return_exceptions=True):
        if result is not None:
            raise result
