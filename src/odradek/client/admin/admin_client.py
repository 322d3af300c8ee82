"""The client of an operator: what there is to know of a cluster, its topics, groups and transactions, and what changes them.

Every operation has the client's whole time (`timeout_s`), counted from its own beginning. Where many things are asked about at once, each
has its outcome in `Outcomes`; where an operation makes sense only as a whole, the first refusal is raised.

Operations stand in modules by their noun: `cluster`, `topics`, `offsets`, `groups`, `replicas`, `transactions`.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import cached_property
from typing import TYPE_CHECKING, final

from odradek.client.admin.cluster import ClusterOperations
from odradek.client.admin.groups import GroupOperations
from odradek.client.admin.replicas import ReplicaOperations
from odradek.client.admin.transactions import TransactionOperations
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester

if TYPE_CHECKING:
    from odradek.client.admin.access import Acls, ClientQuotas, DelegationTokens, ScramUsers
    from odradek.client.admin.other_groups import ShareGroups, StreamsGroups
    from odradek.client.admin.resources import ClusterFeatures, ClusterSettings, LogDirectories


def wall_clock_ms() -> int:
    """Milliseconds since 1970."""
    return time.time_ns() // 1_000_000


@asynccontextmanager
async def connected(
    bootstrap: Sequence[Address], identity: ClientIdentity, *, timeout_s: float, connector: Connector = connect_plaintext
) -> AsyncIterator[AdminClient]:
    """A client of the cluster that one of the addresses belongs to; its connections end with the block."""
    async with NodePool(bootstrap, identity, connector=connector) as pool:
        yield AdminClient(Requester(pool), timeout_s)


@final
class AdminClient(GroupOperations, ClusterOperations, ReplicaOperations, TransactionOperations):
    """Every method raises ClientError: NoBrokerReached if the cluster was never reached, DeadlinePassed if the time was not enough."""

    def __init__(self, requester: Requester, timeout_s: float, now_ms: Callable[[], int] = wall_clock_ms) -> None:
        super().__init__(requester, timeout_s, now_ms)

    @property
    def requester(self) -> Requester:
        """What carries requests out, for a reader of the same cluster (`odradek.client.consumer.partition_reader`).

        >>> from odradek.client.consumer.partition_reader import PartitionReader
        >>> await PartitionReader(admin.requester, timeout_s=30).ends([TopicPartition("orders", 0)])
        {TopicPartition(topic='orders', partition=0): 3}
        """
        return self._requester

    def broker(self, node_id: int) -> Broker | None:
        """The broker with this id, if a response has named it.

        >>> cluster = await admin.describe_cluster()
        >>> admin.broker(1).node_id
        1
        """
        return self._requester.pool.broker(node_id)

    # Parts that most programs do not need are loaded by their first use, here and below: nobody waits for them before a command speaks.

    @cached_property
    def acls(self) -> Acls:
        """Who may do what."""
        from odradek.client.admin.access import Acls

        return Acls(self._questions)

    @cached_property
    def users(self) -> ScramUsers:
        """Passwords for SCRAM."""
        from odradek.client.admin.access import ScramUsers

        return ScramUsers(self._questions)

    @cached_property
    def tokens(self) -> DelegationTokens:
        """Delegation tokens."""
        from odradek.client.admin.access import DelegationTokens

        return DelegationTokens(self._questions)

    @cached_property
    def quotas(self) -> ClientQuotas:
        """What clients may use."""
        from odradek.client.admin.access import ClientQuotas

        return ClientQuotas(self._questions)

    @cached_property
    def settings(self) -> ClusterSettings:
        """Settings of any resource."""
        from odradek.client.admin.resources import ClusterSettings

        return ClusterSettings(self._questions)

    @cached_property
    def features(self) -> ClusterFeatures:
        """What all nodes have agreed on."""
        from odradek.client.admin.resources import ClusterFeatures

        return ClusterFeatures(self._questions)

    @cached_property
    def log_directories(self) -> LogDirectories:
        """Where brokers keep their partitions."""
        from odradek.client.admin.resources import LogDirectories

        return LogDirectories(self._questions)

    @cached_property
    def share_groups(self) -> ShareGroups:
        """Groups that share records (KIP-932)."""
        from odradek.client.admin.other_groups import ShareGroups

        return ShareGroups(self._questions)

    @cached_property
    def streams_groups(self) -> StreamsGroups:
        """Groups of Kafka Streams (KIP-1071)."""
        from odradek.client.admin.other_groups import StreamsGroups

        return StreamsGroups(self._questions)
