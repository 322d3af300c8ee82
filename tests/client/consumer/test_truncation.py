"""A new leader lacks records that a consumer has read: reading goes on where they part, or the user hears of it (KIP-320)."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.truncation import Doubt, settle
from odradek.client.consumer.position_finder import RecordsLost
from odradek.protocol.api_keys import OFFSET_FOR_LEADER_EPOCH
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from odradek.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)
from odradek.protocol.messages.offset_for_leader_epoch import (
    EpochEndOffset,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
)
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.client.scripted_broker import NODE_ID, ScriptedBroker, all_apis

ORDERS = TopicPartition("orders", 0)


class Log:
    """The only partition of a broker, as its leaders have written it: a batch for each record."""

    def __init__(self, *values: str) -> None:
        self.epoch = 1
        self.records = [(value, self.epoch) for value in values]
        self.port = 0
        self.committed: tuple[int, int] | None = None
        self.is_old = False

    def elect(self, kept: int, *values: str) -> None:
        """A new leader has the first `kept` records, and writes others behind them."""
        self.epoch += 1
        self.records = self.records[:kept] + [(value, self.epoch) for value in values]

    def respond(self, request: Message, version: int) -> Message | None:
        match request:
            case ApiVersionsRequest():
                apis = all_apis()
                for api in apis.api_keys:
                    if self.is_old and api.api_key == OFFSET_FOR_LEADER_EPOCH:
                        api.max_version = 2
                return apis
            case MetadataRequest():
                partition = MetadataResponsePartition(partition_index=0, leader_id=NODE_ID, leader_epoch=self.epoch)
                topic = MetadataResponseTopic(name="orders", partitions=[partition])
                return MetadataResponse(brokers=[MetadataResponseBroker(NODE_ID, "127.0.0.1", self.port)], topics=[topic])
            case OffsetForLeaderEpochRequest():
                end = self._end_of_epoch(request.topics[0].partitions[0].leader_epoch)
                return OffsetForLeaderEpochResponse(topics=[OffsetForLeaderTopicResult(topic="orders", partitions=[end])])
            case FetchRequest():
                found = [self._fetched(one.fetch_offset, one.current_leader_epoch) for topic in request.topics for one in topic.partitions]
                return FetchResponse(responses=[FetchableTopicResponse(topic="orders", partitions=found)])
            case OffsetCommitRequest():
                offset = request.topics[0].partitions[0]
                self.committed = offset.committed_offset, offset.committed_leader_epoch
                done = OffsetCommitResponseTopic(name="orders", partitions=[OffsetCommitResponsePartition(0)])
                return OffsetCommitResponse(topics=[done])
            case OffsetFetchRequest():
                offsets = [OffsetFetchResponsePartitions(0, *self.committed)] if self.committed else []
                topics = [OffsetFetchResponseTopics("orders", partitions=offsets)]
                return OffsetFetchResponse(groups=[OffsetFetchResponseGroup("readers", topics)])
        return None

    def _end_of_epoch(self, epoch: int) -> EpochEndOffset:
        known = [found for _, found in self.records if found <= epoch]
        return EpochEndOffset(partition=0, leader_epoch=known[-1], end_offset=len(known)) if known else EpochEndOffset(partition=0)

    def _fetched(self, offset: int, leader_epoch: int) -> PartitionData:
        if leader_epoch != self.epoch:
            return PartitionData(partition_index=0, error_code=ErrorCode.FENCED_LEADER_EPOCH)
        if offset >= len(self.records):
            return PartitionData(partition_index=0, high_watermark=len(self.records))
        value, epoch = self.records[offset]
        batch = encode_batch([Record(timestamp=1, value=value.encode())], base_offset=offset, leader_epoch=epoch)
        return PartitionData(partition_index=0, high_watermark=len(self.records), records=batch)


def run(scenario: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(scenario, 20))


async def read(consumer: Consumer, count: int) -> list[str]:
    values: list[str] = []
    while len(values) < count:
        values += [record.value.decode() for record in await consumer.get_many(1)]
    return values


def reader(broker: ScriptedBroker, reset: str) -> Consumer:
    return Consumer(str(broker.address), {"group.id": "readers", "auto.offset.reset": reset, "enable.auto.commit": False})


def test_reading_goes_on_where_a_new_leader_parts_from_what_was_read() -> None:
    log = Log("a", "b", "c")

    async def scenario() -> None:
        async with ScriptedBroker(log.respond) as broker, reader(broker, "latest") as consumer:
            log.port = broker.port
            await consumer.assign([ORDERS])
            consumer.seek(ORDERS, 0)
            assert await read(consumer, 3) == ["a", "b", "c"]
            log.elect(1, "x", "y", "z")
            assert await read(consumer, 3) == ["x", "y", "z"]

    run(scenario())


def test_user_hears_which_records_are_lost_when_nobody_has_said_where_to_go_on() -> None:
    log = Log("a", "b", "c")

    async def scenario() -> None:
        async with ScriptedBroker(log.respond) as broker, reader(broker, "none") as consumer:
            log.port = broker.port
            await consumer.assign([ORDERS])
            consumer.seek(ORDERS, 0)
            assert await read(consumer, 3) == ["a", "b", "c"]
            log.elect(1, "x", "y", "z")
            for _ in range(2):
                with pytest.raises(RecordsLost, match=r"orders-0 was read up to offset 3, .* from offset 1 on") as lost:
                    await read(consumer, 1)
            consumer.seek(lost.value.partition, lost.value.offset)
            assert await read(consumer, 3) == ["x", "y", "z"]

    run(scenario())


def test_lost_records_that_nobody_has_seen_come_anew_without_a_word() -> None:
    positions = Positions()
    positions.assign([ORDERS])
    state = positions[ORDERS]
    state.seek(0)
    batches = [encode_batch([Record(timestamp=1, value=b"v")], base_offset=offset, leader_epoch=5) for offset in range(3)]
    state.add(FetchedPart(ORDERS, b"".join(batches), 0, (), is_checked=True), leader_epoch=5)
    state.parts[0].peek(1)
    state.parts[0].advance(1)
    state.took(state.parts[0])
    assert Doubt.about(state, 5) is None
    fetched, handed_out = Doubt(3, 5, leader_epoch=6), Doubt(1, 5, leader_epoch=6)

    # The new leader has two of the three records.
    assert Doubt.about(state, 6) == fetched
    assert settle(state, fetched, EpochEndOffset(leader_epoch=5, end_offset=2)) is None
    assert (Doubt.about(state, 6), len(state.parts)) == (handed_out, 0)
    assert settle(state, handed_out, EpochEndOffset(leader_epoch=5, end_offset=2)) is None
    assert (Doubt.about(state, 6), state.fetch_offset) == (None, 1)


def test_consumer_that_begins_at_a_committed_offset_sees_that_records_before_it_are_lost() -> None:
    log = Log("a", "b", "c")

    async def scenario() -> None:
        async with ScriptedBroker(log.respond) as broker:
            log.port = broker.port
            async with reader(broker, "none") as consumer:
                await consumer.assign([ORDERS])
                consumer.seek(ORDERS, 0)
                await read(consumer, 3)
                await consumer.commit()
            log.elect(1, "x", "y", "z")
            async with reader(broker, "earliest") as successor:
                await successor.assign([ORDERS])
                assert await read(successor, 3) == ["x", "y", "z"]

    run(scenario())
    assert log.committed == (3, 1)


def test_broker_that_lets_no_consumer_ask_is_believed() -> None:
    """Apache Kafka before 2.3."""
    log = Log("a", "b", "c")
    log.is_old = True

    async def scenario() -> None:
        async with ScriptedBroker(log.respond) as broker, reader(broker, "earliest") as consumer:
            log.port = broker.port
            await consumer.assign([ORDERS])
            consumer.seek(ORDERS, 0)
            assert await read(consumer, 3) == ["a", "b", "c"]
            log.elect(1, "x", "y", "z")
            assert await read(consumer, 1) == ["z"]

    run(scenario())
