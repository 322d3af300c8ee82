"""A year of a topic on a disk that holds two weeks of it: the node takes the records of every week, has most of them in the remote store
alone, and gives all of them back.

It is as 50 GB on a disk of three, at an eight-thousandth of that, and a week passes in moments.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.record import Record
from tests.simulator.clients.client import SimulatedClient
from tests.simulator.machine.remote_store import MachineBucket
from tests.simulator.machine.world import World
from tests.simulator.tiered_storage import NODE_SETTINGS
from tests.support.raw_produce import ACKS_ALL, PRODUCE_VERSION, batch_of

TOPIC: Final = "orders"
WEEKS: Final = 52
WEEK_MS: Final = 7 * 86_400_000
WEEK_BYTES: Final = 120_000
DISK_BYTES: Final = 400_000
FULL_MS_MAX: Final = 300_000
ONE_NODE: Final = {
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
}
TOPIC_SETTINGS: Final = {
    "remote.storage.enable": "true",
    "retention.ms": "-1",
    "local.retention.ms": str(WEEK_MS),
    "internal.segment.bytes": str(WEEK_BYTES + 1_000),
}


class Year:
    """One client that writes a batch a week, and reads them again."""

    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.node = self.world.node("node", {**NODE_SETTINGS, **ONE_NODE})
        self.node.disk.capacity_bytes = DISK_BYTES
        self.stored: dict[str, bytes] = {}
        self.node.bucket = MachineBucket(self.stored, self.world.rng_for("store"))
        self.client: SimulatedClient = self.world.client("client", self.node)
        self.refused_count = 0

    async def create(self) -> None:
        configs = [CreatableTopicConfig(name, value) for name, value in TOPIC_SETTINGS.items()]
        topic = CreatableTopic(name=TOPIC, num_partitions=1, replication_factor=1, configs=configs)
        response = await self.client.request(CreateTopicsRequest(topics=[topic], timeout_ms=4_000), CreateTopicsResponse, 7)
        assert response.topics[0].error_code == ErrorCode.NONE, response.topics[0].error_message

    async def write(self, value: bytes) -> int:
        """Its timestamp. A full disk refuses, and the client tries again, as all do."""
        timestamp_ms = self.node.clock.now_ms()
        data = [TopicProduceData(name=TOPIC, partition_data=[PartitionProduceData(0, batch_of([value], timestamp_ms=timestamp_ms))])]
        request = ProduceRequest(acks=ACKS_ALL, timeout_ms=4_000, topic_data=data)
        while True:
            response = await self.client.request(request, ProduceResponse, PRODUCE_VERSION)
            code = response.responses[0].partition_responses[0].error_code
            if code == ErrorCode.NONE:
                return timestamp_ms
            assert code in {ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_LEADER_OR_FOLLOWER}, ErrorCode(code)
            self.refused_count += 1
            assert self.node.clock.now_ms() < timestamp_ms + FULL_MS_MAX, "the disk stays full"
            await asyncio.sleep(0.3)

    async def read(self, offset: int) -> list[Record]:
        part = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
        request = FetchRequest(max_wait_ms=500, min_bytes=1, max_bytes=1 << 20, topics=[FetchTopic(topic=TOPIC, partitions=[part])])
        found = (await self.client.request(request, FetchResponse, 12)).responses[0].partitions[0]
        assert found.error_code == ErrorCode.NONE
        data = bytes(found.records or b"")
        return [record for item in iterate_batches(data) for record in decode_records(data, item.position)]

    async def offset_at(self, timestamp_ms: int) -> int:
        part = ListOffsetsPartition(partition_index=0, timestamp=timestamp_ms)
        request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=TOPIC, partitions=[part])])
        return (await self.client.request(request, ListOffsetsResponse, 7)).topics[0].partitions[0].offset


def test_year_of_records_reads_back_whole_when_the_disk_holds_two_weeks() -> None:
    year = Year(seed=1)
    rng = year.world.rng_for("values")
    written: list[tuple[int, bytes]] = []
    read: list[tuple[int, bytes | None]] = []

    async def scenario() -> None:
        await year.node.start()
        await year.create()
        for _ in range(WEEKS):
            value = rng.randbytes(WEEK_BYTES)
            written.append((await year.write(value), value))
            year.node.clock.ahead_ms += WEEK_MS
        year.client.close()
        await year.node.stop()
        await year.node.start()
        while len(read) < WEEKS:
            read.extend((record.timestamp, record.value) for record in await year.read(len(read)))
        assert await year.offset_at(written[20][0] + 1) == 21

    year.world.run(scenario())

    assert year.world.mistakes == []
    assert read == written
    assert sum(map(len, year.stored.values())) > 15 * DISK_BYTES
