"""How a node reads `__remote_log_metadata`, from a leader that knows no more than it was told."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import cast

import pytest

from odradek.base.clock import ManualClock
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP
from odradek.broker.background import Tasks
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.tiering.metadata_topic import MetadataTopic, MetadataUnavailable
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.protocol.messages.list_offsets import (
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from odradek.protocol.messages.produce import ProduceRequest
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, encode_remote_record, metadata_partition
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.small_node import SmallNode
from tests.simulator.machine.virtual_loop import run_in_virtual_time
from tests.storage.tiered.segments import LEADER, TOPIC_ID, remote_segment


class LeaderOfOneRecord:
    """Leads the topic, and shows its record only once it knows that the others have it (KIP-207)."""

    def __init__(self, start_offset: int) -> None:
        self.start_offset = start_offset
        self.knows_high_watermark = False

    async def request(
        self, broker_id: int, api: type[Message], make: Callable[[int], Message], response_type: type[Message], timeout_s: float
    ) -> Message:
        await asyncio.sleep(0.1)
        request = make(0)
        if isinstance(request, ListOffsetsRequest):
            is_earliest = request.topics[0].partitions[0].timestamp == EARLIEST_TIMESTAMP
            code = ErrorCode.NONE if is_earliest or self.knows_high_watermark else ErrorCode.OFFSET_NOT_AVAILABLE
            found = ListOffsetsPartitionResponse(partition_index=0, error_code=code, offset=self.start_offset + (not is_earliest))
            return ListOffsetsResponse(topics=[ListOffsetsTopicResponse(REMOTE_LOG_METADATA_TOPIC, [found])])
        assert isinstance(request, FetchRequest)
        if request.topics[0].partitions[0].fetch_offset < self.start_offset:
            failed = PartitionData(partition_index=0, error_code=ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=-1)
            return FetchResponse(responses=[FetchableTopicResponse(partitions=[failed])])
        high_watermark = self.start_offset + int(self.knows_high_watermark)
        is_behind = request.topics[0].partitions[0].fetch_offset < high_watermark
        records = encode_batch([Record(0, 0, None, encode_remote_record(remote_segment(1, 0, 9).record()))]) if is_behind else b""
        records = records and self.start_offset.to_bytes(8, "big") + records[8:]
        fetched = PartitionData(partition_index=0, high_watermark=high_watermark, records=records)
        return FetchResponse(responses=[FetchableTopicResponse(partitions=[fetched])])


class _LoopTasks:
    def create_task(self, work: Coroutine[object, None, None], /, *, name: str) -> asyncio.Task[None]:
        return asyncio.get_running_loop().create_task(work, name=name)


@pytest.mark.parametrize("start_offset", [0, 7])
def test_topic_is_read_from_its_start_and_counts_only_once_the_leader_knows_its_end(start_offset: int) -> None:
    """A consumer of old records would hear that they are gone, and begin somewhere else."""

    async def scenario() -> None:
        node, leader = SmallNode(), LeaderOfOneRecord(start_offset)
        node.create_topic(REMOTE_LOG_METADATA_TOPIC)
        topic = MetadataTopic(node.metadata, cast(BrokerPeers, leader), node.clock, cast(Tasks, _LoopTasks()))
        topic.follow({0})

        await asyncio.sleep(5)
        assert topic.remote_log(TOPIC_ID, 0) is None

        leader.knows_high_watermark = True
        await asyncio.sleep(5)
        remote_log = topic.remote_log(TOPIC_ID, 0)
        assert remote_log is not None
        assert [segment.end_offset for segment in remote_log.segments()] == [9]
        topic.close()

    run_in_virtual_time(ManualClock(), scenario())


def test_update_goes_to_the_partition_that_lists_its_segment() -> None:
    """An earlier release, or Apache Kafka, may have added partitions. The segments of a deleted topic would never be deleted."""
    produced_to = []

    class Leader(LeaderOfOneRecord):
        async def request(self, broker_id, api, make, response_type, timeout_s):
            if api is not ProduceRequest:
                return await super().request(broker_id, api, make, response_type, timeout_s)
            produced_to.append(make(0).topic_data[0].partition_data[0].index)
            raise ConnectionError

    async def scenario() -> None:
        node, leader = SmallNode(), Leader(0)
        leader.knows_high_watermark = True
        node.create_topic(REMOTE_LOG_METADATA_TOPIC, next(count for count in range(2, 9) if metadata_partition(TOPIC_ID, 0, count)))
        topic = MetadataTopic(node.metadata, cast(BrokerPeers, leader), node.clock, cast(Tasks, _LoopTasks()))
        topic.follow({0})
        await asyncio.sleep(5)
        with pytest.raises(MetadataUnavailable):
            await topic.publish(remote_segment(1, 0, 9).update_record(SegmentState.DELETE_STARTED, broker_id=LEADER, now_ms=0))
        topic.close()

    run_in_virtual_time(ManualClock(), scenario())

    assert produced_to == [0]
