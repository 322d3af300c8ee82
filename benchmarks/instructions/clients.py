"""Minimal producers, readers and group members, which send the requests that franz-go sends in a steady state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from benchmarks.instructions.cluster import NODE_IDS
from benchmarks.instructions.connection import Connection
from benchmarks.instructions.scene import JOBS, Scene, partitions_on
from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages import share_fetch
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatRequestTopicPartitions
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.protocol.messages.heartbeat import HeartbeatRequest
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from odradek.records.batch import iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record

FETCH_WAIT_MS: Final = 500
FETCH_BYTES_MAX: Final = 1 << 20
TIMEOUT_MS: Final = 300_000
ACKS_ALL: Final = -1
ACCEPT: Final = 1
LEAVING_EPOCH: Final = -1
# A version 0 subscription without topics or user data.
EMPTY_SUBSCRIPTION: Final = bytes(10)


class Producer:
    """An idempotent producer, which is transactional if it has a `transactional_id`."""

    def __init__(self, scene: Scene, topic: str, transactional_id: str | None = None) -> None:
        self._scene = scene
        self._topic = topic
        self._sequences: Counter[int] = Counter()
        self.connections: dict[int, Connection] = {}
        self.transactional_id = transactional_id
        self.producer_id = -1
        self.epoch = -1

    async def start(self, coordinator_id: int = NODE_IDS[0]) -> None:
        self.connections = {node_id: await self._scene.connect(node_id) for node_id in NODE_IDS}
        request = InitProducerIdRequest(self.transactional_id, TIMEOUT_MS)
        response = await self._scene.retried(lambda: self.connections[coordinator_id].call(request, 5))
        self.use_epoch(response.producer_id, response.producer_epoch)

    def use_epoch(self, producer_id: int, epoch: int) -> None:
        self.producer_id = producer_id
        self.epoch = epoch
        self._sequences.clear()

    async def send(self, node_id: int, partitions: Sequence[int], value_bytes: int, records_count: int = 1) -> None:
        """Send one request with a batch for each partition."""
        records = [Record(0, self._scene.lockstep.wall_ms, b"customer-123456", bytes(value_bytes))] * records_count
        batches = []
        for partition in partitions:
            batch = encode_batch(
                records,
                producer_id=self.producer_id,
                producer_epoch=self.epoch,
                base_sequence=self._sequences[partition],
                is_transactional=self.transactional_id is not None,
            )
            batches.append(PartitionProduceData(partition, batch))
            self._sequences[partition] += records_count
        topic = TopicProduceData(topic_id=self._scene.topic_ids[self._topic], partition_data=batches)
        await self.connections[node_id].call(ProduceRequest(self.transactional_id, ACKS_ALL, TIMEOUT_MS, [topic]), 13)


class Reader:
    """Reads a topic from each of its leaders, and counts the records that are not transaction markers."""

    def __init__(self, scene: Scene, topic: str, *, is_read_committed: bool = False, has_sessions: bool = True) -> None:
        self._scene = scene
        self._topic = topic
        self._isolation_level = int(is_read_committed)
        self._has_sessions = has_sessions
        self.records_count = 0

    async def start(self, listener: str = "USERS") -> None:
        for node_id in NODE_IDS:
            if partitions := partitions_on(node_id, self._topic):
                self._scene.lockstep.spawn(self._read(await self._scene.connect(node_id, listener), partitions))

    async def _read(self, connection: Connection, partitions: list[int]) -> None:
        offsets = dict.fromkeys(partitions, 0)
        request = FetchRequest(max_wait_ms=FETCH_WAIT_MS, min_bytes=1, isolation_level=self._isolation_level)
        request.session_epoch = 0 if self._has_sessions else -1
        named = partitions
        while True:
            wanted = [FetchPartition(index, 0, offsets[index], partition_max_bytes=FETCH_BYTES_MAX) for index in named]
            request.topics = [FetchTopic(self._topic, self._scene.topic_ids[self._topic], wanted)] if wanted else []
            response = await connection.call(request, 17 if self._has_sessions else 12)
            advanced = [data for topic in response.responses for data in topic.partitions if data.records]
            for data in advanced:
                for batch in iterate_batches(bytes(data.records)):
                    offsets[data.partition_index] = batch.header.base_offset + batch.header.record_count
                    self.records_count += 0 if batch.header.is_control() else batch.header.record_count
            if self._has_sessions:
                request.session_id = response.session_id
                request.session_epoch += 1
                named = [data.partition_index for data in advanced]


class ClassicMember:
    """The only member of a classic group."""

    def __init__(self, connection: Connection, group_id: str) -> None:
        self.connection = connection
        self.group_id = group_id
        self.member_id = ""
        self.generation = -1

    async def join(self) -> None:
        protocols = [JoinGroupRequestProtocol("range", EMPTY_SUBSCRIPTION)]
        request = JoinGroupRequest(self.group_id, TIMEOUT_MS, TIMEOUT_MS, protocol_type="consumer", protocols=protocols)
        first = await self.connection.call(request, 9, expected=ErrorCode.MEMBER_ID_REQUIRED)
        self.member_id = request.member_id = first.member_id
        self.generation = (await self.connection.call(request, 9)).generation_id
        assignments = [SyncGroupRequestAssignment(self.member_id, EMPTY_SUBSCRIPTION)]
        await self.connection.call(SyncGroupRequest(self.group_id, self.generation, self.member_id, assignments=assignments), 4)

    async def heartbeat(self) -> None:
        await self.connection.call(HeartbeatRequest(self.group_id, self.generation, self.member_id), 4)


class ConsumerMember:
    """A member of a KIP-848 group, which acknowledges each assignment with its next heartbeat."""

    def __init__(self, connection: Connection, group_id: str, topic: str) -> None:
        self._connection = connection
        self._request = ConsumerGroupHeartbeatRequest(
            group_id, "A" * 22, rebalance_timeout_ms=TIMEOUT_MS, subscribed_topic_names=[topic], topic_partitions=[]
        )

    async def heartbeat(self) -> None:
        response = await self._connection.call(self._request, 1)
        self._request = ConsumerGroupHeartbeatRequest(self._request.group_id, self._request.member_id, response.member_epoch)
        if response.assignment is not None:
            self._request.topic_partitions = [
                ConsumerGroupHeartbeatRequestTopicPartitions(topic.topic_id, topic.partitions)
                for topic in response.assignment.topic_partitions
            ]

    async def leave(self) -> None:
        self._request.member_epoch = LEAVING_EPOCH
        await self._connection.call(self._request, 1)


class ShareMember:
    """A member of a share group, which fetches one partition and accepts each job with its next fetch."""

    def __init__(self, scene: Scene, coordinator: Connection, group_id: str, number: int) -> None:
        self._scene = scene
        self._coordinator = coordinator
        self._request = ShareGroupHeartbeatRequest(group_id, f"member{number:015}A", subscribed_topic_names=[JOBS])
        self.jobs_count = 0

    async def heartbeat(self) -> None:
        response = await self._coordinator.call(self._request, 1)
        self._request = ShareGroupHeartbeatRequest(self._request.group_id, self._request.member_id, response.member_epoch)

    async def leave(self) -> None:
        self._request.member_epoch = LEAVING_EPOCH
        await self._coordinator.call(self._request, 1)

    async def work(self, leader: Connection, partition: int) -> None:
        request = share_fetch.ShareFetchRequest(
            self._request.group_id, self._request.member_id, 0, FETCH_WAIT_MS, min_bytes=1, max_records=500, batch_size=500
        )
        acquired: list[Any] = []
        while True:
            accepted = [share_fetch.AcknowledgementBatch(batch.first_offset, batch.last_offset, [ACCEPT]) for batch in acquired]
            topic = share_fetch.FetchTopic(self._scene.topic_ids[JOBS], [share_fetch.FetchPartition(partition, accepted)])
            request.topics = [topic] if accepted or request.share_session_epoch == 0 else []
            response = await leader.call(request, 2)
            request.share_session_epoch += 1
            acquired = [batch for topic in response.responses for data in topic.partitions for batch in data.acquired_records]
            self.jobs_count += sum(batch.last_offset - batch.first_offset + 1 for batch in acquired)
