"""Whole brokers and three controllers go through a registration storm, the loss of a rack and a rolling restart.

    python -m tests.simulator.large_cluster --brokers 25 50 100 [--batch 1] [--seed 1]

Every node is unmodified and has Kafka's default timeouts. Producers write with `acks=all` throughout. The run fails if a partition stays
without a leader, a healthy broker is fenced, two nodes disagree about the metadata, or a replica lacks an acknowledged record. For each
phase the command prints the virtual time, the CPU time of the whole simulation, and the traffic between the nodes.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from odradek.base.error_codes import ErrorCode
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.batch import decode_records
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.checkers.record_ledger import RecordLedger, TopicRules, Write
from tests.simulator.checkers.replica_checks import ClusterWitness, batches_of, check_metadata_logs, check_replicas
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.cluster_client import ClusterView
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.machine.cluster import form_cluster
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.traffic import CONNECTIONS, Traffic
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario

RACKS_COUNT = 3
TOPICS = ("orders", "payments")
PRODUCERS_COUNT = 4
PRODUCE_PAUSE_S = 0.05
IDLE_S = 2
POLL_S = 0.02
WAIT_S_MAX = 60
SETTINGS = {
    "min.insync.replicas": "2",
    "leader.imbalance.check.interval.seconds": "10",
    # These are Kafka's defaults, which the simulator otherwise shortens.
    "log.retention.check.interval.ms": "300000",
    "log.flush.offset.checkpoint.interval.ms": "60000",
    "log.flush.start.offset.checkpoint.interval.ms": "60000",
}


@dataclass(frozen=True, slots=True)
class Phase:
    """The cost of one phase. `traffic` is as in `Traffic.counts`."""

    name: str
    virtual_s: float
    cpu_s: float
    traffic: Counter[str]

    def __str__(self) -> str:
        requests = Counter({name: count for name, count in self.traffic.items() if name != CONNECTIONS})
        most = ", ".join(f"{count:,} {name}" for name, count in requests.most_common(4))
        return (
            f"{self.name:<20}{self.virtual_s:7.1f} s virtual{self.cpu_s:7.1f} s CPU{self.traffic[CONNECTIONS]:7,} new connections"
            f"{requests.total():9,} requests: {most}"
        )


class LargeCluster:
    """One run. Each topic has one partition per broker, with a replica in every rack. Each rack also has one controller."""

    def __init__(self, seed: int, brokers_count: int, on_phase: Callable[[Phase], object], *, batch_size: int = 1) -> None:
        self._batch_size = batch_size
        self._world = world = World(seed, lines_max=60)
        self._on_phase = on_phase
        nodes = form_cluster(world, brokers_count, SETTINGS, controllers_count=RACKS_COUNT)
        self._brokers = dict(enumerate(nodes[:brokers_count], start=1))
        self._controllers = nodes[brokers_count:]
        for broker_id, broker in self._brokers.items():
            broker.configure({"broker.rack": f"rack-{broker_id % RACKS_COUNT}"})
        view = ClusterView({broker_id: broker.address for broker_id, broker in self._brokers.items()})
        self._scene = ClusterScene(world.around, nodes[0], AllCheckers(()), nodes=nodes, view=view)
        self._ledgers = [RecordLedger(topic, index, TopicRules()) for topic in TOPICS for index in range(brokers_count)]
        self._traffic = Traffic()
        world.around.network.wire.on_sent = self._traffic.on_sent
        self._image = EMPTY_IMAGE
        # The brokers that the scenario has taken down, and that may therefore be fenced.
        self._down: set[int] = set()
        self._quorum_leader: object = None
        self._witness = ClusterWitness(world.mistakes)
        world.trace.on_note = self._on_note
        for node in nodes:
            self._witness.watch(node)
            node.metadata_subscriber = self

    def run(self) -> Outcome:
        return run_scenario(self._world, self._scenario(), self._scene)

    def _on_note(self, who, event, fields) -> None:
        self._witness.on_note(who, event, fields)
        if event == "INFO quorum leadership changed":
            self._quorum_leader = fields["leader"]
        elif event == "WARNING controlled shutdown did not complete":
            self._scene.count("incomplete controlled shutdowns")

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Implements `MetadataSubscriber` for all nodes."""
        before = self._image
        if image.offset <= before.offset:
            return
        self._image = image
        for broker_id, broker in before.cluster.brokers.items():
            if not broker.is_fenced and image.cluster.brokers[broker_id].is_fenced and broker_id not in self._down:
                self._world.mistakes.append(f"broker {broker_id} was fenced although it is healthy")

    async def _scenario(self) -> None:
        await self._phase("registration storm", self._start(self._scene.nodes))
        await self._phase("topic creation", self._create_topics())
        await self._phase("idle", asyncio.sleep(IDLE_S))
        async with asyncio.TaskGroup() as producers:
            for number in range(PRODUCERS_COUNT):
                producers.create_task(self._produce(f"producer-{number}"))
            await self._phase("first writes", self._write_everywhere("first"))
            await self._lose_and_restore_rack()
            await self._phase("rolling restart", self._roll())
            self._scene.is_over = True
        await self._write_everywhere("last")
        self._verify()

    async def _phase(self, name: str, work: Awaitable[None]) -> None:
        started_ms, started_cpu_s, counts = self._scene.now_ms, time.process_time(), self._traffic.counts.copy()
        await work
        virtual_s, cpu_s = (self._scene.now_ms - started_ms) / 1000, time.process_time() - started_cpu_s
        self._on_phase(Phase(name, virtual_s, cpu_s, self._traffic.counts - counts))

    async def _until(self, what: str, is_reached: Callable[[], bool]) -> None:
        deadline_ms = self._scene.now_ms + WAIT_S_MAX * 1000
        while not is_reached():
            if self._scene.now_ms > deadline_ms:
                raise BrokenPromise("recovers", f"not within {WAIT_S_MAX} s: {what}; {self._scene.lacking()}")
            await asyncio.sleep(POLL_S)

    def _partitions(self):
        return [state for topic in self._image.topics.by_id.values() for state in topic.partitions.values()]

    async def _start(self, nodes: Sequence[SimulatedNode]) -> None:
        """Start `nodes` concurrently, and wait for full ISRs."""
        await asyncio.gather(*(node.start() for node in nodes))
        await self._until("full ISRs", lambda: all(len(state.isr) == RACKS_COUNT for state in self._partitions()))
        self._down.clear()

    async def _create_topics(self) -> None:
        client = self._scene.client("admin")
        for name in TOPICS:
            request = CreateTopicsRequest(topics=[CreatableTopic(name, len(self._brokers), RACKS_COUNT)], timeout_ms=5_000)
            with suppress(NoResponse):
                await client.request(request, CreateTopicsResponse, 7)
        await self._until(
            "every node knows the topics", lambda: all(len(node.image.topics.by_id) == len(TOPICS) for node in self._scene.nodes)
        )

    async def _lose_and_restore_rack(self) -> None:
        """Cut the power of the rack with the active controller. Its hosts refuse no connection, so only timeouts reveal the loss."""
        rack = self._quorum_leader % RACKS_COUNT
        lost = [node for node_id, node in enumerate(self._scene.nodes, start=1) if node_id % RACKS_COUNT == rack]
        self._down = {broker_id for broker_id in self._brokers if broker_id % RACKS_COUNT == rack}
        links = self._world.around.network.links
        cut = list(both_ways([node.name for node in lost], [node.name for node in self._scene.nodes]))

        async def lose() -> None:
            links.cut(cut)
            await asyncio.gather(*(node.crash(CrashKind.POWER) for node in lost))
            await self._until("the rack is fenced", lambda: all(self._image.cluster.brokers[one].is_fenced for one in self._down))
            await self._write_everywhere("without the rack")

        await self._phase("loss of a rack", lose())
        links.mend(cut)
        await self._phase("return of the rack", self._start(lost))

    async def _roll(self) -> None:
        """Restart the controllers one at a time, and then the brokers in batches within a rack."""
        for controller in self._controllers:
            await controller.stop()
            await self._start([controller])
        racks = [list(self._brokers)[rack::RACKS_COUNT] for rack in range(RACKS_COUNT)]
        for batch in [rack[first : first + self._batch_size] for rack in racks for first in range(0, len(rack), self._batch_size)]:
            self._down = set(batch)
            brokers = [self._brokers[broker_id] for broker_id in batch]
            await asyncio.gather(*(broker.stop() for broker in brokers))
            await self._start(brokers)
            # The simulator disables the garbage collector, and every life of a node leaves reference cycles.
            gc.collect(0)

    async def _produce(self, name: str) -> None:
        client, rng = self._scene.client(name, timeout_ms=2_000), self._scene.rng_for(name)
        while not self._scene.is_over:
            await self._write(client, rng.choice(self._ledgers), f"{name} {self._scene.now_ms}")
            await asyncio.sleep(PRODUCE_PAUSE_S)

    async def _write_everywhere(self, label: str) -> None:
        """Wait until every partition has acknowledged one more record."""

        async def write(ledger: RecordLedger) -> None:
            client, deadline_ms = self._scene.client(f"{label} {ledger}", timeout_ms=2_000), self._scene.now_ms + WAIT_S_MAX * 1000
            while not await self._write(client, ledger, f"{label} {self._scene.now_ms}"):
                if self._scene.now_ms > deadline_ms:
                    raise BrokenPromise("recovers", f"{ledger} has accepted no write for {WAIT_S_MAX} s ({label})")
                await asyncio.sleep(PRODUCE_PAUSE_S)
            client.close()

        await asyncio.gather(*map(write, self._ledgers))

    async def _write(self, client, ledger: RecordLedger, text: str) -> bool:
        write = Write(text.encode(), text.encode(), self._scene.now_ms, leader_epoch=0)
        ledger.send(write)
        batch = encode_batch([Record(timestamp=write.sent_ms, key=write.key, value=write.value)])
        topic = TopicProduceData(name=ledger.topic, partition_data=[PartitionProduceData(index=ledger.index, records=batch)])
        try:
            response = await client.request(ProduceRequest(acks=-1, timeout_ms=1_500, topic_data=[topic]), ProduceResponse, 9)
        except NoResponse:
            return False
        result = response.responses[0].partition_responses[0]
        if result.error_code != ErrorCode.NONE:
            return False
        ledger.acknowledge(write, result.base_offset)
        self._scene.count("acknowledged records")
        return True

    def _verify(self) -> None:
        for ledger in self._ledgers:
            replicas = [self._brokers[broker_id] for broker_id in self._image.topics.partition(ledger.topic, ledger.index).replicas]
            check_replicas(replicas, ledger.topic, ledger.index, end_offset=ledger.acknowledged[-1].offset + 1)
            for replica in replicas:
                records = [
                    record for data in batches_of(replica, ledger.topic, ledger.index).values() for record in decode_records(data, 0)
                ]
                ledger.check(replica.name, {record.offset: (record.key, record.value) for record in records}, self._scene.now_ms)
        check_metadata_logs(self._scene.nodes)
        for node in self._scene.nodes:
            self._witness.on_metadata_update(MetadataDelta(node.image), node.image)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run every size, and return 0 if all runs pass."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulator.large_cluster", description=__doc__.partition("\n")[0])
    parser.add_argument("--brokers", type=int, nargs="+", default=[100], metavar="N", help="one run for each size (default: 100)")
    parser.add_argument("--batch", type=int, default=1, metavar="N", help="brokers of one rack that restart together (default: 1)")
    parser.add_argument("--seed", type=int, default=time.time_ns() % 1_000_000_000, help="default: a new one")
    options = parser.parse_args(arguments)
    if min(options.brokers) < RACKS_COUNT or options.batch < 1:
        parser.error(f"--brokers must be at least {RACKS_COUNT}, and --batch at least 1")
    for brokers_count in options.brokers:
        print(f"{brokers_count} brokers, seed {options.seed}", flush=True)
        outcome = LargeCluster(options.seed, brokers_count, lambda phase: print(f"  {phase}", flush=True), batch_size=options.batch).run()
        if outcome.failure is not None:
            print(outcome.scenario())
            return 1
        print("  passed: " + ", ".join(f"{count:,} {what}" for what, count in outcome.counts.items()), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
