"""Reads the mirror's state from the target: each partition's progress and the offset mapping."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LATEST_TIMESTAMP, ZERO_UUID, TopicPartition, uuid_to_text
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.internal_records import read_progress, read_run, read_run_key
from odradek.mirror.core.progress import Progress
from odradek.mirror.topic_tail import TopicTail
from odradek.records.record import Record

RECORDS_AT_ONCE: Final = 5_000
# The poll timeout. It is short because the log may end with transaction markers or compaction gaps, which yield no records.
_PAUSE_S: Final = 0.02


async def has_run(flow: Flow) -> bool:
    """Whether a mirror has ever run this flow.

    Raises:
        ClientError: a request to the target failed.
    """
    topics = (flow.places_topic, flow.runs_topic)
    async with Admin(settings=flow.target.admin()) as admin:
        described = (await admin.describe_topics(topics)).topics
    return all(name in described and described[name].error_code == ErrorCode.NONE for name in topics)


def topic_id_of(topic: TopicDescription) -> str | None:
    """The topic's id as progress records store it; None if the cluster has no topic ids."""
    return None if topic.topic_id == ZERO_UUID else uuid_to_text(topic.topic_id)


async def progress_of(flow: Flow) -> dict[TopicPartition, Progress]:
    """The stored progress of each partition.

    Raises:
        ClientError: the topic cannot be read.
    """
    places: dict[TopicPartition, Progress] = {}
    async with aclosing(whole_topic(flow.target, flow.places_topic)) as blocks:
        async for records in blocks:
            for record in records:
                _replay_progress(places, read_progress(record.key or b"", record.value, flow.source.alias, record.timestamp_ms))
    return places


def _replay_progress(stored: dict[TopicPartition, Progress], found: tuple[TopicPartition, Progress | None] | None) -> None:
    match found:
        case partition, Progress() as progress:
            stored[partition] = progress
        case partition, None:
            stored.pop(partition, None)


@final
class ProgressTail:
    """Follows the progress of the flows from the cluster `alias` into the cluster of `admin`. Call `tail.catch_up` to update it."""

    def __init__(self, admin: AdminClient, alias: str) -> None:
        self.progress: dict[TopicPartition, Progress] = {}
        self.tail = TopicTail(admin, f"mm2-offsets.{alias}.internal", self._replay, self.progress.clear)
        self._alias = alias

    def _replay(self, record: Record) -> None:
        _replay_progress(self.progress, read_progress(record.key or b"", record.value, self._alias, record.timestamp))


async def copied_offsets_of(flow: Flow) -> dict[TopicPartition, CopiedOffsets]:
    """The offset mapping of each partition.

    Raises:
        ClientError: the topic cannot be read.
    """
    runs: defaultdict[TopicPartition, dict[int, Run]] = defaultdict(dict)
    async with aclosing(whole_topic(flow.target, flow.runs_topic)) as blocks:
        async for records in blocks:
            for record in records:
                partition, source = read_run_key(record.key or b"")
                if record.value is None:
                    runs[partition].pop(source, None)
                else:
                    runs[partition][source] = read_run(source, record.value)
    return {partition: CopiedOffsets(found.values()) for partition, found in runs.items()}


async def whole_topic(cluster: MirroredCluster, topic: str) -> AsyncGenerator[Sequence[ConsumerRecord]]:
    """Yield all committed records of a topic, up to its current end.

    Raises:
        ClientError: the topic cannot be read.
    """
    settings = cluster.consumer({"isolation.level": "read_committed", "allow.auto.create.topics": "false", "client.id": "odradek-mirror"})
    async with Consumer(settings=settings | {"auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([TopicPartition(topic, index) for index in range(await consumer.partition_count(topic))])
        ends = await consumer.offsets_at(LATEST_TIMESTAMP)
        while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
            if records := await consumer.get_many(RECORDS_AT_ONCE, timeout_s=_PAUSE_S):
                yield records
