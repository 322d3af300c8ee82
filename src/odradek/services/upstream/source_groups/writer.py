"""Derives the groups from the catalog records of one task. A failure is logged and retried, and never stops the capture."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from typing import Final, Generic, NamedTuple, TypeVar, final

from msgspec.structs import replace

from odradek.base.errors import OdradekError
from odradek.changes.catalog import CatalogProgress, CatalogSource, CatalogTable, SourcePhase, TableStatus
from odradek.changes.readability import Condition
from odradek.changes.source_state import missing_table_reason
from odradek.changes.source_types import SourceTable
from odradek.changes.transactions import ALL_TOPICS, unsettled_text
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.services.upstream.source_groups import offsets

log = logging.getLogger("odradek.client")

T = TypeVar("T")
# Readers look for warnings only at intervals, so that of a shorter repair would often be shown after it.
LONG_REPAIR_S: Final = 10.0
REFRESH_S: Final = 3_600.0
RETRY_S: Final = 30.0
# Unchanged records are checked this often for a repair that has become long, and for the end of a snapshot.
CHECK_INTERVAL_S: Final = 0.2


class _Reason(NamedTuple):
    """An empty text ends a warning."""

    text: str = ""
    condition: Condition = Condition.DIFFERENT


@final
class _Entries(Generic[T]):
    """One kind of report, by topic. It writes the changed entries, and all of them before they expire and after a failure."""

    def __init__(self, write: Callable[[Mapping[str, T]], Awaitable[None]], task: str, interval_s: float) -> None:
        self._write, self._task, self._interval_s = write, task, interval_s
        self.attempted: dict[str, T] = {}
        self.problem = ""
        self._due_s = 0.0

    async def update(self, entries: dict[str, T]) -> None:
        is_due = time.monotonic() >= self._due_s
        previous, self.attempted = self.attempted, entries
        changed = {topic: entry for topic, entry in entries.items() if is_due or topic not in previous or previous[topic] != entry}
        if not changed:
            return
        try:
            async with asyncio.timeout(offsets.TIMEOUT_S):
                await self._write(changed)
        except (OdradekError, TimeoutError) as error:
            problem = str(error) or f"Kafka has not responded within {offsets.TIMEOUT_S:g} s"
            if not self.problem:
                log.warning(
                    "a source cannot warn the readers of its topics",
                    extra={"task": self._task, "reason": problem, "help": "check the worker's permissions on groups; the source retries"},
                )
            self.problem, self._due_s = problem, time.monotonic() + min(RETRY_S, self._interval_s)
        else:
            if is_due:
                self.problem, self._due_s = "", time.monotonic() + self._interval_s


@final
class GroupWriter:
    """A `connect.cdc.repair.progress.Reporter`. `denial` returns why the task may not write to a topic, if so."""

    def __init__(self, admin: AdminClient, task: str, denial: Callable[[str], Awaitable[str]]) -> None:
        self._admin, self._denial = admin, denial
        self._started_ms = wall_clock_ms()
        self._tables: Collection[CatalogTable] = ()
        self._phase, self._check_due_s = SourcePhase.STARTING, 0.0
        self._unsettled = _Entries(self._write_unsettled, task, REFRESH_S)
        self._reasons = _Entries(self._write_reasons, task, REFRESH_S)
        self._descriptions = _Entries(self._write_descriptions, task, REFRESH_S)
        self._heartbeats = _Entries(self._write_heartbeat, task, offsets.INTERVAL_S)
        self._heartbeat, self._heartbeat_lock = offsets.Heartbeat("", 0), asyncio.Lock()
        self._permitted: set[str] = set()
        self._repair_since_s: dict[str, float] = {}
        # The last poll of a snapshot. Its rows are newer than the stream until the topics are complete up to that time.
        self._snapshot_ms = 0
        # What the previous task has left: how far the topics were complete, and whether its snapshot has been looked up.
        self._inherited_ms: int | None = None
        self._knows_previous_snapshot = False

    @property
    def problem(self) -> str:
        return self._reasons.problem

    async def report_tables(self, source: CatalogSource, progress: CatalogProgress, tables: Collection[CatalogTable]) -> None:
        phase, now_s = progress.phase, time.monotonic()
        if phase is SourcePhase.SNAPSHOTTING:
            self._snapshot_ms = progress.polled_ms
        if tables is self._tables and phase is self._phase and now_s < self._check_due_s:
            return
        self._tables, self._phase, self._check_due_s = tables, phase, now_s + CHECK_INTERVAL_S
        if source.transaction_topic:
            is_in_snapshot = phase is SourcePhase.SNAPSHOTTING or (progress.complete_ms or 0) < self._snapshot_ms
            topics = {table.topic for table in tables if table.is_retried or _is_being_read(table)}
            await self._unsettled.update({source.transaction_topic: _Reason(ALL_TOPICS if is_in_snapshot else unsettled_text(topics))})
        await self._descriptions.update({table.topic: (table.topic_id, table.source_types) for table in tables if table.columns})
        # A task that is starting knows less than its predecessor has reported.
        if phase is not SourcePhase.STARTING:
            await self._reasons.update(self._current_reasons(source.connector, now_s))

    def _current_reasons(self, connector: str, now_s: float) -> dict[str, _Reason | None]:
        """None keeps the stored reason. That of a topic which is no longer listed ends."""
        reasons: dict[str, _Reason | None] = dict.fromkeys(self._reasons.attempted, _Reason())
        repair_since_s, self._repair_since_s = self._repair_since_s, {}
        for table in self._tables:
            # The heartbeats report a snapshot of the whole database.
            if _is_being_read(table) and (table.status is TableStatus.REPAIRING or self._phase is not SourcePhase.SNAPSHOTTING):
                self._repair_since_s[table.topic] = repair_since_s.get(table.topic, now_s)
            is_long = table.topic in self._repair_since_s and now_s - self._repair_since_s[table.topic] >= LONG_REPAIR_S
            # Tables can share a topic.
            if reasons.get(table.topic) in (None, _Reason()):
                reasons[table.topic] = _reason(table, connector, has_failed=self._phase is SourcePhase.FAILED, is_long=is_long)
        return reasons

    async def _write_reasons(self, reasons: Mapping[str, _Reason | None]) -> None:
        warned = await offsets.read_reasons(self._admin, [topic for topic, reason in reasons.items() if reason == _Reason()])
        changes = {topic: reason for topic, reason in reasons.items() if reason is not None and (reason.text or topic in warned)}
        denials = {topic: await self._denial(topic) for topic in changes}
        for topic, reason in changes.items():
            if not denials[topic]:
                await offsets.write_reason(self._admin, topic, reason.text, reason.condition)
        if problem := max(denials.values(), default=""):
            raise OdradekError(problem)

    async def _write_unsettled(self, reasons: Mapping[str, _Reason]) -> None:
        if not self._knows_previous_snapshot:
            stored = await offsets.read_reasons(self._admin, reasons)
            self._knows_previous_snapshot = True
            if ALL_TOPICS in stored.values():
                # The previous task has ended before its stream passed a snapshot. The next update decides again.
                self._snapshot_ms, self._unsettled.attempted = max(self._snapshot_ms, self._started_ms), {}
                return
        await self._write_reasons(reasons)

    async def _write_descriptions(self, tables: Mapping[str, tuple[str, dict[str, str]]]) -> None:
        """A recreated topic has lost its offsets, so an entry has the topic's ID before the types."""
        await offsets.write_source_tables(self._admin, {topic: SourceTable(tables[topic][1]) for topic in await self._writable(tables)})

    async def withdraw(self, topics: Collection[str]) -> None:
        # The descriptions expire otherwise.
        with suppress(OdradekError):
            await offsets.write_source_tables(self._admin, dict.fromkeys(await self._writable(topics)))

    async def report_progress(self, source: CatalogSource, progress: CatalogProgress, used_topics: Collection[str]) -> None:
        topics = {*used_topics, *(table.topic for table in self._tables)}
        topics -= {table.topic for table in self._tables if table.status is TableStatus.DROPPED}
        async with self._heartbeat_lock:
            since_ms = (self._heartbeat.snapshot_since_ms or progress.polled_ms) if progress.phase is SourcePhase.SNAPSHOTTING else None
            self._heartbeat = offsets.Heartbeat(source.connector, progress.polled_ms, since_ms, progress.complete_ms)
            await self._heartbeats.update(dict.fromkeys(topics, (since_ms, progress.complete_ms is None)))

    async def _write_heartbeat(self, entries: Mapping[str, tuple[int | None, bool]]) -> None:
        topics, heartbeat = await self._writable(entries), self._heartbeat
        if topics and heartbeat.complete_ms is None and self._inherited_ms is None:
            previous = (await offsets.read_heartbeats(self._admin, offsets.heartbeat_group(min(topics)))).get(min(topics))
            self._inherited_ms = self._started_ms if previous is None or self._snapshot_ms else previous.complete_ms or previous.polled_ms
        await offsets.write_heartbeat(self._admin, topics, replace(heartbeat, complete_ms=heartbeat.complete_ms or self._inherited_ms))

    async def _writable(self, topics: Collection[str]) -> set[str]:
        self._permitted |= {topic for topic in topics if topic not in self._permitted and not await self._denial(topic)}
        return self._permitted.intersection(topics)


def _reason(table: CatalogTable, connector: str, *, has_failed: bool, is_long: bool) -> _Reason | None:
    subject = offsets.DOUBT_PREFIX + connector
    if table.status is TableStatus.DROPPED:
        return _Reason(missing_table_reason(connector), Condition.DOUBTFUL)
    if has_failed and table.status is TableStatus.READY:
        return _Reason(f"{subject} has failed", Condition.DOUBTFUL)
    if has_failed:
        return _Reason(f"it needs a repair, but {subject} has failed")
    if table.status is TableStatus.BLOCKED:
        return _Reason(f"its repair is blocked: {table.problem}")
    if table.status is TableStatus.READY and table.problem:
        return _Reason(table.problem, Condition.DOUBTFUL)
    # During a fill, a copy finds out from the schemas which columns differ.
    if table.status is TableStatus.READY or table.filling:
        return _Reason()
    return _Reason("it is being repaired") if is_long else None


def _is_being_read(table: CatalogTable) -> bool:
    """Whether its topic gets rows that the database never had together."""
    return table.status in (TableStatus.SNAPSHOTTING, TableStatus.REPAIRING) and not table.filling
