"""Nodes and clients with default timeouts, when a host vanishes or a connection dies without being closed.

The simulated sockets have no keepalive, so these tests cover only what nodes and clients notice themselves.
"""

from __future__ import annotations

import asyncio
import random
from collections import defaultdict
from itertools import pairwise

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.avoided_brokers import AvoidedBrokers, sharing_avoided_brokers
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.lookups import CoordinatorKind
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import ConnectionLost
from odradek.client.producer.producer import Producer
from odradek.protocol.api_keys import BROKER_HEARTBEAT
from odradek.protocol.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.services.group_membership import GroupTerms, ServiceMember
from tests.broker.quorum.three_nodes import Cluster, active_controller, quorum_of
from tests.simulator.clients.group_witness import NoWitness
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.node import CLIENT_PORT, CONTROLLER_PORT
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.virtual_loop import Life
from tests.simulator.machine.world import World

SETTINGS = {
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "3",
    "group.initial.rebalance.delay.ms": "0",
}
CLIENT = "client"
PACE_S = 0.3
AFTER_FENCING_S_MAX = 3.0
ACTIVITIES = ("write", "transaction with a lost coordinator", "transaction with a lost leader", "read and commit")


class Scene:
    """Three nodes. `victim` leads both topics, coordinates the group and one transactional id, and is the only bootstrap address."""

    def __init__(self, seed, *, group_protocol="consumer"):
        self.world = World(seed=seed)
        self.cluster = Cluster(self.world, SETTINGS)
        self.network = self.world.around.network
        self.group_protocol = group_protocol
        self.times = defaultdict(list)
        self.written = []
        self.read = []
        self.is_running = True

    async def start_cluster(self, *, is_controller):
        await self.cluster.start()
        controller = await active_controller(self.cluster, self.cluster.node(1))
        self.victim_id = controller if is_controller else controller % 3 + 1
        self.victim = self.cluster.node(self.victim_id)
        self.survivors = [node for node in self.cluster.nodes if node is not self.victim]
        for topic in ("plain", "transactional"):
            await self.cluster.create(topic, leader=self.victim_id)

    async def start(self, *, is_controller):
        await self.start_cluster(is_controller=is_controller)
        self.tasks = [
            asyncio.create_task(work)
            for work in (
                self._write(),
                self._transact(ACTIVITIES[1], await self.key(CoordinatorKind.TRANSACTION, is_at_victim=True)),
                self._transact(ACTIVITIES[2], await self.key(CoordinatorKind.TRANSACTION, is_at_victim=False)),
                self._read(await self.key(CoordinatorKind.GROUP, is_at_victim=True)),
            )
        ]
        await self.until_all_progress()

    async def until_all_progress(self):
        since_s = now_s()
        await until(lambda: all(sum(at_s > since_s for at_s in self.times[name]) >= 2 for name in ACTIVITIES))

    async def finish(self):
        """Check that every record was stored and read once and in order."""
        await self.until_all_progress()
        self.is_running = False
        await asyncio.gather(*self.tasks)
        assert self.read == self.written

    def longest_pauses(self):
        return {name: round(max(after - before for before, after in pairwise(self.times[name])), 1) for name in ACTIVITIES}

    def is_fenced(self):
        return self.survivors[0].image.cluster.brokers[self.victim_id].is_fenced

    async def key(self, kind, *, is_at_victim):
        client = self.world.client("asker", self.victim)
        for number in range(100):
            request = FindCoordinatorRequest(key_type=kind, coordinator_keys=[f"key-{number}"])
            (found,) = (await client.request(request, FindCoordinatorResponse, 4)).coordinators
            if found.node_id >= 0 and (found.node_id == self.victim_id) == is_at_victim:
                return found.key
            await asyncio.sleep(0.05)
        raise AssertionError("no key has the wanted coordinator")

    def client(self, kind, settings):
        connector = connector_of(self.world.around.loop, self.network.host(CLIENT), Life(CLIENT), NoWitness)
        clock = self.world.around.clock
        bootstrap = f"{self.victim.name}:{CLIENT_PORT}"
        return kind(bootstrap, settings, connector=connector, rng=random.Random(self.world.seed), time_ns=lambda: clock.now_ms() * 10**6)

    async def _write(self):
        async with self.client(Producer, {}) as producer:
            deliveries = []
            while self.is_running:
                self.written.append(b"%d" % len(self.written))
                deliveries.append(asyncio.create_task(self._note_delivery(producer.send("plain", self.written[-1]))))
                await asyncio.sleep(PACE_S)
            await asyncio.gather(*deliveries)

    async def _note_delivery(self, delivery):
        await delivery
        self.times["write"].append(now_s())

    async def _transact(self, name, transactional_id):
        async with self.client(Producer, {"transactional.id": transactional_id}) as producer:
            while self.is_running:
                async with producer.transaction():
                    await producer.send("transactional", b"value")
                self.times[name].append(now_s())
                await asyncio.sleep(PACE_S)

    async def _read(self, group_id):
        settings = {"group.id": group_id, "group.protocol": self.group_protocol, "auto.offset.reset": "earliest"}
        async with self.client(Consumer, settings) as consumer:
            await consumer.subscribe(["plain"])
            while self.is_running or len(self.read) < len(self.written):
                records = await consumer.get_many(timeout_s=1)
                if records:
                    self.read += [record.value for record in records]
                    await consumer.commit()
                    self.times["read and commit"].append(now_s())


