"""Tiered storage of a small node on virtual time.

Copier, expirer and schedule are the real ones; the store and the metadata topic can fail.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine, Iterator, Mapping
from typing import cast

from odradek.base.identifiers import NodeId, Uuid
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.tiering.metadata_topic import Identity, MetadataUnavailable
from odradek.broker.tiering.metadata_topic_creation import MetadataTopicCreation
from odradek.broker.tiering.parts import TieringParts
from odradek.broker.tiering.tiered_storage import TieredStorage
from odradek.buckets.bucket_store import BucketStore
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import ConfigRecord
from odradek.protocol.internal_records.storage import RemotePartitionDeleteMetadataRecord
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, identity_of
from odradek.storage.tiered.remote_log import RemoteLog, RemoteLogRecord
from tests.broker.small_node import NODE_ID, SmallNode
from tests.simulator.machine.virtual_loop import InlineExecutor, VirtualLoop
from tests.support.memory_bucket import MemoryBucket

CLUSTER_ID = "east"
TOPIC = "orders"
INTERVAL_MS = 1_000


class FakeMetadata:
    """The records of `__remote_log_metadata` without a topic. Of those that fail some are written all the same."""

    def __init__(self, node: SmallNode, rng: random.Random) -> None:
        self.logs: dict[Identity, RemoteLog] = {}
        self.fault_ratio = 0.0
        self._node = node
        self._rng = rng

    @property
    def topic(self) -> TopicImage | None:
        return self._node.image.topics.by_name.get(REMOTE_LOG_METADATA_TOPIC)

    def follow(self, indexes: set[int]) -> None:
        return

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None:
        return self.logs.setdefault((topic_id, index), RemoteLog())

    def logs_of(self, index: int) -> Iterator[tuple[Identity, RemoteLog]]:
        yield from list(self.logs.items())

    async def publish(self, record: RemoteLogRecord) -> None:
        await asyncio.sleep(0.001)
        is_failure, is_written = self._rng.random() < self.fault_ratio, self._rng.random() < 0.5
        if not is_failure or is_written:
            assert not isinstance(record, RemotePartitionDeleteMetadataRecord)
            self.logs.setdefault(identity_of(record), RemoteLog()).replay(record, self.topic.partitions[0].leader_epoch)
        if is_failure:
            raise MetadataUnavailable("there was no response in time")

    def close(self) -> None:
        return


class _Tasks:
    """The loop's own tasks: the test runs until it has what it waits for."""

    def create_task(self, work: Coroutine[object, None, None], /, *, name: str) -> asyncio.Task[None]:
        return asyncio.get_running_loop().create_task(work, name=name)


class SmallTiering:
    """One topic of one partition with remote storage, led by this node."""

    def __init__(self, seed: int = 0, configuration: LogConfiguration | None = None, settings: Mapping[str, str] | None = None) -> None:
        self.rng = random.Random(seed)
        self.node = SmallNode(log_configuration=configuration or LogConfiguration(remote_storage_enable=True, local_retention_ms=0))
        self.node.log_configuration_by_topic[REMOTE_LOG_METADATA_TOPIC] = LogConfiguration()
        self.loop = VirtualLoop(self.node.clock, self.rng)
        self.bucket = MemoryBucket(self.rng)
        self.metadata = FakeMetadata(self.node, self.rng)
        self.node.create_topic(REMOTE_LOG_METADATA_TOPIC)
        self.topic_id = self.node.create_topic(TOPIC)
        given = {"node.id": str(NODE_ID), "remote.log.manager.task.interval.ms": str(INTERVAL_MS), **(settings or {})}
        parts = TieringParts(
            node_id=NodeId(NODE_ID),
            cluster_id=CLUSTER_ID,
            store=BucketStore(self.bucket, pause=lambda _: None),
            metadata=self.metadata,
            pool=InlineExecutor(),
            clock=self.node.clock,
            rng=self.rng,
            configuration=DynamicConfiguration(Settings.of(BROKER_SETTINGS, given), NODE_ID),
        )
        self.tiered = TieredStorage(parts, self.node.partitions, cast(MetadataTopicCreation, None), _Tasks())
        self.node.metadata.add(self.tiered)
        self.set_remote_storage(is_enabled=True)
        self._running = self.loop.create_task(self.tiered.run())

    @property
    def remote(self) -> RemoteLog:
        return self.metadata.logs.setdefault((self.topic_id, 0), RemoteLog())

    def set_remote_storage(self, *, is_enabled: bool) -> None:
        """What the topic's settings say; how its log behaves is said by the configuration."""
        self.set_topic_setting("remote.storage.enable", str(is_enabled))
        self.set_topic_setting("remote.log.delete.on.disable", str(not is_enabled))

    def set_topic_setting(self, name: str, value: str) -> None:
        self.node.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=TOPIC, name=name, value=value))

    def add_segment(self, *values: bytes) -> None:
        """Append a batch and close its segment."""
        self.node.append(TOPIC, *values, timestamp=self.node.clock.now_ms())
        self.node.partition(TOPIC).log.roll()

    def run_for(self, elapsed_ms: int) -> None:
        """Let virtual time pass."""
        self.loop.run_until_complete(asyncio.sleep(elapsed_ms / 1_000))
        if self._running.done() and not self._running.cancelled():
            self._running.result()

    def close(self) -> None:
        self.tiered.close()
        self._running.cancel()
        self.run_for(10)
        self.loop.close()
