"""Remembers the TRUNCATE statements that a source without `topic.repair` has skipped, so that the readers of their topics are warned.

The mark is stored before the statement's offset. A repair ends it, and so does a comparison that finds no extra key.
A published TRUNCATE counts as skipped once its topic is compacted, because compaction removes the event and keeps the earlier rows.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import suppress
from typing import final

from odradek.client.errors import ClientError
from odradek.connect.cdc.common.envelope import table_topic
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.state import Comparison
from odradek.connect.data.database_table import Table
from odradek.connect.tasks.topic_creation import COMPACT


@final
class SkippedTruncates:
    """Its coroutines need the turn."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._watch = parts.watch
        self._during_comparison: set[str] = set()
        self._check_due_s = 0.0

    def tables(self) -> list[str]:
        return sorted(name for name, state in self._watch.states.items() if state.has_skipped_truncate)

    async def store(self, skipped: Iterable[Table], with_events: Iterable[Table]) -> None:
        """Mark the tables of the last poll."""
        revision = self._watch.revision
        for table in skipped:
            await self._mark(str(table), topic=self._topic_of(table))
        for table in with_events:
            await self._watch.update(str(table), topic=self._topic_of(table), has_truncate_event=True)
        if self._watch.revision != revision:
            await self._parts.output.flush()

    async def check_compaction_if_due(self) -> None:
        if time.monotonic() < self._check_due_s:
            return
        self._check_due_s = time.monotonic() + self._parts.capture.settings.topic_repair_check_interval_ms / 1_000
        topics = {name: state.topic for name, state in self._watch.states.items() if state.has_truncate_event}
        if not topics:
            return
        # The next check tries again, and a failure must not stop the capture.
        with suppress(ClientError):
            described = await self._parts.topics.describe(set(topics.values()))
            for name, topic in topics.items():
                if topic in described and COMPACT in described[topic].policy:
                    await self._mark(name, has_truncate_event=False)

    async def _mark(self, name: str, **changes: str | bool) -> None:
        await self._watch.update(name, has_skipped_truncate=True, **changes)
        self._during_comparison.add(name)

    def _topic_of(self, table: Table) -> str:
        return self._parts.outlet.routed(table_topic(self._parts.capture.settings, table))

    def before_comparison(self, name: str) -> None:
        self._during_comparison.discard(name)

    async def after_comparison(self, name: str, found: Comparison) -> None:
        if name not in self.tables() or name in self._during_comparison:
            return
        shape = self._watch.shapes.get(name)
        # No repair could end the warning of a table without a key.
        is_keyless = shape is not None and not shape.key
        if is_keyless or not (found.problem or found.extra):
            await self._watch.update(name, has_skipped_truncate=False)
