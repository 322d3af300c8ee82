"""Group commit: one sync serves all waiting requests, and no response or consumer precedes it."""

from __future__ import annotations

import asyncio
import errno
import select
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.metrics.disks import SYNC_TIMES, disk_families
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from tests.broker.logs.rounds import Rounds
from tests.broker.small_node import SmallNode, directory_id, memory_log_directories, partition_record
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.wire_client import WireClient

WAIT_S_MAX = 20


def with_rounds(scenario, paths=("/data",)):
    async def run():
        node = SmallNode()
        node.logs = node.partitions._logs = memory_log_directories(node.clock, paths)
        await scenario(node, Rounds(node))

    asyncio.run(run())


def test_writes_gather_while_the_disk_is_busy_and_share_the_next_round() -> None:
    async def scenario(node, rounds):
        node.create_topic("orders", 3)
        node.append("orders", b"first")
        rounds.turn.end()
        for index in range(3):
            node.append("orders", b"later", index=index)
            rounds.turn.end()
        assert rounds.running_count == 1

        await rounds.finish()
        assert [partition.high_watermark for partition in node.partitions] == [1, 0, 0]
        await rounds.finish()

        assert [partition.high_watermark for partition in node.partitions] == [2, 1, 1]
        assert rounds.running_count == 0
        assert (["/data", "count"], 2) in dict(disk_families(node.logs.directories, ()))[SYNC_TIMES]

    with_rounds(scenario)


def test_nobody_sees_what_is_not_durable_yet() -> None:
    async def scenario(node, rounds):
        node.create_topic("orders")
        partition = node.partition("orders")
        node.append("orders", b"a", b"b")
        rounds.turn.end()
        node.append("orders", b"c")
        assert (partition.log.log_end_offset, partition.high_watermark) == (3, 0)

        await rounds.finish()

        assert partition.high_watermark == 2

    with_rounds(scenario)


def test_failed_sync_takes_the_directory_offline_with_the_writes_after_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """A later sync may succeed although the disk has lost what the first one was for."""

    def fail(file):
        raise OSError(errno.EIO, "the disk is sick")

    async def scenario(node, rounds):
        node.create_topic("orders")
        partition = node.partition("orders")
        node.append("orders", b"a")
        rounds.turn.end()
        node.append("orders", b"b")

        with monkeypatch.context() as broken:
            broken.setattr(MemoryFile, "sync_data", fail)
            await rounds.finish()
        await rounds.finish()

        assert partition.log.is_offline
        assert (partition.high_watermark, partition.log.tail.promised_end()) == (0, 0)
        assert node.logs.has_failed_directory

    with_rounds(scenario)


def test_failing_waiter_skips_no_other_wakeup_of_its_round(caplog: pytest.LogCaptureFixture) -> None:
    class FailingWatcher:
        def on_change(self):
            raise RuntimeError("a bug in one waiter")

    async def scenario(node, rounds):
        node.create_topic("orders", 2)
        node.append("orders", b"a", index=0)
        node.append("orders", b"a", index=1)
        woken = []
        node.purgatory.watch(node.partition("orders", 0), FailingWatcher())
        rounds.commit.after_round(FailingWatcher().on_change)
        rounds.commit.after_round(lambda: woken.append("follower"))
        rounds.turn.end()

        await rounds.finish()

        assert [partition.high_watermark for partition in node.partitions] == [1, 1]
        assert woken == ["follower"]
        assert [record.message for record in caplog.records if record.exc_info] == ["waiting requests could not be completed"] * 2

    with_rounds(scenario)


def test_slow_disk_delays_no_other() -> None:
    async def scenario(node, rounds):
        topic_id = node.create_topic("orders")
        second = partition_record(topic_id, 1)
        second.directories = [directory_id(1)]
        node.replay(second)
        slow, fast = node.partition("orders", 0), node.partition("orders", 1)
        assert (slow.log.directory, fast.log.directory) == ("/one/orders-0", "/two/orders-1")
        node.append("orders", b"a", index=0)
        node.append("orders", b"a", index=1)
        rounds.turn.end()

        await rounds.finish(1)

        assert (slow.high_watermark, fast.high_watermark) == (0, 1)

    with_rounds(scenario, ("/one", "/two"))


# The whole node.


class GatedFile:
    """A journal file whose syncs wait at the gate of its file system."""

    def __init__(self, file, filesystem):
        self.write_at = file.write_at
        self._filesystem = filesystem

    def sync_data(self):
        self._filesystem.entered.append(self)
        assert self._filesystem.gate.wait(WAIT_S_MAX)


class GatedFileSystem(MemoryFileSystem):
    """Counts the journal's syncs, and lets them return only while the gate is open."""

    __slots__ = ("entered", "gate")

    def __init__(self) -> None:
        super().__init__(lambda: int(time.time() * 1000))
        self.entered = []
        self.gate = threading.Event()
        self.gate.set()

    def open_in_place(self, path):
        return GatedFile(super().open_in_place(path), self)


