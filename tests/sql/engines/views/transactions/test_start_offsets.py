"""Where a new view starts in its transaction topic, given the timestamps there."""

import asyncio

import pytest

from odradek.client import Admin, TopicPartition
from odradek.client.blocking import Producer
from odradek.sql.engines.views.plan import TransactionLog
from odradek.sql.runtime.databases.transaction_start import transaction_start
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.testing import Kafka
from tests.sql.engines.views.circuits import JSON


@pytest.fixture(scope="module")
def bootstrap():
    """The record at offset N has the timestamp of N seconds."""
    with Kafka() as kafka, Producer(kafka.bootstrap) as producer:
        kafka.create_topic("log", partitions=1, settings={"retention.ms": "-1"})
        for second in range(100):
            producer.send("log", b"x", timestamp_ms=second * 1_000)
        producer.flush()
        yield kafka.bootstrap


async def chosen_offset(bootstrap, history_ms):
    cluster = Cluster(SqlSettings({"bootstrap.servers": bootstrap}))
    async with Admin(bootstrap) as cluster.admin:
        offsets = await transaction_start(cluster, "v", TransactionLog("log", JSON, {"a": "public.a"}, history_ms))
    return offsets.get(TopicPartition("log", 0))


@pytest.mark.parametrize(("history_ms", "expected"), [(500_000, 94), (39_000, 34), (-1, None)])
def test_only_recent_records_are_read(bootstrap, history_ms, expected):
    assert asyncio.run(chosen_offset(bootstrap, history_ms)) == expected
