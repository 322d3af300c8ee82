"""Reading partitions through a broker that misbehaves on order."""

from __future__ import annotations

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.consumer.core.reading_plan import DeletedMeanwhile, OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.protocol.messages.list_offsets import (
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.client.scripted_broker import NODE_ID, ScriptedBroker

ORDERS = TopicPartition("orders", 0)


class Log:
    """A partition of batches of three records, `start` to `end`, whose leader gives the errors of `trouble` first."""

    def __init__(self, start: int = 0, end: int = 9, trouble: list[int] | None = None) -> None:
        self.start, self.end = start, end
        self.trouble = trouble or []
        self.port = 0
        self.fetched: list[int] = []

    def respond(self, request: Message, version: int) -> Message | None:
        if isinstance(request, MetadataRequest):
            partition = MetadataResponsePartition(partition_index=0, leader_id=NODE_ID, replica_nodes=[NODE_ID], isr_nodes=[NODE_ID])
            topic = MetadataResponseTopic(name="orders", partitions=[partition])
            return MetadataResponse(brokers=[MetadataResponseBroker(NODE_ID, "127.0.0.1", self.port)], topics=[topic])
        if isinstance(request, ListOffsetsRequest):
            found = ListOffsetsPartitionResponse(partition_index=0, offset=self.start)
            return ListOffsetsResponse(topics=[ListOffsetsTopicResponse(name="orders", partitions=[found])])
        if isinstance(request, FetchRequest):
            offset = request.topics[0].partitions[0].fetch_offset
            self.fetched.append(offset)
            return FetchResponse(responses=[FetchableTopicResponse(topic="orders", partitions=[self._data(offset)])])
        return None

    def _data(self, offset: int) -> PartitionData:
        if self.trouble:
            return PartitionData(partition_index=0, error_code=self.trouble.pop(0))
        if not self.start <= offset <= self.end:
            return PartitionData(partition_index=0, error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
        base_offset = offset // 3 * 3
        records = b"" if offset == self.end else encode_batch([Record(timestamp=1, value=b"v")] * 3, base_offset=base_offset)
        return PartitionData(partition_index=0, records=records)


def read(log: Log, plan: ReadingPlan, *, timeout_s: float = 10) -> list[tuple[OffsetRange, int]]:
    """What was wanted of each fetch, and the offset behind it."""

    async def reading() -> list[tuple[OffsetRange, int]]:
        async with ScriptedBroker(log.respond) as broker:
            log.port = broker.port
            async with NodePool([broker.address], ClientIdentity("test", "0")) as pool:
                reader = PartitionReader(Requester(pool), timeout_s)
                return [(one.wanted, one.fetched.next_offset) async for one in reader.read(plan)]

    return asyncio.run(reading())


def test_partition_is_read_from_batch_to_batch() -> None:
    log = Log()

    assert read(log, ReadingPlan({ORDERS: OffsetRange(1, 8)})) == [(OffsetRange(1, 8), 3), (OffsetRange(3, 8), 6), (OffsetRange(6, 8), 9)]
    assert log.fetched == [1, 3, 6]


def test_leader_that_has_moved_is_found_again() -> None:
    log = Log(trouble=[ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.KAFKA_STORAGE_ERROR])

    assert len(read(log, ReadingPlan({ORDERS: OffsetRange(0, 3)}))) == 1
    assert log.fetched == [0, 0, 0]


def test_reading_goes_on_where_the_partition_begins_now() -> None:
    plan = ReadingPlan({ORDERS: OffsetRange(0, 9)})

    assert read(Log(start=6), plan) == [(OffsetRange(6, 9), 9)]
    assert plan.deleted == [DeletedMeanwhile(ORDERS, OffsetRange(0, 6))]


def test_offset_that_does_not_exist_is_refused() -> None:
    with pytest.raises(BrokerError, match="OFFSET_OUT_OF_RANGE"):
        read(Log(end=3), ReadingPlan({ORDERS: OffsetRange(6, 9)}))


def test_records_that_never_come_are_given_up() -> None:
    with pytest.raises(OperationTimedOut):
        read(Log(end=3), ReadingPlan({ORDERS: OffsetRange(3, 9)}), timeout_s=0.3)