@contextmanager
def gated_node() -> Iterator[tuple[NodeInProcess, GatedFileSystem]]:
    filesystem = GatedFileSystem()
    with NodeInProcess(filesystem=filesystem) as node:
        client = node.client()
        topic = CreatableTopic(name="durable", num_partitions=2, replication_factor=1)
        client.request(CreateTopicsRequest(topics=[topic]), CreateTopicsResponse, 7)
        client.close()
        yield node, filesystem


def offset_of(client: WireClient, partition: int, *, is_consumer: bool) -> int:
    """What a consumer may read up to, or where the log ends."""
    topic = ListOffsetsTopic(name="durable", partitions=[ListOffsetsPartition(partition_index=partition, timestamp=-1)])
    request = ListOffsetsRequest(replica_id=-1 if is_consumer else -2, topics=[topic])
    return client.request(request, ListOffsetsResponse, 5).topics[0].partitions[0].offset


def produce_request(partition: int, acks: int) -> ProduceRequest:
    batch = encode_batch([Record(timestamp=1_790_000_000_000, value=b"x")])
    data = [TopicProduceData(name="durable", partition_data=[PartitionProduceData(partition, batch)])]
    return ProduceRequest(acks=acks, timeout_ms=15_000, topic_data=data)


@pytest.mark.parametrize("acks", [1, -1])
def test_no_response_leaves_before_the_disk_has_the_records_and_few_waits_serve_many(acks: int) -> None:
    with gated_node() as (node, filesystem):
        witness = node.client()
        producers = [node.client() for _ in range(30)]
        filesystem.gate.clear()
        del filesystem.entered[:]

        for producer in producers:
            producer.send(produce_request(0, acks), 9)
        wait_until(lambda: offset_of(witness, 0, is_consumer=False) == len(producers))

        # Everything is in the log, the disk works on the first flush, and no response has left. The thread that
        # asks it may come to that a moment after the log end has moved.
        wait_until(lambda: len(filesystem.entered) > 0)
        assert len(filesystem.entered) == 1
        assert offset_of(witness, 0, is_consumer=True) == 0
        readable, _, _ = select.select([producer._socket for producer in producers], [], [], 0)
        assert readable == []

        filesystem.gate.set()
        produced = [producer.receive(ProduceResponse, 9).responses[0].partition_responses[0] for producer in producers]

        assert [partition.error_code for partition in produced] == [ErrorCode.NONE] * len(producers)
        assert sorted(partition.base_offset for partition in produced) == list(range(len(producers)))
        # One round for those who came first, one for all who came while it was under way.
        assert len(filesystem.entered) <= 2
        wait_until(lambda: offset_of(witness, 0, is_consumer=True) == len(producers))
        for client in (*producers, witness):
            client.close()


def test_repetition_of_what_is_not_durable_yet_waits_too() -> None:
    """A producer that lost its connection asks again; the response to a duplicate is an acknowledgement."""
    batch = encode_batch([Record(timestamp=1_790_000_000_000, value=b"x")], producer_id=5, producer_epoch=0, base_sequence=0)
    data = [TopicProduceData(name="durable", partition_data=[PartitionProduceData(0, batch)])]
    request = ProduceRequest(acks=1, timeout_ms=15_000, topic_data=data)
    with gated_node() as (node, filesystem):
        witness, first, second = node.client(), node.client(), node.client()
        filesystem.gate.clear()
        first.send(request, 9)
        wait_until(lambda: offset_of(witness, 0, is_consumer=False) == 1)

        second.send(request, 9)
        for _ in range(20):
            offset_of(witness, 0, is_consumer=False)
        readable, _, _ = select.select([first._socket, second._socket], [], [], 0)
        assert readable == []

        filesystem.gate.set()
        assert [client.receive(ProduceResponse, 9).responses[0].partition_responses[0].base_offset for client in (first, second)] == [0, 0]
        for client in (first, second, witness):
            client.close()


def test_topic_with_write_caching_is_served_while_the_disk_syncs() -> None:
    with gated_node() as (node, filesystem):
        client, waiting = node.client(), node.client()
        configs = [CreatableTopicConfig(name="write.caching", value="true")]
        topic = CreatableTopic(name="quick", num_partitions=1, replication_factor=1, configs=configs)
        client.request(CreateTopicsRequest(topics=[topic]), CreateTopicsResponse, 7)
        filesystem.gate.clear()
        waiting.send(produce_request(0, 1), 9)
        wait_until(lambda: len(filesystem.entered) >= 1)

        batch = encode_batch([Record(timestamp=1_790_000_000_000, value=b"x")])
        data = [TopicProduceData(name="quick", partition_data=[PartitionProduceData(0, batch)])]
        response = client.request(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=data), ProduceResponse, 9)

        assert response.responses[0].partition_responses[0].error_code == ErrorCode.NONE
        filesystem.gate.set()
        assert waiting.receive(ProduceResponse, 9).responses[0].partition_responses[0].error_code == ErrorCode.NONE
        client.close()
        waiting.close()