def now_s():
    return asyncio.get_running_loop().time()


async def until(condition):
    async with asyncio.timeout(90):
        while not condition():
            await asyncio.sleep(0.05)


@pytest.mark.parametrize(
    ("fault", "is_controller", "group_protocol"),
    [("isolated", False, "consumer"), ("isolated from nodes", False, "classic"), ("new address", True, "classic")],
)
def test_clients_resume_within_three_seconds_of_the_fencing(fault, is_controller, group_protocol):
    scene = Scene(seed=1, group_protocol=group_protocol)

    async def scenario():
        await scene.start(is_controller=is_controller)
        others = [node.name for node in scene.survivors] + ([] if fault == "isolated from nodes" else [CLIENT])
        links = list(both_ways([scene.victim.name], others))
        cut_s = now_s()
        scene.network.links.cut(links)
        await until(scene.is_fenced)
        fencing_s = now_s() - cut_s
        if fault == "new address":
            scene.network.host(scene.victim.name).change_address()
            await scene.victim.crash(CrashKind.PROCESS)
            scene.network.links.mend(links)
            await scene.victim.start()
        await scene.finish()
        return fencing_s

    fencing_s = scene.world.run(scenario())

    print(f"fencing took {fencing_s:.1f} s; longest pauses: {scene.longest_pauses()}")
    assert max(scene.longest_pauses().values()) <= fencing_s + AFTER_FENCING_S_MAX
    assert scene.world.mistakes == []


def test_retry_that_precedes_the_metadata_refresh_does_not_wait_for_the_fenced_broker():
    scene = Scene(seed=1)

    async def scenario():
        await scene.start_cluster(is_controller=False)
        connector = connector_of(scene.world.around.loop, scene.network.host(CLIENT), Life(CLIENT), NoWitness)
        async with NodePool([Address(scene.victim.name, CLIENT_PORT)], ClientIdentity("client", "1"), connector=connector) as pool:
            await Requester(pool).cluster([], Deadline.after(30))
            connection = await pool.to_node(scene.victim_id, 30)
            scene.network.links.cut(list(both_ways([scene.victim.name], [CLIENT, *(node.name for node in scene.survivors)])))
            with pytest.raises(ConnectionLost, match="no longer lists"):
                await connection.request(DescribeGroupsRequest(groups=["any"]), DescribeGroupsResponse, 30)
            abandoned_s = now_s()
            await asyncio.sleep(0.1)
            with pytest.raises(ConnectionLost, match="no longer lists"):
                await pool.to_node(scene.victim_id, 30)
            return now_s() - abandoned_s

    assert scene.world.run(scenario()) < 0.3


