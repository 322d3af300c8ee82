"""Finds out whether a topic's records use a schema, by reading the topic.

Nothing else links a topic to a subject that is not named after it. The registry searches only when it would otherwise deny a lookup. It
reads the newest records first, then each partition from its start, and stops at the first match. The ids and positions stay in memory, so
a search continues where the last one ended.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Set
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final, final
from uuid import UUID

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition, Uuid
from odradek.client import AdminClient, ClientError
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.client.errors import BrokerError
from odradek.serde.frame import find_frame

# How long one request searches. Clients wait at least 30 seconds for a response.
SEARCH_S: Final = 5.0
NEWEST_RECORDS: Final = 1_000
NEWEST_INTERVAL_S: Final = 60.0
IDS_PER_TOPIC_MAX: Final = 10_000
# A key that is a Java long starts with a zero byte too.
_LONG_SIZE: Final = 8

SchemaId = int | UUID


@final
class SearchUnfinished(Exception):
    """The topics could not be read to their ends in time."""


@dataclass(slots=True)
class _Progress:
    """What is known about one topic."""

    topic_id: Uuid
    ids: set[SchemaId] = field(default_factory=set)
    next_offsets: dict[int, int] = field(default_factory=dict)
    newest_due_s: dict[int, float] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Search:
    wanted: Set[SchemaId]
    progress: _Progress

    @property
    def is_found(self) -> bool:
        return not self.progress.ids.isdisjoint(self.wanted)


@final
class SchemaUsage:
    """Reads with the registry's own credentials, and ignores the topics that those may not read."""

    def __init__(self, admin: AdminClient, now_s: Callable[[], float] = time.monotonic) -> None:
        self._admin = admin
        self._now_s = now_s
        self._reader = PartitionReader(admin.requester, SEARCH_S)
        self._progress: dict[str, _Progress] = {}
        self._searching = asyncio.Lock()

    async def is_used(self, wanted_in: Callable[[str], Set[SchemaId]]) -> bool:
        """Whether a topic has a record with one of the ids that `wanted_in` returns for that topic. Raises SearchUnfinished."""
        try:
            async with asyncio.timeout(SEARCH_S):
                searches = await self._searches(wanted_in)
                if not searches:
                    return False
                if any(search.is_found for search in searches.values()):
                    return True
                async with self._searching:
                    return await self._search(searches)
        except (ClientError, CorruptRecords) as error:
            raise SearchUnfinished(str(error)) from error
        except TimeoutError as error:
            raise SearchUnfinished("the search continues with the next request") from error

    async def _searches(self, wanted_in: Callable[[str], Set[SchemaId]]) -> dict[TopicPartition, _Search]:
        topics = (await self._admin.describe_topics(None)).topics
        # A topic that was deleted and created again has other records.
        self._progress = {
            name: progress for name, progress in self._progress.items() if name in topics and topics[name].topic_id == progress.topic_id
        }
        searches: dict[TopicPartition, _Search] = {}
        for name, topic in topics.items():
            if wanted := wanted_in(name):
                search = _Search(wanted, self._progress.setdefault(name, _Progress(topic.topic_id)))
                searches |= {TopicPartition(name, index): search for index in topic.partitions}
        return searches

    async def _search(self, searches: dict[TopicPartition, _Search]) -> bool:
        # Another request may have read the records while this one waited.
        if any(search.is_found for search in searches.values()):
            return True
        unread = await self._unread(searches)
        for partition, offsets in unread:
            due_s = searches[partition].progress.newest_due_s
            if len(offsets) > NEWEST_RECORDS and self._now_s() >= due_s.get(partition.partition, 0):
                newest = OffsetRange(offsets.until - NEWEST_RECORDS, offsets.until)
                if await self._read(searches[partition], partition, newest, advances=False):
                    return True
                due_s[partition.partition] = self._now_s() + NEWEST_INTERVAL_S
        for partition, offsets in unread:
            if await self._read(searches[partition], partition, offsets, advances=True):
                return True
        return False

    async def _unread(self, searches: dict[TopicPartition, _Search]) -> list[tuple[TopicPartition, OffsetRange]]:
        """The shortest range comes first, so that a large topic does not delay the others."""
        starts = (await self._admin.offsets_at(list(searches), EARLIEST_TIMESTAMP, timeout_s=SEARCH_S)).all()
        unread = []
        for partition, end in (await self._reader.ends(list(searches))).items():
            next_offset = searches[partition].progress.next_offsets.get(partition.partition, 0)
            if next_offset > end:
                # The log was restored from a backup.
                next_offset = 0
            first = max(starts[partition], next_offset)
            if first < end:
                unread.append((partition, OffsetRange(first, end)))
        return sorted(unread, key=lambda entry: len(entry[1]))

    async def _read(self, search: _Search, partition: TopicPartition, offsets: OffsetRange, *, advances: bool) -> bool:
        progress = search.progress
        try:
            async with aclosing(self._reader.read(ReadingPlan({partition: offsets}))) as fetches:
                async for batches in fetches:
                    ids: set[SchemaId] = await asyncio.to_thread(set, _schema_ids(batches))
                    progress.ids |= ids if len(progress.ids) < IDS_PER_TOPIC_MAX else ids.intersection(search.wanted)
                    if advances:
                        progress.next_offsets[partition.partition] = min(batches.fetched.next_offset, offsets.until)
                    if search.is_found:
                        return True
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
        return False


def _schema_ids(batches: ReadBatches) -> Iterator[SchemaId]:
    for record in batches.records():
        if (frame := find_frame(record.value, record.headers, is_key=False)) is not None:
            yield frame.schema_id
        # An empty key leaves only the id in a header.
        key = b"" if record.key is not None and len(record.key) == _LONG_SIZE else record.key
        if (frame := find_frame(key, record.headers, is_key=True)) is not None:
            yield frame.schema_id
