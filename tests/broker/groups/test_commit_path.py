"""A commit is read and written by hand as the generated codec would, and needs no handler."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.broker.groups.commit_response import encode_commit_response
from odradek.broker.handlers import offset_commit as offset_commit_handler
from odradek.coordinator.group.offsets.commit_records import CommitRecord, GroupTopic
from odradek.coordinator.group.offsets.commit_request import CommitRequest, NotedOffsets, read_commit_request
from odradek.coordinator.group.records import offset_commit
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.group.shard import GroupShard
from odradek.coordinator.shard import Refusal
from odradek.protocol import apis
from odradek.protocol.headers import RequestHeader, decode_request_header, encode_request_header, encode_response_header
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse
from odradek.records.plain_batch import PlainBatch
from tests.broker.sick_node import SickNode, run_scenario
from tests.support.node_in_process import NodeInProcess
from tests.support.wire_client import WireClient

VERSIONS = range(2, 11)
API_KEY = OffsetCommitRequest.API_KEY
CORRELATION_ID = 77
NOW_MS = 1_700_000_000_123

names = st.sampled_from(["", "orders", "größe", "x" * 300, "y" * 20_000])
partitions = st.builds(
    OffsetCommitRequestPartition,
    partition_index=st.integers(-(2**31), 2**31 - 1),
    committed_offset=st.integers(-(2**63), 2**63 - 1),
    committed_leader_epoch=st.integers(-(2**31), 2**31 - 1),
    committed_metadata=st.sampled_from([None, "", "so far", "ü" * 70, "z" * 5_000, "\U0001f600"]),
)
topics = st.builds(
    OffsetCommitRequestTopic,
    name=names,
    topic_id=st.sampled_from([ZERO_UUID, Uuid(bytes(range(16))), Uuid(bytes(range(1, 17)))]),
    partitions=st.lists(partitions, max_size=4),
)
requests = st.builds(
    OffsetCommitRequest,
    group_id=names,
    generation_id_or_member_epoch=st.integers(-(2**31), 2**31 - 1),
    member_id=names,
    group_instance_id=st.none() | names,
    retention_time_ms=st.sampled_from([-1, 0, 2**62]),
    topics=st.lists(topics, max_size=3),
)


def said_in(version: int, request: OffsetCommitRequest) -> OffsetCommitRequest:
    """The request without what its version cannot say."""
    if version > 4:
        request.retention_time_ms = -1
    if version < 7:
        request.group_instance_id = None
    for topic in request.topics:
        topic.name, topic.topic_id = ("", topic.topic_id) if version >= 10 else (topic.name, ZERO_UUID)
        if version < 6:
            for partition in topic.partitions:
                partition.committed_leader_epoch = -1
    return request


def frame_of(version: int, request: OffsetCommitRequest, client_id: str | None = "client") -> bytes:
    out = bytearray()
    encode_request_header(out, RequestHeader(API_KEY, version, CORRELATION_ID, client_id))
    request.encode(out, version)
    return bytes(out)


def decoded(frame: bytes, version: int) -> OffsetCommitRequest:
    _, position = decode_request_header(frame, 0)
    request, _ = OffsetCommitRequest.decode(frame, position, version)
    return request


def fields_of(request: CommitRequest | OffsetCommitRequest) -> object:
    return (
        request.group_id,
        request.generation_id_or_member_epoch,
        request.member_id,
        request.group_instance_id,
        request.retention_time_ms,
        [
            (
                topic.name,
                topic.topic_id,
                [
                    (it.partition_index, it.committed_offset, it.committed_leader_epoch, it.committed_metadata or "")
                    for it in topic.partitions
                ],
            )
            for topic in request.topics
        ],
    )


def is_ordinary(request: OffsetCommitRequest, version: int) -> bool:
    """Whether the short way is meant to take it."""
    said = [topic.topic_id if version >= 10 else topic.name for topic in request.topics]
    is_each_once = len(set(said)) == len(said) and all(topic.partitions for topic in request.topics)
    return bool(said) and is_each_once


@given(version=st.sampled_from(VERSIONS), request=requests, client_id=st.none() | names, around=st.binary(max_size=9))
def test_frame_is_read_as_the_codec_reads_it(version: int, request: OffsetCommitRequest, client_id: str | None, around: bytes) -> None:
    frame = frame_of(version, said_in(version, request), client_id)

    # What stands before and behind it belongs to other frames.
    read = read_commit_request(around + frame + around, len(around), len(around) + len(frame))

    assert (read is not None) == is_ordinary(request, version)
    if read is not None:
        assert (read.version, read.correlation_id) == (version, CORRELATION_ID)
        assert fields_of(read) == fields_of(decoded(frame, version))


@given(version=st.sampled_from(VERSIONS), request=requests, data=st.data())
def test_damaged_frame_is_read_by_both_or_refused_by_both(version: int, request: OffsetCommitRequest, data: st.DataObject) -> None:
    damaged = bytearray(frame_of(version, said_in(version, request)))
    for _ in range(data.draw(st.integers(0, 3))):
        damaged[data.draw(st.integers(8, len(damaged) - 1))] = data.draw(st.integers(0, 255))
    frame = bytes(damaged[: data.draw(st.integers(12, len(damaged)))])

    try:
        read = read_commit_request(frame, 0, len(frame))
    except ProtocolViolation:
        with pytest.raises(ProtocolViolation):
            decoded(frame, version)
        return
    if read is not None:
        assert fields_of(read) == fields_of(decoded(frame, version))


@pytest.mark.parametrize("version", VERSIONS)
def test_every_truncation_is_refused(version: int) -> None:
    topic = OffsetCommitRequestTopic("orders", Uuid(bytes(range(16))), [OffsetCommitRequestPartition(3, 5, 7, "so far")])
    frame = frame_of(version, said_in(version, OffsetCommitRequest("readers", 3, "member", "instance", -1, [topic])))

    for end in range(8, len(frame)):
        with pytest.raises(ProtocolViolation):
            read_commit_request(frame, 0, end)


@given(version=st.sampled_from(VERSIONS), request=requests, data=st.data())
def test_response_has_the_bytes_of_the_codec(version: int, request: OffsetCommitRequest, data: st.DataObject) -> None:
    frame = frame_of(version, said_in(version, request))
    read = read_commit_request(frame, 0, len(frame))
    if read is None:
        return
    count = sum(len(topic.partitions) for topic in request.topics)
    codes = data.draw(st.lists(st.sampled_from([ErrorCode.NONE, ErrorCode.OFFSET_METADATA_TOO_LARGE]), min_size=count, max_size=count))

    assert encode_commit_response(read, NotedOffsets(codes)) == by_codec(request, version, codes)
    assert encode_commit_response(read, Refusal(ErrorCode.FENCED_INSTANCE_ID)) == by_codec(
        request, version, [ErrorCode.FENCED_INSTANCE_ID] * count
    )


def by_codec(request: OffsetCommitRequest, version: int, codes: Sequence[ErrorCode]) -> bytes:
    rest = iter(codes)
    topics = [
        OffsetCommitResponseTopic(
            topic.name,
            topic.topic_id,
            [OffsetCommitResponsePartition(partition.partition_index, next(rest)) for partition in topic.partitions],
        )
        for topic in request.topics
    ]
    response = bytearray(4)
    encode_response_header(response, CORRELATION_ID, apis.response_header_version(API_KEY, version))
    OffsetCommitResponse(topics=topics).encode(response, version)
    response[0:4] = (len(response) - 4).to_bytes(4, "big")
    return bytes(response)


@given(
    group_id=names,
    topic=names,
    topic_id=st.sampled_from([ZERO_UUID, Uuid(bytes(range(16)))]),
    partition=partitions.filter(lambda partition: partition.committed_metadata is not None),
)
def test_record_has_the_bytes_of_the_codec_and_comes_to_the_same(
    group_id: str, topic: str, topic_id: Uuid, partition: OffsetCommitRequestPartition
) -> None:
    index, offset, leader_epoch = partition.partition_index, partition.committed_offset, partition.committed_leader_epoch
    metadata = partition.committed_metadata or ""
    by_codec = offset_commit(
        group_id,
        topic,
        index,
        offset=offset,
        leader_epoch=leader_epoch,
        metadata=metadata,
        commit_timestamp_ms=NOW_MS,
        expire_timestamp_ms=-1,
        topic_id=topic_id,
    )

    record = CommitRecord(GroupTopic(group_id, topic, topic_id), index, offset, leader_epoch, metadata, NOW_MS)

    assert (record.encoded_key(), record.encoded_value()) == (by_codec.encoded_key(), by_codec.encoded_value())
    batches = [PlainBatch(NOW_MS), PlainBatch(NOW_MS)]
    for batch, added in zip(batches, (record, by_codec), strict=True):
        added.add_to(batch)
        added.add_to(batch)
    assert batches[0].encoded(-1) == batches[1].encoded(-1)
    shards = [GroupShard(GroupSettings, random.Random(1)) for _ in range(2)]
    for shard, replayed in zip(shards, (record, by_codec), strict=True):
        shard.replay(replayed, offset=5, producer_id=-1)
    assert shards[0].offsets.of_group(group_id) == shards[1].offsets.of_group(group_id) != {}


# Through a whole node


def found_coordinator(client: WireClient) -> None:
    code = -1
    while code != ErrorCode.NONE:
        code = client.request(FindCoordinatorRequest(coordinator_keys=["readers"]), FindCoordinatorResponse, 4).coordinators[0].error_code
    code = -1
    while code != ErrorCode.NONE:
        groups = [OffsetFetchRequestGroup(group_id="readers", topics=None)]
        code = client.request(OffsetFetchRequest(groups=groups), OffsetFetchResponse, 8).groups[0].error_code


def test_plain_commit_needs_no_handler(monkeypatch: pytest.MonkeyPatch) -> None:
    def handle(*asked: object) -> object:
        raise AssertionError(f"the handler was asked: {asked}")

    monkeypatch.setattr(offset_commit_handler, "handle", handle)
    with NodeInProcess({"offsets.topic.num.partitions": "1"}) as node:
        client = node.client()
        client.request(
            CreateTopicsRequest(topics=[CreatableTopic(name="orders", num_partitions=1, replication_factor=1)]), CreateTopicsResponse, 7
        )
        found_coordinator(client)

        def commit(group: str, generation: int = -1, member: str = "", metadata: str = "") -> int:
            topic = OffsetCommitRequestTopic(name="orders", partitions=[OffsetCommitRequestPartition(0, 1, committed_metadata=metadata)])
            request = OffsetCommitRequest(group, generation, member, topics=[topic])
            return client.request(request, OffsetCommitResponse, 9).topics[0].partitions[0].error_code

        assert [commit("readers"), commit("")] == [ErrorCode.NONE, ErrorCode.NONE]
        # What is refused is decided by the same coordinator.
        assert commit("readers", metadata="x" * 4097) == ErrorCode.OFFSET_METADATA_TOO_LARGE
        assert commit("readers", 1, "stranger") == ErrorCode.UNKNOWN_MEMBER_ID


def test_commit_is_refused_while_the_disk_is_full_and_taken_again_without_a_restart() -> None:
    """What the coordinator believed is read again from the log: nothing that was refused counts."""

    async def commit(node: SickNode, offset: int) -> int:
        topic = OffsetCommitRequestTopic(name="orders", partitions=[OffsetCommitRequestPartition(0, offset)])
        response = await node.ask(OffsetCommitRequest(group_id="readers", topics=[topic]), OffsetCommitResponse, 9)
        return response.topics[0].partitions[0].error_code

    async def committed(node: SickNode) -> list[int]:
        request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id="readers", topics=None)])
        while True:
            group = (await node.ask(request, OffsetFetchResponse, 8)).groups[0]
            if group.error_code == ErrorCode.NONE:
                return [partition.committed_offset for topic in group.topics for partition in topic.partitions]
            await asyncio.sleep(0.1)

    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await node.ask(FindCoordinatorRequest(coordinator_keys=["readers"]), FindCoordinatorResponse, 4)
        assert await committed(node) == []
        assert await commit(node, 3) == ErrorCode.NONE
        room = node.disk.capacity_bytes
        node.disk.capacity_bytes = node.disk.used_bytes

        assert await commit(node, 4) == ErrorCode.NOT_COORDINATOR
        node.disk.capacity_bytes = room
        assert await committed(node) == [3]

        async def is_taken() -> bool:
            return await commit(node, 5) == ErrorCode.NONE

        await node.until(is_taken)
        assert await committed(node) == [5]

    run_scenario(scenario, offsets_topic_num_partitions="1")
