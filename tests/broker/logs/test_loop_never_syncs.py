"""The event loop leaves the syncs of a recreated topic and of a truncation to other threads."""

import asyncio
import select
import threading
from contextlib import closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.replicas.leader_session import WRITE_POLL_MS
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from odradek.protocol.messages.fetch import EpochEndOffset
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.protocol.messages.produce import ProduceResponse
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from tests.broker.logs.rounds import Rounds
from tests.broker.logs.test_group_commit import WAIT_S_MAX, produce_request
from tests.broker.replicas.test_replica_copier import Copying, batch_at
from tests.broker.small_node import NODE_ID
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until

CREATION = CreateTopicsRequest(topics=[CreatableTopic(name="durable", num_partitions=2, replication_factor=1)], timeout_ms=20_000)


@pytest.fixture
def on_sync(monkeypatch):
    """The functions that are called before every sync of a memory file system, with its path if it has one."""
    listeners = []

    def observe(owner, name):
        original = getattr(owner, name)

        def observed(self, *arguments, **named):
            for listener in listeners if named.get("sync", True) else ():
                listener(arguments[0] if arguments else "")
            return original(self, *arguments, **named)

        monkeypatch.setattr(owner, name, observed)

    for name in ("fsync", "fsync_directory", "write_bytes", "replace"):
        observe(MemoryFileSystem, name)
    for name in ("fsync", "sync_data"):
        observe(MemoryFile, name)
    return listeners


def produced_offset(client):
    result = client.receive(ProduceResponse, 9).responses[0].partition_responses[0]
    assert result.error_code == ErrorCode.NONE
    return result.base_offset


def create_write_and_delete(client):
    assert client.request(CREATION, CreateTopicsResponse, 7).topics[0].error_code == ErrorCode.NONE
    client.send(produce_request(0, -1), 9)
    assert produced_offset(client) == 0
    client.request(DeleteTopicsRequest(topic_names=["durable"], timeout_ms=20_000), DeleteTopicsResponse, 5)


def test_loop_does_not_sync_when_a_topic_is_created_deleted_and_recreated(on_sync):
    threads = []
    with NodeInProcess() as node, closing(node.client()) as client:
        on_sync.append(lambda path: threads.append(threading.current_thread().name))
        create_write_and_delete(client)
        create_write_and_delete(client)
        on_sync.clear()

    assert threads
    assert "node in process" not in threads


def test_produce_waits_for_a_recreated_log_while_other_requests_are_served(on_sync):
    entered, gate = threading.Event(), threading.Event()

    def wait_at_checkpoint(path):
        if path.endswith("recovery-point-offset-checkpoint"):
            entered.set()
            assert gate.wait(WAIT_S_MAX)

    def has_topic():
        return bool(witness.request(MetadataRequest(topics=None), MetadataResponse, 9).topics)

    with NodeInProcess() as node, closing(node.client()) as admin, closing(node.client()) as witness, closing(node.client()) as producer:
        on_sync.append(wait_at_checkpoint)
        create_write_and_delete(admin)
        admin.send(CREATION, 7)
        assert entered.wait(WAIT_S_MAX)
        wait_until(has_topic)

        producer.send(produce_request(0, -1), 9)
        producer.send(produce_request(0, -1), 9)
        assert all(has_topic() for _ in range(20))
        assert select.select([admin._socket, producer._socket], [], [], 0)[0] == []
        gate.set()

        assert [produced_offset(producer), produced_offset(producer)] == [0, 1]
        assert admin.receive(CreateTopicsResponse, 7).topics[0].error_code == ErrorCode.NONE


async def diverged_follower(on_sync, end_offset):
    """A follower with three flushed records, whose leader has just reported that they diverge at `end_offset`."""
    copying = Copying()
    held = copying.node.partition("orders").log
    rounds = Rounds(copying.node)
    held.use_journal(held.tail.backlog)
    copying.take_partition(records=batch_at(0, 1) + batch_at(1, 2) + batch_at(2, 2))
    held.flush()
    rounds.turn.end()
    await rounds.finish()
    copying.request()
    synced = []
    on_sync.append(synced.append)
    copying.take_partition(diverging_epoch=EpochEndOffset(epoch=1, end_offset=end_offset))
    return copying, rounds, synced


@pytest.mark.parametrize("end_offset", [0, 1])
def test_follower_leaves_every_sync_of_its_truncation_to_a_thread_and_fetches_afterwards(on_sync, end_offset):
    async def scenario():
        copying, rounds, synced = await diverged_follower(on_sync, end_offset)
        held = copying.node.partition("orders").log
        assert held.is_truncating
        while rounds.running_count:
            if held.is_truncating:
                assert copying.request() is None
            assert synced == []
            rounds.disk.waiting.pop(0)()
            synced.clear()
            for _ in range(3):
                await asyncio.sleep(0)
            rounds.turn.end()

        assert synced == []
        copying.node.clock.advance(WRITE_POLL_MS)
        assert copying.request().topics[0].partitions[0].fetch_offset == end_offset

    asyncio.run(scenario())


def test_follower_that_is_elected_during_its_truncation_finishes_it_first(on_sync):
    async def scenario():
        copying, rounds, _ = await diverged_follower(on_sync, 1)
        partition = copying.node.partition("orders")

        partition.apply(partition.registration.changed_by(PartitionChangeRecord(leader=NODE_ID)))
        copying.node.append("orders", b"new")
        while rounds.running_count:
            await rounds.finish()

        assert (partition.leader_epoch_start_offset, partition.log.log_end_offset, partition.log.is_offline) == (1, 2, False)

    asyncio.run(scenario())
