"""One transaction writes to partitions that three brokers lead; its coordinator is on one of them."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker import assembly
from odradek.broker.requests.context import context_of
from odradek.broker.requests.frame_path import CallbackPath
from odradek.broker.requests.response_frame import encode_response
from odradek.protocol.api_keys import ADD_PARTITIONS_TO_TXN
from odradek.protocol.headers import decode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic
from odradek.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
)
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.broker.quorum.three_nodes import Cluster
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.world import World

Response = TypeVar("Response", bound=Message)

COPIER = "copier"
LEADER_BY_TOPIC = {"first": 1, "second": 2, "third": 3}
# Produce, EndTxn and TxnOffsetCommit of producers that announce their partitions, and of those that do not (KIP-890).
OLD, NEW = (11, 4, 3), (12, 5, 5)
TRANSACTION, GROUP = 1, 0


class Producer:
    """A transactional producer of a cluster."""

    def __init__(self, cluster: Cluster, versions: tuple[int, int, int]) -> None:
        self.cluster = cluster
        self.produce_version, self.end_version, self.offsets_version = versions
        self.id, self.epoch = -1, -1

    async def coordinator(self, key: str, key_type: int) -> SimulatedNode:
        found: list[int] = []

        async def is_there() -> bool:
            request = FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key])
            response = await self.cluster.world.client("seeker", self.cluster.node(1)).request(request, FindCoordinatorResponse, 4)
            found[:] = [response.coordinators[0].node_id]
            return response.coordinators[0].error_code == ErrorCode.NONE

        await self.cluster.until(is_there)
        return self.cluster.node(found[0])

    async def insist(
        self, node: SimulatedNode, request: Message, response_type: type[Response], version: int, code_of: Callable[[Response], int]
    ) -> Response:
        """Ask until nobody has to wait any more."""
        responses: list[Response] = []

        async def is_decided() -> bool:
            responses[:] = [await self.cluster.world.client("producer", node).request(request, response_type, version)]
            return code_of(responses[0]) not in (
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
                ErrorCode.COORDINATOR_NOT_AVAILABLE,
                ErrorCode.CONCURRENT_TRANSACTIONS,
                ErrorCode.NOT_COORDINATOR,
                ErrorCode.NOT_ENOUGH_REPLICAS,
                # The transaction coordinator may not know the new __consumer_offsets topic yet.
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            )

        await self.cluster.until(is_decided)
        assert code_of(responses[0]) == ErrorCode.NONE, ErrorCode(code_of(responses[0]))
        return responses[0]

    async def begin(self) -> None:
        node = await self.coordinator(COPIER, TRANSACTION)
        request = InitProducerIdRequest(transactional_id=COPIER, transaction_timeout_ms=60_000)
        response = await self.insist(node, request, InitProducerIdResponse, 4, lambda it: it.error_code)
        self.id, self.epoch = response.producer_id, response.producer_epoch

    async def announce(self, topic: str) -> None:
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=COPIER,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=self.epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(topic, [0])],
        )
        node = await self.coordinator(COPIER, TRANSACTION)
        await self.insist(
            node,
            request,
            AddPartitionsToTxnResponse,
            3,
            lambda it: it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
        )

    def produce_request(self, topic: str, sequence: int) -> ProduceRequest:
        batch = encode_batch(
            [Record(0, self.cluster.world.around.clock.now_ms(), None, f"{topic}-{self.epoch}".encode())],
            producer_id=self.id,
            producer_epoch=self.epoch,
            base_sequence=sequence,
            is_transactional=True,
        )
        data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=0, records=batch)])
        return ProduceRequest(transactional_id=COPIER, acks=-1, timeout_ms=5_000, topic_data=[data])

    async def produce(self, topic: str, sequence: int = 0) -> None:
        node = self.cluster.node(LEADER_BY_TOPIC[topic])
        request = self.produce_request(topic, sequence)
        await self.insist(
            node, request, ProduceResponse, self.produce_version, lambda it: it.responses[0].partition_responses[0].error_code
        )

    async def commit_offset(self, group: str) -> None:
        topic = TxnOffsetCommitRequestTopic("first", partitions=[TxnOffsetCommitRequestPartition(0, 7)])
        request = TxnOffsetCommitRequest(
            transactional_id=COPIER, group_id=group, producer_id=self.id, producer_epoch=self.epoch, topics=[topic]
        )
        node = await self.coordinator(group, GROUP)
        await self.insist(node, request, TxnOffsetCommitResponse, self.offsets_version, lambda it: it.topics[0].partitions[0].error_code)

    async def end(self, *, is_commit: bool) -> None:
        node = await self.coordinator(COPIER, TRANSACTION)
        request = EndTxnRequest(COPIER, self.id, self.epoch, is_commit)
        response = await self.insist(node, request, EndTxnResponse, self.end_version, lambda it: it.error_code)
        if self.end_version == NEW[1]:
            self.id, self.epoch = response.producer_id, response.producer_epoch


async def until_nothing_is_open(cluster: Cluster, topic: str) -> None:
    """Wait for the markers: a producer has its response before."""
    asked = ListOffsetsTopic(name=topic, partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)])

    async def end(isolation_level: int) -> int:
        request = ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level, topics=[asked])
        node = cluster.node(LEADER_BY_TOPIC[topic])
        response = await cluster.world.client("asker", node).request(request, ListOffsetsResponse, 7)
        return response.topics[0].partitions[0].offset

    async def is_closed() -> bool:
        return await end(0) == await end(1) >= 2

    await cluster.until(is_closed)


@pytest.mark.parametrize("versions", [OLD, NEW], ids=["announced", "implicit"])
@pytest.mark.parametrize("is_commit", [True, False], ids=["commit", "abort"])
def test_transaction_ends_alike_on_all_brokers(versions: tuple[int, int, int], is_commit: bool) -> None:
    world = World(seed=3)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        producer = Producer(cluster, versions)
        for topic, leader in LEADER_BY_TOPIC.items():
            await cluster.create(topic, leader=leader)
        await producer.begin()
        for topic in LEADER_BY_TOPIC:
            if versions is OLD:
                await producer.announce(topic)
            await producer.produce(topic)
            assert await cluster.committed(topic) == []
        if versions is NEW:
            for group in ("readers", "writers", "others"):
                await producer.commit_offset(group)

        await producer.end(is_commit=is_commit)

        for topic in LEADER_BY_TOPIC:
            await until_nothing_is_open(cluster, topic)
            assert await cluster.committed(topic) == ([f"{topic}-0".encode()] if is_commit else [])

    world.run(scenario())

    assert world.mistakes == []


def test_partition_that_was_never_announced_is_refused_by_every_broker() -> None:
    world = World(seed=4)
    cluster = Cluster(world)

    async def scenario() -> None:
        await cluster.start()
        producer = Producer(cluster, OLD)
        for topic, leader in LEADER_BY_TOPIC.items():
            await cluster.create(topic, leader=leader)
        await producer.begin()
        for topic, leader in LEADER_BY_TOPIC.items():
            client = world.client("producer", cluster.node(leader))
            response = await client.request(producer.produce_request(topic, 0), ProduceResponse, 11)
            assert response.responses[0].partition_responses[0].error_code == ErrorCode.TRANSACTION_ABORTABLE

    world.run(scenario())

    assert world.mistakes == []


@pytest.mark.parametrize("versions", [OLD, NEW], ids=["announced", "implicit"])
@pytest.mark.parametrize(("failures", "expected"), [(3, ErrorCode.NONE), (1_000, ErrorCode.NOT_ENOUGH_REPLICAS)])
def test_write_waits_briefly_for_a_moving_coordinator(versions, failures, expected, monkeypatch) -> None:
    world = World(seed=3)
    cluster = Cluster(world)
    frame_paths, errors = assembly.frame_paths, [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR] * failures

    def with_moving_coordinator(*arguments):
        paths = frame_paths(*arguments)
        path = paths[ADD_PARTITIONS_TO_TXN]

        def handle(connection, data, start, end):
            header, _ = decode_request_header(data, start)
            if header.api_version < 4 or not errors:
                return path.handle(connection, data, start, end)
            context = context_of(connection, header.api_key, header.api_version, header.correlation_id, None)
            connection.send(encode_response(context, AddPartitionsToTxnResponse(error_code=errors.pop())))
            return True

        return paths | {ADD_PARTITIONS_TO_TXN: CallbackPath(handle)}

    async def scenario() -> None:
        await cluster.start()
        producer = Producer(cluster, versions)
        await producer.begin()
        leader = 2 if await producer.coordinator(COPIER, TRANSACTION) is cluster.node(1) else 1
        await cluster.create("orders", leader=leader)
        # The leader learns of the topic slightly after its creation.
        await cluster.produce("orders", b"first")
        if versions is OLD:
            await producer.announce("orders")
        client = world.client("producer", cluster.node(leader))
        response = await client.request(producer.produce_request("orders", 0), ProduceResponse, producer.produce_version)
        assert response.responses[0].partition_responses[0].error_code == expected

    monkeypatch.setattr(assembly, "frame_paths", with_moving_coordinator)
    world.run(scenario())
