"""Finds the workers and instances that have the partitions of a query, and merges their pages.

A result covers every partition that the query needs, or the query fails. A missing partition never looks like a missing key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final, TypeAlias, final

from odradek.client import ClientError, partition_of_key
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.query.model import CommitPending, InvalidQuery, Page, Query, StoreUnavailable, merged
from odradek.streams.query.scans import read_page
from odradek.streams.runtime.instance import Instance, PartitionHosts
from odradek.streams.runtime.status import State
from odradek.streams.runtime.worker_process import WorkerFailed
from odradek.streams.topology.key_partitioners import KeyPartitioner

TIMEOUT_S: Final = 10.0
_BLOCKED: Final = f"a worker did not answer within {TIMEOUT_S:g} s; an operator may be blocking it"
_COMMIT_POLL_S: Final = 0.002
# Partition counts rarely change, and a change also causes a rebalance, which forgets them.
_COUNT_AGE_S_MAX: Final = 60.0

# Reads partitions from another instance. Raises StoreUnavailable.
RemoteRead: TypeAlias = Callable[[HostInfo, Query, Collection[int]], Awaitable[Page]]


@final
class Router:
    """Answers queries for one instance."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        # The count, and the number of state changes and the time at which it was fetched.
        self._counts: dict[str, tuple[int, int, float]] = {}
        # The partitioner, and the number of state changes at which it was fetched.
        self._partitioners: dict[str, tuple[KeyPartitioner, int]] = {}
        self._fetching = asyncio.Lock()

    async def read_local(self, query: Query, partitions: Collection[int] | None) -> Page:
        """Read those of `partitions` that this instance has. None selects all that it has."""
        state = self._instance.state
        if state not in (State.RUNNING, State.REBALANCING):
            raise StoreUnavailable(f"the instance is {state.value}")
        reason = _BLOCKED
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    try:
                        return merged(await self._instance.call(read_page, query, partitions), query.limit)
                    except CommitPending as error:
                        reason = str(error)
                    await asyncio.sleep(_COMMIT_POLL_S)
        except TimeoutError:
            raise StoreUnavailable(reason) from None
        except WorkerFailed as error:
            raise StoreUnavailable(str(error)) from error

    async def until_readable(self) -> None:
        """Wait until `Instance.loop_workers` omits no worker because of its thread. Raises StoreUnavailable."""
        if self._instance.has_long_call:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    await self._instance.until_readable()
            except TimeoutError:
                raise StoreUnavailable(_BLOCKED) from None

    async def partitions(self, query: Query, chosen: int | None = None, *, searches_all: bool = False) -> frozenset[int]:
        """The partitions that a query needs. Unless the caller chooses, a key is in the partition that its source's partitioner selects."""
        count = await self._partition_count(query.store)
        if chosen is not None:
            if not 0 <= chosen < count:
                raise InvalidQuery(f"the store {query.store} has the partitions 0 to {count - 1}, not {chosen}")
            return frozenset([chosen])
        if query.key is None or searches_all:
            return frozenset(range(count))
        return frozenset([(await self._partitioner(query.store))(query.key, count)])

    async def _partitioner(self, store: str) -> KeyPartitioner:
        """A worker can adopt another partitioner whenever it starts, and the instance is rebalancing meanwhile."""
        instance = self._instance
        if store in instance.topology.global_stores:
            return partition_of_key
        if (known := self._partitioners.get(store)) is not None and known[1] == instance.state_changes:
            return known[0]
        changes = instance.state_changes if instance.state is State.RUNNING else -1
        try:
            async with asyncio.timeout(TIMEOUT_S):
                partitioner = await instance.key_partitioner(store)
        except (WorkerFailed, TimeoutError) as error:
            raise StoreUnavailable(str(error) or _BLOCKED) from error
        self._partitioners[store] = partitioner, changes
        return partitioner

    async def _partition_count(self, store: str) -> int:
        instance, clock = self._instance, asyncio.get_running_loop().time
        if store in instance.topology.global_stores:
            return 1
        if instance.state not in (State.RUNNING, State.REBALANCING):
            raise StoreUnavailable(f"the instance is {instance.state.value}")
        count, changes, fetched_s = self._counts.get(store, (0, -1, 0.0))
        is_current = changes == instance.state_changes and clock() < fetched_s + _COUNT_AGE_S_MAX
        if count and (is_current or self._fetching.locked()):
            return count
        changes, reason = instance.state_changes, "its topics do not exist yet"
        try:
            async with asyncio.timeout(TIMEOUT_S), self._fetching:
                count = await instance.partition_count(store) or count
        except (ClientError, TimeoutError) as error:
            # Local state stays readable while the cluster is down.
            reason = str(error) or "the cluster did not answer"
        if not count:
            raise StoreUnavailable(f"the partition count of the store {store} is unknown: {reason}")
        self._counts[store] = count, changes, clock()
        return count

    async def read(self, query: Query, partitions: frozenset[int], remote: RemoteRead | None = None) -> Page:
        """Read all of `partitions`: locally, then from their active instances, and then from standbys if the query allows that."""
        page = await self.read_local(query, partitions)
        missing = partitions - page.partitions
        if not missing:
            return page
        hosts = await self.hosts(query.store)
        untried = {partition: self._other_hosts(hosts.get(partition), query) for partition in missing}
        failures: dict[int, str] = {}
        while remote is not None and missing and all(untried[partition] for partition in missing):
            by_host: dict[HostInfo, list[int]] = {}
            for partition in sorted(missing):
                by_host.setdefault(untried[partition].pop(0), []).append(partition)
            answers = await asyncio.gather(*(_attempt(remote, host, query, wanted, failures) for host, wanted in by_host.items()))
            page = merged([page, *answers], query.limit)
            missing -= page.partitions
        if not missing:
            return page
        partition = min(missing, key=lambda one: (bool(untried[one]), one))
        reason = failures.get(partition) or self._reason(hosts.get(partition))
        raise StoreUnavailable(f"partition {partition} of the store {query.store} is not available: {reason}")

    async def hosts(self, store: str) -> dict[int, PartitionHosts]:
        """Where the partitions are. A global store is on every instance, so it has none."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return {} if store in self._instance.topology.global_stores else await self._instance.hosts(store)
        except (WorkerFailed, TimeoutError) as error:
            raise StoreUnavailable(f"the assignment is not available: {str(error) or 'a worker did not answer'}") from error

    def _other_hosts(self, hosts: PartitionHosts | None, query: Query) -> list[HostInfo]:
        found = () if hosts is None else (hosts.active, *(hosts.standbys if query.allows_stale else ()))
        return [host for host in found if host is not None and host != self._instance.settings.endpoint]

    def _reason(self, hosts: PartitionHosts | None) -> str:
        if hosts is not None and hosts.active is not None and hosts.active != self._instance.settings.endpoint:
            return f"it is on the instance at {hosts.active}"
        if self._instance.state is not State.RUNNING:
            return "the application is rebalancing or restoring state; retry shortly, or allow stale results"
        return "it is moving, or it is on an instance that has no query.listener or application.server"


async def _attempt(remote: RemoteRead, host: HostInfo, query: Query, partitions: list[int], failures: dict[int, str]) -> Page:
    try:
        page = await remote(host, query, partitions)
        reason = f"the instance at {host} is restoring it or has just released it; retry shortly"
    except StoreUnavailable as error:
        page, reason = Page(frozenset(), []), str(error)
    failures.update(dict.fromkeys(partitions, reason))
    return page
