"""Self-balancing on whole simulated nodes: full disks, the throttle, and a move that loses one of its two targets."""

import asyncio
import gc

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.broker.logs.journal_retirement import RETIREMENT_AGE_MS
from odradek.broker.metrics.self_balancing import self_balancing_families
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.config.resource_type import ResourceType
from tests.simulator.checkers.replica_checks import batches_of
from tests.simulator.clients.programs import Machine
from tests.simulator.elasticity.cluster import ElasticCluster
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.filesystem import SimulatedFileSystem
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario

pytestmark = pytest.mark.slow

MIB = 1 << 20
TOPIC = "orders"
THROTTLE = "odradek.self.balancing.throttle.bytes.per.second"
SETTINGS = {
    "odradek.self.balancing.enable": "true",
    "odradek.self.balancing.interval.ms": "1000",
    "odradek.self.balancing.broker.timeout.ms": "3000",
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "1000",
    "replica.fetch.wait.max.ms": "1000",
    "replica.fetch.max.bytes": "100000",
    "log.segment.delete.delay.ms": "4000",
}


def simulate(scenario, settings=None):
    """Run `scenario(cluster, admin, fill)` on three nodes. `fill` creates the topic and writes `size` bytes to each partition."""
    world = World(1, lines_max=60)
    cluster = ElasticCluster(world, SETTINGS | (settings or {}))
    operator = Machine(cluster.scene, "operator")
    written = {}

    def batches(index):
        return batches_of(cluster.machines[cluster.states()[TOPIC, index].leader].node, TOPIC, index)

    async def program():
        async with operator.admin() as admin:

            async def fill(assignments, size):
                (await admin.create_topics({TOPIC: NewTopic(assignments=assignments)})).all()
                async with operator.producer({"compression.type": "none"}) as producer:
                    for index in range(len(assignments)):
                        await producer.send_many(TOPIC, [bytes(MIB // 16)] * (16 * size // MIB), partitions=[index] * (16 * size // MIB))
                        written[index] = batches(index)

            await scenario(cluster, admin, fill)

    async def run():
        await cluster.start()
        await operator.run(program())
        await cluster.scene.until_whole()
        cluster.compare_replicas()
        assert all(written[index] and batches(index) == written[index] for index in written)

    outcome = run_scenario(world, run(), cluster.scene)
    gc.collect()
    assert outcome.failure is None, "\n".join([outcome.scenario(), *map(str, cluster.reports)])


class Disks:
    """Gives log directories their own capacity. The simulator otherwise has one file system for each node."""

    def __init__(self, monkeypatch):
        self._capacities = {}
        monkeypatch.setattr(SimulatedFileSystem, "total_bytes", lambda mount, path: self._total(mount, path))
        monkeypatch.setattr(SimulatedFileSystem, "usable_bytes", lambda mount, path: self._total(mount, path) - self._used(mount, path))

    def fill_to(self, node, path, ratio):
        mount = node.disk.mount()
        self._capacities[mount.volume, path] = int(self._used(mount, path) / ratio)

    def ratio(self, node, path):
        mount = node.disk.mount()
        return self._used(mount, path) / self._total(mount, path)

    def _total(self, mount, path):
        return self._capacities.get((mount.volume, path), 100 * MIB)

    def _used(self, mount, path):
        return sum(len(stored.content) for stored in mount.volume.root.entries[path.strip("/")].files())


async def wait_for_empty_journals():
    """A journal would take half of these tiny disks. The time is virtual."""
    await asyncio.sleep(2 * RETIREMENT_AGE_MS / 1_000)


def metrics(cluster):
    families = self_balancing_families(cluster.machines[cluster.controller_id].node._run._control.balancing)
    return {
        " ".join((metric.name.removeprefix("odradek_self_balancing_"), *labels)): value
        for metric, rows in families
        for labels, value in rows
    }


@pytest.mark.parametrize("has_restart", [False, True])
def test_full_disk_is_relieved_within_its_broker(monkeypatch, has_restart):
    disks = Disks(monkeypatch)

    async def scenario(cluster, admin, fill):
        await fill([(1, 2, 3), (2, 3, 1), (3, 1, 2)] * 2, MIB)
        await wait_for_empty_journals()
        machine = cluster.machines[cluster.controller_id]
        if has_restart:
            await admin.alter_broker_settings([machine.node_id], {"replica.alter.log.dirs.io.max.bytes.per.second": 200_000})
        disks.fill_to(machine.node, "/more", 0.95)
        await cluster.until("a replica moves", lambda: cluster.reported("to another disk"))
        if has_restart:
            await asyncio.sleep(1)
            await machine.crash(CrashKind.PROCESS)
            await machine.start()
        await cluster.until("the disk is relieved", lambda: disks.ratio(machine.node, "/more") < 0.8)
        await asyncio.sleep(10)
        moves = [(fields["partition"], fields["directory"]) for fields in cluster.reported("to another disk")]
        assert [directory for _, directory in moves[:2]] == ["/data"] * 2
        # The next controller can measure the broker before it has resumed its moves. It then requests the same ones once more.
        assert moves[2:] in ([[], moves[:2]] if has_restart else [[]])
        assert not cluster.reported("moves a partition")
        assert not cluster.reported("is waiting")

    simulate(scenario, {"log.dirs": "/data,/more"})


def test_full_disk_is_relieved_by_other_brokers_and_no_further_than_needed(monkeypatch):
    disks = Disks(monkeypatch)

    async def scenario(cluster, admin, fill):
        await fill([(1,), (2,), (3,)] * 4, MIB)
        await wait_for_empty_journals()
        node = cluster.machines[1].node
        disks.fill_to(node, "/data", 0.95)
        await cluster.until("the disk is relieved", lambda: disks.ratio(node, "/data") < 0.8)
        await asyncio.sleep(15)
        assert [fields["reason"] for fields in cluster.reported("moves a partition")] == ["/data on broker 1 is 95% full"]
        assert cluster.counts()[1] == 3
        assert {name: value for name, value in metrics(cluster).items() if value} == {"actions_total move": 1}

    simulate(scenario)


def test_rebuild_is_throttled_across_a_failover_and_writes_no_setting():
    async def scenario(cluster, admin, fill):
        controller_id = cluster.controller_id
        source, target = (one for one in cluster.machines if one != controller_id)
        await cluster.add(4)
        await cluster.until_ready()
        await fill([(source, 4)], 2 * MIB)
        await admin.alter_broker_settings([controller_id], {"cordoned.log.dirs": "*"})
        await cluster.until("the cordon", lambda: cluster.image.cluster.brokers[controller_id].cordoned_directories)
        configs = cluster.image.configs
        await cluster.take_out(4).crash(CrashKind.POWER)
        await cluster.until("the rebuild starts", cluster.has_moves)
        started_ms = cluster.scene.now_ms
        assert metrics(cluster)["pending_moves"] <= 1
        await cluster.machines[controller_id].crash(CrashKind.PROCESS)
        await cluster.machines[controller_id].start()
        await cluster.until("the rebuild ends", lambda: not cluster.has_moves())
        assert 15_000 < cluster.scene.now_ms - started_ms < 30_000
        assert cluster.states()[TOPIC, 0].replicas == (source, target)
        assert cluster.image.configs == configs

    simulate(scenario, {THROTTLE: "100000"})


@pytest.mark.parametrize("own_side", ["leader", "follower", "both"])
def test_operators_throttle_replaces_the_limit_on_its_side(own_side):
    async def scenario(cluster, admin, fill):
        await fill([(1,)], MIB)
        sides = ("leader", "follower") if own_side == "both" else (own_side,)
        (
            await admin.alter_topic_settings([TOPIC], {f"{side}.replication.throttled.replicas": "*" for side in ("leader", "follower")})
        ).all()
        (await admin.alter_broker_settings([1, 2], {f"{side}.replication.throttled.rate": 100 * MIB for side in sides})).all()
        await asyncio.sleep(0.5)
        (await admin.reassign_replicas({TopicPartition(TOPIC, 0): [2]})).all()
        await asyncio.sleep(3)
        assert cluster.has_moves() == (own_side != "both")

    simulate(scenario, {THROTTLE: "150000"})


def test_move_that_loses_one_of_two_targets_keeps_the_other():
    async def scenario(cluster, admin, fill):
        await cluster.add(4)
        await cluster.until_ready()
        await fill([(1, 2)], MIB)
        await cluster.take_out(4).crash(CrashKind.POWER)
        (await admin.reassign_replicas({TopicPartition(TOPIC, 0): [3, 4]})).all()
        await cluster.until("the move is redirected", lambda: cluster.reported("redirected a reassignment"))
        await cluster.until("the move ends", lambda: not cluster.has_moves())
        assert cluster.states()[TOPIC, 0].replicas in ((3, 1), (3, 2))
        assert cluster.reported("redirected a reassignment")[0]["reason"] == "broker 4 is down"
        assert [fields["broker"] for fields in cluster.reported("unless it returns")] == [4]

    simulate(scenario)


@pytest.mark.parametrize("at_start", ["true", "false"])
def test_dynamic_settings_pause_it_start_it_and_exclude_topics(at_start):
    enable, exclude = "odradek.self.balancing.enable", "odradek.self.balancing.exclude.topics"
    defaults = Resource(ResourceType.BROKER, "")

    async def scenario(cluster, admin, fill):
        (await admin.settings.alter({defaults: {enable: "false"}})).all()
        assert (await admin.settings.alter({defaults: {enable: "later"}})).refused
        await fill([(1,)] * 6, MIB // 16)
        await asyncio.sleep(6)
        assert (await admin.settings.describe([defaults])).single()[enable].value == "false"
        (await admin.settings.alter({defaults: {enable: "true", exclude: TOPIC}})).all()
        await asyncio.sleep(6)
        assert not cluster.reported("moves a partition")
        (await admin.settings.alter({defaults: {exclude: None}})).all()
        await cluster.until("the balance", lambda: cluster.counts()[1] == 2 and not cluster.has_moves())

    simulate(scenario, {enable: at_start})
