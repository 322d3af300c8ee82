"""Watches the cluster through its admin API, from an address that no partition cuts off."""

import asyncio
import time
from contextlib import suppress

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin, NewTopic
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import Address
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import ClientError
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.settings import Settings
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.system.hosts.clusters import BROKER_PORT
from tests.system.hosts.journal import PARTITIONS, client_settings
from tests.system.hosts.network import NODES, name_of

POLL_S = 0.2
QUERY_TIMEOUT_S = 2


def open_admin(node):
    settings = client_settings()
    del settings["bootstrap.servers"]
    return Admin(f"{name_of(node)}:{BROKER_PORT}", settings)


async def create_topics(assignments):
    async with open_admin(1) as admin:
        created = await admin.create_topics({name: NewTopic(assignments=replicas) for name, replicas in assignments.items()})
        created.all()


def spread_over_nodes():
    """Return an assignment in which every node leads one partition."""
    return [[*NODES[partition:], *NODES[:partition]] for partition in PARTITIONS]


async def active_controller():
    """Return the controller's host. Node ids follow the order of joining, so `kafka-2` need not be node 2."""
    async with open_admin(1) as admin:
        leader_id = (await admin.describe_quorum()).leader_id
        address = (await admin.describe_cluster()).brokers[leader_id].address
    return next(host for host in NODES if name_of(host) == address.host)


async def restore_preferred_leaders():
    """Return whether all replicas are in sync and the preferred ones lead. If only the leaders are wrong, run their election."""
    with suppress(ClientError):
        async with open_admin(1) as admin:
            cluster = await admin.describe_topics(None)
            partitions = {
                TopicPartition(topic.name, index): partition
                for topic in cluster.topics.values()
                for index, partition in topic.partitions.items()
            }
            if len(cluster.brokers) < len(NODES) or any(partition.out_of_sync_ids for partition in partitions.values()):
                return False
            displaced = [name for name, partition in partitions.items() if partition.leader_id != partition.replica_ids[0]]
            if not displaced:
                return True
            await admin.elect_leaders(displaced)
    return False


class FencingWatch:
    """Records when any node first omits a broker from its metadata."""

    def __init__(self):
        self.fenced_at_s = None

    async def run(self):
        await asyncio.gather(*map(self._watch, NODES))

    async def _watch(self, node):
        address = Address(name_of(node), BROKER_PORT)
        connector = connector_for(Settings.of(ADMIN_SETTINGS, client_settings()))
        async with NodePool([address], ClientIdentity("observer", "1"), connector=connector) as pool:
            while self.fenced_at_s is None:
                with suppress(ClientError):
                    connection = await pool.to_any(QUERY_TIMEOUT_S)
                    response = await connection.request(MetadataRequest(topics=[]), MetadataResponse, QUERY_TIMEOUT_S)
                    if len(response.brokers) < len(NODES) and self.fenced_at_s is None:
                        self.fenced_at_s = time.monotonic()
                await asyncio.sleep(POLL_S)
