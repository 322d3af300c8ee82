"""Decisions and snapshots that are too large for one batch, or for one turn of the event loop."""

import asyncio
import contextvars
import gc
from contextlib import suppress

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.broker.quorum import committed_metadata, controller_driver, election_slices
from odradek.broker.quorum.broker_lifecycle import BrokerLifecycle
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.staged_decision import StagedDecision
from odradek.controller.controller import Controller
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.storage.errors import NoRoom
from tests.broker.quorum.test_controller_driver import CLUSTER_ID, DIRECTORY_ID, formatted, in_a_loop, running
from tests.simulator.machine.cluster import form_cluster
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.world import World

SLICE = 4


@pytest.fixture(autouse=True)
def small_slices(monkeypatch):
    monkeypatch.setattr(committed_metadata, "SLICE_RECORDS_MAX", SLICE)
    monkeypatch.setattr(controller_driver, "SLICE_RECORDS_MAX", SLICE)
    monkeypatch.setattr(controller_driver, "UNSLICED_RECORDS_MAX", SLICE)


def creation(name, partitions_count):
    return CreateTopicsRequest(topics=[CreatableTopic(name, partitions_count, 1)], timeout_ms=5_000)


def heartbeat(node, **wanted):
    request = BrokerHeartbeatRequest(1, node.lifecycle.epoch, node.publisher.image.offset, **wanted)
    return node.driver.decide(request, 0)


def leaders(image):
    return [state.leader for topic in image.topics.by_id.values() for state in topic.partitions.values()]


@in_a_loop
async def test_fencing_is_written_in_slices_and_the_response_waits_for_the_last():
    async with running(formatted()) as node:
        start = node.publisher.image.offset + 1
        await node.driver.decide(creation("orders", 10), 7)

        await heartbeat(node, want_fence=True)

        assert node.publisher.image.cluster.brokers[1].is_fenced
        # The creation is atomic, so it is not sliced.
        assert [len(batch.values) for batch in node.driver.raft.log.read(start)] == [11, 4, 4, 3]


@in_a_loop
async def test_next_decision_sees_all_slices():
    async with running(formatted()) as node:
        await node.driver.decide(creation("orders", 10), 7)

        await asyncio.gather(heartbeat(node, want_fence=True), heartbeat(node))

        assert not node.publisher.image.cluster.brokers[1].is_fenced
        assert leaders(node.publisher.image) == [1] * 10


@in_a_loop
async def test_atomic_decision_that_exceeds_a_batch_is_rejected(monkeypatch):
    async with running(formatted()) as node:
        monkeypatch.setattr("odradek.raft.batches.BATCH_SIZE_MAX", 1_000)

        with pytest.raises(RequestRefused, match="Split it") as refusal:
            await node.driver.decide(creation("orders", 50), 7)
        await node.driver.decide(creation("orders", 2), 7)

        assert refusal.value.code is ErrorCode.POLICY_VIOLATION
        assert leaders(node.publisher.image) == [1, 1]


@in_a_loop
async def test_event_loop_runs_between_slow_decisions_and_a_waiting_heartbeat_keeps_its_session(monkeypatch):
    async with running(formatted()) as node:
        events, decide, loop = [], Controller.decide, asyncio.get_running_loop()

        def slowly(controller, request, situation):
            if isinstance(request, ElectLeadersRequest):
                node.clock.advance(1_500)
                events.append("decision")
                loop.call_soon(events.append, "turn")
                # The session check is due, and its timer does not follow this clock.
                node.driver.on_node_ended(2)
            return decide(controller, request, situation)

        monkeypatch.setattr(Controller, "decide", slowly)
        offset = node.publisher.image.offset

        await asyncio.gather(*(node.driver.decide(ElectLeadersRequest(), 2) for _ in range(8)), heartbeat(node))

        assert events == ["decision", "turn"] * 8
        assert node.publisher.image.offset == offset


