"""The administrator of a simulation: creates and deletes topics, deletes records, changes settings, and looks whether all are there."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopic,
)
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicState
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.simulator.checkers.history import BrokenPromise, PartitionHistory, TopicHistory
from tests.simulator.clients.client import NoResponse
from tests.simulator.record_scene import RETRIABLE, UNKNOWN, Scene, back_off

CREATE_TOPICS_VERSION = 7
DELETE_TOPICS_VERSION = 6
DELETE_RECORDS_VERSION = 2
ALTER_CONFIGS_VERSION = 1
METADATA_VERSION = 12
TOPIC_RESOURCE = 2
SET = 0
PARTITIONS_MAX = 3
FLUSH_MESSAGES = "flush.messages"
WRITE_CACHING = "write.caching"
NO_LIMIT = "9223372036854775807"
RETENTION_MS = "retention.ms"
RETENTION_BYTES = "retention.bytes"
TIMEOUT_MS = 4_000
# What a topic may be created with, and changed to while it is used.
CHOICES: dict[str, tuple[str, ...]] = {
    WRITE_CACHING: ("true", "false"),
    # Neither of these may weaken the default.
    FLUSH_MESSAGES: ("3", NO_LIMIT, NO_LIMIT),
    "flush.ms": (NO_LIMIT, NO_LIMIT, "1500"),
    "segment.ms": ("604800000", "2000", "700"),
    "internal.segment.bytes": ("9000", "60000"),
    RETENTION_MS: ("604800000", "15000"),
    "segment.index.bytes": ("10485760", "96"),
    "index.interval.bytes": ("4096", "1"),
}
CHANGEABLE = (WRITE_CACHING, FLUSH_MESSAGES, "flush.ms", "segment.ms", "index.interval.bytes")


class Keeper:
    """Sees to the topics of one node. `on_topic` hears of every topic that was made."""

    def __init__(self, scene: Scene, name: str, on_topic: Callable[[TopicHistory], None]) -> None:
        self._scene = scene
        self.name = name
        self._on_topic = on_topic
        self._rng = scene.rng_for(name)
        self._client = scene.client(name)
        self._made_count = 0

    async def run(self) -> None:
        """Do one thing after the other until the scene is over."""
        things: tuple[Callable[[], Awaitable[None]], ...] = (
            self._delete_records,
            self._delete_records,
            self._change_settings,
            self._look_at_topics,
            self._replace_topic,
        )
        while not self._scene.is_over:
            await asyncio.sleep(self._rng.randint(100, 2500) / 1000)
            try:
                await self._rng.choice(things)()
            except NoResponse as silence:
                self._scene.note(self.name, "got no response", {"reason": silence})
                await back_off(self._rng)
        self._client.close()

    async def create_topic(self, former_name: str | None = None) -> None:
        """Make a topic, asking until it is there. `former_name` is that of a topic which was deleted and whose name it takes over."""
        rng = self._rng
        self._made_count += 1
        is_name_shared = former_name is not None or rng.random() < 0.5
        name = former_name or f"topic-{self._made_count}"
        configs = {key: rng.choice(values) for key, values in CHOICES.items() if rng.random() < 0.5}
        asked = CreatableTopic(
            name=name,
            num_partitions=rng.randint(1, PARTITIONS_MAX),
            replication_factor=1,
            configs=[CreatableTopicConfig(key, value) for key, value in configs.items()],
        )
        topic_id: Uuid | None = None
        while topic_id is None:
            try:
                response = await self._client.request(
                    CreateTopicsRequest(topics=[asked], timeout_ms=TIMEOUT_MS), CreateTopicsResponse, CREATE_TOPICS_VERSION
                )
            except NoResponse:
                if self._scene.is_over:
                    return
                await back_off(rng)
                continue
            result = response.topics[0]
            code = ErrorCode(result.error_code)
            self._scene.note(self.name, f"create {name}", {"error": code.name, **configs})
            if code is ErrorCode.NONE:
                topic_id = result.topic_id
            elif code is ErrorCode.TOPIC_ALREADY_EXISTS:
                # An earlier attempt was carried out and its response lost.
                topic_id = (await self._topic_ids()).get(name)
            elif code in RETRIABLE or code is ErrorCode.INVALID_REPLICATION_FACTOR:
                # The one node that there is may be about to leave: then nobody is there to hold a replica.
                await back_off(rng)
            else:
                raise BrokenPromise("no nonsense", f"creating {name} got {code.name}: {result.error_message}")
        partitions = [PartitionHistory(name, topic_id, index) for index in range(asked.num_partitions)]
        is_synced = configs.get(WRITE_CACHING) != "true"
        for partition in partitions:
            partition.was_always_synced = is_synced
            partition.may_inherit_start = former_name is not None
            if RETENTION_MS in configs:
                partition.retention_ms_min = int(configs[RETENTION_MS])
        topic = TopicHistory(name, topic_id, partitions, configs, 0 if is_synced else None)
        topic.is_name_shared = is_name_shared
        self._scene.topics.append(topic)
        self._on_topic(topic)

    async def _replace_topic(self) -> None:
        """Delete a topic and make another in its place."""
        living = self._scene.living_topics()
        if len(living) < 2:
            return
        topic = self._rng.choice(living)
        topic.is_delete_asked = True
        while not topic.is_deleted and not self._scene.is_over:
            request = DeleteTopicsRequest(topics=[DeleteTopicState(topic_id=topic.topic_id)], timeout_ms=TIMEOUT_MS)
            try:
                response = await self._client.request(request, DeleteTopicsResponse, DELETE_TOPICS_VERSION)
            except NoResponse:
                await back_off(self._rng)
                continue
            code = ErrorCode(response.responses[0].error_code)
            self._scene.note(self.name, f"delete {topic.name}", {"error": code.name})
            if code is ErrorCode.NONE or code in UNKNOWN:
                topic.is_deleted = True
            elif code in RETRIABLE:
                await back_off(self._rng)
            else:
                raise BrokenPromise("no nonsense", f"deleting {topic.name} got {code.name}")
        self._scene.count("topics deleted")
        if not self._scene.is_over:
            await self.create_topic(topic.name if topic.is_name_shared else None)

    async def _delete_records(self) -> None:
        """Move the log start of a partition to somewhere that is visible."""
        living = self._scene.living_topics()
        topic = self._rng.choice(living)
        partition = self._rng.choice(topic.partitions)
        if partition.visible_end <= partition.log_start:
            return
        offset = self._rng.randint(partition.log_start, partition.visible_end)
        if self._rng.random() < 0.2:
            offset = partition.visible_end
        asked = partition.moment()
        partition.delete_asked = max(partition.delete_asked, offset)
        part = DeleteRecordsPartition(partition.index, offset)
        request = DeleteRecordsRequest(topics=[DeleteRecordsTopic(topic.name, [part])], timeout_ms=TIMEOUT_MS)
        response = await self._client.request(request, DeleteRecordsResponse, DELETE_RECORDS_VERSION)
        result = response.topics[0].partitions[0]
        code = ErrorCode(result.error_code)
        self._scene.note(self.name, f"delete records of {partition} before {offset}", {"error": code.name, "low": result.low_watermark})
        if code is ErrorCode.NONE:
            self._scene.checker.log_start_seen(partition, asked, result.low_watermark, self._scene.now_ms)
            partition.firm_log_start = max(partition.firm_log_start, offset)
            self._scene.count("records deleted")
        elif code in UNKNOWN:
            self._scene.check_unknown(topic, code)
        elif code is ErrorCode.OFFSET_OUT_OF_RANGE:
            self._scene.checker.out_of_range(partition, asked, offset, self._scene.now_ms)
        elif code not in RETRIABLE:
            raise BrokenPromise("no nonsense", f"deleting records of {partition} got {code.name}")

    async def _change_settings(self) -> None:
        """Give a topic another value for one of its settings."""
        topic = self._rng.choice(self._scene.living_topics())
        key = self._rng.choice(CHANGEABLE)
        value = self._rng.choice(CHOICES[key])
        if (key, value) == (WRITE_CACHING, "true"):
            topic.flushed_since = None
            for partition in topic.partitions:
                partition.was_always_synced = False
        changed = AlterConfigsResource(TOPIC_RESOURCE, topic.name, [AlterableConfig(key, SET, value)])
        response = await self._client.request(
            IncrementalAlterConfigsRequest(resources=[changed]), IncrementalAlterConfigsResponse, ALTER_CONFIGS_VERSION
        )
        code = ErrorCode(response.responses[0].error_code)
        self._scene.note(self.name, f"set {key}={value} of {topic.name}", {"error": code.name})
        if code is ErrorCode.NONE:
            topic.changes_count += 1
            if (key, value) == (WRITE_CACHING, "false"):
                topic.flushed_since = topic.changes_count
        elif code in UNKNOWN:
            self._scene.check_unknown(topic, code)
        elif code not in RETRIABLE:
            raise BrokenPromise("no nonsense", f"setting {key} of {topic.name} got {code.name}")

    async def _look_at_topics(self) -> None:
        await self.check_topics()

    async def check_topics(self) -> None:
        """Every topic that was created is there, and none that was deleted.

        Raises:
            BrokenPromise: not so.
        """
        before = [(topic, topic.is_deleted) for topic in self._scene.topics]
        ids = await self._topic_ids()
        self._scene.note(self.name, "sees topics", {"names": ",".join(sorted(ids))})
        found = set(ids.values())
        for topic, was_deleted in before:
            if was_deleted and topic.topic_id in found:
                raise BrokenPromise("topics kept", f"{topic.name} was deleted and is there again")
            if not topic.is_delete_asked and topic.topic_id not in found:
                raise BrokenPromise("topics kept", f"{topic.name} was created and is not there")

    async def _topic_ids(self) -> dict[str, Uuid]:
        response = await self._client.request(MetadataRequest(topics=None), MetadataResponse, METADATA_VERSION)
        return {topic.name or "": topic.topic_id for topic in response.topics}
