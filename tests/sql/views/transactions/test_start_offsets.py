"""Where the readers of a new view start, given the timestamps in its topics."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.client import Admin, TopicPartition
from odradek.client.blocking import Producer
from odradek.sql.catalog.model import Upstream
from odradek.sql.server.cluster import Cluster
from odradek.sql.server.settings import SqlSettings
from odradek.sql.sources.view_starts import ViewStarts
from odradek.sql.views.bulk_start import BulkStart
from odradek.sql.views.plan import TransactionLog
from odradek.testing import Kafka
from tests.sql.views.circuits import JSON, plan_of


@pytest.fixture(scope="module")
def bootstrap():
    """The record at offset N has the timestamp of N seconds."""
    with Kafka() as kafka, Producer(kafka.bootstrap) as producer:
        for topic in ("a", "log"):
            kafka.create_topic(topic, partitions=1, settings={"retention.ms": "-1"})
            for second in range(100):
                producer.send(topic, b"x", timestamp_ms=second * 1_000)
        producer.flush()
        yield kafka.bootstrap


async def chosen_offsets(bootstrap, complete_ms, copy_offset):
    plan = replace(plan_of("SELECT id, x FROM a"), transactions=TransactionLog("log", JSON, {"a": "public.a"}, 39_000))
    table = replace(plan.steps[0].source.definition, upstream=Upstream("SHOP", "public.a"))
    catalog = SimpleNamespace(sources={"A": table}, databases={"SHOP": SimpleNamespace(name="SHOP", transaction_topic="log")})
    snapshot = SimpleNamespace(offsets={0: copy_offset}, verify=lambda *_: None, layout=SimpleNamespace(serves=lambda *_: True))

    async def unordered(_):
        return SimpleNamespace(snapshot=snapshot, may_lack_records=copy_offset is None)

    followers = SimpleNamespace(of_table=lambda *_: SimpleNamespace(unordered=unordered))
    cluster, view = Cluster(SqlSettings({"bootstrap.servers": bootstrap})), SimpleNamespace(plan=plan, start=BulkStart())
    services = SimpleNamespace(
        cluster=cluster, state=SimpleNamespace(catalog=catalog), followers=followers, loop=asyncio.get_running_loop()
    )
    async with Admin(bootstrap) as cluster.admin:
        await ViewStarts(services, SimpleNamespace(complete_ms=lambda _: complete_ms), "v", view, has_local_tasks=True).choose_offsets()
    return [view.start.offsets.get(TopicPartition(topic, 0), 0) for topic in ("a", "log")]


@pytest.mark.parametrize(
    ("complete_ms", "copy_offset", "expected"),
    [
        pytest.param(500_000, 100, [100, 94], id="idle source"),
        pytest.param(90_000, 100, [90, 84], id="busy source"),
        pytest.param(90_000, 70, [70, 84], id="older copy"),
        pytest.param(None, 100, [40, 34], id="unknown progress"),
        pytest.param(None, None, [0, 34], id="unusable copy"),
    ],
)
def test_only_recent_records_are_read(bootstrap, complete_ms, copy_offset, expected):
    assert asyncio.run(chosen_offsets(bootstrap, complete_ms, copy_offset)) == expected
