"""Elects the engine that publishes some views: the member of their group that gets the one partition of the source's catalog topic.

The range assignor chooses the first member id, which starts with the client id. That is a hash of the group and the server, so the
publications spread over the servers, and a restart changes only those of one server. An embedded engine sorts after all servers.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Collection
from typing import Final

from odradek.client import Consumer, TopicPartition
from odradek.sql.server.cluster import Cluster
from odradek.streams.assignment.task_id import HostInfo, parse_host

# The client id of an engine that runs inside a shell or a program. It has no endpoint, so it must not take partitions from a server.
EMBEDDED_CLIENT: Final = "odradek-sql-embedded"
_SERVER_MARK: Final = "-odradek-sql@"
_POLL_S: Final = 30.0


def client_id_of(group: str, endpoint: HostInfo | None) -> str:
    if endpoint is None:
        return EMBEDDED_CLIENT
    return hashlib.sha256(f"{group} {endpoint}".encode()).hexdigest()[:8] + f"{_SERVER_MARK}{endpoint}"


def servers_among(client_ids: Collection[str]) -> set[HostInfo]:
    hosts = (parse_host(client_id.partition(_SERVER_MARK)[2]) for client_id in client_ids if _SERVER_MARK in client_id)
    return set(filter(None, hosts))


async def campaign(cluster: Cluster, group: str, topic: str, endpoint: HostInfo | None, on_result: Callable[[bool], None]) -> None:
    """Stay in the group until this is cancelled or raises ClientError. A publisher continues during a rebalance, as it can be fenced."""
    settings = cluster.settings.validated_streams.main_consumer("", 0)
    settings |= {"group.id": group, "client.id": client_id_of(group, endpoint), "partition.assignment.strategy": "range"}
    settings.pop("group.instance.id", None)
    # It reads no records, so a new partition does not concern it.
    settings.pop("metadata.max.age.ms", None)
    async with Consumer(None, settings) as consumer:

        def on_assigned(_: Collection[TopicPartition]) -> None:
            consumer.pause(consumer.assignment)
            on_result(TopicPartition(topic, 0) in consumer.assignment)

        try:
            await consumer.subscribe([topic], on_assigned=on_assigned, on_revoked=lambda _: None, on_lost=lambda _: on_result(False))
            while True:
                await consumer.get_many(timeout_s=_POLL_S)
                await asyncio.sleep(0)
        finally:
            on_result(False)
