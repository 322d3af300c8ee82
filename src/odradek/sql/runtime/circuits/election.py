"""Elects the engine that publishes some views: the member of their group that gets the one partition of the source's catalog topic.

The publications are dealt to the servers in turn, in the order of their oldest views and of the servers' addresses. An embedded engine is
elected only if no server is a member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, final

from odradek.client import Assignment, Consumer, GroupMembership, PartitionAssignor, Subscriber, TopicPartition
from odradek.sql.runtime.server.cluster import Cluster
from odradek.streams.assignment.task_id import HostInfo, parse_host

# The client id of an engine that runs inside a shell or a program. It has no endpoint, so it must not take partitions from a server.
EMBEDDED_CLIENT: Final = "odradek-sql-embedded"
_SERVER_PREFIX: Final = "odradek-sql@"
_POLL_S: Final = 30.0


def servers_among(client_ids: Collection[str]) -> set[HostInfo]:
    hosts = (parse_host(client_id.removeprefix(_SERVER_PREFIX)) for client_id in client_ids if client_id.startswith(_SERVER_PREFIX))
    return set(filter(None, hosts))


@final
class Election(PartitionAssignor):
    """`turn` returns the number of the publications that precede this one. `on_result` is told whether this member is elected."""

    name = "odradek-circuit"

    def __init__(self, endpoint: HostInfo | None, turn: Callable[[], int], on_result: Callable[[bool], None]) -> None:
        self.endpoint = endpoint
        self.on_result = on_result
        self._turn = turn

    def subscription_user_data(self, topics: frozenset[str]) -> bytes | None:
        return None if self.endpoint is None else str(self.endpoint).encode()

    def assign(self, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> Mapping[str, Assignment]:
        servers = [member for member in subscribers if member.user_data]
        if servers:
            servers.sort(key=lambda member: (member.user_data, member.member_id))
            elected = servers[self._turn() % len(servers)]
        else:
            elected = min(subscribers, key=lambda member: member.member_id)
        return {elected.member_id: Assignment(frozenset(TopicPartition(topic, 0) for topic in partition_counts))}

    def on_assignment(self, assignment: Assignment, membership: GroupMembership) -> None:
        """Unlike `on_assigned`, this is also called on a member that has lost the election."""
        self.on_result(bool(assignment.partitions))


async def campaign(cluster: Cluster, group: str, topic: str, election: Election) -> None:
    """Stay in the group until this is cancelled or raises ClientError. A publisher continues during a rebalance, as it can be fenced."""
    client_id = EMBEDDED_CLIENT if election.endpoint is None else f"{_SERVER_PREFIX}{election.endpoint}"
    settings = cluster.settings.validated_streams.main_consumer("", 0)
    settings |= {"group.id": group, "client.id": client_id}
    settings.pop("group.instance.id", None)
    # It reads no records, so a new partition does not concern it.
    settings.pop("metadata.max.age.ms", None)
    async with Consumer(None, settings, assignors=[election]) as consumer:
        try:
            await consumer.subscribe(
                [topic], on_assigned=consumer.pause, on_revoked=lambda _: None, on_lost=lambda _: election.on_result(False)
            )
            while True:
                await consumer.get_many(timeout_s=_POLL_S)
                await asyncio.sleep(0)
        finally:
            election.on_result(False)
