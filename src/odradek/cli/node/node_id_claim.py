"""Reserves a node id for `odradek up --join`, so that nodes which join at the same time get different ids.

A joining node is invisible to the others until it has started. Topic creation is the only atomic operation that a Kafka cluster offers to
clients, so the node holds its id by creating an empty topic named after it. It deletes the topic once it is registered. If it is killed
before it has formatted its directory, the topic stays and the id is skipped.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError, ClientError

log = logging.getLogger("odradek.cli")

CLAIM_PREFIX: Final = "__odradek_joining_node_"
# The principal of a broker needs no permission to create topics, and Apache Kafka can have a policy for new topics.
_NOT_ALLOWED: Final = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.POLICY_VIOLATION)


def taken_node_ids(listing: ClusterListing, quorum: QuorumDescription) -> set[int]:
    """The ids of all brokers, voters and observers."""
    return {*listing.brokers, *quorum.voters, *quorum.observers}


async def claim_node_id(admin: AdminClient, first: int) -> int:
    """Reserve the lowest free id from `first` on.

    Raises:
        ClientError: the cluster rejected the reservation.
    """
    node_id = first
    while not await _claim(admin, node_id):
        node_id += 1
    return node_id


async def release_node_id(admin: AdminClient, node_id: int) -> None:
    """Delete the reservation of `node_id` if there is one. A failure is logged."""
    topic = f"{CLAIM_PREFIX}{node_id}"
    try:
        if (await admin.describe_topics([topic])).topics[topic].partitions:
            (await admin.delete_topics([topic])).all()
    except ClientError as error:
        log.warning(
            "could not delete the topic that reserved the node id",
            extra={"topic": topic, "reason": str(error), "help": "delete it with `odradek topic delete`"},
        )


async def _claim(admin: AdminClient, node_id: int) -> bool:
    topic = f"{CLAIM_PREFIX}{node_id}"
    try:
        (await admin.create_topics({topic: NewTopic(partition_count=1, replication_factor=1)})).all()
    except BrokerError as error:
        if error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
            return False
        if error.code not in _NOT_ALLOWED:
            raise
        log.warning("could not reserve the node id; join one node at a time", extra={"node": node_id, "reason": str(error)})
        return True
    # Another node may have claimed this id, registered and released it since the caller listed the nodes.
    if node_id in taken_node_ids(await admin.describe_cluster(), await admin.describe_quorum()):
        await admin.delete_topics([topic])
        return False
    return True
