"""Adds the replicas that a service's state topics lack, because they were created while the cluster had too few brokers.

A topic is watched only until it has had its replication factor once, so a running service does not undo an operator's later reduction.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final, final

from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import described_brokers
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import BrokerError, ClientError, UnsupportedByBroker

log = logging.getLogger("odradek.health")

REPLICAS_CHECK_S: Final = 30.0
_FINAL_ERRORS: Final = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.POLICY_VIOLATION)


@final
class StateReplicas:
    """Call `complete` every `REPLICAS_CHECK_S`. The topics need not exist yet. A factor of -1 leaves a topic to the cluster."""

    def __init__(self, admin: AdminClient, factor_by_topic: Mapping[str, int]) -> None:
        self._admin = admin
        self._watched = {name: factor for name, factor in factor_by_topic.items() if factor > 1}
        self._warned: set[str] = set()

    async def complete(self) -> None:
        """Start the reassignments that are possible now."""
        if not self._watched:
            return
        try:
            cluster = await self._admin.describe_topics(list(self._watched))
        except ClientError:
            # The service's health check reports an outage.
            return
        for name, factor in list(self._watched.items()):
            topic = cluster.topics.get(name)
            if topic is None or not topic.partitions:
                continue
            if all(len(partition.replica_ids) >= factor for partition in topic.partitions.values()):
                del self._watched[name]
            elif len(cluster.brokers) >= factor:
                try:
                    await self._expand(topic, factor)
                except ClientError as error:
                    self._on_failure(name, error)

    async def _expand(self, topic: TopicDescription, factor: int) -> None:
        admin = self._admin
        if any(partition.topic == topic.name for partition in await admin.reassignments()):
            return
        short = {TopicPartition(topic.name, index): state for index, state in topic.partitions.items() if len(state.replica_ids) < factor}
        brokers = await described_brokers(admin, await admin.describe_cluster())
        if highest_replication_factor(short, brokers) < factor:
            return
        # New replicas go last, so that the leaders stay where they are.
        replicas = {
            partition: sorted(placed, key=(*short[partition].replica_ids, *placed).index)
            for partition, placed in place_replicas(short, brokers, factor).items()
        }
        (await admin.reassign_replicas(replicas)).all()
        log.info("adding replicas to a state topic", extra={"topic": topic.name, "replication_factor": factor})

    def _on_failure(self, name: str, error: ClientError) -> None:
        if name not in self._warned:
            self._warned.add(name)
            extra = {"topic": name, "replication_factor": self._watched[name], "reason": str(error)}
            log.warning(
                "a state topic has too few replicas, and the service cannot add them",
                extra={
                    **extra,
                    "help": "grant the service Alter on the cluster, or run `odradek topic alter TOPIC --replication-factor 3`",
                },
            )
        if isinstance(error, UnsupportedByBroker) or (isinstance(error, BrokerError) and error.code in _FINAL_ERRORS):
            del self._watched[name]
