"""Copies a sink task's committed offsets to the worker's offset store, and finds them there once Kafka has deleted them.

See `connect/core/sink_positions.py`. A copy is written after its commit, so it is never ahead of what the target has.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.client import Admin, ClientError, OffsetAndMetadata, TopicPartition
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.sink_positions import SinkPosition, position_key, stored_positions
from odradek.connect.core.source_offsets import Fields
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan

log = logging.getLogger("odradek.connect")

_STORE_S_MAX: Final = 5.0
# The entry that lists the ids which a topic has had. A reset keeps it, because the target keeps the former topics' records.
_TOPIC_IDS: Final = "topic_ids"


def read_topic_ids(offsets: Collection[tuple[Fields, Fields]]) -> dict[str, list[str]]:
    """The ids of the topics of each name that a connector has read, oldest first."""
    ids = {topic: entry["ids"].split() for topic, entry in entries(offsets, _TOPIC_IDS).items()}
    for partition, copy in stored_positions(offsets).items():
        if copy.topic_id not in (ZERO_UUID.hex(), *ids.get(partition.topic, ())):
            ids.setdefault(partition.topic, []).append(copy.topic_id)
    return ids


@final
class PositionBackup:
    def __init__(self, plan: TaskPlan, host: Host, group: str) -> None:
        self._plan, self._host, self._group = plan, host, group
        self._stored = stored_positions(plan.offsets)
        self._unstored: dict[TopicPartition, SinkPosition] = {}
        self._ids_at_start = {
            partition.topic: copy.topic_id for partition, copy in self._stored.items() if copy.topic_id != ZERO_UUID.hex()
        }

    async def on_assigned(
        self, partitions: Collection[TopicPartition], committed: Mapping[TopicPartition, OffsetAndMetadata]
    ) -> dict[TopicPartition, OffsetAndMetadata]:
        """Return the offsets of the partitions that have expired from `committed`. Raises RetriableError, StoreFailed and ClientError."""
        if any(partition not in committed for partition in partitions):
            # Another task may have had the partition since this one started.
            self._stored = stored_positions((await self._host.owned_offsets()).values())
        copies = {partition: self._stored[partition] for partition in partitions if partition in self._stored}
        copies = {partition: copy for partition, copy in copies.items() if copy.group == self._group}
        # An earlier release or another tool can have committed these.
        foreign = {
            partition: offset
            for partition, offset in committed.items()
            if partition not in copies or copies[partition].offset != offset.offset
        }
        missing = copies.keys() - committed.keys()
        topic_ids = await self._topic_ids({partition.topic for partition in (*foreign, *missing)})
        await self.on_committed(foreign, {partition: topic_ids[partition.topic] for partition in foreign})
        expired = {}
        for partition in sorted(missing):
            copy = copies[partition]
            if copy.is_of_topic(topic_ids[partition.topic]):
                expired[partition] = OffsetAndMetadata(copy.offset, copy.metadata, copy.leader_epoch)
        if expired:
            details = {"task": str(self._plan.id), "group": self._group, "partitions": len(expired)}
            log.warning(
                "a sink's group has lost its offsets; resuming from the worker's copy",
                extra={
                    **details,
                    "help": "the offsets have expired, or the group was deleted; to read the topics again, reset the connector's offsets",
                },
            )
        return expired

    async def _topic_ids(self, topics: Collection[str]) -> dict[str, str]:
        if not topics:
            return {}
        async with Admin(settings=self._plan.client.admin_of_consumer()) as admin:
            described = (await admin.describe_topics(sorted(topics))).topics
        return {topic: (described[topic].topic_id if topic in described else ZERO_UUID).hex() for topic in topics}

    async def on_committed(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], topic_ids: Mapping[TopicPartition, str]) -> None:
        """If the store is unavailable, the next call retries."""
        for partition, offset in offsets.items():
            topic_id, known = topic_ids[partition], self._unstored.get(partition) or self._stored.get(partition)
            if topic_id == ZERO_UUID.hex() and known is not None:
                # The consumer learns the id with its first fetch.
                topic_id = known.topic_id
            self._unstored[partition] = SinkPosition(self._group, topic_id, offset.offset, offset.metadata or "", offset.leader_epoch)
        positions = dict(self._unstored)
        if not positions:
            return
        try:
            async with asyncio.timeout(_STORE_S_MAX):
                await self._host.store_offsets([(position_key(partition), copy._asdict()) for partition, copy in positions.items()])
        except (StoreFailed, ClientError, TimeoutError) as error:
            log.info("a sink's offsets were not copied to the offset store", extra={"task": str(self._plan.id), "reason": str(error)})
            return
        self._stored |= positions
        self._unstored = {partition: copy for partition, copy in self._unstored.items() if positions.get(partition) != copy}

    async def recreation_count(self, topic: str, topic_id: Uuid) -> int:
        """How many topics of this name the connector has read before the one with this id. Raises RetriableError."""
        try:
            entry = entries((await self._host.owned_offsets()).values(), _TOPIC_IDS).get(topic, {})
            stored_ids: list[str] = entry.get("ids", "").split()
            former_ids = stored_ids or self._ids_at_start.get(topic, "").split()
            ids = list(dict.fromkeys([*former_ids, topic_id.hex()]))
            if ids != stored_ids:
                await self._host.store_offsets([(partition_of(_TOPIC_IDS, topic), {"ids": " ".join(ids)})])
        except StoreFailed as error:
            raise RetriableError(f"the sink cannot store the id of the topic {topic}: {error}") from error
        return ids.index(topic_id.hex())

    def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """A late retry must not overwrite the copies of the next owner."""
        for partition in partitions:
            self._unstored.pop(partition, None)
