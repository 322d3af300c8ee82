"""Connections, and requests that read or write many topics and partitions."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import closing

from benchmarks.load.request_frames import single_record_batch
from benchmarks.pauses.cases import case, single
from benchmarks.pauses.client import Client
from benchmarks.pauses.cluster import AUTHORITY_FILE
from benchmarks.pauses.scene import FIRST_TIMESTAMP, FULL_PARTITIONS, RECORDS_PER_BATCH, TIMEOUT, Scene
from odradek.base.identifiers import LATEST_TIMESTAMP, MAX_TIMESTAMP
from odradek.config.resource_type import ResourceType

LED = "a node's 6,667 partitions"


@case("ApiVersions", "one request and a quiet second, for comparison")
async def idle(scene: Scene) -> None:
    await scene.client.call("ApiVersions", {"client_software_name": "pauses", "client_software_version": "1"})
    await asyncio.sleep(scene.scale)


@case("SaslHandshake SaslAuthenticate", "2,000 concurrent logins")
async def logins(scene: Scene) -> None:
    with closing(Client(scene.ports["USERS"], scene.sent)) as client:
        await client.connect(scene.count(2_000))


@case("SaslHandshake SaslAuthenticate", "2,000 concurrent logins with TLS", needs_acls=True)
async def tls_logins(scene: Scene) -> None:
    tls = ssl.create_default_context(cafile=scene.directory / AUTHORITY_FILE)
    with closing(Client(scene.ports["TLS"], scene.sent, tls=tls)) as client:
        await client.connect(scene.count(2_000))


@case("Metadata", "all topics, 200 concurrent clients")
async def metadata_burst(scene: Scene) -> None:
    await scene.client.repeat("Metadata", {"topics": None}, connections=scene.count(200))


@case("Metadata", "2,000 pipelined requests for 10 topics")
async def pipeline(scene: Scene) -> None:
    await scene.client.repeat("Metadata", {"topics": [{"name": name} for name in scene.led[:10]]}, depth=scene.count(2_000))


def _fetch(scene: Scene) -> dict:
    topics = scene.listed(scene.led, "topic_id", entry=lambda index: {"partition": index, "partition_max_bytes": 1 << 20})
    return {"max_bytes": 50 << 20, "session_epoch": 0, "topics": topics}


def _seek(scene: Scene) -> dict:
    return scene.list_offsets(scene.some(FULL_PARTITIONS), FIRST_TIMESTAMP + scene.count(RECORDS_PER_BATCH) // 2)


def _epochs(scene: Scene) -> dict:
    return {"topics": scene.listed(scene.led, "topic", entry=lambda index: {"partition": index})}


def _configs(scene: Scene) -> dict:
    return {"resources": [{"resource_type": ResourceType.TOPIC, "resource_name": it, "configuration_keys": None} for it in scene.topics]}


def _moves(scene: Scene) -> dict:
    return {"dirs": [{"path": str(scene.directory / f"data-{scene.node}"), "topics": scene.listed(scene.some(1_000))}]}


def _deletions(scene: Scene) -> dict:
    return {"topics": scene.listed(scene.some(1_000), entry=lambda index: {"partition_index": index, "offset": -1}), **TIMEOUT}


CASES = (
    idle,
    logins,
    tls_logins,
    single("Metadata", "5,000 topics by name", lambda scene: {"topics": [{"name": name} for name in scene.topics]}),
    metadata_burst,
    pipeline,
    single("DescribeTopicPartitions", "a page of 2,000 partitions", lambda _: {}),
    single("ListOffsets", "by time, 100 batches of 10,000 records", _seek),
    single("ListOffsets", "maximum timestamp, the same batches", lambda it: it.list_offsets(it.some(FULL_PARTITIONS), MAX_TIMESTAMP)),
    single("ListOffsets", LED, lambda scene: scene.list_offsets(scene.led, LATEST_TIMESTAMP)),
    single("Produce", "the first 1 KB for 1,000 partitions", lambda scene: scene.produce(scene.some(1_000), single_record_batch(900))),
    single("Produce", "another 1 KB for each", lambda scene: scene.produce(scene.some(1_000), single_record_batch(900))),
    single("Fetch", LED, _fetch),
    single("OffsetForLeaderEpoch", LED, _epochs),
    single("DescribeProducers", LED, lambda scene: {"topics": scene.listed(scene.led, partitions="partition_indexes")}),
    single("DescribeLogDirs", LED, lambda _: {"topics": None}),
    single("AlterReplicaLogDirs", "1,000 partitions that stay in their directory", _moves),
    single("DeleteRecords", "1,000 partitions", _deletions),
    single("DescribeConfigs", "5,000 topics", _configs),
    single("ListConfigResources", "5,000 topics", lambda _: {}),
)
