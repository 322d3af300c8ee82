"""The event loop leaves the syncs of truncations, recreated logs and tiered logs to other threads."""

import asyncio
import errno
import select
import threading
import traceback
from contextlib import closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.replicas.leader_session import WRITE_POLL_MS
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from odradek.protocol.messages.fetch import EpochEndOffset
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.protocol.messages.produce import ProduceResponse
from odradek.storage.files.checkpoint_file import read_epoch_checkpoint
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT
from odradek.storage.journal.log_flushes import LogFlushes
from tests.broker.logs import test_healing
from tests.broker.logs.rounds import Rounds
from tests.broker.logs.test_group_commit import WAIT_S_MAX, produce_request
from tests.broker.logs.test_healing import scrubs_often  # noqa: F401
from tests.broker.replicas.test_replica_copier import Copying, batch_at
from tests.broker.small_node import NODE_ID, SmallNode, partition_record
from tests.broker.standby import test_promotion
from tests.simulator.machine.filesystem import SimulatedFileSystem
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until

CREATION = CreateTopicsRequest(topics=[CreatableTopic(name="durable", num_partitions=2, replication_factor=1)], timeout_ms=20_000)
TIERED = LogConfiguration(remote_storage_enable=True)
# Formatting, the start and the stop of a node, and the metadata log (docs/internals/recovery.md).
EXEMPT_CALLERS = frozenset({"format_directories", "NodeRun.run", "MetadataLog.install_snapshot", "MetadataLog.truncate"})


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


async def finish_all(rounds, synced):
    """Let the disk's threads run until they have no work. The event loop must not sync in between."""
    rounds.turn.end()
    while rounds.running_count:
        assert synced == []
        rounds.disk.waiting.pop(0)()
        synced.clear()
        for _ in range(3):
            await asyncio.sleep(0)
        rounds.turn.end()
    assert synced == []


def elect(node, leader, topic="orders"):
    node.replay(PartitionChangeRecord(topic_id=node.partition(topic).topic_id, partition_id=0, leader=leader))


@pytest.mark.parametrize("leaders", [[NODE_ID], [NODE_ID, NO_LEADER, NODE_ID]])
def test_follower_that_is_elected_during_its_truncation_leads_after_it(on_sync, leaders):
    async def scenario():
        copying, rounds, synced = await diverged_follower(on_sync, 1)
        node, late = copying.node, []
        node.partitions.on_late_change = lambda topic_id, index: late.append(index)
        partition = node.partition("orders")

        for leader in leaders:
            elect(node, leader)
        assert (partition.leader_id, late) == (NO_LEADER, [])
        await finish_all(rounds, synced)
        node.append("orders", b"new")

        assert (partition.is_leader, partition.registration, late) == (True, node.image.topics.partition("orders", 0), [0])
        assert (partition.leader_epoch_start_offset, partition.log.log_end_offset) == (1, 2)

    asyncio.run(scenario())


async def leader_of_three_records(on_sync, configuration=None):
    node = SmallNode(log_configuration=configuration)
    rounds = Rounds(node)
    node.create_topic("orders", replicas=(NODE_ID, 2))
    for value in (b"0", b"1", b"2"):
        node.append("orders", value)
    await finish_all(rounds, [])
    synced = []
    on_sync.append(synced.append)
    return node, rounds, synced


@pytest.mark.parametrize(("leader", "end_offset"), [(2, 1), (NODE_ID, 3)])
def test_gap_is_settled_in_a_thread_before_the_replica_takes_its_role(on_sync, leader, end_offset):
    async def scenario():
        node, rounds, synced = await leader_of_three_records(on_sync)
        partition = node.partition("orders")
        partition.log.hole_offset = 1

        elect(node, leader)
        assert (partition.is_leader, partition.leader_id) == (False, NO_LEADER)
        await finish_all(rounds, synced)

        held = partition.log
        assert (partition.leader_id, held.hole_offset, held.log_end_offset) == (leader, None, end_offset)
        assert leader != NODE_ID or held.recovery_point == end_offset

    asyncio.run(scenario())


def stored_epochs(held):
    return read_epoch_checkpoint(held.location.filesystem, f"{held.directory}/{LEADER_EPOCH_CHECKPOINT}")


