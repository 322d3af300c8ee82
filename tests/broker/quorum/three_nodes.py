"""Clusters in the simulator, and a client that goes on until it has what it asks for: three nodes that are broker and controller each, or
three controllers beside two brokers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress

from odradek.base.error_codes import ErrorCode
from odradek.broker.formatting import FormatRequest, InitialQuorum, format_directories
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
)
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
    MetadataResponsePartition,
)
from odradek.protocol.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
)
from odradek.records.batch import decode_records
from odradek.records.builder import encode_batch
from odradek.records.header import parse_header
from odradek.records.record import Record
from tests.simulator.clients.client import NoResponse
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.world import World

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
CONTROLLER_IDS = (101, 102, 103)
PATIENCE_S = 60


def voters(node_ids: Iterable[int]) -> dict[str, str]:
    """The settings of a quorum that consists of these nodes."""
    addresses = ",".join(f"{node_id}@node-{node_id}:9093" for node_id in node_ids)
    return {"controller.quorum.voters": addresses, "controller.quorum.bootstrap.servers": ""}


class Cluster:
    """The nodes of a cluster in a world, and a client that goes on until it has what it asks for. `nodes` are the brokers."""

    broker_ids: Sequence[int] = (1, 2, 3)

    def __init__(self, world: World, settings: dict[str, str] | None = None) -> None:
        self.world = world
        self.nodes = [self._node(node_id, voters(self.broker_ids) | (settings or {})) for node_id in self.broker_ids]

    def _node(self, node_id: int, settings: dict[str, str]) -> SimulatedNode:
        """A machine whose disk is formatted."""
        node = self.world.node(f"node-{node_id}", {"node.id": str(node_id)} | settings)
        request = self._format_request(node_id)
        clock, rng = self.world.around.clock, self.world.rng_for(f"{node.name}/format")
        format_directories(node.settings, request, filesystem=node.disk.mount(), clock=clock, rng=rng)
        node.disk.settle()
        return node

    def _format_request(self, node_id: int) -> FormatRequest:
        return FormatRequest(cluster_id=CLUSTER_ID, quorum=InitialQuorum.STATIC)

    async def start(self) -> None:
        await asyncio.gather(*(node.start() for node in self.nodes))

    def node(self, node_id: int) -> SimulatedNode:
        return self.nodes[node_id - 1]

    async def create(self, topic: str, *, leader: int | None = None) -> None:
        """Make a topic of one partition on all nodes."""
        creatable = CreatableTopic(name=topic, num_partitions=1, replication_factor=len(self.nodes))
        if leader is not None:
            others = [node_id for node_id in self.broker_ids if node_id != leader]
            assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=[leader, *others])
            creatable = CreatableTopic(name=topic, num_partitions=-1, replication_factor=-1, assignments=[assignment])
        response = await self.world.client("creator", self.nodes[0]).request(
            CreateTopicsRequest(topics=[creatable], timeout_ms=30_000), CreateTopicsResponse, 7
        )
        assert [result.error_code for result in response.topics] == [ErrorCode.NONE]

    async def partition(self, topic: str) -> MetadataResponsePartition:
        """The only partition of `topic`, as a node that runs knows it; a broker hears of a new topic a moment after its creation."""
        request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)])
        async with asyncio.timeout(PATIENCE_S):
            while True:
                running = next(node for node in self.nodes if node.is_running)
                # The scenario may crash that node during the request.
                with suppress(NoResponse):
                    response = await self.world.client("asker", running).request(request, MetadataResponse, 12)
                    if response.topics[0].partitions:
                        return response.topics[0].partitions[0]
                await asyncio.sleep(0.1)

    async def until(self, condition: Callable[[], Coroutine[None, None, bool]]) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while not await condition():
                await asyncio.sleep(0.1)

    async def produce(self, topic: str, value: bytes) -> None:
        """Have `value` acknowledged by all, whoever leads."""
        batch = encode_batch([Record(0, self.world.around.clock.now_ms(), None, value)])
        request = ProduceRequest(
            acks=-1,
            timeout_ms=5000,
            topic_data=[TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=0, records=batch)])],
        )

        async def is_acknowledged() -> bool:
            leader = (await self.partition(topic)).leader_id
            if leader < 0 or not self.node(leader).is_running:
                return False
            try:
                response = await self.world.client("producer", self.node(leader)).request(request, ProduceResponse, 9)
            except NoResponse:
                return False
            return response.responses[0].partition_responses[0].error_code == ErrorCode.NONE

        await self.until(is_acknowledged)

    async def committed(self, topic: str) -> list[bytes | None]:
        """What `read_committed` consumers see of a topic whose transactions all have the same outcome."""
        return await self.values(topic, isolation_level=1)

    async def values(self, topic: str, *, isolation_level: int = 0) -> list[bytes | None]:
        """Everything that consumers see."""
        leader = (await self.partition(topic)).leader_id
        asked = FetchTopic(topic=topic, partitions=[FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)])
        request = FetchRequest(max_wait_ms=0, min_bytes=0, isolation_level=isolation_level, topics=[asked])
        response = await self.world.client("consumer", self.node(leader)).request(request, FetchResponse, 12)
        data = response.responses[0].partitions[0]
        aborted = {transaction.producer_id for transaction in data.aborted_transactions or ()}
        records = data.records or b""
        values, position = [], 0
        while position < len(records):
            size = int.from_bytes(records[position + 8 : position + 12], "big") + 12
            header = parse_header(records, position)
            if not header.is_control() and not (header.is_transactional() and header.producer_id in aborted):
                values += [record.value for record in decode_records(records, position)]
            position += size
        return values


async def quorum_of(cluster: Cluster, asked: SimulatedNode) -> DescribeQuorumResponsePartitionData:
    """The quorum as its leader describes it to clients of the broker that is asked."""
    topic = DescribeQuorumRequestTopicData(
        topic_name="__cluster_metadata", partitions=[DescribeQuorumRequestPartitionData(partition_index=0)]
    )
    client = cluster.world.client("asker", asked, timeout_ms=30_000)
    return (await client.request(DescribeQuorumRequest(topics=[topic]), DescribeQuorumResponse, 2)).topics[0].partitions[0]


async def active_controller(cluster: Cluster, asked: SimulatedNode) -> int:
    """The id of the controller that decides."""
    return (await quorum_of(cluster, asked)).leader_id


class DedicatedCluster(Cluster):
    """Two brokers, and three controllers that serve no client."""

    broker_ids = (1, 2)

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.controllers = [self._node(node_id, {}) for node_id in CONTROLLER_IDS]

    def _node(self, node_id: int, settings: dict[str, str]) -> SimulatedNode:
        is_controller = node_id in CONTROLLER_IDS
        role = {
            "process.roles": "controller" if is_controller else "broker",
            "listeners": f"CONTROLLER://node-{node_id}:9093" if is_controller else f"PLAINTEXT://node-{node_id}:9092",
        }
        return super()._node(node_id, settings | voters(CONTROLLER_IDS) | role)

    async def start(self) -> None:
        await asyncio.gather(*(node.start() for node in [*self.controllers, *self.nodes]))
