"""Drives a CDC task's `SourceState`: samples the end of the database's log, and reports how far the topics are complete.

The reports have their own clients and store no offsets, so they never make the task wait for its records or commit early. They end with
its successful polls, so readers also notice a worker that was killed or hangs.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, Protocol, final

from msgspec.structs import replace

from odradek.changes.catalog import Catalog, CatalogProgress, CatalogSource, CatalogTable, SourcePhase, catalog_record, catalog_topic
from odradek.changes.source_state import MARKS_MAX, Mark, SourceState
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.errors import ClientError
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.connect.cdc.common.capture import Capture, LogPosition
from odradek.connect.data.record import ConnectRecord
from odradek.connect.error_redaction import error_redactor
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.host import TaskPlan
from odradek.connect.tasks.source_task import SourceTask
from odradek.connect.tasks.source_writing import SourceWriting, close_within

log = logging.getLogger("odradek.connect")

# Only the readers of a source with a catalog have a staleness limit, which can be as low as 10 seconds.
CATALOG_SAMPLE_INTERVAL_S: Final = 2.0
SAMPLE_INTERVAL_S: Final = 5.0
SNAPSHOT_CHECK_INTERVAL_S: Final = 5.0
# A failed query makes the source reconnect, so a lasting error must not be repeated often.
FAILURE_RETRY_S: Final = 60.0
_CHECK_S: Final = 0.2
_RUN_ID_BYTES: Final = 8
_WRITE_TIMEOUT_S: Final = 10.0
_CLOSE_TIMEOUT_MS: Final = 1_000
_WRITING: Final = {"acks": "all", "linger.ms": "0", "allow.auto.create.topics": "false"}


class _PassedMark(NamedTuple):
    """A mark that the stream has passed. `is_delivered` returns whether Kafka has the records before it."""

    position: str
    time_ms: int
    timeline: int
    is_delivered: Callable[[], bool]


class Reporter(Protocol):
    """Takes a task's catalog records to the readers that do not get them from a catalog topic. It handles its own failures."""

    @property
    def problem(self) -> str:
        """Why those readers cannot be warned."""

    async def report_tables(self, source: CatalogSource, progress: CatalogProgress, tables: Collection[CatalogTable]) -> None:
        """A change must be reported before the events that it describes. The same `tables` object means the same records."""

    async def report_progress(self, source: CatalogSource, progress: CatalogProgress, used_topics: Collection[str]) -> None: ...

    async def withdraw(self, topics: Collection[str]) -> None:
        """The source no longer describes the tables of these topics."""


