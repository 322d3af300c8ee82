"""Finds the dead-letter topics of groups.

The brokers do not know where a consumer sends its dead letters. So the console reads the newest records of the topics with a likely name,
whose headers name the group. It reads each record once.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.client import AclOperation, AdminClient, ClientError, TopicPartition
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.client.processing.core.finished_offsets import FinishedOffsets
from odradek.console.cluster.sample import Sample
from odradek.console.dead_letters.backlog import READ_TIMEOUT_S, stored_ranges
from odradek.console.dead_letters.origin import origin_of, share_group_of
from odradek.console.dead_letters.resolution import GROUP_SUFFIX, is_resolved, read_resolved

TOPICS_MAX: Final = 50
# The partitions of a topic share this number.
NEWEST_RECORDS_MAX: Final = 1_000
# A page waits this long for a search, and then shows the previous result.
WAIT_S: Final = 0.5
_GROUP_CHARACTERS_MAX: Final = 1_000
_LIKELY_NAME: Final = re.compile("dead|dlq|dlt|fail|error", re.IGNORECASE)


class GroupQueue(NamedTuple):
    """A group's dead-letter topic. `waiting` counts what the console can retry. With `is_partial`, older records were not counted."""

    group_id: str
    topic: str
    waiting: int
    is_partial: bool


class _Owner(NamedTuple):
    group_id: str
    is_retryable: bool


@dataclass(slots=True)
class _Tail:
    """The newest dead letters of a partition, up to `end`."""

    topic_id: object
    end: int = 0
    is_partial: bool = False
    owner_by_offset: dict[int, _Owner] = field(default_factory=dict)


@final
class QueueFinder:
    """Searches with the permissions of one user. Concurrent callers share one search."""

    def __init__(self) -> None:
        self._queues: dict[str, list[GroupQueue]] = {}
        self._tails: dict[TopicPartition, _Tail] = {}
        self._search: asyncio.Task[None] | None = None

    async def queues(self, admin: AdminClient, sample: Sample) -> list[GroupQueue]:
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._search_all(admin, sample), name="dead-letter search")
        finished, _ = await asyncio.wait([self._search], timeout=WAIT_S)
        for search in finished:
            if not search.cancelled():
                search.result()
        return [queue for queues in self._queues.values() for queue in queues]

    async def close(self) -> None:
        if self._search is not None:
            self._search.cancel()
            await asyncio.wait([self._search])

    async def _search_all(self, admin: AdminClient, sample: Sample) -> None:
        """During an outage, which the overview reports, a topic keeps its previous result."""
        written = {partition.topic for partition, end in sample.ends.items() if end}
        likely = sorted(filter(_LIKELY_NAME.search, written & sample.cluster.topics.keys()))
        try:
            allowed = await admin.acls.topic_operations(likely[:TOPICS_MAX])
        except ClientError:
            return
        # A denied fetch would add an entry to the audit log at each refresh.
        names = [name for name, operations in allowed.items() if AclOperation.READ in operations]
        self._tails = {partition: tail for partition, tail in self._tails.items() if partition.topic in names}
        self._queues = {name: queues for name, queues in self._queues.items() if name in names}
        for name in names:
            with suppress(ClientError):
                tails = await self._read_tails(admin, sample.cluster.topics[name])
                self._queues[name] = await _queues_in(admin, sample, name, tails)

    async def _read_tails(self, admin: AdminClient, topic: TopicDescription) -> dict[TopicPartition, _Tail]:
        ranges = await stored_ranges(admin, [TopicPartition(topic.name, index) for index in topic.partitions])
        reader = PartitionReader(admin.requester, READ_TIMEOUT_S)
        for partition, stored in ranges.items():
            tail = self._tails.get(partition)
            if tail is None or tail.topic_id != topic.topic_id or tail.end > stored.until:
                tail = self._tails[partition] = _Tail(topic.topic_id)
            first = max(stored.first, stored.until - max(1, NEWEST_RECORDS_MAX // len(ranges)))
            tail.is_partial = first > stored.first
            tail.owner_by_offset = {offset: owner for offset, owner in tail.owner_by_offset.items() if offset >= first}
            unread = OffsetRange(max(first, tail.end), stored.until)
            async with aclosing(reader.read(ReadingPlan({partition: unread}))) as fetches:
                async for batches in fetches:
                    tail.owner_by_offset |= await asyncio.to_thread(_owners, batches)
            tail.end = stored.until
        return {partition: self._tails[partition] for partition in ranges}


def _owners(batches: ReadBatches) -> dict[int, _Owner]:
    owners = {}
    for record in batches.records():
        origin = origin_of(record.headers)
        group_id = share_group_of(record.headers) if origin is None else origin.group_id
        if group_id and len(group_id) <= _GROUP_CHARACTERS_MAX:
            owners[record.offset] = _Owner(group_id, is_retryable=origin is not None)
    return owners


async def _queues_in(admin: AdminClient, sample: Sample, topic: str, tails: Mapping[TopicPartition, _Tail]) -> list[GroupQueue]:
    named = {owner.group_id for tail in tails.values() for owner in tail.owner_by_offset.values()}
    group_ids = sorted(named & sample.groups.keys())
    resolved: dict[str, dict[TopicPartition, FinishedOffsets]] = {}
    for group_id in group_ids:
        if group_id + GROUP_SUFFIX in sample.groups:
            resolved[group_id] = await read_resolved(admin, group_id)
    waiting = Counter[str]()
    for partition, tail in tails.items():
        for offset, owner in tail.owner_by_offset.items():
            if owner.is_retryable and not is_resolved(offset, resolved.get(owner.group_id, {}).get(partition)):
                waiting[owner.group_id] += 1
    is_partial = any(tail.is_partial for tail in tails.values())
    return [GroupQueue(group_id, topic, waiting[group_id], is_partial) for group_id in group_ids]
