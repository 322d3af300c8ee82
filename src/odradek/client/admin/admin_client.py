"""The admin client, which describes and changes a cluster, its topics, groups and transactions.

Each operation has its own timeout of `timeout_s`. An operation on many keys returns the result of each in `Outcomes`. One that is useful
only as a whole raises the first error.

The operations are defined in `cluster`, `topics`, `offsets`, `groups`, `replicas` and `transactions`.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import cached_property
from typing import TYPE_CHECKING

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
    from odradek.client.admin.standby import Standby


def wall_clock_ms() -> int:
    """Milliseconds since 1970."""
    return time.time_ns() // 1_000_000


@asynccontextmanager
async def connected(
    bootstrap: Sequence[Address], identity: ClientIdentity, *, timeout_s: float, connector: Connector = connect_plaintext
) -> AsyncIterator[AdminClient]:
    """An admin client for the cluster at `bootstrap`. Its connections are closed at the end of the block."""
    async with NodePool(bootstrap, identity, connector=connector) as pool:
        yield AdminClient(Requester(pool), timeout_s)


class AdminClient(GroupOperations, ClusterOperations, ReplicaOperations, TransactionOperations):
    """Every method raises ClientError, for example if no broker is available or the operation times out."""

    def __init__(self, requester: Requester, timeout_s: float, now_ms: Callable[[], int] = wall_clock_ms) -> None:
        super().__init__(requester, timeout_s, now_ms)

    @property
    def requester(self) -> Requester:
        """The request sender, through which Odradek's own tools share this client's connections.

        >>> requester = admin.requester
        """
        return self._requester

    def broker(self, node_id: int) -> Broker | None:
        """The broker with this id, if a response has named it.

        >>> cluster = await admin.describe_cluster()
        >>> admin.broker(1).node_id
        1
        """
        return self._requester.pool.broker(node_id)

    # Rarely used parts are imported on first use, to keep the start of commands fast.

    @cached_property
    def acls(self) -> Acls:
        """Access control lists (ACLs)."""
        from odradek.client.admin.access import Acls

        return Acls(self._questions)

    @cached_property
    def users(self) -> ScramUsers:
        """SCRAM credentials."""
        from odradek.client.admin.access import ScramUsers

        return ScramUsers(self._questions)

    @cached_property
    def tokens(self) -> DelegationTokens:
        """Delegation tokens."""
        from odradek.client.admin.access import DelegationTokens

        return DelegationTokens(self._questions)

    @cached_property
    def quotas(self) -> ClientQuotas:
        """Client quotas."""
        from odradek.client.admin.access import ClientQuotas

        return ClientQuotas(self._questions)

    @cached_property
    def settings(self) -> ClusterSettings:
        """Settings of any resource."""
        from odradek.client.admin.resources import ClusterSettings

        return ClusterSettings(self._questions)

    @cached_property
    def features(self) -> ClusterFeatures:
        """Cluster-wide feature levels."""
        from odradek.client.admin.resources import ClusterFeatures

        return ClusterFeatures(self._questions)

    @cached_property
    def log_directories(self) -> LogDirectories:
        """The brokers' log directories."""
        from odradek.client.admin.resources import LogDirectories

        return LogDirectories(self._questions)

    @cached_property
    def standby(self) -> Standby:
        """The cluster's role as a primary or a standby."""
        from odradek.client.admin.standby import Standby

        return Standby(self._questions)

    @cached_property
    def share_groups(self) -> ShareGroups:
        """Share groups (KIP-932)."""
        from odradek.client.admin.other_groups import ShareGroups

        return ShareGroups(self._questions)

    @cached_property
    def streams_groups(self) -> StreamsGroups:
        """Kafka Streams groups (KIP-1071)."""
        from odradek.client.admin.other_groups import StreamsGroups

        return StreamsGroups(self._questions)
