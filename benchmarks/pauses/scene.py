"""The topics, records and ACLs that the cases find, and one node's view of them."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from benchmarks.brokers.clusters import NODE_IDS
from benchmarks.pauses import probe
from benchmarks.pauses.client import TIMEOUT_S, Client
from benchmarks.pauses.cluster import USER
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind

TOPICS, PARTITIONS_PER_TOPIC = 5_000, 4
# librdkafka's default limit for one batch.
FULL_PARTITIONS, RECORDS_PER_BATCH = 100, 10_000
TOPICS_PER_REQUEST = 1_000
TIMEOUT = {"timeout_ms": TIMEOUT_S * 1000}
FIRST_TIMESTAMP = int(time.time() - 3600) * 1000
LITERAL, PREFIXED, ALLOW = 3, 4, 3
GROUP_KEY, TRANSACTION_KEY = 0, 1
# All other names that the cases use start with this.
PREFIX = "case-"


def scaled(count: int, scale: float) -> int:
    return max(2, round(count * scale))


@dataclass
class Scene:
    """`topics` has the ids of all topics by name, and `led` names those that `node` leads."""

    node: int
    ports: dict[str, int]
    directory: Path
    scale: float
    topics: dict[str, bytes]
    sent: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.client = Client(self.ports["USERS"], self.sent)
        self.led = list(self.topics)[NODE_IDS.index(self.node) :: len(NODE_IDS)]

    def count(self, full: int) -> int:
        return scaled(full, self.scale)

    def names(self, kind: str, count: int) -> list[str]:
        return [f"{PREFIX}{self.node}-{kind}-{number}" for number in range(count)]

    def some(self, partitions: int) -> list[str]:
        """Topics of this node that have so many partitions at full scale."""
        return self.led[: self.count(partitions // PARTITIONS_PER_TOPIC)]

    def listed(self, names: Any, key: str = "name", partitions: str = "partitions", entry: Callable[[int], object] = int) -> list[dict]:
        """The topic array of a request, with `entry(index)` for every partition."""
        entries = [entry(index) for index in range(PARTITIONS_PER_TOPIC)]
        return [{key: self.topics[name] if key == "topic_id" else name, partitions: entries} for name in names]

    async def coordinated(self, kind: str, count: int = 1, key_type: int = GROUP_KEY) -> list[str]:
        """Group or transactional ids whose coordinator is this node."""
        request = {"key_type": key_type, "coordinator_keys": self.names(kind, 4 * count + 20)}
        response = await self.client.call_until_accepted("FindCoordinator", request)
        return sorted(found.key for found in response.coordinators if found.node_id == self.node)[:count]

    def produce(self, names: list[str], batch: bytes) -> dict:
        topics = self.listed(names, "topic_id", "partition_data", lambda index: {"index": index, "records": batch})
        return {"acks": 1, "topic_data": topics, **TIMEOUT}

    def list_offsets(self, names: list[str], timestamp: int) -> dict:
        topics = self.listed(names, entry=lambda index: {"partition_index": index, "timestamp": timestamp})
        return {"replica_id": -1, "topics": topics, **TIMEOUT}

    async def prepare(self) -> None:
        """Wait for the node's logs and coordinators, and write the full batches."""
        await self.client.call_until_accepted("ListOffsets", self.list_offsets(self.led[-1:], -1))
        await self.client.call_until_accepted("ListOffsets", self.list_offsets(self.led, -1))
        await self.client.call_until_accepted(
            "OffsetFetch", {"groups": [{"group_id": (await self.coordinated("first"))[0], "topics": None}]}
        )
        (transactional_id,) = await self.coordinated("first", 1, TRANSACTION_KEY)
        await self.client.call_until_accepted("InitProducerId", {"transactional_id": transactional_id, "transaction_timeout_ms": 60_000})
        records = [Record(0, FIRST_TIMESTAMP + number, None, b"%040d" % number) for number in range(self.count(RECORDS_PER_BATCH))]
        batch = encode_batch(records, compression=Codec.LZ4)
        for name in self.some(FULL_PARTITIONS):
            await self.client.call("Produce", self.produce([name], batch))


def acl(kind: ResourceKind, name: str, pattern: int = LITERAL, user: str = USER) -> dict:
    resource = {"resource_type": kind, "resource_name": name, "resource_pattern_type": pattern}
    return resource | {"principal": f"User:{user}", "host": "*", "operation": AclOperation.ALL, "permission_type": ALLOW}


def _topic(name: str, replicas: list[list[int]]) -> dict:
    assignments = [{"partition_index": index, "broker_ids": nodes} for index, nodes in enumerate(replicas)]
    return {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}


async def populate(admin: Client, scale: float) -> dict[str, bytes]:
    """Create the probe's topic, and the topics with one replica and one ACL each. Return their ids."""
    async with asyncio.timeout(TIMEOUT_S):
        while len((await admin.call("Metadata", {"topics": []})).brokers) < len(NODE_IDS):
            await asyncio.sleep(0.1)
    rotations = [[*NODE_IDS[first:], *NODE_IDS[:first]] for first in range(len(NODE_IDS))]
    await admin.call("CreateTopics", {"topics": [_topic(probe.TOPIC, rotations)], **TIMEOUT})
    names = [f"topic-{number:05}" for number in range(max(scaled(TOPICS, scale), 2 * len(NODE_IDS)))]
    acls = [acl(kind, PREFIX, PREFIXED) for kind in (ResourceKind.TOPIC, ResourceKind.GROUP, ResourceKind.TRANSACTIONAL_ID)]
    await admin.call(
        "CreateAcls", {"creations": [acl(ResourceKind.CLUSTER, CLUSTER_NAME), *acls, *(acl(ResourceKind.TOPIC, it) for it in names)]}
    )
    topics = [_topic(name, [[NODE_IDS[number % len(NODE_IDS)]]] * PARTITIONS_PER_TOPIC) for number, name in enumerate(names)]
    ids = {}
    for first in range(0, len(topics), TOPICS_PER_REQUEST):
        response = await admin.call("CreateTopics", {"topics": topics[first : first + TOPICS_PER_REQUEST], **TIMEOUT})
        ids |= {topic.name: topic.topic_id for topic in response.topics}
    return {name: ids[name] for name in names}
