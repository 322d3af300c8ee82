"""A share group with a dead letter queue on three nodes, while consumers, partition leaders and share coordinators crash.

    python -m tests.simulator.simulate --scenario share --seeds 20

Every fourth seed uses tiered storage, and every other one a redelivery backoff. Every third names its DLQ, and the brokers create that of
the others. `checkers/share_history.py` has the guarantees.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.base.share_dlq_names import share_dlq_name
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.simulator.checkers.share_history import ShareHistory
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.share_consumers import GROUP, LOCK_MS, TOPIC, ShareConsumer
from tests.simulator.cluster_faults import ClusterFaults
from tests.simulator.cluster_simulation import ENDING_S_MAX, ClusterPlan, cluster_scene, drawn_cluster_settings
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.tiered_storage import SEGMENT_BYTES_OF_TRANSACTIONS, TieredStorageScene, topic_settings

NAMED_DLQ = "dlq.jobs"
PARTITIONS = 2
CONSUMERS_PER_PARTITION = 2
DELIVERY_COUNT_LIMIT = 3
# How long the group gets to finish its records after the last fault.
DRAINING_S_MAX = 60
SETTINGS = {
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "3",
    "share.coordinator.state.topic.num.partitions": "2",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.snapshot.update.records.per.snapshot": "20",
    "group.share.min.record.lock.duration.ms": "1000",
}


def simulate_share_group(seed: int, seconds: int = 10, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`, with faults for `seconds`."""
    return _Run(seed, ClusterPlan(seconds=seconds, is_tiered=seed % 4 == 3), lines_max).outcome()


class _Run:
    def __init__(self, seed: int, plan: ClusterPlan, lines_max: int | None) -> None:
        self._plan = plan
        self._world = world = World(seed, lines_max=lines_max)
        self._rng = world.rng_for("share")
        self._scene = cluster_scene(world, plan, drawn_cluster_settings(self._rng) | SETTINGS)
        self._tiered = TieredStorageScene(world, self._scene) if plan.is_tiered else None
        self._history = ShareHistory(DELIVERY_COUNT_LIMIT)
        self._admin = self._scene.client("admin")
        self._dlq = NAMED_DLQ if seed % 3 == 2 else share_dlq_name(GROUP, TOPIC)
        self._dead_letters_end = 0

    def outcome(self) -> Outcome:
        return run_scenario(self._world, self._scenario(), self._scene)

    async def _scenario(self) -> None:
        scene, history = self._scene, self._history
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            await asyncio.gather(*(node.start() for node in scene.nodes))
            topic_id = await self._prepare()
            async with asyncio.TaskGroup() as actors:
                consumers = [
                    actors.create_task(ShareConsumer(scene, f"consumer-{number}", topic_id, number % PARTITIONS, history).run())
                    for number in range(PARTITIONS * CONSUMERS_PER_PARTITION)
                ]
                producer = actors.create_task(self._produce())
                faults = ClusterFaults(scene, self._plan.budget, self._plan.seconds).run()
                await (faults if self._tiered is None else self._tiered.run_beside(faults))
                scene.is_over = True
                await producer
                await scene.until_whole()
                for _ in range(DRAINING_S_MAX):
                    await self._read_dead_letters()
                    if not history.unfinished():
                        break
                    await asyncio.sleep(1)
                for consumer in consumers:
                    consumer.cancel()
        scene.counts["records"] = len(history.produced)
        scene.counts["redeliveries"] = sum(len(it) - 1 for it in history.deliveries.values())
        scene.counts["dead letters"] = len(history.dead_letters)
        history.check()

    async def _prepare(self) -> Uuid:
        """Create the topics and the group. Leaders do not check membership, so one member is enough to initialize the share partitions."""
        of_topic = topic_settings(self._rng, SEGMENT_BYTES_OF_TRANSACTIONS) if self._plan.is_tiered else {}
        topics = [
            CreatableTopic(TOPIC, PARTITIONS, 3, configs=[CreatableTopicConfig(*it) for it in of_topic.items()]),
            CreatableTopic(NAMED_DLQ, 1, 3, configs=[CreatableTopicConfig("errors.deadletterqueue.group.enable", "true")]),
        ]
        of_group = {
            "share.record.lock.duration.ms": str(LOCK_MS),
            "share.delivery.count.limit": str(DELIVERY_COUNT_LIMIT),
            "share.partition.max.record.locks": "100",
            "share.redelivery.backoff.ms": str(self._world.seed % 2 * 200),
        }
        if self._dlq == NAMED_DLQ:
            of_group |= {"errors.deadletterqueue.topic.name": NAMED_DLQ, "errors.deadletterqueue.copy.record.enable": "true"}
        group = AlterConfigsResource(ResourceType.GROUP, GROUP, [AlterableConfig(name, 0, value) for name, value in of_group.items()])
        epoch = 0
        while True:
            await asyncio.sleep(0.3)
            with suppress(NoResponse):
                ask = self._admin.ask_node
                created = await ask(1, CreateTopicsRequest(topics, 4_000), CreateTopicsResponse, 7)
                changed = await ask(1, IncrementalAlterConfigsRequest([group]), IncrementalAlterConfigsResponse, 1)
                (found,) = (await ask(1, FindCoordinatorRequest(coordinator_keys=[GROUP]), FindCoordinatorResponse, 6)).coordinators
                if (
                    found.error_code
                    or changed.responses[0].error_code
                    or any(it.error_code != ErrorCode.TOPIC_ALREADY_EXISTS for it in created.topics)
                ):
                    continue
                beat = ShareGroupHeartbeatRequest(GROUP, "first", epoch, None, None if epoch else [TOPIC])
                response = await ask(found.node_id, beat, ShareGroupHeartbeatResponse, 1)
                epoch = 0 if response.error_code else response.member_epoch
                for assigned in response.assignment.topic_partitions if response.assignment else ():
                    if len(assigned.partitions) == PARTITIONS:
                        return assigned.topic_id

    async def _produce(self) -> None:
        client, rng = self._scene.client("producer"), self._world.rng_for("producer")
        number = 0
        while not self._scene.is_over:
            await asyncio.sleep(rng.uniform(0.02, 0.2))
            partition = rng.randrange(PARTITIONS)
            values = [b"job %d" % (number := number + 1) for _ in range(rng.randint(1, 6))]
            batch = encode_batch([Record(0, self._scene.now_ms, None, value) for value in values])
            request = ProduceRequest(None, -1, 4_000, [TopicProduceData(TOPIC, partition_data=[PartitionProduceData(partition, batch)])])
            with suppress(NoResponse):
                result = (await client.request(request, ProduceResponse, 9)).responses[0].partition_responses[0]
                if not result.error_code:
                    self._history.produced.update(((partition, offset), value) for offset, value in enumerate(values, result.base_offset))

    async def _read_dead_letters(self) -> None:
        wanted = FetchPartition(partition=0, fetch_offset=self._dead_letters_end, partition_max_bytes=1 << 20)
        with suppress(NoResponse):
            request = FetchRequest(topics=[FetchTopic(topic=self._dlq, partitions=[wanted])])
            data = bytes((await self._admin.request(request, FetchResponse, 12)).responses[0].partitions[0].records or b"")
            for record in (record for position, _ in iterate_batches(data) for record in decode_records(data, position)):
                headers = {key: value or b"" for key, value in record.headers}
                self._history.dead_letters[int(headers["__dlq.errors.partition"]), int(headers["__dlq.errors.offset"])] = record.value
                self._dead_letters_end = record.offset + 1