def test_clients_keep_their_connections_to_a_slow_broker():
    scene = Scene(seed=2)

    async def scenario():
        await scene.start(is_controller=False)
        host = scene.network.host(CLIENT)
        connections = [end for end in host.connections() if end.peer_address[0] == scene.victim.name]
        links = [(scene.victim.name, CLIENT)]
        scene.network.links.cut(links)
        await asyncio.sleep(8)
        scene.network.links.mend(links)
        await scene.until_all_progress()
        assert connections
        assert [end for end in connections if end.is_closed] == []
        await scene.finish()

    scene.world.run(scenario())

    assert min(scene.longest_pauses().values()) >= 8
    assert scene.world.mistakes == []


@pytest.mark.parametrize("session_ms", ["9000", "6000"])
def test_broker_keeps_its_session_when_its_heartbeat_connection_dies(session_ms):
    world = World(seed=3)
    cluster = Cluster(world, {"broker.session.timeout.ms": session_ms})

    async def scenario():
        await cluster.start()
        controller = cluster.node(await active_controller(cluster, cluster.node(1)))
        broker_id = cluster.nodes.index(controller) or 2

        def silence_heartbeats(end, data):
            is_heartbeat = data[4:6] == BROKER_HEARTBEAT.to_bytes(2, "big")
            if is_heartbeat and end.getsockname()[0] == cluster.node(broker_id).name and end.peer_address[1] == CONTROLLER_PORT:
                end.silence()
                world.around.network.wire.on_sent = None

        world.around.network.wire.on_sent = silence_heartbeats
        await until(lambda: world.around.network.wire.on_sent is None)
        for _ in range(120):
            await asyncio.sleep(0.1)
            assert not controller.image.cluster.brokers[broker_id].is_fenced

    world.run(scenario())

    assert world.mistakes == []


def test_controller_stays_active_when_all_its_connections_die():
    world = World(seed=5)
    cluster = Cluster(world)

    async def scenario():
        await cluster.start()
        controller = cluster.node(await active_controller(cluster, cluster.node(1)))
        epoch = (await quorum_of(cluster, controller)).leader_epoch
        for _ in range(5):
            for end in world.around.network.host(controller.name).connections():
                if end.getsockname()[1] == CONTROLLER_PORT:
                    end.silence()
            await asyncio.sleep(10.1)
        assert (await quorum_of(cluster, controller)).leader_epoch == epoch

    world.run(scenario())

    assert world.mistakes == []


@pytest.mark.parametrize(("fault", "after_fencing_s_max"), [("isolated", 3), ("killed and restarted", 3), ("isolated from nodes", 11)])
def test_producer_without_acknowledgements_follows_a_failover(fault, after_fencing_s_max):
    scene = Scene(seed=6)

    async def write(producer):
        while True:
            producer.send("plain", b"%f" % now_s())
            await asyncio.sleep(PACE_S)

    async def scenario():
        await scene.start_cluster(is_controller=False)
        async with scene.client(Producer, {"acks": 0}) as producer:
            writing = asyncio.create_task(write(producer))
            await asyncio.sleep(2)
            others = [node.name for node in scene.survivors] + ([] if fault == "isolated from nodes" else [CLIENT])
            links = list(both_ways([scene.victim.name], others))
            scene.network.links.cut(links)
            await until(scene.is_fenced)
            fenced_s = now_s()
            if fault == "killed and restarted":
                # The broker accepts connections again, but no longer leads.
                await scene.victim.crash(CrashKind.PROCESS)
                scene.network.links.mend(links)
                await scene.victim.start()
            await asyncio.sleep(after_fencing_s_max)
            writing.cancel()
        scene.network.links.mend(links)
        await asyncio.sleep(15)
        async with scene.client(Consumer, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition("plain", 0)])
            records = []
            while fetched := await consumer.get_many(timeout_s=5):
                records += fetched
        assert [record for record in records if float(record.value) > fenced_s]

    scene.world.run(scenario())

    assert scene.world.mistakes == []


