"""Creating the internal topics on a cluster whose brokers have not all registered yet."""

import asyncio
from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.runtime import internal_topics
from odradek.streams.settings import REPLICATION_FACTOR


class StartingCluster:
    def __init__(self, rejection_count):
        self.rejection_count = rejection_count
        self.request_count = 0
        self.topics = {}

    async def describe_topics(self, names):
        return SimpleNamespace(topics=self.topics)

    async def create_topics(self, topics):
        self.request_count += 1
        if self.request_count <= self.rejection_count:
            error = BrokerError(ErrorCode.INVALID_REPLICATION_FACTOR, "only 2 broker(s) are registered")
            return SimpleNamespace(done={}, refused=dict.fromkeys(topics, error))
        self.topics = dict.fromkeys(topics, SimpleNamespace(error_code=ErrorCode.NONE, partitions=[0], is_internal=False))
        return SimpleNamespace(done=topics, refused={})


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch):
    monkeypatch.setattr(internal_topics, "_RETRY_S", 0)


def create(cluster, replication_factor):
    topics = internal_topics.InternalTopics(cluster, [], {REPLICATION_FACTOR: replication_factor})
    asyncio.run(topics._create({"app-changelog": SimpleNamespace(partition_count=1, settings={})}))


@pytest.mark.parametrize("replication_factor", [-1, 3])
def test_creation_waits_for_the_brokers(replication_factor):
    cluster = StartingCluster(rejection_count=3)
    create(cluster, replication_factor)
    assert list(cluster.topics) == ["app-changelog"]


def test_a_cluster_that_stays_too_small_is_named_as_the_cause():
    with pytest.raises(AssignmentError, match="only 2 broker"):
        create(StartingCluster(rejection_count=1_000), 3)
