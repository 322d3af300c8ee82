"""Finds the DLQ topics of groups, and counts their open records. The search reads each new record once."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.base.share_dlq_names import is_share_dlq
from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.client.admin.core.group_description import SHARE
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.dead_letters.core.letter import Owner, OwnerKind
from odradek.client.dead_letters.core.queue import Queue
from odradek.health.sample import Sample
from odradek.toolkit.dead_letters.counter import OpenCount, QueueCounter
from odradek.toolkit.dead_letters.discovery import NEWEST_RECORDS_MAX, likely_topics, newest_ranges, readable_topics
from odradek.toolkit.dead_letters.reading import read_pages, stored_ranges
from odradek.toolkit.dead_letters.resolution import read_queue, state_group

TOPICS_MAX: Final = 50
OWNERS_PER_TOPIC_MAX: Final = 1_000
# A page waits this long for a search, and then shows the previous result.
WAIT_S: Final = 0.5


class GroupQueue(NamedTuple):
    """A group's DLQ topic. `waiting` counts its open records. With `is_partial`, the count is still running."""

    group_id: str
    topic: str
    waiting: int
    is_partial: bool


@dataclass(slots=True)
class _SearchedTopic:
    topic_id: object
    ends: dict[TopicPartition, int] = field(default_factory=dict)
    owners: set[Owner] = field(default_factory=set)
    # The owner, partition and offset of the records that were searched last. A search that has failed can repeat some.
    newest: deque[tuple[Owner, int, int]] = field(default_factory=lambda: deque(maxlen=NEWEST_RECORDS_MAX))

    def newest_open_count(self, queue: Queue) -> int:
        """A lower bound of the queue's count, which can take far longer."""
        resolved = queue.resolved
        return sum(owner == queue.owner and offset not in resolved.get(index, ()) for owner, index, offset in set(self.newest))


@final
class QueueFinder:
    """Searches with the permissions of one user. Concurrent callers share one search."""

    def __init__(self) -> None:
        self.counter = QueueCounter()
        self._queues: dict[str, list[GroupQueue]] = {}
        self._searched: dict[str, _SearchedTopic] = {}
        self._search: asyncio.Task[bool] | None = None

    @property
    def found(self) -> list[GroupQueue]:
        """The latest result for each topic."""
        return [queue for queues in self._queues.values() for queue in queues]

    async def search(self, admin: AdminClient, sample: Sample, wait_s: float | None = None) -> bool:
        """Update `found`, and return whether every topic was read in time. The search continues after `wait_s` or a cancellation."""
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._search_all(admin, sample), name="dead-letter search")
        search = self._search
        await asyncio.wait([search], timeout=wait_s)
        return search.done() and not search.cancelled() and search.result()

    async def queues(self, admin: AdminClient, sample: Sample) -> list[GroupQueue]:
        await self.search(admin, sample, WAIT_S)
        return self.found

    async def owner(self, admin: AdminClient, sample: Sample, topic: TopicDescription, group_id: str) -> Owner:
        """The group's type decides which records are its own. For a group that is gone, their headers do. Raises ClientError."""
        share_group = Owner(OwnerKind.SHARE_GROUP, group_id)
        if is_share_dlq(topic.name):
            return share_group
        if group_id in sample.groups:
            is_share_group = sample.groups[group_id].listing.type == SHARE
        else:
            is_share_group = share_group in await self._owners(admin, topic)
        return share_group if is_share_group else Owner(OwnerKind.GROUP, group_id)

    async def close(self) -> None:
        if self._search is not None:
            self._search.cancel()
            await asyncio.wait([self._search])
        await self.counter.close()

    async def _search_all(self, admin: AdminClient, sample: Sample) -> bool:
        """Return False if a request failed. During an outage, a topic keeps its previous result."""
        candidates = [name for name in likely_topics(sample.cluster.topics) if not _is_known_empty(sample, name)]
        try:
            names = await readable_topics(admin, candidates[:TOPICS_MAX])
        except ClientError:
            return False
        self._searched = {name: searched for name, searched in self._searched.items() if name in names}
        self._queues = {name: queues for name, queues in self._queues.items() if name in names}
        # Every topic gets a first result before any is counted, so that a large DLQ cannot hide the others.
        queues_by_topic: dict[str, list[Queue]] = {}
        for name in names:
            with suppress(ClientError):
                queues = queues_by_topic[name] = await self._read_queues(admin, sample, sample.cluster.topics[name])
                self._queues.setdefault(name, [self._result(queue, OpenCount()) for queue in queues])
        counted_names = []
        for name, queues in queues_by_topic.items():
            topic = sample.cluster.topics[name]
            with suppress(ClientError):
                self._queues[name] = [self._result(queue, await self.counter.count(admin, topic, queue, wait_s=WAIT_S)) for queue in queues]
                counted_names.append(name)
        return counted_names == names

    async def _owners(self, admin: AdminClient, topic: TopicDescription) -> set[Owner]:
        searched = self._searched.get(topic.name)
        if searched is None or searched.topic_id != topic.topic_id:
            searched = self._searched[topic.name] = _SearchedTopic(topic.topic_id)
        newest = newest_ranges(await stored_ranges(admin, topic))
        unread = {key: OffsetRange(max(span.first, searched.ends.get(key, 0)), span.until) for key, span in newest.items()}
        async with aclosing(read_pages(admin, unread)) as pages:
            async for page in pages:
                for letter in page.letters:
                    searched.newest.append((letter.owner, page.partition.partition, letter.record.offset))
                    if letter.owner.kind in (OwnerKind.GROUP, OwnerKind.SHARE_GROUP) and len(searched.owners) < OWNERS_PER_TOPIC_MAX:
                        searched.owners.add(letter.owner)
        searched.ends = {partition: span.until for partition, span in newest.items()}
        return searched.owners

    async def _read_queues(self, admin: AdminClient, sample: Sample, topic: TopicDescription) -> list[Queue]:
        queues = []
        for owner in sorted(await self._owners(admin, topic)):
            if owner.name not in sample.groups:
                continue
            # A request for a group that the user may not describe would add an entry to the audit log at each refresh.
            if state_group(topic.name, owner) in sample.groups:
                queues.append(await read_queue(admin, topic, owner))
            else:
                queues.append(Queue(topic.name, owner))
        return queues

    def _result(self, queue: Queue, count: OpenCount) -> GroupQueue:
        total = count.total
        if count.is_partial:
            total = max(total, self._searched[queue.topic].newest_open_count(queue))
        return GroupQueue(queue.owner.name, queue.topic, total, count.is_partial)


def _is_known_empty(sample: Sample, topic: str) -> bool:
    return all(sample.ends.get(TopicPartition(topic, index)) == 0 for index in sample.cluster.topics[topic].partitions)
