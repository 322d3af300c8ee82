"""A cluster with `write.caching`, in which one topic asks for syncs."""

import asyncio

import pytest

from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.storage.journal.layout import NAME_PREFIX
from tests.simulator.lasting.cluster import NODE_IDS, TOPIC, TOPIC_RESOURCE, run_cluster

CACHING = {"write.caching": "true"}


def are_offsets_journaled(node):
    filesystem = node.disk.mount()
    names = [name for name in filesystem.list_names("/data") if name.startswith(NAME_PREFIX)]
    return any(b"__consumer_offsets" in filesystem.read_bytes(f"/data/{name}") for name in names)


@pytest.mark.parametrize("configs", [{"write.caching": "false"}, {"flush.messages": "1"}], ids=str)
def test_coordinators_sync_once_a_topic_does(configs):
    async def scenario(cluster):
        await cluster.start()
        await cluster.until(lambda: cluster.commit(cluster.admin))
        assert not are_offsets_journaled(cluster.node(1))

        await cluster.create("payments", [NODE_IDS], configs)
        await asyncio.sleep(1)
        for _ in range(2):
            assert await cluster.commit(cluster.admin)

        assert are_offsets_journaled(cluster.node(1))

    run_cluster(scenario, CACHING)


@pytest.mark.parametrize(("settings", "listed"), [(CACHING, ["true"]), ({}, [])], ids=str)
def test_topic_that_inherits_write_caching_shows_it(settings, listed):
    async def scenario(cluster):
        await cluster.start()
        request = DescribeConfigsRequest(resources=[DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=TOPIC)])

        response = await cluster.admin.request(request, DescribeConfigsResponse, 4)

        assert [entry.value for entry in response.results[0].configs if entry.name == "write.caching"] == listed

    run_cluster(scenario, settings)
