"""Finds the DLQ topics of groups, and counts their open records. The search reads each new record once."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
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
from odradek.toolkit.dead_letters.counter import QueueCounter
from odradek.toolkit.dead_letters.discovery import likely_topics, newest_ranges, readable_topics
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
        is_complete = True
        for name in names:
            topic = sample.cluster.topics[name]
            try:
                owners = [owner for owner in sorted(await self._owners(admin, topic)) if owner.name in sample.groups]
                self._queues[name] = [await self._counted(admin, sample, topic, owner) for owner in owners]
            except ClientError:
                is_complete = False
        return is_complete

    async def _owners(self, admin: AdminClient, topic: TopicDescription) -> set[Owner]:
        searched = self._searched.get(topic.name)
        if searched is None or searched.topic_id != topic.topic_id:
            searched = self._searched[topic.name] = _SearchedTopic(topic.topic_id)
        newest = newest_ranges(await stored_ranges(admin, topic))
        unread = {key: OffsetRange(max(span.first, searched.ends.get(key, 0)), span.until) for key, span in newest.items()}
        async with aclosing(read_pages(admin, unread)) as pages:
            async for page in pages:
                for letter in page.letters:
                    if letter.owner.kind in (OwnerKind.GROUP, OwnerKind.SHARE_GROUP) and len(searched.owners) < OWNERS_PER_TOPIC_MAX:
                        searched.owners.add(letter.owner)
        searched.ends = {partition: span.until for partition, span in newest.items()}
        return searched.owners

    async def _counted(self, admin: AdminClient, sample: Sample, topic: TopicDescription, owner: Owner) -> GroupQueue:
        queue = Queue(topic.name, owner)
        # A request for a group that the user may not describe would add an entry to the audit log at each refresh.
        if state_group(topic.name, owner) in sample.groups:
            queue = await read_queue(admin, topic, owner)
        count = await self.counter.count(admin, topic, queue, wait_s=WAIT_S)
        return GroupQueue(owner.name, topic.name, count.total, count.is_partial)


def _is_known_empty(sample: Sample, topic: str) -> bool:
    return all(sample.ends.get(TopicPartition(topic, index)) == 0 for index in sample.cluster.topics[topic].partitions)
