"""Queries other brokers about a broker whose response is overdue. Silence alone never counts, because that broker may only be slow.

The queries use dedicated connections. The client's own may be blocked by requests that wait for the same silent broker as a follower.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple, final

from odradek.client.connection.broker_connection import Connection
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker, Cluster, cluster_of
from odradek.client.connection.core.failover import Route, failover_reason
from odradek.client.connection.core.keyed_call import Ask
from odradek.client.connection.core.lookups import CoordinatorLookup
from odradek.client.errors import ClientError, UnsupportedByBroker
from odradek.protocol.field_versions import METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

# The timeout for connecting to another broker, and for each of its responses.
QUERY_TIMEOUT_S: Final = 2.0
# Successive checks rotate among this many brokers, because one of them may be partitioned and have stale metadata.
ROTATION_SIZE: Final = 3


class _Report(NamedTuple):
    """One broker's view of the cluster. `reason` is None unless that view shows a failover."""

    cluster: Cluster
    reason: str | None


@final
class FailoverCheck:
    """`open_connection` returns a new, negotiated connection that its pool closes on exit."""

    def __init__(self, open_connection: Callable[[Address], Awaitable[Connection]]) -> None:
        self._open_connection = open_connection
        self._connections: dict[Address, Connection] = {}
        # The brokers to query, the next one first.
        self._rotation: list[Address] = []

    async def reason_to_abandon(self, suspect: Broker, route: Route, others: Sequence[Address]) -> str | None:
        """Return why a request should stop waiting for `suspect`, or None. One of `others` is queried, and a second one can overrule it."""
        self._rotation += [address for address in others if address not in self._rotation]
        first = next((address for address in self._rotation if address in others), None)
        if first is None:
            return None
        report = await self._report_of(first, suspect, route)
        self._rotation.remove(first)
        self._rotation.insert(len(self._rotation) if report is None else ROTATION_SIZE - 1, first)
        if report is None or report.reason is None:
            return None
        live = [broker.address for broker in report.cluster.brokers.values() if broker.node_id != suspect.node_id]
        second = next((address for address in [*self._rotation, *live] if address in live and address != first), None)
        confirmation = None if second is None else await self._report_of(second, suspect, route)
        return report.reason if confirmation is None else confirmation.reason

    async def _report_of(self, address: Address, suspect: Broker, route: Route) -> _Report | None:
        """Return None if the broker at `address` gives no usable response in time."""
        connection = await self._connection_to(address)
        if connection is None:
            return None
        topics = [MetadataRequestTopic(name=name) for name in dict.fromkeys(partition.topic for partition in route.partitions)]
        request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        try:
            response = await connection.request(
                request, MetadataResponse, QUERY_TIMEOUT_S, version_min=METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE
            )
            coordinator_id = None if route.coordinator is None else await _coordinator_id(connection, *route.coordinator)
        except ClientError:
            return None
        cluster = cluster_of(response)
        if not cluster.brokers:
            return None
        return _Report(cluster, failover_reason(suspect, route, cluster, coordinator_id))

    async def _connection_to(self, address: Address) -> Connection | None:
        existing = self._connections.get(address)
        if existing is not None and existing.is_usable:
            return existing
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                opened = await self._open_connection(address)
        except Exception:  # includes errors from the user's token source, which the pool's own connections report
            return None
        # The check of another suspect may have connected meanwhile.
        existing = self._connections.get(address)
        if existing is not None and existing.is_usable:
            await opened.close()
            return existing
        self._connections[address] = opened
        return opened


async def _coordinator_id(connection: Connection, lookup: CoordinatorLookup, key: str) -> int | None:
    async def send(ask: Ask[str]) -> int | None:
        response = await connection.request(
            ask.request, ask.response_type, QUERY_TIMEOUT_S, version_min=ask.version_min, version_max=ask.version_max
        )
        return lookup.read(ask, response).node_by_key.get(key)

    (batched,) = lookup.asks([key])
    try:
        return await send(batched)
    except UnsupportedByBroker:
        assert batched.instead is not None, "every broker supports FindCoordinator for one key"
        (single,) = batched.instead()
        return await send(single)
