"""The measured operations. Each runs at a fixed rate, so its count includes its share of the nodes' background work."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from itertools import count
from typing import ClassVar, Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.instructions.clients import ACKS_ALL, TIMEOUT_MS, ClassicMember, ConsumerMember, Producer, Reader, ShareMember
from benchmarks.instructions.cluster import NODE_IDS
from benchmarks.instructions.scene import (
    BULK,
    GROUP,
    JOBS,
    PREFIX,
    REPLICAS,
    RESULTS,
    SHARE,
    TRANSACTION,
    WRITES,
    Scene,
    leader_of,
    partitions_on,
)
from odradek.protocol.messages.end_txn import EndTxnRequest
from odradek.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record

HEARTBEAT_INTERVAL_S: Final = 1.0
# How long a share group needs to initialize its partitions, and then their leaders to load them.
SETTLING_S: Final = 0.4


class Load:
    """A step is one call of `step`, and has `OPERATIONS_PER_STEP` operations. Every response is checked for errors."""

    OPERATION: ClassVar[str]
    STEPS_PER_S: ClassVar[int]
    OPERATIONS_PER_STEP: ClassVar[int] = 1
    # The virtual seconds for `start` and the warm-up, for the measured steps, and for `finish`.
    START_S: ClassVar[int] = 1
    MEASURED_S: ClassVar[int] = 1
    FINISH_S: ClassVar[int] = 1

    def __init__(self, scene: Scene) -> None:
        self.scene = scene

    async def start(self) -> None:
        """Connect the clients."""

    async def step(self, number: int) -> None:
        """Send the requests of one step, and wait for their responses."""

    async def finish(self, steps_count: int) -> None:
        """Check that the readers have received everything, and leave the groups whose sessions would expire during another load."""

    async def classic_member(self, node_id: int, stem: str) -> ClassicMember:
        member = ClassicMember(await self.scene.connect(node_id), await self.scene.name_on(node_id, GROUP, stem))
        await self.scene.retried(member.join)
        return member


def _require_count(found: int, expected: int) -> None:
    if found != expected:
        raise NotMeasurable(f"a reader has received {found} of {expected} records")


class Idle(Load):
    OPERATION = "a second without clients"
    STEPS_PER_S = 1
    MEASURED_S = 5


class Write(Load):
    OPERATION = "a 200 B record with acks=all and three replicas, and its reader"
    STEPS_PER_S = 150

    async def start(self) -> None:
        self._producer = Producer(self.scene, WRITES)
        self._reader = Reader(self.scene, WRITES)
        await self._producer.start()
        await self._reader.start()

    async def step(self, number: int) -> None:
        partition = number % len(REPLICAS[WRITES])
        await self._producer.send(leader_of(WRITES, partition), [partition], 200)

    async def finish(self, steps_count: int) -> None:
        _require_count(self._reader.records_count, steps_count)


class Commit(Load):
    OPERATION = "a commit of 12 offsets by a member of a classic group"
    STEPS_PER_S = 150

    async def start(self) -> None:
        self._members = [await self.classic_member(node_id, f"commits-{number}") for number, node_id in enumerate(NODE_IDS * 2)]

    async def step(self, number: int) -> None:
        member = self._members[number % len(self._members)]
        offsets = [OffsetCommitRequestPartition(index, number, -1, member.member_id) for index in range(len(REPLICAS[WRITES]))]
        topic = OffsetCommitRequestTopic(WRITES, partitions=offsets)
        await member.connection.call(OffsetCommitRequest(member.group_id, member.generation, member.member_id, topics=[topic]), 9)


class Transaction(Load):
    OPERATION = "a transaction of 24 records in 6 partitions and 3 offsets, and its reader"
    STEPS_PER_S = 15
    RECORDS_PER_PARTITION: Final = 4
    # The coordinators of each producer's transactions and of its group. One pair in three is on the same node, as it is on average.
    COORDINATORS: Final = ((1, 1), (2, 3), (3, 2))

    async def start(self) -> None:
        self._clients = []
        for coordinator_id, group_coordinator_id in self.COORDINATORS:
            producer = Producer(self.scene, RESULTS, await self.scene.name_on(coordinator_id, TRANSACTION, "transform"))
            await producer.start(coordinator_id)
            self._clients.append((producer, coordinator_id, await self.classic_member(group_coordinator_id, "transform")))
        self._reader = Reader(self.scene, RESULTS, is_read_committed=True)
        await self._reader.start()

    async def step(self, number: int) -> None:
        producer, coordinator_id, member = self._clients[number % len(self._clients)]
        transactional_id = producer.transactional_id or ""
        for node_id in NODE_IDS:
            await producer.send(node_id, partitions_on(node_id, RESULTS), 200, self.RECORDS_PER_PARTITION)
        offsets = [TxnOffsetCommitRequestPartition(index, number, -1, member.member_id) for index in range(3)]
        commit = TxnOffsetCommitRequest(
            transactional_id,
            member.group_id,
            producer.producer_id,
            producer.epoch,
            member.generation,
            member.member_id,
            topics=[TxnOffsetCommitRequestTopic(WRITES, partitions=offsets)],
        )
        await member.connection.call(commit, 5)
        end = EndTxnRequest(transactional_id, producer.producer_id, producer.epoch, committed=True)
        ended = await producer.connections[coordinator_id].call(end, 5)
        producer.use_epoch(ended.producer_id, ended.producer_epoch)

    async def finish(self, steps_count: int) -> None:
        _require_count(self._reader.records_count, steps_count * len(REPLICAS[RESULTS]) * self.RECORDS_PER_PARTITION)


class ShareJob(Load):
    OPERATION = "a 500 B job for a share group of 12: written, fetched and accepted"
    STEPS_PER_S = 75
    START_S = 2
    MEMBERS_COUNT: Final = 12

    async def start(self) -> None:
        scene = self.scene
        group_id = await self._group_id()
        (coordinator_id,) = await scene.coordinators(GROUP, [group_id])
        coordinator = await scene.connect(coordinator_id)
        self._members = [ShareMember(scene, coordinator, group_id, number) for number in range(self.MEMBERS_COUNT)]
        self._is_ending = False
        for member in self._members:
            await scene.retried(member.heartbeat)
        await scene.lockstep.sleep(SETTLING_S)
        for number, member in enumerate(self._members):
            partition = number % len(REPLICAS[JOBS])
            await member.heartbeat()
            scene.lockstep.spawn(member.work(await scene.connect(leader_of(JOBS, partition)), partition))
        scene.lockstep.spawn(self._send_heartbeats())
        self._producer = Producer(scene, JOBS)
        await self._producer.start()
        await scene.lockstep.sleep(SETTLING_S)

    async def _group_id(self) -> str:
        """Return a group for which a third of the partitions have their share coordinator on their leader, as they do on average."""
        partitions = range(len(REPLICAS[JOBS]))
        for number in count(100):
            group_id = f"{PREFIX}workers-{number}"
            found = await self.scene.coordinators(SHARE, [self.scene.share_key(group_id, index) for index in partitions])
            if sum(found[index] == leader_of(JOBS, index) for index in partitions) * len(NODE_IDS) == len(partitions):
                break
        return group_id

    async def _send_heartbeats(self) -> None:
        while not self._is_ending:
            for member in self._members:
                await member.heartbeat()
            await self.scene.lockstep.sleep(HEARTBEAT_INTERVAL_S)
        for member in self._members:
            await member.leave()

    async def step(self, number: int) -> None:
        partition = number % len(REPLICAS[JOBS])
        await self._producer.send(leader_of(JOBS, partition), [partition], 500)

    async def finish(self, steps_count: int) -> None:
        _require_count(sum(member.jobs_count for member in self._members), steps_count)
        self._is_ending = True
        await self.scene.lockstep.sleep(HEARTBEAT_INTERVAL_S - SETTLING_S / 2)


class Heartbeat(Load):
    OPERATION = "a heartbeat; classic and KIP-848 members alternate"
    STEPS_PER_S = 150

    async def start(self) -> None:
        self._consumers = []
        self._heartbeats: list[Callable[[], Awaitable[None]]] = []
        for number, node_id in enumerate(NODE_IDS * 2):
            classic = await self.classic_member(node_id, f"classic-{number}")
            group_id = await self.scene.name_on(node_id, GROUP, f"consumer-{number}")
            consumer = ConsumerMember(await self.scene.connect(node_id), group_id, WRITES)
            self._consumers.append(consumer)
            self._heartbeats += [classic.heartbeat, consumer.heartbeat]

    async def step(self, number: int) -> None:
        await self._heartbeats[number % len(self._heartbeats)]()

    async def finish(self, steps_count: int) -> None:
        for consumer in self._consumers:
            await consumer.leave()


class Capacity(Load):
    OPERATION = "a zstd batch of 100 records of 1 kB over TLS with one replica, and two readers"
    STEPS_PER_S = 4
    OPERATIONS_PER_STEP = len(REPLICAS[BULK])
    RECORDS_COUNT: Final = 100

    async def start(self) -> None:
        self._connection = await self.scene.connect(NODE_IDS[0], "TLS")
        self._readers = [Reader(self.scene, BULK, has_sessions=False) for _ in range(2)]
        for reader in self._readers:
            await reader.start("TLS")
        # Words from a small vocabulary compress to about a sixth, like the records of the `capacity` row.
        generator = random.Random(0)
        words = [generator.randbytes(5).hex().encode() for _ in range(200)]
        values = [b"".join(generator.choices(words, k=100)) for _ in range(self.RECORDS_COUNT)]
        batch = encode_batch([Record(0, self.scene.lockstep.wall_ms, None, value) for value in values], compression=Codec.ZSTD)
        self._topic = TopicProduceData(BULK, partition_data=[PartitionProduceData(index, batch) for index in range(len(REPLICAS[BULK]))])

    async def step(self, number: int) -> None:
        await self._connection.call(ProduceRequest(None, ACKS_ALL, TIMEOUT_MS, [self._topic]), 9)

    async def finish(self, steps_count: int) -> None:
        for reader in self._readers:
            _require_count(reader.records_count, steps_count * self.OPERATIONS_PER_STEP * self.RECORDS_COUNT)


LOADS: Final[dict[str, type[Load]]] = {
    "write": Write,
    "commit": Commit,
    "transaction": Transaction,
    "share": ShareJob,
    "heartbeat": Heartbeat,
    "capacity": Capacity,
    "idle": Idle,
}
