"""Runs the repairs and comparisons of a CDC task, one at a time, between its polls. Repairs come first, and default fills last."""

from __future__ import annotations

import asyncio
import logging
import shlex
import sqlite3
import sys
import time
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, Final, final

from odradek.changes.catalog import CatalogTable
from odradek.client.errors import ClientError
from odradek.connect.cdc.common.capture import STOP_REASON, Capture
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.cdc.repair.announcements import Announcements
from odradek.connect.cdc.repair.cataloging import Cataloging
from odradek.connect.cdc.repair.chunk_rows import ChunkRows
from odradek.connect.cdc.repair.chunk_size import BATCHES_MAX
from odradek.connect.cdc.repair.default_fills import DefaultFillJob, DefaultFills, KeylessDefaultFillJob
from odradek.connect.cdc.repair.drift import Drift
from odradek.connect.cdc.repair.earlier_rows import EarlierRows
from odradek.connect.cdc.repair.first_snapshots import FirstSnapshots
from odradek.connect.cdc.repair.job import Parts, TableJob
from odradek.connect.cdc.repair.keyless_job import KeylessJob
from odradek.connect.cdc.repair.known_exclusions import KnownExclusions
from odradek.connect.cdc.repair.known_renames import KnownRenames
from odradek.connect.cdc.repair.odd_values import NotingOutput, OddValues
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.cdc.repair.range_filter import ScopeUnusable
from odradek.connect.cdc.repair.requirements import comparison_problems, record_format, repair_problems, unwraps
from odradek.connect.cdc.repair.row_keys import RowKeys
from odradek.connect.cdc.repair.scope import DEFAULTS, Scope
from odradek.connect.cdc.repair.size_limits import SizeLimits
from odradek.connect.cdc.repair.skipped_truncates import SkippedTruncates
from odradek.connect.cdc.repair.state import ANSWER, COMPARE, COMPARISON, MISSING, REPAIR, REQUESTED, Comparison
from odradek.connect.cdc.repair.stored_events import ORIGIN_HEADER
from odradek.connect.cdc.repair.table_records import repaired_tables, unrepaired_tables
from odradek.connect.cdc.repair.topics import Topics
from odradek.connect.cdc.repair.turns import Output, Turns
from odradek.connect.cdc.repair.unsettled_topics import UnsettledTopics
from odradek.connect.cdc.repair.watch import Watch
from odradek.connect.core.offset_entries import TableRequest, entries, partition_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.error_redaction import error_redactor
from odradek.connect.plugin.connector import RETAINED
from odradek.connect.plugin.errors import ConnectError, RetriableError, ToleranceExceeded
from odradek.connect.tasks.conversion import SourceOutlet
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.connect.tasks.topic_creation import TopicCreation
from odradek.serde.errors import SerdeError

log = logging.getLogger("odradek.connect")

REQUESTS_INTERVAL_S: Final = 0.4
BLOCKED_RETRY_S: Final = 30.0
# An attempt that a change has prompted waits this many times as long as the failed one took.
EARLY_RETRY_FACTOR: Final = 10
NOTICE_TABLES_MAX: Final = 10
# How long an idle task waits for its job before it polls again.
_IDLE_S: Final = 0.05
# These block one table. Any other error fails the task.
_TABLE_ERRORS: Final = (UnreadableTable, DataError, SerdeError, RetriableError, ClientError, sqlite3.OperationalError)


