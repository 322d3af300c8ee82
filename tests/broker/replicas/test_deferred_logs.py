"""A change that adds many partitions creates their logs over several turns of the event loop."""

import asyncio
from itertools import pairwise
from types import SimpleNamespace

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.followers import FollowerWatch
from odradek.broker.replicas.in_sync_proposals import INTERVAL_S, InSyncProposals
from odradek.broker.replicas.registry import LOGS_PER_TURN_MAX, PartitionRegistry
from odradek.broker.tiering.tiered_storage import SOON_S
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.protocol.internal_records.metadata import PartitionChangeRecord, TopicRecord
from odradek.protocol.messages.alter_partition import AlterPartitionResponse
from tests.broker.small_node import NODE_ID, SmallNode, partition_record
from tests.broker.tiering.small_tiering import SmallTiering
from tests.simulator.machine.virtual_loop import run_in_virtual_time
from tests.support.polling import TIMEOUT_S

COUNT = 5 * LOGS_PER_TURN_MAX
LAST = COUNT - 1


def with_deferred_logs(scenario):
    node = SmallNode()
    node.create_topic("first")

    async def run():
        deferred = node.deferred_logs
        task = asyncio.ensure_future(deferred.run())
        await asyncio.sleep(0)
        await scenario(node, deferred, task)
        task.cancel()

    run_in_virtual_time(node.clock, run())


def test_each_turn_creates_a_bounded_number_and_clients_of_the_others_retry():
    async def scenario(node, deferred, _):
        node.create_topic("wide", COUNT)
        assert node.partitions.why_absent("wide", LAST, node.image) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        counts = [1, len(node.logs)]
        waiting = asyncio.ensure_future(deferred.wait())
        while not waiting.done():
            await asyncio.sleep(0)
            counts.append(len(node.logs))

        assert max(after - before for before, after in pairwise(counts)) == LOGS_PER_TURN_MAX
        assert all(node.partition("wide", index).is_leader for index in range(COUNT))

    with_deferred_logs(scenario)


def test_deferred_log_follows_the_metadata_of_its_own_turn():
    async def scenario(node, deferred, _):
        node.delete_topic(node.create_topic("deleted", COUNT))
        topic_id = node.create_topic("wide", COUNT, replicas=(NODE_ID, 9))
        node.replay(
            PartitionChangeRecord(topic_id=topic_id, partition_id=LAST, leader=9, replicas=[9], isr=[9], directories=[topic_id]),
            *(PartitionChangeRecord(topic_id=topic_id, partition_id=index, leader=9) for index in range(LAST)),
        )
        await deferred.wait()

        assert {held.topic_partition.topic for held in node.logs} == {"first", "wide"}
        assert node.partitions.get("wide", LAST) is None
        assert {node.partition("wide", index).leader_id for index in range(LAST)} == {9}

    with_deferred_logs(scenario)


def test_deleted_topic_stops_serving_immediately_and_its_logs_are_renamed_over_several_turns():
    async def scenario(node, deferred, _):
        topic_id = node.create_topic("wide", COUNT)
        await deferred.wait()
        counts = [len(node.logs)]
        node.delete_topic(topic_id)
        assert len(node.partitions) == 1
        for _ in range(COUNT):
            counts.append(len(node.logs))
            await asyncio.sleep(0)

        assert max(before - after for before, after in pairwise(counts)) == LOGS_PER_TURN_MAX
        assert counts[-1] == 1

    with_deferred_logs(scenario)


def test_topic_that_is_recreated_during_its_deletion_keeps_only_its_new_records():
    async def scenario(node, deferred, _):
        topic_id = node.create_topic("wide", COUNT)
        await deferred.wait()
        for index in range(COUNT):
            node.append("wide", b"old", b"old", index=index)
        node.delete_topic(topic_id)
        node.create_topic("wide", COUNT)
        node.partitions.create_for_produce("wide", LAST)
        node.append("wide", b"new", index=LAST)
        await deferred.wait()

        logs = [node.partition("wide", index).log for index in range(COUNT)]
        assert [(held.log_end_offset, held.is_offline) for held in logs] == [(0, False)] * LAST + [(1, False)]

    with_deferred_logs(scenario)


def test_shutdown_finishes_the_deferred_deletions():
    async def scenario(node, deferred, task):
        topic_id = node.create_topic("wide", COUNT)
        await deferred.wait()
        node.delete_topic(topic_id)
        task.cancel()
        await asyncio.wait([task])

        assert len(node.logs) == 1

    with_deferred_logs(scenario)


def test_logs_of_internal_topics_are_not_deferred():
    async def scenario(node, *_):
        node.create_topic("__consumer_offsets", COUNT)

        assert node.partition("__consumer_offsets", LAST).is_leader

    with_deferred_logs(scenario)


def test_waiting_request_does_not_outlive_a_stopping_node():
    async def scenario(node, deferred, task):
        node.create_topic("wide", COUNT)
        waiting = asyncio.ensure_future(deferred.wait())
        await asyncio.sleep(0)
        task.cancel()

        await asyncio.wait_for(waiting, TIMEOUT_S)
        assert node.partitions.get("wide", LAST) is None

    with_deferred_logs(scenario)


def test_tiered_storage_finds_a_log_that_is_created_after_its_check():
    tiering = SmallTiering(settings={"remote.log.manager.task.interval.ms": "30000"})
    tiering.run_for(5_000)
    tiering.node.partitions.on_deferred = lambda: None
    topic_id = tiering.node.create_topic("wide", LOGS_PER_TURN_MAX + 1)
    tiering.run_for(5_000)
    assert (topic_id, LOGS_PER_TURN_MAX) not in tiering.metadata.logs

    tiering.node.partitions.create_deferred()
    tiering.run_for(3_000 * SOON_S)

    assert (topic_id, LOGS_PER_TURN_MAX) in tiering.metadata.logs
    tiering.close()


def test_isr_check_finds_a_log_that_is_created_after_its_scan():
    node = SmallNode()
    watch = FollowerWatch(node.metadata, node.clock, NODE_ID, lag_max_ms=1_000)
    node.partitions = PartitionRegistry(NODE_ID, node.logs, node.purgatory, lambda *_: LogConfiguration(), follow_up=watch.begin)
    node.partitions.on_deferred = lambda: None
    proposed = []

    async def decide(request, _):
        proposed.extend(partition.partition_index for topic in request.topics for partition in topic.partitions)
        return AlterPartitionResponse()

    async def scenario():
        node.create_topic("first")
        topic_id = Uuid(b"w" * 16)
        node.replay(
            TopicRecord(name="wide", topic_id=topic_id),
            *(partition_record(topic_id, index) for index in range(LOGS_PER_TURN_MAX)),
            partition_record(topic_id, LOGS_PER_TURN_MAX, replicas=(NODE_ID, 9)),
        )
        task = asyncio.ensure_future(InSyncProposals(node.partitions, SimpleNamespace(decide=decide), NODE_ID, lambda: 1, node.clock).run())
        await asyncio.sleep(2 * INTERVAL_S)
        assert node.partitions.get("wide", LOGS_PER_TURN_MAX) is None

        node.partitions.create_deferred()
        await asyncio.sleep(5 * INTERVAL_S)

        assert LOGS_PER_TURN_MAX in proposed
        task.cancel()

    run_in_virtual_time(node.clock, scenario())
