"""How far a materialized view has come. Everything here follows from committed offsets, so it covers the tasks of all servers."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cached_property
from itertools import count
from typing import Final, final

from odradek.client import ClientError, TopicPartition
from odradek.sql.engines.unread_spans import OMITTED, SPAN_PREFIX, OpenSpan, open_spans, spanned_count
from odradek.sql.engines.views.event_time.late_records import late_count
from odradek.sql.engines.views.exchange import TOPIC
from odradek.sql.engines.views.problems import (
    FAILED,
    HELD,
    LATE,
    ROWS_WAITING,
    ROWS_WAITING_MAX,
    UNREADABLE,
    UNWRITABLE,
    arrivals_end,
    committed_clock_ms,
    error_counts,
    faults_of,
    has_stored_work,
    slowest_clock_ms,
    total_counts,
    warnings_of,
)
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.skips import Skips, SkipSubject
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.running.row_faults import TaskValues
from odradek.sql.runtime.running.view_delay import ViewDelay
from odradek.sql.runtime.server.cluster import Cluster
from odradek.streams.runtime.positions.offset_metadata import SKIPPED

# Readers get a warning if a view may lack records that are older than this.
BEHIND_S: Final = 30.0
# A read from local state must not wait long for the brokers.
_WARNINGS_S_MAX: Final = 2.0
_REPLACED: Final = "The topic {} was deleted or recreated, but its former rows are still in the view. Drop the view and create it again."
_QUICK_POLLS: Final = 5
# For this long, inputs without new records need no further check.
_REACHED_S_MAX: Final = 0.25
_DROP_REASONS: Final = {UNREADABLE: "deserialization-error", UNWRITABLE: "serialization-error", LATE: "expired", SKIPPED: "deleted"}


@final
class ViewProgress:
    def __init__(
        self, cluster: Cluster, application_id: str, plan: ViewQueryPlan, current_catalog: Callable[[], Catalog] = Catalog
    ) -> None:
        self._cluster, self._group, self._plan = cluster, application_id, plan
        self._current_catalog = current_catalog
        # The unreadable records that make the view wrong, as of the last `warnings` or `faults`.
        self.spans: list[OpenSpan] = []
        self.name = plan.sink.name
        self._changes = f"{application_id}-{TOPIC}"
        self._now_s = asyncio.get_running_loop().time
        self.delay = ViewDelay(self._now_s)
        # The view has processed the records that existed at this time.
        self._complete_s: float | None = None
        # By database source, the time up to which the view has its commits, and a function that returns the same for the view's inputs.
        self.complete_ms: dict[str, int] = {}
        self.inputs_complete_ms: Callable[[], dict[str, int]] = dict
        self.problems: list[str] = []
        self.has_failed_expressions = False
        # Whether the view's topic lacked changes of its result, as of the last `catch_up` or `has_errors`.
        self.is_output_held = False
        self._replaced: list[str] = []
        # The end offsets of the inputs that the last complete `catch_up` has waited for, and when it ended.
        self._reached: tuple[Mapping[TopicPartition, int], float] | None = None
        self._committed_values: dict[TopicPartition, dict[str, int]] | None = None

    @property
    def is_backfilling(self) -> bool:
        """Whether the view has yet to catch up for the first time since it started on this server."""
        return self._complete_s is None

    @property
    def is_topic_backfilling(self) -> bool:
        return self.is_backfilling

    @property
    def topic_complete_ms(self) -> Mapping[str, int]:
        return self.complete_ms

    @property
    def is_behind(self) -> bool:
        return self._complete_s is not None and self._now_s() - self._complete_s > BEHIND_S

    async def catch_up(self, pause: Callable[[], Awaitable[bool]], *, is_repeated: bool = False) -> bool:
        """Wait for the records that exist now. `pause` runs between two polls. If it returns False, so does this method.

        `is_repeated` is for a caller that waits before each read, and only for the view's inputs.
        """
        complete_s, complete_ms = self._now_s(), self.inputs_complete_ms()
        uses_clock, started_ms = self._plan.view.uses_clock, time.time_ns() // 1_000_000
        awaited = sources = await self._ends(*self._plan.topics)
        if is_repeated and not uses_clock and self._has_just_reached(awaited):
            self._note_caught_up(complete_s, complete_ms)
            return True
        if not await self._committed(sources, pause):
            return False
        while uses_clock and await self._clock_ms() < started_ms:
            if not await pause():
                return False
        changes = await self._ends(self._changes)
        depth = self._plan.view.depth if self._plan.partitions > 1 else 1
        # The tasks send changes to each other, so each round can cause another. With busy sources that never ends.
        for rounds in count(1):
            if not await self._committed(changes, pause):
                return False
            old_sources, old_changes, checked_s = sources, changes, self._now_s()
            checked_ms = self.inputs_complete_ms()
            sources, changes = await self._ends(*self._plan.topics), await self._ends(self._changes)
            if sources == awaited:
                # No record has arrived during the wait, so its length does not leave the view behind.
                complete_s, complete_ms = checked_s, checked_ms
            if changes == old_changes or (rounds >= depth and (uses_clock or sources != old_sources)):
                break
        self._reached = awaited, self._now_s()
        self._note_caught_up(complete_s, complete_ms)
        return True

    def _has_just_reached(self, ends: Mapping[TopicPartition, int]) -> bool:
        return self._reached is not None and self._reached[0] == ends and self._now_s() - self._reached[1] < _REACHED_S_MAX

    def _note_caught_up(self, complete_s: float, complete_ms: Mapping[str, int]) -> None:
        if self._complete_s is None or complete_s >= self._complete_s:
            self.complete_ms |= complete_ms
        self.note_complete(complete_s)

    def has_commits_until_ms(self, database: str) -> int | None:
        """None during the backfill. Until a check has known the source's progress, this has only the view's own delay."""
        if database in self.complete_ms or self._complete_s is None:
            return self.complete_ms.get(database)
        return time.time_ns() // 1_000_000 - round(1_000 * (self._now_s() - self._complete_s))

    def note_complete(self, time_s: float) -> None:
        self._complete_s = max(time_s, self._complete_s or time_s)

    async def _clock_ms(self) -> int:
        """The time that NOW() has reached in all tasks."""
        committed = (await self._cluster.admin.committed_offsets([self._group])).single()
        offsets = (committed.get(TopicPartition(self._changes, one)) for one in range(self._plan.partitions))
        return min(committed_clock_ms((one and one.metadata) or "") for one in offsets)

    async def _ends(self, *topics: str) -> dict[TopicPartition, int]:
        return await self._cluster.poll_end_offsets(await self._cluster.partitions(topics))

    async def _committed(self, ends: Mapping[TopicPartition, int], pause: Callable[[], Awaitable[bool]]) -> bool:
        waiting = dict(ends)
        arrivals: dict[TopicPartition, int] = {}
        for attempt in count():
            committed = (await self._cluster.admin.committed_offsets([self._group])).single()
            # Start offsets matter only for a partition whose unread records were all deleted.
            needs_starts = attempt >= _QUICK_POLLS or not committed.keys() >= ends.keys()
            starts = await self._cluster.start_offsets(ends) if needs_starts else {}
            for partition, end in list(waiting.items()):
                found = committed.get(partition)
                has_read = max(found.offset if found else 0, starts.get(partition, 0)) >= end
                metadata = (found and found.metadata) or ""
                if has_read and not has_stored_work(metadata, arrivals.setdefault(partition, arrivals_end(metadata, end))):
                    del waiting[partition]
            # The first commit of this partition has the rows that need no input, such as a count of 0.
            if not waiting and TopicPartition(self._changes, 0) in committed:
                of_compute_tasks = (offset.metadata or "" for partition, offset in committed.items() if partition.topic == self._changes)
                self.is_output_held = total_counts(of_compute_tasks)[HELD] > 0
                return True
            if not await pause():
                break
        return False

    async def measure(self) -> tuple[int, int]:
        """Return the lag in offsets and rows that wait for a step, and the progress of the backfill in percent."""
        ends = await self._ends(*self._plan.topics, self._changes)
        starts = await self._cluster.start_offsets(ends)
        offsets = (await self._cluster.admin.committed_offsets([self._group])).single()
        committed = {partition: offset.offset for partition, offset in offsets.items()}
        counts = total_counts(offset.metadata or "" for offset in offsets.values())
        lag = counts[ROWS_WAITING]
        share = 1 - counts[ROWS_WAITING] / max(counts[ROWS_WAITING_MAX], 1)
        for is_internal in (False, True):
            partitions = [one for one in ends if (one.topic == self._changes) == is_internal]
            left = sum(max(0, ends[one] - max(committed.get(one, 0), starts[one])) for one in partitions)
            # The repartition topic is purged, so its start offsets move with the progress.
            total = sum(ends[one] - (0 if is_internal else starts[one]) for one in partitions)
            lag, share = lag + left, share * (1 - left / max(total, 1))
        return lag, min(99, int(100 * share)) if lag and self.is_backfilling else 100

    async def _offset_metadata(self) -> list[str]:
        offsets = (await self._cluster.admin.committed_offsets([self._group])).single()
        return [one.metadata or "" for one in offsets.values()]

    async def record_counts(self) -> dict[str, object]:
        """The dropped records and failed expressions, as in the description of any other query."""
        counts = total_counts(await self._offset_metadata())
        counts[UNREADABLE] += spanned_count(counts) + counts[OMITTED]
        dropped = {reason: counts[name] for name, reason in _DROP_REASONS.items() if counts[name]}
        if late := late_count(counts):
            dropped["late"] = late
        return {"dropped": dropped, "expressionErrors": max(counts[FAILED], 0)}

    async def has_errors(self) -> bool:
        """Whether the committed counts or a recreated topic make the result wrong."""
        counts, spans = self._judged(await self._cluster.committed_values(self._group))
        self.is_output_held = counts[HELD] > 0
        has_counted = any(count > 0 for count in error_counts(counts, self._plan.topics).values())
        return has_counted or bool(spans) or bool(await self._replaced_topics())

    async def _replaced_topics(self) -> list[str]:
        """Deleting a table's topic writes no tombstones, so its rows stay in the view."""
        known = self._plan.topic_ids
        current = await self._cluster.topic_ids(known) if known else {}
        changed = [topic for topic, topic_id in known.items() if current.get(topic) != topic_id]
        # If the command topic has a new id too, the whole cluster was restored or migrated.
        return changed if {*changed} <= {*self._plan.topics} else []

    async def _read_committed_values(self) -> None:
        self._committed_values = await self._cluster.committed_values(self._group)

    def _counts(self, local: Mapping[TopicPartition, dict[str, int]]) -> Counter[str]:
        """This also updates `spans`."""
        counts, self.spans = self._judged({**(self._committed_values or {}), **local})
        return counts

    @cached_property
    def _subjects(self) -> dict[str, SkipSubject]:
        return {str(step.number): subject for step in read_steps(self._plan.view) if (subject := step.source.skip_subject)}

    def _judged(self, tasks: Mapping[TopicPartition, Mapping[str, int]]) -> tuple[Counter[str], list[OpenSpan]]:
        """Return the total counts without the spans, and the open spans."""
        counts: Counter[str] = Counter()
        for partition, values in tasks.items():
            counts.update(values)
            if values.get(UNREADABLE) and self._skips_errors(partition.topic):
                counts[UNREADABLE] -= values[UNREADABLE]
        if not spanned_count(counts):
            return counts, []
        by_number = [(partition.partition, values) for partition, values in tasks.items()]
        spans = open_spans(by_number, self._subjects, self._current_catalog(), slowest_clock_ms(tasks.values()))
        return Counter({name: count for name, count in counts.items() if not name.startswith(SPAN_PREFIX)}), spans

    def _skips_errors(self, topic: str) -> bool:
        """Whether ON_ERROR covers the records that an earlier release has counted without their offsets."""
        catalog = self._current_catalog()
        subjects = [step.source.skip_subject for step in read_steps(self._plan.view) if step.source.topic == topic]
        skips = [Skips() if subject is None else catalog.skips(subject) for subject in subjects]
        return bool(skips) and all(decided.covers_topic or decided.covers_any_topic for decided in skips)

    def is_local(self, local: Mapping[TopicPartition, dict[str, int]]) -> bool:
        """Whether these are the counts of all tasks."""
        return self._committed_values is not None and self._committed_values.keys() <= local.keys()

    async def faults(self, local: TaskValues, of_read: TaskValues) -> tuple[list[Finding], Counter[str]]:
        """Return the faults and the counts. `local` has those of this server's tasks, which match the rows in their stores.

        `of_read` has the counts that belong to the rows of a read. They apply if the view has no current fault.
        """
        if not self.is_local(local):
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_WARNINGS_S_MAX):
                    await self._read_committed_values()
        counts = self._counts(local)
        if of_read and not (self.spans or faults_of(counts)):
            counts = self._counts({**local, **of_read})
        return [*faults_of(counts), *(Finding(_REPLACED.format(topic), INCOMPLETE) for topic in self._replaced)], counts

    async def warnings(self, *, is_paused: bool) -> list[str]:
        """Why the view may differ from its query. A paused view is reported elsewhere."""
        detail = ""
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(_WARNINGS_S_MAX):
                await self._read_committed_values()
                counts = self._counts({})
                self.problems, self.has_failed_expressions = warnings_of(counts), counts[FAILED] > 0
                self._replaced = await self._replaced_topics()
                if self.is_backfilling:
                    _, percent = await self.measure()
                    detail = f" ({min(percent, 99)}%)"
        problems = [*self.problems, *map(_REPLACED.format, self._replaced)]
        if is_paused:
            return problems
        advice = f"REFRESH MATERIALIZED VIEW {quoted_if_needed(self.name)} waits until it has caught up."
        if self._complete_s is None:
            effect = "it may not show the latest commit" if self._plan.view.transactions else "its rows are incomplete"
            return [f"the view is still backfilling{detail}, so {effect}. {advice}", *problems]
        return [f"the view has not caught up for more than {BEHIND_S:g} s. {advice}"] * self.is_behind + problems