@pytest.mark.parametrize("stale_role", ["leader", "coordinator"])
def test_replaced_broker_cannot_fence_a_producer(stale_role):
    scene = Scene(seed=8)

    async def scenario():
        await scene.start_cluster(is_controller=False)
        await scene.cluster.create("elsewhere", leader=scene.victim_id % 3 + 1)
        transactional_id = await scene.key(CoordinatorKind.TRANSACTION, is_at_victim=True)
        async with scene.client(Producer, {"transactional.id": transactional_id}) as producer:
            await producer.partitions("plain")
            async with producer.transaction():
                await producer.send("elsewhere", b"before")
            await asyncio.sleep(1)
            stale_cluster = await producer._requester.cluster(["plain"], Deadline.after(5))
            scene.network.links.cut(list(both_ways([scene.victim.name], [node.name for node in scene.survivors])))
            await until(scene.is_fenced)
            await asyncio.sleep(1)
            # This moves the producer's epoch past the one that the victim knows.
            async with producer.transaction():
                await producer.send("elsewhere", b"during")

            async with producer.transaction():
                if stale_role == "leader":
                    producer._leaders._topics["plain"] = stale_cluster.topics["plain"]
                await producer.send("plain" if stale_role == "leader" else "elsewhere", b"after")
                if stale_role == "coordinator":
                    pool = producer._requester.pool
                    pool._avoided = AvoidedBrokers()
                    stale = await pool.to_node(scene.victim_id, 5)
                    for connection in [connection for connection in pool._usable() if connection is not stale]:
                        await connection.close()

    scene.world.run(scenario())


def test_idle_client_avoids_the_broker_that_a_related_client_has_abandoned():
    scene = Scene(seed=7)

    async def scenario():
        await scene.start_cluster(is_controller=False)
        with sharing_avoided_brokers():
            async with scene.client(Producer, {}) as busy, scene.client(Producer, {}) as idle:
                await busy.send("plain", b"before")
                await idle.partitions("plain")
                scene.network.links.cut(list(both_ways([scene.victim.name], [CLIENT, *(node.name for node in scene.survivors)])))
                await busy.send("plain", b"during")
                start_s = now_s()
                await idle.partitions("transactional")
                return now_s() - start_s

    assert scene.world.run(scenario()) < 0.4


def test_service_keeps_its_session_when_its_heartbeat_connection_dies():
    world = World(seed=4)
    cluster = Cluster(world, SETTINGS)
    host = world.around.network.host(CLIENT)

    async def share(joined):
        return {}

    async def scenario():
        await cluster.start()
        connector = connector_of(world.around.loop, host, Life(CLIENT), NoWitness)
        async with NodePool([Address("node-1", CLIENT_PORT)], ClientIdentity("service", "1"), connector=connector) as pool:
            coordinator = GroupCoordinator(Requester(pool), "servers", 30, lists_brokers=True)
            await coordinator.ask(DescribeGroupsRequest(groups=["servers"]), DescribeGroupsResponse)
            await asyncio.sleep(1)
            member = ServiceMember(coordinator, GroupTerms(protocol_type="test", protocol="test", session_s=10, rebalance_s=10))
            await member.join(lambda: b"", share)
            for end in host.connections():
                if end.peer_address[0] == cluster.node(coordinator.node_id).name:
                    end.silence()
            until_s = now_s() + 15

            async def pause():
                await asyncio.sleep(3)
                return now_s() > until_s

            return await member.stay(pause)

    is_still_in_session = world.run(scenario())

    assert is_still_in_session
    assert world.mistakes == []
