"""Follows a consumer that reads topics as tables, and notes the rows and deletes that it misses.

The findings are small named numbers. The consumer commits them with its offsets, so a warning lasts until those are reset.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, MutableMapping
from contextlib import suppress
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.services.core.completeness import Cause, ReadProgress
from odradek.services.core.offset_values import value_name
from odradek.services.upstream.completeness import TableTopic

CAUGHT_UP: Final = "read"
_INTERVAL_S: Final = 30.0
# A start and a commit wait at most this long for a lookup.
_LOOKUP_S_MAX: Final = 5.0


def stored_warnings(topics: Iterable[str], findings: Mapping[str, int]) -> list[str]:
    return [cause.message(topic) for topic in topics for cause in Cause if findings.get(value_name(cause.value, topic))]


@final
class TableWatch:
    """`run` is a background task. The methods ignore other topics than the added ones. `on_warning` gets each warning once."""

    def __init__(
        self,
        admin: AdminClient,
        now_ms: Callable[[], int],
        on_warning: Callable[[str], None],
        *,
        follows_progress: bool = False,
        only_missed: bool = False,
    ) -> None:
        """With `only_missed`, it reports neither what retention will delete nor what the sources report."""
        self._only_missed = only_missed
        self._follows_progress = follows_progress
        self._admin, self._now_ms, self._on_warning = admin, now_ms, on_warning
        self._topics: dict[str, TableTopic] = {}
        self._progress: dict[TopicPartition, ReadProgress] = {}
        self._findings: dict[TopicPartition, MutableMapping[str, int]] = {}
        self._ends: dict[TopicPartition, tuple[int, int]] = {}
        self._announced: set[str] = set()

    async def add_topics(self, names: Iterable[str], cataloged: Collection[str] = ()) -> None:
        """For the `cataloged` topics, the caller follows the source's catalog itself."""
        added = {
            name: TableTopic(
                self._admin, name, follows_progress=self._follows_progress, checks_source=not (self._only_missed or name in cataloged)
            )
            for name in names
            if name not in self._topics
        }
        self._topics |= added
        with suppress(TimeoutError):
            async with asyncio.timeout(_LOOKUP_S_MAX):
                await self._refresh(added)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL_S)
            await self._refresh(list(self._topics))

    async def _refresh(self, names: Iterable[str]) -> None:
        for name in names:
            with suppress(ClientError):
                now_ms, described = self._now_ms(), (await self._admin.describe_topics([name])).topics[name]
                if partitions := [TopicPartition(name, index) for index in described.partitions]:
                    await self._topics[name].refresh()
                    ends = (await self._admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=_INTERVAL_S)).all()
                    self._ends |= {one: (end, now_ms) for one, end in ends.items()}
        self._announce(())

    def on_started(self, partition: TopicPartition, position: int, findings: MutableMapping[str, int]) -> None:
        """`findings` are those of the committed offset. They are updated in place."""
        if partition.topic in self._topics:
            self._progress[partition] = ReadProgress(position, findings.setdefault(value_name(CAUGHT_UP, partition.topic), self._now_ms()))
            self._findings[partition] = findings
            self._announce([partition])

    async def check_log_starts(self, partitions: Collection[TopicPartition]) -> None:
        """Call this for partitions that are read from the start of their logs. Raises ClientError."""
        if known := [one for one in partitions if one in self._findings]:
            starts = (await self._admin.offsets_at(known, EARLIEST_TIMESTAMP, timeout_s=_INTERVAL_S)).all()
            for partition in filter(starts.get, known):
                self.note(partition, Cause.DELETED)

    def on_records(self, partition: TopicPartition, count: int) -> None:
        if (progress := self._progress.get(partition)) is not None:
            progress.record_count += count

    def note(self, partition: TopicPartition, cause: Cause) -> None:
        if partition in self._findings:
            self._findings[partition][value_name(cause.value, partition.topic)] = 1
            self._announce([partition])

    async def before_commit(self, partition: TopicPartition, consumed: int, applied: int) -> None:
        """This waits for a broker only if the reader has been behind for longer than `delete.retention.ms`."""
        if (progress := self._progress.get(partition)) is None:
            return
        topic, findings = self._topics[partition.topic], self._findings[partition]
        suspects = progress.take_suspect_offsets(consumed, topic.retention, self._now_ms())
        if suspects and value_name(Cause.TOMBSTONES.value, partition.topic) not in findings:
            is_intact = False
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_LOOKUP_S_MAX):
                    is_intact = not await topic.was_compacted(partition, suspects)
            if not is_intact:
                self.note(partition, Cause.TOMBSTONES)
        if partition in self._ends:
            progress.on_applied(applied, *self._ends[partition])
            findings[value_name(CAUGHT_UP, partition.topic)] = progress.time_to_save(topic.retention)

    def warnings(self, partitions: Iterable[TopicPartition]) -> set[str]:
        """What retention will delete, what the sources report, and what the reader has missed in these partitions."""
        return {text for topic in self._topics.values() for text in topic.warnings()} | self.missed(partitions)

    def source_warnings(self) -> list[str]:
        return [topic.source_warning for topic in self._topics.values() if topic.source_warning]

    def missed(self, partitions: Iterable[TopicPartition]) -> set[str]:
        return {text for one in partitions if one in self._findings for text in stored_warnings([one.topic], self._findings[one])}

    def _announce(self, partitions: Iterable[TopicPartition]) -> None:
        warnings = self.missed(partitions) if self._only_missed else self.warnings(partitions)
        for text in sorted(warnings - self._announced):
            self._announced.add(text)
            self._on_warning(text)