@pytest.mark.parametrize("topics", [None, [("orders", [9, 0, 99, 1, 2]), ("unknown", [0]), ("orders", [])]], ids=["all", "listed"])
def test_sliced_election_has_the_response_of_a_whole_one(topics, monkeypatch):
    request = ElectLeadersRequest(topic_partitions=topics and [TopicPartitions(*topic) for topic in topics])
    sizes, decide = [], Controller.decide

    def counting(controller, request, situation):
        if isinstance(request, ElectLeadersRequest):
            sizes.append(sum(len(topic.partitions) for topic in request.topic_partitions))
        return decide(controller, request, situation)

    async def scenario():
        async with running(formatted()) as node:
            await node.driver.decide(creation("orders", 10), 7)
            await node.driver.decide(creation("payments", 1), 7)
            await heartbeat(node, want_fence=True)
            whole = await node.driver.decide(request, 2)
            monkeypatch.setattr(election_slices, "SLICE_PARTITIONS_MAX", SLICE)
            monkeypatch.setattr(election_slices, "SLICE_TOPICS_MAX", 1)
            monkeypatch.setattr(Controller, "decide", counting)

            assert await node.driver.decide(request, 2) == whole
            assert sizes == ([4, 2] if topics else [4, 4, 3])

    asyncio.run(scenario())


@pytest.mark.parametrize("snapshot_bytes", [1, 1 << 30], ids=["snapshot", "log"])
def test_event_loop_runs_while_the_metadata_is_loaded(snapshot_bytes):
    async def scenario():
        filesystem = formatted()
        async with running(filesystem, snapshot_bytes=snapshot_bytes) as node:
            for number in range(10):
                await node.driver.decide(creation(f"topic-{number}", SLICE), 7)
        async with running(filesystem) as node:
            before = node.publisher.image
            loading, turns_count = asyncio.ensure_future(node.driver._committed.load()), 0
            while not loading.done():
                turns_count += 1
                await asyncio.sleep(0.001)
            assert turns_count >= 10
            assert node.publisher.image.topics == before.topics

    asyncio.run(scenario())


def test_successor_elects_the_leaders_that_an_interrupted_unfencing_left_out():
    world = World(seed=1)
    broker, *controllers = form_cluster(world, 1, controllers_count=3)
    interrupted = []

    class KillAfterFirstSlice:
        def __init__(self, node):
            self.node = node

        def on_metadata_update(self, delta, image):
            # The active controller is the first to publish.
            if broker.lives_count == 2 and not interrupted and 1 in delta.cluster.changed_brokers and 1 in leaders(image):
                interrupted.append(leaders(image).count(1))
                self.node.die()
                asyncio.get_running_loop().call_soon(crashes.put_nowait, self.node, context=outside)

    async def scenario():
        await asyncio.gather(*(node.start() for node in (broker, *controllers)))
        await world.client("admin", broker).request(creation("orders", 10), CreateTopicsResponse, 7)
        await broker.stop()
        await asyncio.gather(broker.start(), crash())
        await asyncio.sleep(5)

        assert interrupted == [SLICE - 1]
        assert leaders(broker.image) == [1] * 10

    async def crash():
        await (await crashes.get()).crash(CrashKind.PROCESS)

    crashes, outside = asyncio.Queue(), contextvars.copy_context()
    for controller in controllers:
        controller.metadata_subscriber = KillAfterFirstSlice(controller)

    world.run(scenario())

    assert world.mistakes == []


@in_a_loop
async def test_decision_within_kafkas_batch_limit_stays_one_batch(monkeypatch):
    monkeypatch.setattr(controller_driver, "UNSLICED_RECORDS_MAX", 11)
    async with running(formatted()) as node:
        await node.driver.decide(creation("orders", 10), 7)
        start = node.publisher.image.offset + 1

        await heartbeat(node, want_fence=True)

        assert [len(batch.values) for batch in node.driver.raft.log.read(start)] == [11]


