"""A stopping broker keeps serving while its clients move to the other brokers."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker import assembly, handover
from odradek.broker.quorum.broker_lifecycle import BrokerLifecycle
from odradek.broker.share.leaders import SharePartitionLeaders
from odradek.client import NewTopic
from odradek.client.blocking import Admin, Producer, ShareConsumer
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.testing import KafkaCluster
from tests.broker.share.sparse_logs import configure_group
from tests.broker.share_state.share_wire import send
from tests.client.share.queue_scenarios import BROKER_SETTINGS


@pytest.fixture
def cluster():
    with KafkaCluster(3, BROKER_SETTINGS) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics({"jobs": NewTopic(assignments=[[1, 2, 3]])}).all()
        with Producer(cluster.bootstrap) as producer:
            producer.send("jobs", "first")
        yield cluster


def test_new_connection_is_served_before_the_leadership_moves_and_redirected_afterwards(cluster, monkeypatch):
    address, leave, seen = cluster.nodes[1].client_address, BrokerLifecycle.leave, []
    (topic,) = send(address, MetadataRequest(topics=[MetadataRequestTopic(name="jobs")])).topics
    request = FetchRequest(topics=[FetchTopic(topic_id=topic.topic_id, partitions=[FetchPartition(partition=0, partition_max_bytes=1)])])

    async def fetch(*_):
        (partition,) = (await asyncio.to_thread(send, address, request)).responses[0].partitions
        seen.append((partition.error_code, partition.current_leader.leader_id))

    async def fetch_and_leave(self):
        await fetch()
        approved = await leave(self)
        request.topics[0].partitions[0].current_leader_epoch = 0
        return approved

    with monkeypatch.context() as patch:
        patch.setattr(BrokerLifecycle, "leave", fetch_and_leave)
        patch.setattr(assembly, "redirect_clients", fetch)
        cluster.nodes[1].stop()

    assert seen == [(ErrorCode.NONE, -1), (ErrorCode.FENCED_LEADER_EPOCH, 2)]


def test_share_consumer_acknowledges_its_record_before_the_leadership_moves(cluster, monkeypatch):
    stop_delivering, is_stopping = SharePartitionLeaders.stop_delivering, threading.Event()
    monkeypatch.setattr(SharePartitionLeaders, "stop_delivering", lambda self: (stop_delivering(self), is_stopping.set()))
    monkeypatch.setattr(handover, "ACKNOWLEDGEMENTS_S_MAX", 30)
    configure_group(cluster.bootstrap, "workers")

    with ShareConsumer(cluster.bootstrap, {"group.id": "workers"}) as consumer, ThreadPoolExecutor() as pool:
        consumer.subscribe("jobs")
        (first,) = consumer.poll(timeout_s=60)
        stopped = pool.submit(cluster.nodes[1].stop)
        assert is_stopping.wait(60)
        with Producer(cluster.bootstrap) as producer:
            producer.send("jobs", "second")
        assert consumer.poll(timeout_s=0.3) == []
        consumer.acknowledge(first)
        consumer.commit()
        stopped.result()

        assert [record.value for record in consumer.poll(timeout_s=60)] == [b"second"]
