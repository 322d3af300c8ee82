"""A broker that no peer can connect to hands its partitions over. Other faults leave its leaderships alone."""

import asyncio
from unittest.mock import patch

import pytest

from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.simulator.lasting.cluster import NODE_IDS, run_cluster, write
from tests.simulator.machine.links import both_ways

EAGER_ELECTIONS = {"leader.imbalance.check.interval.seconds": "5"}
HANDOVER_S = 29


def firewall(cluster, node_id, *drops):
    return cluster.world.around.network.host(cluster.node(node_id).name).firewall(*drops)


def test_idle_leader_hands_over_and_stays_out_across_a_restart_until_it_is_reachable():
    async def scenario(cluster):
        await cluster.start()
        await write(cluster, b"before")
        with firewall(cluster, 1):
            await asyncio.sleep(HANDOVER_S)
            handed_over = cluster.registration()
            assert handed_over.withdrawn_replicas == (1,)
            for _ in range(20):
                metadata = await cluster.admin.ask_node(2, MetadataRequest(topics=[]), MetadataResponse, 12)
                assert metadata.controller_id != 1
            await cluster.node(1).stop()
            await cluster.node(1).start()
            await asyncio.sleep(HANDOVER_S)
            assert cluster.registration() == handed_over
            await write(cluster, b"during")
        await asyncio.sleep(15)
        assert cluster.registration().leader == 1
        assert await cluster.values() == [b"before", b"during"]

    run_cluster(scenario, EAGER_ELECTIONS, controllers_count=1)


def test_unreachable_broker_follows_where_it_is_needed():
    async def scenario(cluster):
        await cluster.start([NODE_IDS])
        await cluster.create("pair", [(1, 2)])
        await cluster.create("single", [(1,)])
        await write(cluster, b"before")
        with firewall(cluster, 1):
            await asyncio.sleep(HANDOVER_S + 5)
            topics = cluster.scene.newest_image().topics
            assert topics.partition("single", 0).leader == 1
            pair = topics.partition("pair", 0)
            assert (pair.leader, set(pair.isr)) == (2, {1, 2})
            await cluster.node(3).stop()
            await write(cluster, b"during")
            assert set(cluster.registration().isr) == {1, 2}

    run_cluster(scenario, controllers_count=1)


async def brief_firewalls(cluster):
    for _ in range(2):
        with firewall(cluster, 1):
            await asyncio.sleep(12)
        await asyncio.sleep(5)


async def one_follower_is_blocked(cluster):
    with firewall(cluster, 1, lambda source, port: source == cluster.node(2).name):
        await asyncio.sleep(HANDOVER_S)


async def followers_reach_no_broker(cluster):
    def drops(source, port):
        return source != cluster.node(1).name

    with firewall(cluster, 1, drops), firewall(cluster, 2, drops), firewall(cluster, 3, drops):
        await asyncio.sleep(HANDOVER_S)


async def slow_links(cluster):
    leader, *followers = (cluster.node(node_id).name for node_id in NODE_IDS)
    cluster.world.around.network.links.slow_down(both_ways([leader], followers), 1_600)
    await asyncio.sleep(HANDOVER_S)


async def followers_ignore_the_request(cluster):
    with patch("odradek.broker.handlers.describe_configs.brokers_to_probe", return_value=[]):
        await asyncio.sleep(HANDOVER_S)


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", [brief_firewalls, one_follower_is_blocked, followers_reach_no_broker, slow_links, followers_ignore_the_request]
)
def test_leader_stays(fault):
    async def scenario(cluster):
        await cluster.start()
        await write(cluster, b"before")
        await asyncio.sleep(1)
        before = cluster.registration()
        await fault(cluster)
        assert cluster.registration() == before

    run_cluster(scenario, controllers_count=1)
