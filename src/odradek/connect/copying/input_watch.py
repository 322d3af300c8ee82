"""Reads the inputs of many resting sinks with one set of requests.

Forty sinks of nine views would each list their end offsets, and read their view's heartbeat and description. `InputWatch.check` sends one
ListOffsets request for all of them, and reads the rest together every two seconds. It returns, for each input that is unchanged, the time
up to which its topics have every commit. As in a sink's own round, that time was reported before the end offsets were listed.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.changes.catalog import PROGRESS_KEY, Catalog
from odradek.changes.readability import Reader, TableReport, decide, source_report
from odradek.changes.view_description import ViewDescription
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import Committed
from odradek.connect.copying.relations import view_complete_ms, view_problem
from odradek.connect.tasks.rest import KnownCatalog, SinkInput
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of
from odradek.services.upstream.source_watch import complete_ms_for_ordering, on_present_clock
from odradek.services.upstream.view_descriptions import description_group, read_view_description
from odradek.services.upstream.view_heartbeats import ViewHeartbeat, heartbeat_in, view_heartbeat_group

# The interval for reading the topics' metadata and the views' heartbeats, as in a sink's own rounds.
DESCRIPTION_INTERVAL_S: Final = 2.0
# A sink leaves the watch briefly for each inspection of its target. What was read for it is kept for this long.
_UNUSED_S_MAX: Final = 30.0


@final
class InputWatch:
    def __init__(self, admin: AdminClient) -> None:
        self._admin = admin
        self._topics = SourceTopics(admin)
        self._described_s = -math.inf
        # By topic, when an input last had it.
        self._used_s: dict[str, float] = {}
        self._catalogs: dict[str, _CatalogTail] = {}
        self._views: dict[str, _View] = {}

    async def check(self, inputs: Sequence[SinkInput], now_s: float, now_ms: int) -> list[int | None]:
        """Return each input's complete time, or None if its sink must wake. Raises ClientError."""
        is_new = self._note_use(inputs, now_s)
        if is_new or now_s - self._described_s >= DESCRIPTION_INTERVAL_S:
            self._drop_unused(now_s)
            await self._topics.describe(self._used_s)
            await self._read_views()
            self._described_s = now_s
        ends = await self._topics.ends(self._used_s)
        times = {topic: view.complete_ms(now_ms) for topic, view in self._views.items()}
        has_read = False
        for tail in self._catalogs.values():
            has_read |= await tail.read(self._topics, ends)
        if has_read:
            ends = await self._topics.ends(self._used_s)
        times |= {topic: tail.complete_ms(now_ms) for topic, tail in self._catalogs.items()}
        return [times[_topic_of(watched)] if self._is_unchanged(watched, ends) else None for watched in inputs]

    def _note_use(self, inputs: Sequence[SinkInput], now_s: float) -> bool:
        """Return whether an input has a new topic or view."""
        known_count = len(self._used_s) + len(self._views)
        for watched in inputs:
            self._used_s.update(dict.fromkeys(watched.topics, now_s))
            origin, topic = watched.origin, _topic_of(watched)
            if isinstance(origin, KnownCatalog):
                tail, topic_id = self._catalogs.get(topic), watched.topics[topic].topic_id
                if tail is None or origin.offset < tail.first_offset or topic_id != tail.topic_id or tail.is_rewound:
                    self._catalogs[topic] = _CatalogTail(origin, topic_id)
                elif origin.offset >= tail.changed_offset:
                    tail.catalog.source = origin.source
            elif topic not in self._views:
                self._views[topic] = _View(topic)
        return len(self._used_s) + len(self._views) > known_count

    def _drop_unused(self, now_s: float) -> None:
        for topic in [topic for topic, used_s in self._used_s.items() if now_s - used_s > _UNUSED_S_MAX]:
            del self._used_s[topic]
            self._catalogs.pop(topic, None)
            self._views.pop(topic, None)
            self._topics.forget(topic)

    async def _read_views(self) -> None:
        if not self._views:
            return
        groups = [group for topic in self._views for group in (view_heartbeat_group(topic), description_group(topic))]
        # A group that cannot be read has no entry, which wakes only its own sinks.
        committed = (await self._admin.committed_offsets(groups)).done
        for topic, view in self._views.items():
            partition = TopicPartition(topic, 0)
            view.heartbeat = heartbeat_in(committed.get(view_heartbeat_group(topic), {}).get(partition))
            first_part = committed.get(description_group(topic), {}).get(partition)
            if first_part != view.first_part:
                view.description = None if first_part is None else await read_view_description(self._admin, topic)
                view.first_part = first_part

    def _is_unchanged(self, watched: SinkInput, ends: Mapping[TopicPartition, int]) -> bool:
        if not watched.ends.items() <= ends.items():
            return False
        if any(self._topics.description(name) != topic for name, topic in watched.topics.items()):
            return False
        origin = watched.origin
        if isinstance(origin, KnownCatalog):
            changed_offset = self._catalogs[origin.partition.topic].changed_offset
            return changed_offset <= origin.offset <= ends.get(origin.partition, -1)
        return self._views[origin.topic].description == origin


def _topic_of(watched: SinkInput) -> str:
    """The topic of the catalog or of the view."""
    return watched.origin.partition.topic if isinstance(watched.origin, KnownCatalog) else watched.origin.topic


@final
class _CatalogTail:
    """The records of a catalog from `first_offset` on. Those from `changed_offset` on only report progress."""

    def __init__(self, known: KnownCatalog, topic_id: Uuid) -> None:
        self.topic_id = topic_id
        self.first_offset = self._offset = known.offset
        self.changed_offset = 0
        self.is_rewound = False
        self.catalog = Catalog()
        self.catalog.source, self.catalog.progress = known.source, known.progress
        self._partition = known.partition

    async def read(self, topics: SourceTopics, ends: Mapping[TopicPartition, int]) -> bool:
        """Return whether there were new records."""
        end = ends.get(self._partition, -1)
        self.is_rewound = end < self._offset
        has_news = end > self._offset
        while self._offset < end:
            (read,) = await topics.fetch({self._partition: range(self._offset, end)})
            for record in read.records():
                if record.key != PROGRESS_KEY:
                    self.changed_offset = record.offset + 1
                    continue
                # The source replaces an invalid record.
                with suppress(ValueError):
                    self.catalog.apply(record.key, record.value)
            self._offset = next_offset_of(read)
        return has_news

    def complete_ms(self, now_ms: int) -> int | None:
        """None if the source has a problem that its sinks must report."""
        report = source_report(self.catalog)
        if self.is_rewound or decide(TableReport(self._partition.topic), on_present_clock(report), Reader(only_warns=True), now_ms):
            return None
        return complete_ms_for_ordering(report)


@final
class _View:
    """`first_part` is the committed offset from which `description` was read. It changes with every new description."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self.heartbeat: ViewHeartbeat | None = None
        self.first_part: Committed | None = None
        self.description: ViewDescription | None = None

    def complete_ms(self, now_ms: int) -> int | None:
        """None if the view has a problem that its sinks must report."""
        if self.heartbeat is None or view_problem(self._topic, self.heartbeat, now_ms):
            return None
        return view_complete_ms(self.heartbeat)
