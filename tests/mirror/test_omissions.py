"""The mirror copies each selected topic and group, or logs why it cannot."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse
from odradek.testing import Kafka
from tests.mirror.mirrored import WAIT_S, flow, mirroring
from tests.mirror.test_groups import committed
from tests.support.cluster_work import ClusterWork
from tests.support.streams_requests import streams_join, subtopology
from tests.support.wire_client import WireClient

COPY = TopicPartition("east.orders", 0)


def address(kafka):
    host, _, port = kafka.bootstrap.partition(":")
    return host, int(port)


@pytest.fixture
def clusters():
    with Kafka() as east, Kafka() as west, closing(ClusterWork(*address(east))) as work:
        work.create_topic("orders", 1)
        work.write("orders", 0, 3)
        work.commit("billing", "orders", {0: 2})
        yield east, west


def mirror_until_committed(clusters, before=lambda: None):
    async def scenario():
        synced = replace(flow(clusters), commits_groups=True, checkpoint_interval_ms=100)
        async with asyncio.timeout(WAIT_S), mirroring(synced), Admin(clusters[1].bootstrap) as target:
            await asyncio.to_thread(before)
            while await committed(target, "billing", COPY) < 2:
                await asyncio.sleep(0.02)
            return await committed(target, "billing", COPY)

    offset = asyncio.run(scenario())
    assert sum(one.offset >= offset for one in clusters[1].topic(COPY.topic).records(at_least=3, timeout_s=WAIT_S)) == 1


def test_offsets_of_a_streams_group_are_translated(clusters):
    with closing(WireClient(*address(clusters[0]))) as client:
        join = streams_join("billing", "thread", [subtopology("0", ["orders"])])
        assert client.request(join, StreamsGroupHeartbeatResponse, 0).error_code == 0
    mirror_until_committed(clusters)


@pytest.mark.parametrize("side", [0, 1], ids=["source", "target"])
@pytest.mark.parametrize(("api", "kind", "name"), [("OffsetFetch", "group", "billing"), ("DescribeConfigs", "topic", "orders")])
def test_denied_request_is_logged_once_and_retried(clusters, caplog, side, api, kind, name):
    error = f"{kind.upper()}_AUTHORIZATION_FAILED"
    fault = clusters[side].faults.fail(api, error)

    def allow_after_several_attempts():
        with fault:
            assert clusters[side].wait_until(lambda: fault.hits >= 5, timeout_s=WAIT_S)

    mirror_until_committed(clusters, allow_after_several_attempts)
    (warning,) = [one for one in caplog.records if one.name == "odradek.mirror" and getattr(one, kind, "").endswith(name)]
    assert error in warning.reason
