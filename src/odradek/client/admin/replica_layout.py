"""Reads what the planners in `odradek.balancer` need: the brokers, the replicas of every partition, and the ongoing reassignments."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, final

from odradek.balancer.brokers import Brokers
from odradek.balancer.moves import Move, ReplicaIds
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.cluster_calls import ClusterListing
from odradek.client.admin.core.log_dir_calls import LogDirectory
from odradek.client.admin.core.replica_calls import Reassignment
from odradek.client.connection.core.cluster import Cluster
from odradek.client.errors import ClientError, UnknownBroker

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient

ATTEMPTS_MAX: Final = 20
PAUSE_S: Final = 0.2


@final
@dataclass(frozen=True, slots=True)
class ReplicaLayout:
    """A snapshot of the cluster. For a partition that is being reassigned, `replicas` has the target replicas."""

    listing: ClusterListing
    cluster: Cluster
    brokers: Brokers
    ongoing: Sequence[Move]
    replicas: ReplicaIds


async def replica_layout(admin: AdminClient) -> ReplicaLayout:
    """Describe the cluster.

    During a reassignment a partition lists both its old and its new replicas. Mistaking that list for its own would raise its replication
    factor, so the topics are described again if a reassignment finished while they were being read. The same applies if a
    broker was fenced meanwhile, because its partitions have other leaders then.

    Raises:
        ClientError: a request failed, or reassignments kept finishing.
    """
    for _ in range(ATTEMPTS_MAX):
        before = await admin.reassignments()
        listing, cluster = await agreeing_view(admin, None)
        reassignments = await admin.reassignments()
        if before.keys() <= reassignments.keys():
            brokers = await described_brokers(admin, listing)
            if brokers.fenced == _fenced_in(listing):
                ongoing = ongoing_moves(reassignments)
                return ReplicaLayout(listing, cluster, brokers, ongoing, target_replicas(cluster, ongoing))
        await asyncio.sleep(PAUSE_S)
    raise ClientError("other reassignments keep changing the replicas; retry when they have finished")


async def described_brokers(admin: AdminClient, listing: ClusterListing) -> Brokers:
    """The brokers of `listing`, with those that are cordoned. If a broker has just died, this waits until it is fenced."""
    fenced = _fenced_in(listing)
    described = await admin.log_directories.describe(listing.brokers.keys() - fenced, with_replicas=False)
    fenced |= {broker_id for broker_id, error in described.refused.items() if isinstance(error, UnknownBroker)}
    cordoned = _cordoned_in(described.done)
    hosts = {broker_id: broker.address.host for broker_id, broker in listing.brokers.items()}
    return Brokers.on_hosts({broker_id: broker.rack for broker_id, broker in listing.brokers.items()}, hosts, fenced, cordoned)


def _fenced_in(listing: ClusterListing) -> frozenset[int]:
    return frozenset(broker_id for broker_id, broker in listing.brokers.items() if broker.is_fenced)


async def cordoned_brokers(admin: AdminClient, broker_ids: Collection[int]) -> frozenset[int]:
    """Those of the brokers that have no log directory for a new replica.

    A broker that does not describe its log directories counts as not cordoned: it may just have failed, and a command that repairs the
    cluster must not depend on it.
    """
    return _cordoned_in((await admin.log_directories.describe(broker_ids, with_replicas=False)).done)


def _cordoned_in(described: Mapping[int, Mapping[str, LogDirectory]]) -> frozenset[int]:
    return frozenset(
        broker_id
        for broker_id, directories in described.items()
        if directories and all(one.is_cordoned or one.error is not None for one in directories.values())
    )


async def hidden_topics(admin: AdminClient, cluster: Cluster, broker_ids: Collection[int]) -> list[str]:
    """The topics on these brokers that `cluster` lacks because the user may not describe them.

    A listing of all topics silently omits them, but DescribeLogDirs needs only a permission on the cluster.
    """
    described = (await admin.log_directories.describe(broker_ids)).done
    stored = {partition.topic for directories in described.values() for one in directories.values() for partition in one.replicas}
    unlisted = stored - cluster.topics.keys()
    topics = (await admin.describe_topics(unlisted)).topics if unlisted else {}
    return sorted(name for name, topic in topics.items() if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def ongoing_moves(reassignments: Mapping[TopicPartition, Reassignment]) -> list[Move]:
    """The reassignments as moves from the original to the target replicas."""
    return [
        Move(
            partition,
            tuple(one for one in found.replica_ids if one not in found.adding_ids),
            tuple(one for one in found.replica_ids if one not in found.removing_ids),
        )
        for partition, found in sorted(reassignments.items())
    ]


def target_replicas(cluster: Cluster, ongoing: Sequence[Move]) -> dict[TopicPartition, tuple[int, ...]]:
    """The replicas that each partition will have when the `ongoing` moves have finished."""
    replicas = {
        TopicPartition(topic.name, index): found.replica_ids
        for topic in cluster.topics.values()
        for index, found in topic.partitions.items()
    }
    return replicas | {move.partition: move.after for move in ongoing}
