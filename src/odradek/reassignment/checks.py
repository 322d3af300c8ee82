"""The conditions under which brokers can be drained, replaced or removed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import unplaceable
from odradek.balancer.moves import ReplicaIds
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import hidden_topics
from odradek.client.connection.core.cluster import Cluster
from odradek.reassignment.errors import OperationFailed


def check_known(broker_ids: Collection[int], known: Collection[int]) -> None:
    """Reject broker ids that are neither registered nor assigned a replica.

    Raises:
        OperationFailed: an id is unknown.
    """
    for broker_id in broker_ids:
        if broker_id not in known:
            raise OperationFailed(f"broker {broker_id} does not exist; brokers: {', '.join(map(str, sorted(known)))}")


async def check_no_hidden_topics(admin: AdminClient, cluster: Cluster, broker_ids: Collection[int]) -> None:
    """Fail if ACLs hide topics on these brokers, because a broker would then seem empty although it has replicas.

    Raises:
        OperationFailed: there is such a topic.
    """
    if hidden := await hidden_topics(admin, cluster, broker_ids):
        more = f" and {len(hidden) - 1} more" if len(hidden) > 1 else ""
        raise OperationFailed(
            f"the broker may have replicas of topics that this user is not authorized to describe: {hidden[0]}{more}",
            help_line="run the command as a user with the Describe permission on all topics",
        )


def check_enough_brokers(leaving: Sequence[int], replicas: ReplicaIds, brokers: Brokers) -> None:
    """Fail if too few brokers remain to replace the replicas of a partition.

    Raises:
        OperationFailed: there is one; the message says what can be done.
    """
    held = unplaceable(replicas, brokers, leaving)
    topics = sorted({partition.topic for partition in held})
    if not topics:
        return
    factor = max(len(found) for found in held.values())
    taking = brokers.targets.difference(leaving)
    cordoned = ", ".join(map(str, sorted(brokers.cordoned.difference(leaving))))
    further = f" and {len(topics) - 1} more topic{'' if len(topics) == 2 else 's'}" if len(topics) > 1 else ""
    left = "1 broker is" if len(taking) == 1 else f"{len(taking)} brokers are"
    fewer = f"odradek topic alter {' '.join(topics)} --replication-factor {len(taking)}"
    named = ", ".join(f"broker {one}" for one in leaving)
    raise OperationFailed(
        f"{named} cannot be drained: {topics[0]}{further} {'have' if further else 'has'} up to {factor} replicas, and {left} left",
        why=f"cordoned brokers take no new replicas: {cordoned}" if cordoned else None,
        help_line="start another node first (`odradek up --join HOST:PORT`)"
        + (", or use `odradek broker uncordon`" if cordoned else "")
        + (f", or lower the replication factor: `{fewer}`" if taking else ""),
    )