@final
class Progress:
    """`before_send`, `after_send` and `sample` need the turn. A failure does not stop the capture, but its readers find it stale."""

    def __init__(
        self, plan: TaskPlan, task: SourceTask, writing: SourceWriting, capture: Capture, source: CatalogSource, reporter: Reporter
    ) -> None:
        self.state = SourceState(wall_clock_ms())
        # The records of the catalog topic, if the source has one.
        self.published = Catalog()
        self.reporter, self._source = reporter, source
        self._has_no_log = plan.config.get("snapshot.mode", "").lower() == "initial_only"
        self._plan, self._task, self._writing, self._capture = plan, task, writing, capture
        self._redacted = error_redactor(plan.connector, plan.config, plan.providers)
        self._undelivered: deque[_PassedMark] = deque()
        self._sample_due_s = 0.0
        self._is_after_snapshot = False
        self._snapshot_check_due_s = time.monotonic() + SNAPSHOT_CHECK_INTERVAL_S
        self._producer: Producer | None = None
        self._written: CatalogProgress | None = None
        self._publishing = asyncio.Lock()
        self._has_warned = False
        self._run_id = secrets.token_hex(_RUN_ID_BYTES)
        self._background = [asyncio.create_task(self._keep_reporting()), asyncio.create_task(self._keep_publishing())]

    async def use_catalog(self, published: Catalog) -> None:
        """Call this once the catalog topic exists and the connector may write to it. Raises ClientError."""
        self.published, previous = published, published.progress
        if previous is not None and previous.complete_ms is not None and not self._capture.starts_with_snapshot:
            self.state.on_delivered(previous.position, previous.complete_ms, previous.timeline)
        self._producer = Producer(settings=self._plan.client.producer({}) | _WRITING, on_failure=log_failure)
        async with self._publishing:
            await self._producer.start()
        await self.publish()

    async def close(self, *, has_failed: bool) -> None:
        for task in self._background:
            task.cancel()
        await asyncio.gather(*self._background, return_exceptions=True)
        if self._producer is None:
            return
        try:
            if has_failed and self._written is not None:
                self.state.on_failed()
                await self._write(self._producer)
        finally:
            await close_within(self._producer, _CLOSE_TIMEOUT_MS)

    async def before_send(self, records: Sequence[ConnectRecord]) -> None:
        """Report that the log has a gap when it happens, rather than at the end of a snapshot that can take hours."""
        capture = self._capture
        if not (capture.is_snapshotting and records) or time.monotonic() < self._snapshot_check_due_s:
            return
        self._snapshot_check_due_s = time.monotonic() + SNAPSHOT_CHECK_INTERVAL_S
        offset = records[-1].source_offset or {}
        try:
            cause = await capture.in_thread(lambda: capture.snapshot_setback(offset))
        except RetriableError, ConnectError:
            # The polls report an unusable database.
            self._snapshot_check_due_s = time.monotonic() + FAILURE_RETRY_S
            return
        if cause and not self.state.progress.setback:
            log.warning("a running snapshot has lost its position in the log", extra={"task": str(self._plan.id), "reason": cause})
        self.state.on_setback(cause and f"the tables will have to be read again, because {cause}")

    async def after_send(self, *, is_idle: bool) -> None:
        capture = self._capture
        if capture.is_snapshotting:
            self._sample_due_s, self._is_after_snapshot = 0.0, True
            return
        if self._has_no_log and not self._undelivered:
            self._undelivered.append(_PassedMark("", wall_clock_ms(), 0, self._writing.receipt()))
        if capture.stream_position() is None:
            return
        self._pass_marks()
        if time.monotonic() >= self._sample_due_s:
            await self._add_mark(is_idle=is_idle)
            self._pass_marks()

    def sample(self, find_end: Callable[[], LogPosition]) -> Mark:
        """It blocks, so call it in the source's thread."""
        time_ms = wall_clock_ms()
        return Mark(self._capture.connection_count, find_end(), time_ms)

    async def _add_mark(self, *, is_idle: bool) -> None:
        capture = self._capture
        interval_s = CATALOG_SAMPLE_INTERVAL_S if capture.settings.table_catalog else SAMPLE_INTERVAL_S
        self._sample_due_s = time.monotonic() + interval_s
        # PostgreSQL's log on disk can end within a record, which the server sends only after the next flush.
        # A snapshot can have seen a commit that is not on disk yet.
        needs_flush = capture.settings.topic_repair and (self._is_after_snapshot or (is_idle and self.state.has_marks))
        find_end = capture.commit_end if needs_flush else capture.durable_end
        try:
            # The polls report an outage.
            with suppress(RetriableError):
                self.state.on_sampled(await capture.in_thread(lambda: self.sample(find_end)))
                self.state.on_setback("")
                self._is_after_snapshot = False
        except ConnectError as error:
            self._sample_due_s = time.monotonic() + FAILURE_RETRY_S
            self.state.on_setback(f"the end of the database's log cannot be queried: {self._redacted(str(error))}")

    def _pass_marks(self) -> None:
        position = self._capture.stream_position()
        if position is None or not self.state.has_marks:
            return
        mark = self.state.on_streamed(self._capture.connection_count, position)
        if mark is not None and len(self._undelivered) < MARKS_MAX:
            text = self._capture.position_text(mark.position)
            self._undelivered.append(_PassedMark(text, mark.time_ms, self._capture.timeline, self._writing.receipt()))

    async def confirm(self, tokens: tuple[str, ...]) -> None:
        """It needs the turn. See `SourceState.on_barrier_passed`."""
        self.state.on_barrier_passed(tokens, f"{self._run_id}:{self._task.send_count}")
        await self.publish()

    async def report_tables(self, tables: Collection[CatalogTable]) -> None:
        """It needs the turn."""
        self._update_state()
        progress = self.state.progress
        if progress.phase is SourcePhase.STARTING and self._capture.starts_with_snapshot:
            progress = replace(progress, phase=SourcePhase.SNAPSHOTTING)
        await self.reporter.report_tables(self._source, progress, tables)

    async def report_progress(self) -> None:
        if self._task.polled_ms is not None:
            self._update_state()
            await self.reporter.report_progress(self._source, self.state.progress, {*self._plan.used_topics, *self._task.topics})

    async def _keep_reporting(self) -> None:
        while True:
            await asyncio.sleep(_CHECK_S)
            await self.report_progress()

    async def publish(self) -> None:
        """On return, the catalog has the recent progress, unless Kafka has failed."""
        async with self._publishing:
            self._update_state()
            if self._producer is not None and self.state.is_due(self._written):
                await self._write(self._producer)

    def _update_state(self) -> None:
        if self._task.polled_ms is not None:
            self.state.on_polled(self._task.polled_ms, is_snapshotting=self._capture.is_snapshotting)
        while self._undelivered and self._undelivered[0].is_delivered():
            mark = self._undelivered.popleft()
            self.state.on_delivered(mark.position, mark.time_ms, mark.timeline)

    async def _keep_publishing(self) -> None:
        while True:
            await asyncio.sleep(CATALOG_SAMPLE_INTERVAL_S if self._has_warned else _CHECK_S)
            await self.publish()

    async def _write(self, producer: Producer) -> None:
        progress = self.state.progress
        key, value = catalog_record(progress)
        try:
            async with asyncio.timeout(_WRITE_TIMEOUT_S):
                await producer.send(catalog_topic(self._capture.settings.topic_prefix), value, key=key, partition=0)
        except (ClientError, TimeoutError) as error:
            if not self._has_warned:
                reason = str(error) or f"Kafka has not responded within {_WRITE_TIMEOUT_S:g} s"
                log.warning(
                    "a source cannot report its progress",
                    extra={
                        "task": str(self._plan.id),
                        "reason": reason,
                        "help": "the worker must be able to write to the source's catalog topic; until then, its tables count as stale",
                    },
                )
            self._has_warned = True
        else:
            self._written, self._has_warned = progress, False
