"""Counts the open dead letters of queues in the background. A count continues with new records, and restarts when some are resolved."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from dataclasses import replace
from typing import Final, NamedTuple, final

from odradek.client import AdminClient, ClientError
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.dead_letters.core.letter import Owner
from odradek.client.dead_letters.core.queue import LetterPage, Queue
from odradek.client.dead_letters.core.summary import ErrorCount, Summary
from odradek.toolkit.dead_letters.reading import Ranges, open_ranges, read_pages, stored_ranges

QUEUES_MAX: Final = 200
# A page waits this long for the total, and then shows the count so far.
COUNT_WAIT_S: Final = 2.0


class OpenCount(NamedTuple):
    """With `is_partial`, the count has not reached the end of the topic yet."""

    total: int = 0
    errors: tuple[ErrorCount, ...] = ()
    is_partial: bool = True


@final
class _Tally:
    def __init__(self, topic: TopicDescription, queue: Queue, ranges: Ranges) -> None:
        self.count = OpenCount()
        self.task: asyncio.Task[ClientError | None] | None = None
        self._topic_id = topic.topic_id
        self._queue = queue
        self._counted = {partition: OffsetRange(span.first, span.first) for partition, span in ranges.items()}
        self._summary = Summary()

    def can_continue(self, topic: TopicDescription, queue: Queue, ranges: Ranges) -> bool:
        if (self._topic_id, self._queue.resolved, self._counted.keys()) != (topic.topic_id, queue.resolved, ranges.keys()):
            return False
        return all(span.first == ranges[key].first and span.until <= ranges[key].until for key, span in self._counted.items())

    async def advance(self, admin: AdminClient, ranges: Ranges) -> ClientError | None:
        """Return an error instead of raising it, because the page that started the count may be gone."""
        unread = {partition: OffsetRange(self._counted[partition].until, span.until) for partition, span in ranges.items()}
        try:
            async with aclosing(read_pages(admin, unread)) as pages:
                async for page in pages:
                    self.count = await asyncio.to_thread(self._add, page)
                    self._counted[page.partition] = replace(self._counted[page.partition], until=page.offsets.stop)
        except ClientError as error:
            return error
        self.count = self.count._replace(is_partial=False)
        return None

    def _add(self, page: LetterPage) -> OpenCount:
        for letter in filter(self._queue.is_open, page.letters):
            self._summary.add(letter)
        return OpenCount(self._summary.total, tuple(map(replace, self._summary.errors)))


@final
class QueueCounter:
    """Counts with the permissions of one user."""

    def __init__(self) -> None:
        self._tallies: dict[tuple[str, Owner], _Tally] = {}

    async def count(self, admin: AdminClient, topic: TopicDescription, queue: Queue, *, wait_s: float) -> OpenCount:
        """Return the count so far after at most `wait_s`. The caller must not change `queue` afterwards. Raises ClientError."""
        ranges = open_ranges(queue, await stored_ranges(admin, topic))
        key = queue.topic, queue.owner
        if key in self._tallies and not self._tallies[key].can_continue(topic, queue, ranges):
            self._forget(key)
        # The queue that was counted least recently comes first.
        tally = self._tallies.pop(key) if key in self._tallies else _Tally(topic, queue, ranges)
        self._tallies[key] = tally
        if len(self._tallies) > QUEUES_MAX:
            self._forget(next(iter(self._tallies)))
        if tally.task is None or tally.task.done():
            tally.task = asyncio.create_task(tally.advance(admin, ranges), name="count dead letters")
        finished, _ = await asyncio.wait([tally.task], timeout=wait_s)
        for task in finished:
            if not task.cancelled() and (error := task.result()) is not None:
                raise error
        return tally.count

    def _forget(self, key: tuple[str, Owner]) -> None:
        task = self._tallies.pop(key).task
        if task is not None:
            task.cancel()

    async def close(self) -> None:
        tasks = [tally.task for tally in self._tallies.values() if tally.task is not None]
        for key in list(self._tallies):
            self._forget(key)
        if tasks:
            await asyncio.wait(tasks)
