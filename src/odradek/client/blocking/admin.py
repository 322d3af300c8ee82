"""The admin client for programs without an event loop."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import partial
from types import TracebackType
from typing import Self, final

from odradek.client.admin import admin as asynchronous_admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.blocking import admin_parts
from odradek.client.blocking.admin_parts import blocking
from odradek.client.blocking.lifetime import Lifetime
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.blocking.per_process import PerProcessClient
from odradek.client.connection.core.cluster import Broker
from odradek.client.connection.requester import Requester
from odradek.client.connection.streams import Connector, TokenSource
from odradek.client.keywords import (
    SaslMechanism,
    SecurityProtocol,
)
from odradek.config.client.load import Given


@final
class Admin(PerProcessClient[asynchronous_admin.Admin]):
    """The blocking form of `odradek.client.Admin`, with the same arguments, methods and parts. Threads and forked children may share it.

    >>> with Admin("127.0.0.1:9092") as admin:
    ...     groups = admin.list_groups()
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        client_id: str | None = None,
        security_protocol: SecurityProtocol | None = None,
        sasl_mechanism: SaslMechanism | None = None,
        sasl_username: str | None = None,
        sasl_password: str | None = None,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
    ) -> None:
        new_admin = partial(
            asynchronous_admin.Admin,
            bootstrap,
            dict(settings or {}),
            client_id=client_id,
            security_protocol=security_protocol,
            sasl_mechanism=sasl_mechanism,
            sasl_username=sasl_username,
            sasl_password=sasl_password,
            connector=connector,
            token=token,
            rng=rng,
        )
        super().__init__(new_admin)

    def start(self) -> Self:
        """Start the admin client, as `with` does. The cluster does not have to be up yet.

        >>> admin = Admin("127.0.0.1:9092").start()
        >>> admin.close()
        """
        return self.__enter__()

    def close(self, *, timeout_s: float | None = None) -> None:
        """Disconnect. Operations that are still running fail. This never waits for a broker, so it meets any `timeout_s`.

        >>> admin.close()
        """
        if self._thread is not None:
            self._thread.finish(self._client.close)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def _open(self) -> LoopThread:
        thread = LoopThread()
        try:
            thread.run(self._client.__aenter__())
        except BaseException:
            thread.close()
            raise
        Lifetime(self, thread, self._client.close)
        return thread

    def _target(self) -> tuple[LoopThread, AdminClient]:
        return self._opened(), self._client

    def broker(self, node_id: int) -> Broker | None:
        """The broker with this id, if a response has named it.

        >>> cluster = admin.describe_cluster()
        >>> admin.broker(1).node_id
        1
        """
        return self._client.broker(node_id)

    @property
    def requester(self) -> Requester:
        """The request sender of the asyncio client. Its coroutines work only in the client's thread.

        >>> requester = admin.requester
        """
        return self._client.requester

    describe_topics = blocking(AdminClient.describe_topics)
    create_topics = blocking(AdminClient.create_topics)
    delete_topics = blocking(AdminClient.delete_topics)
    add_partitions = blocking(AdminClient.add_partitions)
    topic_settings = blocking(AdminClient.topic_settings)
    alter_topic_settings = blocking(AdminClient.alter_topic_settings)
    alter_settings_by_topic = blocking(AdminClient.alter_settings_by_topic)

    log_end_offsets = blocking(AdminClient.log_end_offsets)
    offsets_at = blocking(AdminClient.offsets_at)
    timestamps_at = blocking(AdminClient.timestamps_at)
    plan_offsets = blocking(AdminClient.plan_offsets)
    superseded_records = blocking(AdminClient.superseded_records)
    delete_records = blocking(AdminClient.delete_records)

    list_groups = blocking(AdminClient.list_groups)
    describe_groups = blocking(AdminClient.describe_groups)
    committed_offsets = blocking(AdminClient.committed_offsets)
    group_lags = blocking(AdminClient.group_lags)
    session_timeouts_ms = blocking(AdminClient.session_timeouts_ms)
    delete_groups = blocking(AdminClient.delete_groups)
    commit_offsets = blocking(AdminClient.commit_offsets)
    remove_members = blocking(AdminClient.remove_members)
    delete_offsets = blocking(AdminClient.delete_offsets)

    describe_cluster = blocking(AdminClient.describe_cluster)
    describe_quorum = blocking(AdminClient.describe_quorum)
    add_voter = blocking(AdminClient.add_voter)
    remove_voter = blocking(AdminClient.remove_voter)
    alter_broker_settings = blocking(AdminClient.alter_broker_settings)
    unregister_broker = blocking(AdminClient.unregister_broker)
    unregister_controller = blocking(AdminClient.unregister_controller)

    reassign_replicas = blocking(AdminClient.reassign_replicas)
    reassignments = blocking(AdminClient.reassignments)
    elect_preferred_leaders = blocking(AdminClient.elect_preferred_leaders)
    elect_leaders = blocking(AdminClient.elect_leaders)
    replica_ends = blocking(AdminClient.replica_ends)
    replica_sizes = blocking(AdminClient.replica_sizes)
    compare_replicas = blocking(AdminClient.compare_replicas)

    list_transactions = blocking(AdminClient.list_transactions)
    describe_transactions = blocking(AdminClient.describe_transactions)
    describe_producers = blocking(AdminClient.describe_producers)
    hanging_transactions = blocking(AdminClient.hanging_transactions)
    abort_transaction = blocking(AdminClient.abort_transaction)
    fence_producer = blocking(AdminClient.fence_producer)

    @property
    def acls(self) -> admin_parts.Acls:
        """Access control lists (ACLs)."""
        return admin_parts.Acls(self._target, "acls")

    @property
    def users(self) -> admin_parts.ScramUsers:
        """SCRAM credentials."""
        return admin_parts.ScramUsers(self._target, "users")

    @property
    def tokens(self) -> admin_parts.DelegationTokens:
        """Delegation tokens."""
        return admin_parts.DelegationTokens(self._target, "tokens")

    @property
    def quotas(self) -> admin_parts.ClientQuotas:
        """Client quotas."""
        return admin_parts.ClientQuotas(self._target, "quotas")

    @property
    def standby(self) -> admin_parts.Standby:
        """The cluster's role as a primary or a standby."""
        return admin_parts.Standby(self._target, "standby")

    @property
    def settings(self) -> admin_parts.ClusterSettings:
        """Settings of any resource."""
        return admin_parts.ClusterSettings(self._target, "settings")

    @property
    def features(self) -> admin_parts.ClusterFeatures:
        """Cluster-wide feature levels."""
        return admin_parts.ClusterFeatures(self._target, "features")

    @property
    def log_directories(self) -> admin_parts.LogDirectories:
        """The brokers' log directories."""
        return admin_parts.LogDirectories(self._target, "log_directories")

    @property
    def share_groups(self) -> admin_parts.ShareGroups:
        """Share groups (KIP-932)."""
        return admin_parts.ShareGroups(self._target, "share_groups")

    @property
    def streams_groups(self) -> admin_parts.StreamsGroups:
        """Kafka Streams groups (KIP-1071)."""
        return admin_parts.StreamsGroups(self._target, "streams_groups")