@in_a_loop
async def test_election_of_all_partitions_sees_every_slice_of_an_earlier_decision(monkeypatch):
    monkeypatch.setattr(election_slices, "SLICE_PARTITIONS_MAX", 2)
    async with running(formatted()) as node:
        await node.driver.decide(creation("orders", 10), 7)
        leaders_when_collecting = []

        async def collect_log_ends():
            leaders_when_collecting.extend(leaders(node.driver.controller.image))

        node.driver.before_unclean_election = collect_log_ends

        _, response = await asyncio.gather(heartbeat(node, want_fence=True), node.driver.decide(ElectLeadersRequest(1, None), 2))

        assert leaders_when_collecting == [-1] * 10
        assert len(response.replica_election_results[0].partition_result) == 10


@in_a_loop
async def test_failed_decision_is_freed_without_the_garbage_collector(monkeypatch):
    """A dedicated controller freezes live objects, so a reference cycle would keep the decision's whole image forever."""

    async def fail(batches):
        raise NoRoom("the disk is full")

    def decisions_count():
        return sum(isinstance(found, StagedDecision) for found in gc.get_objects())

    async with running(formatted()) as node:
        gc.collect()
        count_before = decisions_count()
        gc.disable()
        try:
            with monkeypatch.context() as patch, suppress(RequestRefused):
                patch.setattr(node.driver.raft, "commit", fail)
                await node.driver.decide(creation("orders", 10), 7)
            await asyncio.sleep(0)

            assert "orders" not in node.publisher.image.topics.by_name
            assert decisions_count() == count_before
        finally:
            gc.enable()


@in_a_loop
async def test_election_that_finds_nothing_in_many_topics_fails_if_the_metadata_it_read_is_discarded(monkeypatch):
    monkeypatch.setattr(election_slices, "SLICE_TOPICS_MAX", 1)

    async def fail(batches):
        await asyncio.sleep(0.1)
        raise NoRoom("the disk is full")

    async with running(formatted()) as node:
        await node.create("orders", "payments")
        await heartbeat(node, want_fence=True)
        with monkeypatch.context() as patch:
            patch.setattr(node.driver.raft, "commit", fail)
            results = await asyncio.gather(heartbeat(node), node.driver.decide(ElectLeadersRequest(0, None), 2), return_exceptions=True)

        assert leaders(node.publisher.image) == [-1, -1]
        assert [type(result) for result in results] == [RequestRefused] * 2


@in_a_loop
async def test_restarted_broker_does_not_serve_before_it_has_applied_every_slice_of_its_registration():
    async with running(formatted(), leaves_in_order=False) as node:
        await node.driver.decide(creation("orders", 10), 7)
        images, lagging = [], MetadataPublisher()

        class Recorder:
            def on_metadata_update(self, delta, image):
                images.append(image)

        class ControllerFromSnapshot:
            async def decide(self, request, version):
                # A snapshot does not have the registration's offset, so the controller compares with the broker epoch.
                node.driver.controller._registration_offset_by_broker.clear()
                return await node.driver.decide(request, version)

        node.publisher.add(Recorder())
        lifecycle = BrokerLifecycle(
            controller=ControllerFromSnapshot(),
            publisher=lagging,
            node_id=1,
            cluster_id=CLUSTER_ID,
            incarnation_id=Uuid(b"\x07" * 16),
            rack=None,
            broker_endpoints=list(node.publisher.image.cluster.brokers[1].listeners.values()),
            directory_ids=lambda: [DIRECTORY_ID],
            previous_broker_epoch=-1,
            heartbeat_interval_ms=2_000,
            directory_failure_timeout_ms=30_000,
            registration_timeout_ms=5_000,
            cordoned_directory_ids=list,
        )
        starting = asyncio.ensure_future(lifecycle.start())
        while lifecycle.epoch < 0 and not starting.done():
            await asyncio.sleep(0.001)

        lagging.publish(None, images[1])
        await asyncio.wait([starting], timeout=0.2)
        has_served_early = starting.done()
        while not starting.done():
            lagging.publish(None, node.publisher.image)
            await asyncio.sleep(0.001)
        await starting

    assert leaders(images[1]) == [-1] * SLICE + [1] * (10 - SLICE)
    assert not has_served_early
