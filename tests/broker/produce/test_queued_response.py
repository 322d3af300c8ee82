"""A response to Produce leaves when its records are as safe as was asked for, whatever that takes, and says what became of each part."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable, Coroutine, Sequence

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.produce.path import ProducePath
from odradek.broker.produce.slow_path import ProduceSlowPath
from odradek.broker.replicas.large_writes import LargeWrites
from odradek.broker.transactions.transactional_produce import TransactionalProduce
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.net.frame_connection import OUTGOING_SIZE_MAX, FrameConnection
from odradek.net.output import HeldResponse
from odradek.net.turn import Turn
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.storage.errors import NoRoom
from odradek.storage.files.memory_filesystem import MemoryFile
from tests.broker.coordinators.lone_shard import coordinator_parts, transaction_coordinator
from tests.broker.logs.rounds import Rounds
from tests.broker.produce.bench import conversions_in
from tests.broker.produce.test_produce_path import request_frame
from tests.broker.small_node import NODE_ID, SmallNode, batch_of, partition_record
from tests.support.held_threads import HeldThreads

VERSION = 9
OTHER_NODE = 2
TIMEOUT_MS = 500


class Scenario:
    """A node without sockets: what leaves a connection is what is queued there when a turn has ended.

    What it writes to its logs is left to `threads`, if there are any.
    """

    def __init__(self, threads: HeldThreads | None = None) -> None:
        loop = asyncio.get_running_loop()
        self.node = SmallNode(log_configuration=LogConfiguration(is_write_cached=True))
        self.node.log_configuration_by_topic["durable"] = LogConfiguration()
        self.turn = Turn(lambda callback: None)
        self.rounds = Rounds(self.node, self.turn)
        self.node.write_with(threads)
        large_writes = None if threads is None else LargeWrites(loop, lambda: True, bytes_min=1, patience_s=0)
        appends = AppendTurn(self.turn, self.node.purgatory, self.node.clock, large_writes)
        self.node.logs.on_shortage = appends.refuse_until_end
        parts = coordinator_parts(self.node, appends)
        transactional = TransactionalProduce(transaction_coordinator(parts), parts.partitions, parts.configuration, parts.clock)
        slow_path = ProduceSlowPath(parts.partitions, parts.metadata, self.node.endpoints)
        self._produce = ProducePath(parts.partitions, appends, parts.clock, slow_path, transactional, conversions_in(self.node.pool))
        self.connection = FrameConnection(
            self._on_frame,
            connection_id=1,
            listener_name="PLAINTEXT",
            client=("peer", 1),
            dialled=("us", 2),
            frame_size_max=1 << 20,
            on_output=lambda: None,
        )

    def _on_frame(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        assert self._produce.handle(connection, data, start, end)

    def produce(self, *topics: str, acks: int = -1, value: bytes = b"value") -> None:
        """One batch for partition 0 of each topic; the turn ends behind it."""
        self.ask(*topics, acks=acks, value=value)
        self.turn.end()

    def ask(self, *topics: str, acks: int = -1, value: bytes = b"value") -> None:
        """As `produce`, and the turn goes on."""
        data = [TopicProduceData(name=topic, partition_data=[PartitionProduceData(0, batch_of(value))]) for topic in topics]
        frame = request_frame(ProduceRequest(acks=acks, timeout_ms=TIMEOUT_MS, topic_data=data), VERSION, b"client")
        self.connection.feed(len(frame).to_bytes(4, "big") + frame)

    def codes(self) -> list[int] | None:
        """The error codes of the only response, None while it waits."""
        (queued,) = self.connection.outgoing
        if isinstance(queued, HeldResponse):
            if queued.pieces is None:
                return None
            (queued,) = queued.pieces
        assert isinstance(queued, bytes)
        response, _ = ProduceResponse.decode(queued, 9, VERSION)
        return [partition.error_code for topic in response.responses for partition in topic.partition_responses]


def run_scenario(work: Callable[[Scenario], Coroutine[None, None, None]]) -> None:
    async def scenario() -> None:
        await work(Scenario())

    asyncio.run(scenario())


def test_response_waits_for_the_replicas_in_sync_and_leaves_when_they_are_fewer() -> None:
    async def work(scenario: Scenario) -> None:
        topic_id = scenario.node.create_topic("orders", replicas=(NODE_ID, OTHER_NODE))
        scenario.produce("orders")
        assert scenario.codes() is None
        alone = partition_record(topic_id, replicas=(NODE_ID, OTHER_NODE), leader_epoch=1)
        alone.isr = [NODE_ID]
        scenario.node.replay(alone)
        assert scenario.codes() == [ErrorCode.NONE]

    run_scenario(work)


def test_response_that_waits_for_replicas_is_refused_when_another_node_leads_or_time_is_over() -> None:
    async def work(scenario: Scenario) -> None:
        topic_id = scenario.node.create_topic("orders", replicas=(NODE_ID, OTHER_NODE))
        scenario.produce("orders")
        scenario.node.replay(partition_record(topic_id, leader=OTHER_NODE, replicas=(NODE_ID, OTHER_NODE), leader_epoch=1))
        assert scenario.codes() == [ErrorCode.NOT_LEADER_OR_FOLLOWER]

    async def wait(scenario: Scenario) -> None:
        scenario.node.create_topic("orders", replicas=(NODE_ID, OTHER_NODE))
        scenario.node.create_topic("single")
        scenario.produce("single", "orders")
        scenario.node.advance(TIMEOUT_MS - 1)
        assert scenario.codes() is None
        scenario.node.advance(1)
        assert scenario.codes() == [ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT]

    run_scenario(work)
    run_scenario(wait)


def test_response_that_does_not_wait_for_replicas_leaves_at_once() -> None:
    async def work(scenario: Scenario) -> None:
        scenario.node.create_topic("orders", replicas=(NODE_ID, OTHER_NODE))
        scenario.produce("orders", acks=1)
        assert scenario.codes() == [ErrorCode.NONE]

    run_scenario(work)


def test_the_disk_is_waited_for_beyond_the_time_of_the_request() -> None:
    """In Kafka that wait comes before the request's time begins; acks=1 has none at all."""

    async def work(scenario: Scenario, acks: int) -> None:
        scenario.node.create_topic("durable")
        scenario.produce("durable", acks=acks)
        scenario.node.advance(TIMEOUT_MS)
        assert scenario.codes() is None
        await scenario.rounds.finish()
        assert scenario.codes() == [ErrorCode.NONE]

    run_scenario(lambda scenario: work(scenario, 1))
    run_scenario(lambda scenario: work(scenario, -1))


