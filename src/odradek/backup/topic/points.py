"""Finds the point that a topic is restored from, and reads its logs.

The usual reason for a restore is a deletion, so the latest point no longer has the topic. If `orders` was deleted at 10:00:05 and the
backup continued until 10:30, the default is the point of 10:00:00. There is no default if several topics have had that name.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from typing import Final, final

from odradek.backup.batches import read_batches, retrying
from odradek.backup.errors import BackupError, DamagedObject
from odradek.backup.gaps import choice_warnings
from odradek.backup.histories import choose_point, histories_in
from odradek.backup.incomplete_restore import require_whole, restorable_state
from odradek.backup.names import ObjectName, parse_name, point_time_text
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.base.identifiers import Uuid
from odradek.base.name_lists import counted
from odradek.buckets.bucket import Bucket
from odradek.records.batch import BatchHeader, iterate_batches
from odradek.standby.snapshot import TopicSnapshot

# How far before a topic's creation a predecessor with the same name is searched for.
PREDECESSOR_CATALOGS_MAX: Final = 20
# How many topics with the same name an error offers.
CHOICES_MAX: Final = 5


@final
@dataclass(frozen=True, slots=True)
class Point:
    """Reading raises BackupError and StoreError."""

    reader: HistoryReader
    state: ClusterState
    threads: Executor
    sleep: Callable[[float], None]

    def topic(self, name: str) -> tuple[Uuid, TopicSnapshot] | None:
        return next(((topic_id, topic) for topic_id, topic in self.state.topics.items() if topic.name == name), None)

    def require_whole(self, name: str) -> None:
        """Raises IncompletePoint if the point lacks anything that a restore of this topic needs."""
        require_whole(self.reader, self.state, name, self.sleep)

    def lacks(self, name: str, partition: int) -> bool:
        """Whether the point is incomplete in this partition."""
        return any((self.state.topics[lack.topic_id].name, lack.partition) == (name, partition) for lack in self.state.entry.lacking)

    async def batches(self, name: str) -> AsyncIterator[tuple[int, bytes, BatchHeader]]:
        """The partition, bytes and header of each batch of a topic. There are none if the point lacks the topic."""
        found = self.topic(name)
        if found is None:
            return
        topic_id, topic = found
        offsets = {(topic_id, index): 0 for index in range(len(topic.partitions))}
        for (_, index), content in read_batches(self.reader, self.state, offsets, self.threads, self.sleep):
            for position, header in iterate_batches(content):
                yield index, content[position : position + header.size], header
            # The reads block the event loop, which has no other work. This lets it deliver a cancellation.
            await asyncio.sleep(0)


@final
class Points:
    """The points in a bucket. Every method raises BackupError and StoreError."""

    def __init__(self, bucket: Bucket, threads: Executor, sleep: Callable[[float], None]) -> None:
        self._bucket = bucket
        self._threads = threads
        self._sleep = sleep
        self._histories = histories_in(bucket.objects())

    def named(self, text: str) -> Point | None:
        """None if the point has expired, or belongs to another bucket."""
        name = parse_name(text)
        if name is None or name.history not in self._histories or name not in self._histories[name.history].points:
            return None
        return self._open(name)

    def choose(self, topic: str, at_ms: int | None, history_name: str | None) -> tuple[Point, list[str]]:
        """A point that has the topic, and what the user should know about this choice."""
        latest = choose_point(self._histories, at_ms, history_name)
        all_names = self._histories[latest.history].points
        names = all_names[: all_names.index(latest) + 1]
        point = self._last_with(topic, names, len(names))
        if point is None:
            others = "; the bucket has other histories, which --history selects" if len(self._histories) > 1 else ""
            raise BackupError(f'no point of {latest.history} up to {point_time_text(latest.time_ms)} has a topic "{topic}"{others}')
        chosen_time = point_time_text(point.state.name.time_ms)
        notes = list(choice_warnings(all_names, latest, at_ms))
        if point.state.name != latest:
            if at_ms is not None:
                raise BackupError(f'topic "{topic}" did not exist at that time; the last earlier point that has it is from {chosen_time}')
            notes.append(f'the latest point has no topic "{topic}", so this uses the last point that has it, from {chosen_time}')
        if at_ms is None:
            self._reject_recreated(topic, point, names)
        return point, notes

    def _reject_recreated(self, topic: str, point: Point, names: Sequence[ObjectName]) -> None:
        """A client can recreate a deleted topic within seconds. Only the user knows which of the topics is the lost one."""
        choices = [point]
        while len(choices) < CHOICES_MAX and (predecessor := self._predecessor(topic, choices[-1], names)):
            choices.append(predecessor)
        if len(choices) > 1:
            listed = ", ".join(_choice_text(choice, topic) for choice in choices)
            raise BackupError(f'topic "{topic}" was deleted and created again; choose one of these topics, newest first: {listed}')

    def _open(self, name: ObjectName) -> Point:
        reader = HistoryReader(self._bucket, self._histories[name.history])
        return Point(reader, restorable_state(retrying(reader.state_at, self._sleep)(name)), self._threads, self._sleep)

    def _last_with(self, topic: str, names: Sequence[ObjectName], catalogs_max: int) -> Point | None:
        """All points that share a catalog have the same topics, so only the last of them is read."""
        end = len(names)
        for _ in range(catalogs_max):
            if end == 0:
                break
            point = self._open(names[end - 1])
            if point.topic(topic) is not None:
                return point
            end -= 1
            catalog = point.state.entry.catalog
            if isinstance(catalog, str):
                first = point.reader.listed(catalog)
                while end and names[end - 1].writer == first.writer and names[end - 1].sequence >= first.sequence:
                    end -= 1
        return None

    def _predecessor(self, topic: str, point: Point, names: Sequence[ObjectName]) -> Point | None:
        """The last point of an earlier topic with the same name."""
        found = point.topic(topic)
        assert found is not None
        topic_id = found[0]
        end = names.index(point.state.name)
        try:
            created = bisect_left(names, True, hi=end, key=lambda name: topic_id in self._open(name).state.topics)
            return self._last_with(topic, names[:created], PREDECESSOR_CATALOGS_MAX)
        except DamagedObject:
            # The chosen point does not need these entries.
            return None


def _choice_text(point: Point, topic: str) -> str:
    found = point.topic(topic)
    assert found is not None
    offsets_count = sum(partition.end - partition.start for partition in found[1].partitions)
    return f"--at {point_time_text(point.state.name.time_ms)} (up to {counted(offsets_count, 'record')})"
