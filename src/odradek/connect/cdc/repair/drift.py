"""Finds the tables of a source without `topic.repair` that were replaced, migrated or dropped, which no event shows.

It only reads the database's catalog, and a failed check never fails the task. The definitions are stored as offsets, so a change while the
task was stopped is found too. A mark ends with a repair or an equal comparison that has started after the change.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from odradek.connect.cdc.common.capture import Shape
from odradek.connect.cdc.common.envelope import table_topic
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.state import CHANGED, DEFINITION, MISSING, Comparison, digests
from odradek.connect.cdc.repair.watch import CHECK_DELAY_S_MAX, CHECK_SHARE_MAX
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.plugin.errors import RetriableError

# A failed query makes the source reconnect, so a lasting error must not be repeated often.
FAILURE_RETRY_S: Final = 600.0


class Definition(NamedTuple):
    """`facts` has the `digests` of the last check. A table that is not watched has no `topic`."""

    topic: str = ""
    facts: str = ""
    mark: str = ""
    # The task's status then omits a missing table. The readers of its topic are still warned.
    is_acknowledged: bool = False


@final
class Drift:
    """Its coroutines need the turn. `problem` is why the catalog cannot be checked, for the task's status."""

    def __init__(self, parts: Parts, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._parts = parts
        self._capture = parts.capture
        self._tables: dict[str, Definition] = {}
        for name, stored in entries(offsets, DEFINITION).items():
            if stored["topic"]:
                self._tables[name] = Definition(stored["topic"], stored["facts"], stored["mark"], stored["is_acknowledged"])
        self.marked = {name: table for name, table in self._tables.items() if table.mark}
        self.problem = ""
        self._is_enabled = False
        self._version: object = None
        self._due_s = 0.0
        self._changed_during_job: set[str] = set()

    async def start(self, *, is_enabled: bool) -> None:
        """A new snapshot starts from the current definitions. The copies report by themselves which rows it has not included."""
        self._is_enabled = is_enabled
        if self._capture.starts_with_snapshot or not is_enabled:
            for name in list(self._tables):
                await self._store(name, Definition())
        if self._capture.starts_with_snapshot:
            await self.check_if_due()
            # The first poll reports an unusable database.
            self.problem = ""
            self.hurry()

    def hurry(self) -> None:
        self._due_s = 0.0

    async def check_if_due(self) -> None:
        started_s = time.monotonic()
        if not self._is_enabled or started_s < self._due_s:
            return
        delay_s = self._capture.settings.topic_repair_check_interval_ms / 1_000
        try:
            shapes = await self._capture.in_thread(self._shapes_after_ddl)
        except RetriableError:
            # The source reports an outage itself.
            delay_s = CHECK_DELAY_S_MAX
        except Exception as error:  # any error of the database's driver
            self.problem = f"migrations are not detected, because the tables cannot be checked: {error}"
            delay_s = FAILURE_RETRY_S
        else:
            self.problem = ""
            if shapes is not None:
                await self._compare(shapes)
        now_s = time.monotonic()
        self._due_s = now_s + max(delay_s, min((now_s - started_s) / CHECK_SHARE_MAX, CHECK_DELAY_S_MAX))

    def _shapes_after_ddl(self) -> list[Shape] | None:
        """None if a cheap probe shows no DDL since the last call. It blocks."""
        version = self._capture.definitions_version(), self._capture.ddl_count
        if version == self._version:
            return None
        shapes = self._capture.logical_shapes()
        self._version = version
        return shapes

    async def _compare(self, shapes: Sequence[Shape]) -> None:
        topics = {str(shape.table): self._parts.outlet.routed(table_topic(self._capture.settings, shape.table)) for shape in shapes}
        table_counts = Counter(topics.values())
        for shape in shapes:
            name = str(shape.table)
            # No repair or comparison could end the mark of a shared topic, or of a table that never had a key.
            if table_counts[topics[name]] > 1:
                await self._store(name, Definition())
            elif shape.key or name in self._tables:
                await self._compare_table(name, topics[name], shape)
        for name in self._tables.keys() - topics.keys():
            await self._store(name, self._tables[name]._replace(mark=MISSING))

    async def _compare_table(self, name: str, topic: str, shape: Shape) -> None:
        facts = digests(shape.facts)
        current = facts | digests(shape.additions)
        previous = self._tables.get(name, Definition())
        mark = ""
        if previous.topic == topic:
            mark = previous.mark
            if mark == MISSING or not facts <= set(previous.facts.split()) <= current:
                mark = CHANGED
                self._changed_during_job.add(name)
        await self._store(name, Definition(topic, " ".join(sorted(current)), mark))

    async def store_altered(self) -> None:
        """Mark the tables of the last poll's DDL statements, before the offsets of those statements are stored."""
        altered = self._capture.news.take_altered()
        if not altered:
            return
        names = [name for name, table in self._tables.items() if name.lower() in altered and table.mark != MISSING]
        for name in names:
            await self._store(name, self._tables[name]._replace(mark=CHANGED))
            self._changed_during_job.add(name)
        if names:
            await self._parts.output.flush()

    def before_job(self, name: str) -> None:
        self._changed_during_job.discard(name)

    async def on_equal(self, name: str) -> None:
        """A job has made the table's topic equal to it, or has found that it is."""
        if name in self.marked and self.marked[name].mark == CHANGED and name not in self._changed_during_job:
            await self._store(name, self.marked[name]._replace(mark=""))

    async def after_comparison(self, name: str, found: Comparison) -> None:
        shape = self._parts.watch.shapes.get(name)
        if shape is not None and not shape.key:
            await self._store(name, Definition())
        elif not (found.problem or found.missing or found.extra or found.different):
            await self.on_equal(name)

    async def acknowledge_missing(self) -> None:
        for name, table in list(self.marked.items()):
            if table.mark == MISSING:
                await self._store(name, table._replace(is_acknowledged=True))

    async def _store(self, name: str, table: Definition) -> None:
        if table == self._tables.get(name, Definition()):
            return
        self._tables.pop(name, None)
        self.marked.pop(name, None)
        if table.topic:
            self._tables[name] = table
        if table.mark:
            self.marked[name] = table
        await self._parts.output.advance(partition_of(DEFINITION, name), table._asdict())
