"""Runs the only task of a sink that keeps a copy. It starts a session again after any failure that may pass, and reports the status.

The offsets that count are in the target. The group `connect-NAME` gets them too, so that the usual tools show the sink's lag.
The worker's health check does not get them, because they stay the same during a large transaction or a repair of the source.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import sqlite3
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from odradek.base.backoff import Backoff
from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.errors import CorruptRecords, SettingError
from odradek.base.identifiers import TopicPartition
from odradek.changes.copy_status import CopyPhase, CopyStatus, JobState, JobStatus, TableCopyStatus
from odradek.client import Admin, ClientError
from odradek.connect.copying.copies import NewSession, SinkMemory
from odradek.connect.copying.opening import new_target, registry_of
from odradek.connect.copying.relations import topic_to_authorize
from odradek.connect.copying.session import Session
from odradek.connect.copying.stored_entries import CANCEL, REQUEST, StoredEntries
from odradek.connect.core.copy_settings import CopySettings, copy_problems
from odradek.connect.error_redaction import error_redactor
from odradek.connect.plugin.errors import AccessDenied, ConnectError, RetriableError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.rest import Rest
from odradek.connect.tasks.sink_task import GROUP_PREFIX
from odradek.connect.tasks.stall import Stall
from odradek.security.acl import AclOperation
from odradek.serde.errors import RegistryError
from odradek.serde.registry_client import RegistryClient

log = logging.getLogger("odradek.connect")

RETRY_S: Final = Backoff(0.5, 15.0)
REPORT_S: Final = 0.5
# The pause between two rounds, for this long after the last new record, and later.
ACTIVE_PAUSE_S: Final = 0.1
ACTIVE_S: Final = 10.0
IDLE_PAUSE_S: Final = 0.3
# An idle sink that cannot rest and has many tables pauses for this many times the CPU time of a round.
_IDLE_FACTOR: Final = 20
_IDLE_PAUSE_S_MAX: Final = 2.0
# A longer inspection ends the rest.
_INSPECTION_S_MAX: Final = 2.0
_GROUP_COMMIT_S: Final = 5.0
_NAMED_PROBLEMS_MAX: Final = 3
_PROBLEM_CHARACTERS_MAX: Final = 2_000
_RETRIED: Final = (RetriableError, ConnectError, ClientError, RegistryError, StoreFailed, CorruptRecords, OSError, sqlite3.OperationalError)
_PHASES: Final = [phase.value for phase in CopyPhase]


@final
class CopyTask:
    def __init__(self, plan: TaskPlan, host: Host, signals: Signals) -> None:
        """Raises SettingError."""
        self.request: tuple[JobStatus, Sequence[str]] | None = None
        self._plan, self._host, self._signals = plan, host, signals
        self._settings = settings_from(CopySettings, plan.config)
        for problem in copy_problems(plan.config).values():
            raise SettingError(problem)
        self._redacted = error_redactor(plan.connector, plan.config, plan.providers)
        self._memory, self._stall = SinkMemory(), Stall(host)
        self._registry: RegistryClient | None = None
        self._used_topics: set[str] = set()
        # The last session that has seen all relations, and why no session runs.
        self._session: Session | None = None
        self._failure = ""
        self._job: JobStatus | None = None
        self._notice: str | None = None
        self._group_offsets: Mapping[TopicPartition, int] = {}
        self._group_due_s = 0.0
        self._request_id = ""
        # The reports of `run` pause during a rest, because the worker then stores the status.
        self._reporting = asyncio.Lock()
        self._is_awake = asyncio.Event()
        self._is_awake.set()
        # A target's client can swallow a cancellation or raise its own error instead, so the sessions check this too.
        self._is_cancelled = False

    def registry(self) -> RegistryClient:
        if self._registry is None:
            self._registry = registry_of(self._plan.config, self._plan.defaults)
        return self._registry

    async def use_topics(self, topics: Collection[str]) -> None:
        for topic in set(topics) - self._used_topics:
            await self._host.authorize(AclOperation.READ, topic_to_authorize(self._settings, topic))
            self._host.on_topic(topic)
            self._used_topics.add(topic)

    def on_records(self, count: int) -> None:
        self._host.on_records(count)

    def on_job(self, status: JobStatus) -> None:
        if self.request is not None and self.request[0].id == status.id:
            self._job = status
            if status.state != JobState.RUNNING:
                self.request = None

    async def run(self) -> None:
        """Run until stopped. Raises the error that fails the task."""
        self._entries = StoredEntries(self._settings.id, (await self._host.owned_offsets()).values(), self._host.store_offsets)
        self._job = self._entries.job
        async with Admin(settings=self._plan.client.admin_of_consumer()) as admin:
            self._host.on_running()
            copying: asyncio.Task[None] | None = None
            try:
                while not self._signals.stop.is_set():
                    if copying is not None and copying.done():
                        copying.result()
                    self._signals.pause_changed.clear()
                    if self._signals.is_paused:
                        await self._cancel(copying)
                        copying = None
                    elif copying is None:
                        self._is_cancelled = False
                        copying = asyncio.create_task(self._run_sessions(admin), name=f"copies of {self._plan.id}")
                    self._stall.on_turn()
                    # The sessions report an outage of Kafka.
                    with suppress(StoreFailed, ClientError):
                        await self._report_unless_resting(admin)
                    signals = self._signals.stop, self._signals.pause_changed
                    await _wait_for_any(signals, REPORT_S)
                    await _wait_for_any((*signals, self._is_awake))
            finally:
                await self._cancel(copying)
                if self._registry is not None:
                    self._registry.close()

    async def _cancel(self, copying: asyncio.Task[None] | None) -> None:
        self._is_cancelled = True
        if copying is not None and not copying.done():
            copying.cancel()
            await asyncio.wait([copying])

    async def _report_unless_resting(self, admin: Admin) -> None:
        async with self._reporting:
            if self._is_awake.is_set():
                await self._read_request()
                await self._report()
                await self._commit_to_group(admin)

    async def _run_sessions(self, admin: Admin) -> None:
        while not self._is_cancelled:
            try:
                await self._run_session(admin)
            except NewSession:
                await asyncio.sleep(ACTIVE_PAUSE_S)
            except AccessDenied:
                raise
            except _RETRIED as error:
                if self._is_cancelled:
                    return
                failure = self._redacted(str(error) or type(error).__name__)
                if failure != self._failure:
                    log.warning("a sink cannot update its copy; retrying", extra={"task": str(self._plan.id), "reason": failure})
                self._failure = failure
                self._stall.on_failure(RetriableError(failure))
                await asyncio.sleep(RETRY_S.delay(self._stall.failures - 1))

    async def _run_session(self, admin: Admin) -> None:
        target = new_target(self._plan.connector, self._plan.config)
        session = Session(self._settings, target, admin, self._entries, self._memory, self)
        active_s = time.monotonic()
        try:
            await target.open()
            while not self._is_cancelled:
                started_s = time.thread_time()
                is_busy = await session.run_round()
                if session.is_started and (self._failure == "" or session.has_progressed):
                    self._session, self._failure = session, ""
                    self._stall.on_success()
                if session.has_news:
                    active_s = time.monotonic()
                if is_busy:
                    await asyncio.sleep(0)
                elif time.monotonic() - active_s < ACTIVE_S:
                    await asyncio.sleep(ACTIVE_PAUSE_S)
                elif not await self._rest(session, admin):
                    await asyncio.sleep(min(max(IDLE_PAUSE_S, (time.thread_time() - started_s) * _IDLE_FACTOR), _IDLE_PAUSE_S_MAX))
        finally:
            try:
                await session.close()
            finally:
                await target.close()

    async def _rest(self, session: Session, admin: Admin) -> bool:
        """Let the worker watch Kafka, and only inspect the target, until something changes. Return False if the sink cannot rest."""
        if self._session is not session or self._failure or session.resting_input() is None:
            return False
        try:
            await self._report_unless_resting(admin)
        except StoreFailed, ClientError:
            return False
        client_settings = self._plan.client.admin_of_consumer()
        try:
            # The worker notices any later change of the topics, so each copy's log is checked once.
            for count in itertools.count():
                async with self._reporting:
                    self._is_awake.clear()
                    watched, summary = session.resting_input(), self._entries.summary
                if watched is None or summary is None or self._is_cancelled:
                    break
                self._stall.on_turn()
                status = replace(summary, complete_ms=_latest_complete_ms(summary, session))
                rest = Rest(self._settings.id, status, self._request_id, client_settings, watched, session.inspection_interval_s)
                rested = await self._host.rest(rest)
                # The reports continue if the target does not respond.
                waking = asyncio.get_running_loop().call_later(0 if rested.must_wake else _INSPECTION_S_MAX, self._is_awake.set)
                try:
                    await session.after_rest(rested, checks_log=count < len(session.copies.by_relation))
                finally:
                    waking.cancel()
                if self._is_awake.is_set() or rested.must_wake:
                    break
        finally:
            self._is_awake.set()
        return True

    async def _read_request(self) -> None:
        stored = (await self._host.table_requests()).get(REQUEST)
        self._request_id = "" if stored is None else stored.id
        if stored is None or (self.request is not None and self.request[0].id == stored.id):
            return
        kind, job = stored.id.partition(":")[0], self._job
        if kind == CANCEL:
            self.request = None
            if job is not None and job.state in (JobState.WAITING, JobState.RUNNING):
                self._job = replace(job, state=JobState.CANCELLED, activity="")
        elif job is None or job.id != stored.id or job.state in (JobState.WAITING, JobState.RUNNING):
            self._job = JobStatus(stored.id, kind, JobState.WAITING)
            self.request = self._job, stored.tables

    async def _report(self) -> None:
        session, job = self._session, self._job
        previous = self._entries.summary or CopyStatus(CopyPhase.STARTING)
        tables = None
        if session is not None:
            tables = {name: replace(table, problem=self._shown(table.problem)) for name, table in session.table_statuses().items()}
        elif self._memory.blocks or self._failure:
            tables = self._entries.tables
        phase, problem = self._summarize(tables)
        await self._entries.store_status(CopyStatus(phase, problem, _latest_complete_ms(previous, session)), tables)
        if job is not None:
            compared = tuple(replace(table, problem=self._shown(table.problem)) for table in job.tables)
            await self._entries.store_job(replace(job, tables=compared))
        if (notice := problem or None) != self._notice:
            self._notice = notice
            self._host.on_notice(notice)

    def _shown(self, problem: str) -> str:
        return problem and self._redacted(problem)[:_PROBLEM_CHARACTERS_MAX]

    def _summarize(self, tables: Mapping[str, TableCopyStatus] | None) -> tuple[str, str]:
        if self._failure:
            return CopyPhase.BLOCKED, f"{self._failure[:_PROBLEM_CHARACTERS_MAX].rstrip('.')}. The sink retries."
        if self._session is None or tables is None:
            return CopyPhase.STARTING, ""
        phase = max((table.phase for table in tables.values()), key=_PHASES.index, default=CopyPhase.WAITING)
        # A snapshot or a repair of the source is the reason for a phase, and needs no remedy.
        routine = (CopyPhase.COPYING, CopyPhase.WAITING) if not self._settings.view else ()
        troubled = [table for table in tables.values() if table.problem and table.phase not in routine]
        troubled.sort(key=lambda table: -_PHASES.index(table.phase))
        problems = [self._session.problem, *(_sentence(f"{table.relation}: {table.problem}") for table in troubled[:_NAMED_PROBLEMS_MAX])]
        if len(troubled) > _NAMED_PROBLEMS_MAX:
            problems.append(f"In all, {len(troubled)} tables have problems.")
        return phase, " ".join(filter(None, problems))

    async def _commit_to_group(self, admin: Admin) -> None:
        if self._session is None or time.monotonic() < self._group_due_s:
            return
        self._group_due_s = time.monotonic() + _GROUP_COMMIT_S
        offsets = {
            TopicPartition(copy.state.topic, number): offset
            for copy in self._session.copies.by_relation.values()
            for number, (offset, _) in copy.state.positions.items()
        }
        if offsets and offsets != self._group_offsets:
            group = self._plan.client.consumer({"group.id": f"{GROUP_PREFIX}{self._plan.id.connector}"})["group.id"]
            await admin.commit_offsets(group, offsets)
            self._group_offsets = offsets


def _latest_complete_ms(stored: CopyStatus, session: Session | None) -> int | None:
    stored_ms = CLOCK_STEPS.translate_back(stored.complete_ms or 0)
    return max(stored_ms, (session and session.complete_ms()) or 0) or None


def _sentence(text: str) -> str:
    """A remedy can end with a statement."""
    return text if text.endswith((".", ";")) else f"{text}."


async def _wait_for_any(events: Sequence[asyncio.Event], timeout_s: float | None = None) -> None:
    if any(event.is_set() for event in events):
        return
    waits = [asyncio.create_task(event.wait()) for event in events]
    try:
        await asyncio.wait(waits, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for wait in waits:
            wait.cancel()