@final
class Repairs:
    """A `source_task.Companion`."""

    def __init__(
        self,
        plan: TaskPlan,
        capture: Capture,
        outlet: SourceOutlet,
        creation: TopicCreation,
        host: Host,
        output: Output,
        offsets: Sequence[tuple[Fields, Fields]],
        progress: Progress,
    ) -> None:
        self._plan, self._capture, self._host, self._output = plan, capture, host, output
        self._turns, topics = Turns(capture), Topics(plan.client, creation, host)
        self._announcements = Announcements(capture, topics, outlet, self._report_tables)
        formats = record_format(capture.settings, plan.config, plan.defaults)
        self._watch = Watch(capture, topics, outlet, output, offsets, formats, self._announcements)
        self._odd_values, self._exclusions = OddValues(capture, self._watch, output, offsets), KnownExclusions(capture, output, offsets)
        self._renames = KnownRenames(capture, output, offsets)
        job_output = NotingOutput(output, self._odd_values) if capture.settings.table_catalog else output
        chunk_rows = ChunkRows(outlet, job_output, self._odd_values, self.record_bytes_max)
        rows_max = capture.settings.incremental_snapshot_chunk_size
        if capture.settings.snapshot_while_streaming and "incremental.snapshot.chunk.size" not in plan.config:
            rows_max = capture.settings.max_batch_size * BATCHES_MAX
        self._parts = Parts(
            capture,
            self._turns,
            self._watch,
            topics,
            outlet,
            job_output,
            host,
            unwraps(plan.config),
            chunk_rows,
            rows_max,
            plan.worker.is_exactly_once,
        )
        self._adds_origins = self._parts.is_unwrapped and capture.settings.topic_repair
        if capture.settings.topic_repair:
            outlet.follow_migrations()
            capture.control.can_suspend = True
        if capture.settings.table_catalog:
            outlet.follow_catalog()
        self._truncates = SkippedTruncates(self._parts)
        self._drift = Drift(self._parts, offsets)
        self._unsettled = UnsettledTopics(self._parts) if capture.settings.provide_transaction_metadata else None
        self._snapshots = FirstSnapshots(self._parts, progress)
        self._cataloging = (
            Cataloging(plan, self._parts, self._odd_values, progress, self._snapshots) if capture.settings.table_catalog else None
        )
        self._progress = progress
        self._row_keys = RowKeys(self._watch.added_columns)
        self._default_fills = DefaultFills(self._parts)
        partial_rows = capture.partial_rows
        self._earlier_rows = None if partial_rows is None else EarlierRows(self._parts, partial_rows, self._odd_values, progress.state)
        self._size_limits = SizeLimits(plan.client, has_catalog=capture.settings.table_catalog)
        self._redacted = error_redactor(plan.connector, plan.config, plan.providers)
        # The catalog records of the tables, and what they were derived from.
        self._tables: list[CatalogTable] = []
        self._tables_origin: object = None
        self._requests: dict[str, TableRequest] = {}
        self._answered = {action: one["id"] for action, one in entries(offsets, ANSWER).items() if one["state"] == "done"}
        self._compared = {name: one["id"] for name, one in entries(offsets, COMPARISON).items()}
        self._job: asyncio.Task[None] | None = None
        # A table, or the action of a request.
        self._job_name = ""
        self._is_default_fill = False
        self._retry_s: dict[str, float] = {}
        # From when a change of a blocked table prompts the next attempt, because it may have removed the cause.
        self._early_retry_s: dict[str, float] = {}
        self._requests_due_s, self._notice = 0.0, ""

    def _problem(self, action: str) -> str:
        find = comparison_problems if action == COMPARE else partial(repair_problems, self._capture.settings)
        return "; ".join(find(self._plan.config, self._plan.defaults).values())

    async def start(self) -> None:
        # The worker's settings may have changed since validation.
        if self._capture.settings.topic_repair and (problem := self._problem(REPAIR)):
            raise ConnectError(f"topic.repair=true cannot be used: {problem}")
        if not self._capture.settings.topic_repair:
            await self._progress.reporter.withdraw(
                [state.topic for state in self._watch.states.values() if state.topic and state.definition]
            )
        if self._unsettled:
            await self._unsettled.start()
        # A view can be created as soon as the watch has created the topics of its tables.
        await self._report_tables()
        # The first check replaces the outlines, from which the guard can have started.
        await self._exclusions.store()
        await self._watch.start()
        await self._exclusions.store()
        await self._renames.store()
        self._snapshots.start()
        await self._drift.start(is_enabled=not (self._capture.settings.topic_repair or self._problem(REPAIR)))
        if self._cataloging:
            await self._cataloging.start()

    async def recreate_topics(self) -> None:
        """The next check finds a table's new topic, and repairs it."""
        topic_of, infos = self._watch.topic_of, self._watch.topic_infos
        await self._parts.topics.recreate({topic_of[name]: info for name, info in infos.items() if name in topic_of})

    async def close(self) -> None:
        try:
            await self._cancel()
        finally:
            if self._cataloging:
                await self._cataloging.close()
            self._row_keys.close()
            if self._earlier_rows:
                self._earlier_rows.close()
            await self._parts.topics.close()

    async def _cancel(self) -> None:
        job, self._job = self._job, None
        if job is not None:
            job.cancel()
            await asyncio.wait([job])
            self._capture.control.has_job = False
            self._capture.hold(None)
            if not job.cancelled():
                job.result()

    def is_due(self) -> bool:
        capture = self._capture
        if self._cataloging:
            return True
        return (
            capture.news.needs_attention
            or bool(self._unsettled and (capture.is_snapshotting or self._unsettled.is_due))
            or capture.control.has_job
            or self._adds_origins
            or time.monotonic() >= self._requests_due_s
        )

    async def before_send(self, records: Sequence[ConnectRecord]) -> None:
        checked = await self._watch.on_polled(records)
        await self._drop_outdated_jobs()
        truncated = self._capture.news.take_skipped_truncates()
        with_events = self._capture.news.take_truncate_events()
        # A configuration that rules out repairs could never end the warning.
        if (truncated or with_events) and not self._capture.settings.topic_repair and not self._problem(REPAIR):
            await self._truncates.store(truncated, with_events)
        await self._drift.store_altered()
        if self._earlier_rows:
            await self._earlier_rows.complete(records)
        for name, problem in self._capture.news.take_failures().items():
            await self._suspend(name, problem)
        await self._progress.before_send(records)
        if self._cataloging:
            self._odd_values.note(records)
            await self._odd_values.store()
            await self._exclusions.store()
            await self._renames.store()
            await self._complete_row_keys(records)
            self._retry_changed_tables(records)
            await self._cataloging.before_send(records)
        if checked is not None:
            checked.set()
        if self._adds_origins:
            _add_origins(records)
        if self._unsettled:
            self._unsettled.before_send(records)
        await self._report_tables()

    async def _report_tables(self) -> None:
        watch, described, published = self._watch, self._announcements.described, self._progress.published.tables
        marks = {name: (table.topic, table.mark) for name, table in self._drift.marked.items()}
        origin = watch.revision, described, marks, list(published.values())
        if origin != self._tables_origin:
            if self._capture.settings.topic_repair:
                tables = {**repaired_tables(watch.states, described, self._redacted), **published}
            else:
                tables = unrepaired_tables(self._plan.id.connector, watch.states, marks)
            self._tables, self._tables_origin = list(tables.values()), origin
        await self._progress.report_tables(self._tables)

    async def _complete_row_keys(self, records: Sequence[ConnectRecord]) -> None:
        for topic in self._row_keys.complete(records):
            if (name := self._watch.table_of(topic)) is not None:
                await self._watch.require_repair(name, "a change does not match the counted rows")
                await self._output.flush()
                await self._drop_outdated_jobs()

    def _retry_changed_tables(self, records: Sequence[ConnectRecord]) -> None:
        if not self._early_retry_s:
            return
        for name in map(self._watch.table_of, {record.topic for record in records}):
            if name is not None and name in self._early_retry_s:
                self._retry_s[name] = self._early_retry_s.pop(name)

    async def _drop_outdated_jobs(self) -> None:
        restarted, self._watch.restarted = self._watch.restarted, set()
        if self._job_name in restarted or (restarted and self._job_name == COMPARE):
            await self._cancel()
        for name in restarted:
            self._retry_s.pop(name, None)
            if name in self._watch.recountable:
                self._row_keys.collect(self._watch.states[name].topic)
            else:
                self._row_keys.forget(self._watch.states[name].topic)
            self._odd_values.on_repair_needed(name)
            if self._earlier_rows:
                self._earlier_rows.on_repair_needed(name)

    def may_withhold(self, topic: str) -> bool:
        if not self._watch.suspended:
            return False
        return self._watch.table_of(topic) in self._watch.suspended or bool(self._unsettled and self._unsettled.has_topic(topic))

    def record_bytes_max(self, topic: str) -> int:
        name = self._watch.table_of(topic)
        if name is None or not self._capture.control.can_suspend:
            return sys.maxsize
        return self._size_limits.record_bytes_max(self._watch.topic_infos.get(name))

    def admits(self, record: ConnectRecord) -> bool:
        name = self._watch.table_of(record.topic)
        if name is not None and name in self._watch.suspended:
            # Counting the rows of a table without a key is routine.
            if self._watch.states[name].problem or not self._cataloging:
                count_loss(Loss.CHANGE)
            return False
        if self._unsettled:
            self._unsettled.omit_suspended(record)
        return True

    async def on_rejected(self, record: ConnectRecord, error: Exception) -> None:
        """Suspend the record's table. Raises ToleranceExceeded if no repair could make up for its changes."""
        if RETAINED in (record.source_partition or ()):
            # This blocks the repair that has sent the record.
            raise UnreadableTable(str(error)) from error
        name = self._watch.table_of(record.topic)
        if not self._capture.control.can_suspend or name is None or record.key is None:
            raise ToleranceExceeded(error, STOP_REASON) from error
        count_loss(Loss.CHANGE)
        await self._suspend(name, str(error))
        if self._cataloging:
            await self._cataloging.on_suspended()

    async def _suspend(self, name: str, problem: str) -> None:
        self._watch.recountable.discard(name)
        # The changes of a table whose rows are being counted are withheld too, but its repair needs all of them.
        if name in self._watch.suspended and not (self._cataloging and self._job_name == name and self._job is not None):
            if self._cataloging:
                self._retry_s[name] = self._early_retry_s.pop(name, self._retry_s.get(name, 0.0))
            return
        if self._cataloging and (name not in self._watch.shapes or self._watch.is_ruled_out(name)):
            return
        await self._watch.suspend(name, problem)
        await self._drop_outdated_jobs()
        self._retry_s[name] = time.monotonic() + BLOCKED_RETRY_S
        if self._cataloging:
            # The row may be gone already. Readers get the problem only if the repair finds it too.
            await self._watch.update(name, problem="")
            if self._capture.is_snapshotting:
                # That repair may be hours away.
                await self._watch.update(name, reason=f"a row could not be published: {problem}")
            del self._retry_s[name]
        await self._report_tables()

    async def after_send(self, *, is_idle: bool) -> bool:
        # A reader often sends its next barrier request right after a confirmation. Only a poll notices it, and not a pause.
        has_barrier = self._capture.control.is_woken or self._capture.control.barrier is not None
        await self._progress.after_send(is_idle=is_idle)
        if self._job is not None:
            await self._turns.offer(_IDLE_S if is_idle else 0.0)
        was_active = self._job is not None
        if self._job is not None and self._job.done():
            await self._cancel()
        if is_due := time.monotonic() >= self._requests_due_s:
            await self._read_requests()
        if self._capture.connection_count and not self._capture.is_snapshotting:
            await self._drift.check_if_due()
            await self._truncates.check_compaction_if_due()
        if self._cataloging:
            await self._snapshots.advance()
            await self._odd_values.settle()
            await self._default_fills.schedule()
            await self._cataloging.after_send()
            await self._exclusions.store()
            await self._drop_outdated_jobs()
            await self._interrupt_default_fill()
        if self._job is None and self._capture.connection_count and (work := self._next_job()):
            self._job_name, self._job, self._capture.control.has_job = work[0], asyncio.create_task(work[1]), True
        await self._report_tables()
        if is_due or was_active != self._capture.control.has_job:
            self._report()
        return has_barrier or self._capture.control.is_hurried

    async def _read_requests(self) -> None:
        self._requests_due_s = time.monotonic() + REQUESTS_INTERVAL_S
        requests = await self._host.table_requests()
        if requests != self._requests:
            self._requests = requests
            self._retry_s.clear()
            # A job ends only the marks that precede it.
            self._drift.hurry()
            if self._job_name == COMPARE:
                await self._cancel()

    def _waiting_requests(self) -> dict[str, TableRequest]:
        return {action: request for action, request in self._requests.items() if self._answered.get(action) != request.id}

    def _due_tables(self) -> list[str]:
        now_s = time.monotonic()
        pending = [name for name, state in self._watch.states.items() if state.is_pending and not self._watch.is_ruled_out(name)]
        return [name for name in pending if not self._watch.states[name].first_snapshot and self._retry_s.get(name, 0.0) <= now_s]

    def _due_repairs(self) -> list[str]:
        return [name for name in self._due_tables() if self._watch.states[name].needs_repair]

    async def _interrupt_default_fill(self) -> None:
        """Readers and users wait for the other jobs. The fill continues afterwards from its position."""
        if self._job is not None and self._is_default_fill and (self._waiting_requests() or self._due_repairs()):
            await self._cancel()

    def _next_job(self) -> tuple[str, Coroutine[Any, Any, None]] | None:
        waiting = self._waiting_requests()
        self._is_default_fill = False
        if REPAIR in waiting:
            return REPAIR, self._accept_repair(waiting[REPAIR])
        if due := self._due_repairs():
            # A table that is truncated again and again must not hold back the others.
            name = min(due, key=lambda one: (one <= self._job_name, one))
            return name, self._repair(name)
        if COMPARE in waiting:
            return COMPARE, self._compare(waiting[COMPARE])
        if fills := self._due_tables():
            self._is_default_fill = True
            return fills[0], self._repair(fills[0])
        return None

    async def _repair(self, name: str) -> None:
        if not self._watch.is_current or self._watch.states[name].problem:
            await self._watch.refreshed()
        started_s = time.monotonic()
        self._drift.before_job(name)
        try:
            if problem := self._problem(REPAIR):
                raise UnreadableTable(problem)
            await self._repair_job(name).repair()
        except ScopeUnusable as cause:
            async with self._turns.take():
                await self._watch.require_repair(name, str(cause))
            return
        except _TABLE_ERRORS as error:
            attempt_s = time.monotonic() - started_s
            if self._cataloging:
                # If DDL has caused the error, this cancels the job, and the table is not reported as blocked.
                async with self._turns.caught_up():
                    pass
                await self._watch.refreshed()
            async with self._turns.take():
                self._retry_s[name] = time.monotonic() + BLOCKED_RETRY_S
                if self._cataloging:
                    self._early_retry_s[name] = time.monotonic() + min(attempt_s * EARLY_RETRY_FACTOR, BLOCKED_RETRY_S)
                if str(error) != self._watch.states[name].problem:
                    log.warning("a topic differs from its table and cannot be repaired", extra={"table": name, "reason": str(error)})
                    await self._watch.update(name, problem=str(error) or type(error).__name__)
                    await self._output.flush()
            return
        if self._is_default_fill and self._watch.states[name].is_pending:
            return
        if name in self._drift.marked:
            async with self._turns.take():
                await self._drift.on_equal(name)
                await self._output.flush()
        state = self._watch.states[name]
        log.info("a topic was repaired", extra={"table": name, "rows": state.rows, "deletes": state.deletes})

    def _repair_job(self, name: str) -> TableJob:
        shape, scope = self._watch.shapes.get(name), Scope.parse(self._watch.states[name].scope)
        if shape is not None and shape.has_row_keys:
            if scope == DEFAULTS:
                return KeylessDefaultFillJob(self._parts, name, self._row_keys, self._odd_values, scope)
            return KeylessJob(self._parts, name, self._row_keys, self._odd_values)
        return DefaultFillJob(self._parts, name, scope) if scope == DEFAULTS else TableJob(self._parts, name, scope)

    async def _selected(self, action: str, request: TableRequest) -> tuple[list[str], str]:
        """The tables of a request, or why it is rejected."""
        await self._watch.refreshed()
        unknown = ", ".join(name for name in request.tables if name not in self._watch.shapes)
        noun = self._capture.settings.schema_noun.upper()
        problem = self._problem(action) or (unknown and f"the connector does not capture {unknown}; name each table as {noun}.TABLE")
        return [] if problem else request.tables or list(self._watch.shapes), problem

    async def _answer(self, action: str, request: TableRequest, state: str, **fields: object) -> None:
        await self._output.advance(partition_of(ANSWER, action), {"id": request.id, "state": state, **fields})
        await self._output.flush()
        if state == "done":
            self._answered[action] = request.id

    async def _accept_repair(self, request: TableRequest) -> None:
        names, problem = await self._selected(REPAIR, request)
        async with self._turns.take():
            for name in names:
                await self._watch.require_repair(name, REQUESTED)
                await self._watch.update(name, topic=self._watch.topic_of[name], grown_ms=0)
            await self._output.flush()
            await self._answer(REPAIR, request, "done", problem=problem or None)

    async def _compare(self, request: TableRequest) -> None:
        names, problem = await self._selected(COMPARE, request)
        for name in names:
            if self._compared.get(name) != request.id:
                await self._compare_table(request, name)
        async with self._turns.take():
            if not (request.tables or problem):
                await self._drift.acknowledge_missing()
            await self._answer(COMPARE, request, "done", problem=problem or None)

    async def _compare_table(self, request: TableRequest, name: str) -> None:
        topic = self._watch.topic_of.get(name, "")
        self._truncates.before_comparison(name)
        self._drift.before_job(name)
        try:
            found = await TableJob(self._parts, name).compare(lambda rows: self._answer(COMPARE, request, "running", table=name, rows=rows))
        except _TABLE_ERRORS as error:
            found = Comparison(problem=str(error))
        async with self._turns.take():
            await self._output.advance(partition_of(COMPARISON, name), {"id": request.id, "topic": topic, **found._asdict()})
            await self._truncates.after_comparison(name, found)
            await self._drift.after_comparison(name, found)
            await self._output.flush()
            self._compared[name] = request.id

    def _report(self) -> None:
        """The task's status names the topics that differ. Their counts change too often for the status topic."""
        shown = {
            name: one.shown() for name, one in self._watch.states.items() if (one.is_pending and not one.first_snapshot) or one.foreign
        }
        lines = [
            f"the topic of {name} " + (f"may differ from it: {one['problem']}" if one["problem"] else f"is being repaired: {one['reason']}")
            for name, one in sorted(shown.items(), key=lambda item: not item[1]["problem"])[:NOTICE_TABLES_MAX]
        ]
        remedy = f"run `odradek connect compare {shlex.quote(self._plan.id.connector)} --repair`, or set topic.repair=true"
        truncated = [name for name in self._truncates.tables() if name not in shown]
        lines += [f"the topic of {name} may have rows that a TRUNCATE has removed: {remedy}" for name in truncated[:NOTICE_TABLES_MAX]]
        drifted = {name for name, table in self._drift.marked.items() if not table.is_acknowledged}
        for name in sorted(drifted - shown.keys())[:NOTICE_TABLES_MAX]:
            if self._drift.marked[name].mark == MISSING:
                acknowledge = f"drop its copies, and run `odradek connect compare {shlex.quote(self._plan.id.connector)}` to hide this line"
                lines.append(f"{name} was dropped, renamed or excluded, but its topic keeps its rows: {acknowledge}")
            else:
                lines.append(f"the topic of {name} may differ from it, because the table was migrated or replaced: {remedy}")
        lines += [self._drift.problem, self._progress.state.progress.setback]
        if problem := self._progress.reporter.problem:
            lines.append(f"readers cannot be warned when a topic differs from its table: {problem}")
        notice = "\n".join(filter(None, [*self._capture.warnings, self._watch.problem, *lines]))
        if notice != self._notice:
            self._notice = notice
            self._host.on_notice(notice or None)


def _add_origins(records: Sequence[ConnectRecord]) -> None:
    """Records keep sharing their tuple of headers, which is then converted only once."""
    topic, plain, marked = "", None, tuple[ConnectHeader, ...]()
    for record in records:
        if record.headers is not plain or record.topic != topic:
            topic, plain, marked = record.topic, record.headers, (*record.headers, ConnectHeader(ORIGIN_HEADER, record.topic, STRING))
        record.headers = marked
