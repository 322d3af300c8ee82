"""Brokers and partitions are taken from responses that agree, because two brokers may answer from different moments."""

from __future__ import annotations

import asyncio

import pytest

from odradek.client.admin import consistent_view as module
from odradek.client.admin.admin_client import connected
from odradek.client.admin.consistent_view import ATTEMPTS_MAX, agreeing_view
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_cluster import DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from tests.client.admin.test_admin_client import IDENTITY, TIMEOUT_S
from tests.client.scripted_broker import NODE_ID, ScriptedBroker

OTHER = NODE_ID + 1


class Cluster:
    """One other broker, which comes back: its state is newer in DescribeCluster than in Metadata for the first `stale_count` times."""

    def __init__(self, stale_count: int) -> None:
        self.stale_count = stale_count
        self.port = 0
        self.described = 0

    def respond(self, request: Message, version: int) -> Message | None:
        if isinstance(request, DescribeClusterRequest):
            self.described += 1
            return DescribeClusterResponse(brokers=[DescribeClusterBroker(NODE_ID, "127.0.0.1", self.port), DescribeClusterBroker(OTHER)])
        if isinstance(request, MetadataRequest):
            offline = [OTHER] if self.described <= self.stale_count else []
            partition = MetadataResponsePartition(
                leader_id=NODE_ID, replica_nodes=[NODE_ID, OTHER], isr_nodes=[NODE_ID], offline_replicas=offline
            )
            brokers = [MetadataResponseBroker(NODE_ID, "127.0.0.1", self.port)]
            topics = [MetadataResponseTopic(name="orders", partitions=[partition])] if request.topics else []
            return MetadataResponse(brokers=brokers, controller_id=NODE_ID, topics=topics)
        return None


@pytest.mark.parametrize(("stale_count", "asked_count"), [(0, 1), (2, 3), (ATTEMPTS_MAX + 1, ATTEMPTS_MAX)])
def test_cluster_is_asked_again_until_its_responses_agree(stale_count: int, asked_count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """In the end they are taken as they are: a broker can serve without one of its disks."""
    monkeypatch.setattr(module, "PAUSE_S", 0)
    cluster = Cluster(stale_count)

    async def run() -> tuple[int, ...]:
        async with ScriptedBroker(cluster.respond) as broker, connected([broker.address], IDENTITY, timeout_s=TIMEOUT_S) as admin:
            cluster.port = broker.port
            _, found = await agreeing_view(admin, ["orders"])
            return found.topics["orders"].partitions[0].offline_ids

    assert asyncio.run(run()) == ((OTHER,) if stale_count > ATTEMPTS_MAX else ())
    assert cluster.described == asked_count
