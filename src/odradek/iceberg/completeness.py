"""Keeps the warnings of a keyed table whose topic cannot give it all rows or all deletes. They are table properties."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.services.core.completeness import Cause, ReadProgress
from odradek.services.upstream.completeness import TableTopic

log = logging.getLogger(__name__)

WARNING_PROPERTY: Final = "odradek.warning."
# The warnings of a table that has missed rows or deletes.
MISSED_PROPERTIES: Final = (WARNING_PROPERTY + Cause.DELETED.value, WARNING_PROPERTY + Cause.TOMBSTONES.value)
SOURCE_WARNING_PROPERTY: Final = WARNING_PROPERTY + "source"
CAUGHT_UP_PROPERTY: Final = "odradek.caught-up-ms."


@final
class TableCompleteness:
    """Each round calls `start_round`, then `on_read` for each fetch, `changed_properties` before each commit, and `end_round`."""

    def __init__(self, admin: AdminClient, topic: str, now_ms: Callable[[], int]) -> None:
        self._name, self._topic, self._now_ms = topic, TableTopic(admin, topic, follows_progress=True), now_ms
        self._progress: dict[TopicPartition, ReadProgress] = {}
        self._causes: set[Cause] = set()
        self._round_ms = 0

    async def start_round(self, starts: Mapping[TopicPartition, int], stored: Mapping[int, object], properties: Mapping[str, str]) -> None:
        """A partition that is not among the `stored` ones is read from the start of its log."""
        await self._topic.refresh()
        self._round_ms, previous, self._progress = self._now_ms(), self._progress, {}
        self._causes = self._topic.retention.causes(max((starts[one] for one in starts if one.partition not in stored), default=0))
        for one, start in starts.items():
            saved_ms = properties.get(f"{CAUGHT_UP_PROPERTY}{one.partition}") if one.partition in stored else None
            progress = self._progress[one] = ReadProgress(start, int(saved_ms or self._round_ms))
            if one in previous:
                progress.caught_up_ms = max(progress.caught_up_ms, previous[one].caught_up_ms)

    async def on_read(self, partition: TopicPartition, position: int, record_count: int) -> None:
        progress = self._progress[partition]
        progress.record_count += record_count
        suspects = progress.take_suspect_offsets(position, self._topic.retention, self._now_ms())
        if Cause.TOMBSTONES not in self._causes and await self._topic.was_compacted(partition, suspects):
            self._causes.add(Cause.TOMBSTONES)

    def changed_properties(self, properties: Mapping[str, str], partitions: set[int], *, has_lost_records: bool) -> dict[str, str]:
        """`partitions` are those that the table has, or is about to get, rows of. An empty text removes a warning."""
        causes = self._causes | ({Cause.DELETED} if has_lost_records else set())
        wanted = {WARNING_PROPERTY + Cause.EXPIRING.value: ""} | {WARNING_PROPERTY + one.value: one.message(self._name) for one in causes}
        wanted[SOURCE_WARNING_PROPERTY] = self._topic.source_warning
        for name, text in wanted.items():
            if text and not properties.get(name):
                log.warning("the topic of a keyed table may be incomplete", extra={"topic": self._name, "reason": text})
        for one, progress in self._progress.items():
            if one.partition in partitions:
                wanted[f"{CAUGHT_UP_PROPERTY}{one.partition}"] = str(progress.time_to_save(self._topic.retention))
        return {name: text for name, text in wanted.items() if properties.get(name, "") != text}

    def end_round(self) -> None:
        """The table has all records that existed when the round started."""
        for progress in self._progress.values():
            progress.caught_up_ms = self._round_ms