def test_thread_writes_the_new_epoch_of_a_tiered_log(on_sync):
    async def scenario():
        node, rounds, synced = await leader_of_three_records(on_sync, TIERED)

        elect(node, NODE_ID)
        node.append("orders", b"new")
        await finish_all(rounds, synced)

        assert stored_epochs(node.partition("orders").log) == [(0, 0), (1, 3)]

    asyncio.run(scenario())


def test_flush_covers_the_epochs_of_a_tiered_log_and_a_late_write_does_not_undo_a_truncation(on_sync):
    async def scenario():
        node, rounds, synced = await leader_of_three_records(on_sync, TIERED)
        held = node.partition("orders").log
        elect(node, NODE_ID)
        node.append("orders", b"new")

        work = held.begin_flush()
        assert synced == []
        work.run()
        assert stored_epochs(held) == [(0, 0), (1, 3)]
        held.truncate_to(3)
        synced.clear()
        await finish_all(rounds, synced)

        assert stored_epochs(held) == [(0, 0)]

    asyncio.run(scenario())


def test_journal_is_retired_but_the_recovery_point_stays_if_the_epochs_do_not_fit(on_sync):
    def fail_for_epochs(path):
        if path.endswith(LEADER_EPOCH_CHECKPOINT):
            raise OSError(errno.ENOSPC, "full")

    async def scenario():
        node, _, _ = await leader_of_three_records(on_sync, TIERED)
        held = node.partition("orders").log
        held.flush()
        elect(node, NODE_ID)
        node.append("orders", b"new")
        on_sync.append(fail_for_epochs)

        flushes = LogFlushes(node.logs.directory_of(held.topic_partition))
        flushes.add(held, held.begin_flush())
        flushes.run()

        assert (flushes.end(), held.recovery_point, held.is_offline) == ([], 3, False)

    asyncio.run(scenario())


def test_returning_replica_of_an_internal_topic_is_created_after_a_thread_has_synced(on_sync):
    async def scenario():
        node, late, synced = SmallNode(), [], []
        node.partitions.on_late_change = lambda topic_id, index: late.append(index)
        topic_id = node.create_topic("__consumer_offsets", leader=2, replicas=(2, NODE_ID))
        running = asyncio.create_task(node.deferred_logs.run())
        await asyncio.sleep(0)
        on_sync.append(synced.append)

        node.replay(partition_record(topic_id, 0, leader=2, replicas=(2,), leader_epoch=1))
        node.replay(partition_record(topic_id, 0, leader=2, replicas=(2, NODE_ID), leader_epoch=2))
        assert synced == []
        await node.deferred_logs.wait()

        assert (node.partition("__consumer_offsets").leader_epoch, late) == (2, [0])
        running.cancel()

    asyncio.run(scenario())


@pytest.fixture
def loop_syncs(monkeypatch):
    """The call stacks of the syncs that simulated nodes run on their event loops while they serve."""
    stacks = set()

    def observe(original):
        def observed(*arguments):
            frames = [frame.f_code for frame, _ in traceback.walk_stack(None)]
            names = [code.co_qualname for code in frames if "/src/odradek/" in code.co_filename]
            is_in_thread = any(code.co_qualname == "_Work.run" for code in frames)
            if names and not is_in_thread and EXEMPT_CALLERS.isdisjoint(names):
                stacks.add(" < ".join(names))
            return original(*arguments)

        return observed

    for name in ("sync", "fsync_directory"):
        monkeypatch.setattr(SimulatedFileSystem, name, observe(getattr(SimulatedFileSystem, name)))
    return stacks


@pytest.mark.parametrize(
    "scenario",
    [
        test_promotion.test_replica_that_was_down_during_the_promotion_returns_to_the_point,
        test_promotion.test_rejoin_saves_the_divergent_records_and_copies_only_the_difference,
        test_promotion.test_rejoin_saves_the_divergent_records_that_are_only_in_the_remote_store,
        test_promotion.test_rejoin_copies_a_log_again_that_a_power_loss_has_left_with_a_gap,
    ],
)
def test_loop_of_a_standby_does_not_sync(loop_syncs, scenario):
    scenario()

    assert loop_syncs == set()


def test_loop_does_not_sync_when_a_corrupt_replica_is_replaced(loop_syncs, scrubs_often):  # noqa: F811
    test_healing.test_replica_that_is_compacted_differently_is_copied_again_and_keeps_its_files_until_it_is_in_sync(scrubs_often)

    assert loop_syncs == set()