@pytest.mark.parametrize("is_synced_in_time", [True, False])
def test_request_that_waits_for_replicas_times_out_once_its_time_is_over_and_the_disk_has_synced(is_synced_in_time) -> None:
    async def work(scenario: Scenario) -> None:
        scenario.node.create_topic("durable", replicas=(NODE_ID, OTHER_NODE))
        scenario.produce("durable")
        if is_synced_in_time:
            await scenario.rounds.finish()
        scenario.node.advance(TIMEOUT_MS)
        if not is_synced_in_time:
            assert scenario.codes() is None
            await scenario.rounds.finish()
        assert scenario.codes() == [ErrorCode.REQUEST_TIMED_OUT]

    run_scenario(work)


def test_leadership_that_ends_while_the_disk_works_is_an_error() -> None:
    """Behind the wait the partition may be another node's, which never had the records."""

    async def work(scenario: Scenario) -> None:
        topic_id = scenario.node.create_topic("durable", replicas=(NODE_ID, OTHER_NODE))
        scenario.produce("durable", acks=1)
        scenario.node.replay(partition_record(topic_id, leader=OTHER_NODE, replicas=(NODE_ID, OTHER_NODE), leader_epoch=1))
        assert scenario.codes() == [ErrorCode.NOT_LEADER_OR_FOLLOWER]
        await scenario.rounds.finish()
        assert scenario.codes() == [ErrorCode.NOT_LEADER_OR_FOLLOWER]

    run_scenario(work)


def test_part_that_has_failed_stays_refused_while_another_waits() -> None:
    """The log goes on, and soon has other records at the offsets of those that it has lost."""

    async def work(scenario: Scenario) -> None:
        scenario.node.create_topic("full")
        scenario.node.create_topic("orders", replicas=(NODE_ID, OTHER_NODE))
        scenario.ask("orders", "full")
        scenario.node.partition("full").log.tail.drop_staged()
        scenario.turn.end()
        assert scenario.codes() is None, "the other one waits"
        scenario.node.append("full", b"somebody else's")
        scenario.node.advance(TIMEOUT_MS)
        assert scenario.codes() == [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.KAFKA_STORAGE_ERROR]

    run_scenario(work)


async def hear_of_writes(scenario: Scenario) -> None:
    """The loop hears of what threads have done, and ends a turn."""
    await asyncio.sleep(0)
    scenario.turn.end()


def test_response_waits_for_the_thread_that_writes_its_records() -> None:
    async def work(acks: int) -> None:
        threads = HeldThreads()
        scenario = Scenario(threads)
        scenario.node.create_topic("orders")
        scenario.produce("orders", acks=acks)
        scenario.node.advance(TIMEOUT_MS)
        assert scenario.codes() is None, "the disk is waited for beyond the time of the request"
        threads.work()
        await hear_of_writes(scenario)
        assert scenario.codes() == [ErrorCode.NONE]

    asyncio.run(work(-1))
    asyncio.run(work(1))


def test_client_that_is_faster_than_the_disk_is_not_read_for_long() -> None:
    """What is not written yet is in memory."""

    async def work() -> None:
        threads = HeldThreads()
        scenario = Scenario(threads)
        scenario.node.create_topic("orders")
        for acks in (1, 0):
            asked_count = 0
            while scenario.connection.wants_more:
                scenario.produce("orders", acks=acks, value=bytes(900_000))
                asked_count += 1
            assert OUTGOING_SIZE_MAX // 900_000 < asked_count < OUTGOING_SIZE_MAX // 900_000 + 3
            while threads.works:
                threads.work()
                await hear_of_writes(scenario)
            assert scenario.connection.wants_more
            assert scenario.connection.outgoing_size < 1000

    asyncio.run(work())


@pytest.mark.parametrize("acks", [-1, 0, 1])
def test_what_a_thread_could_not_write_is_refused_before_others_have_its_offsets(acks: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(file: MemoryFile, parts: Sequence[bytes | memoryview]) -> None:
        raise OSError(errno.ENOSPC, "no room")

    async def work() -> None:
        threads = HeldThreads()
        scenario = Scenario(threads)
        scenario.node.create_topic("orders")
        scenario.produce("orders", acks=acks)
        with monkeypatch.context() as patch:
            patch.setattr(MemoryFile, "append_gathered", refuse)
            threads.work()
            # Before the loop hears of it somebody needs the whole log, in the middle of a turn.
            with pytest.raises(NoRoom):
                scenario.node.partition("orders").log.roll()
        scenario.turn.end()
        scenario.node.append("orders", b"somebody else's")
        await hear_of_writes(scenario)
        if acks == 0:
            assert scenario.connection.close_reason == "a produce request with acks=0 could not be written"
        else:
            assert scenario.codes() == [ErrorCode.KAFKA_STORAGE_ERROR]

    asyncio.run(work())
