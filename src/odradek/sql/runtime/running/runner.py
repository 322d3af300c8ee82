"""Runs one persistent query on this server, and restarts it after a failure."""

from __future__ import annotations

import asyncio
import logging
import math
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar, final

from odradek.base.backoff import Backoff, RestartDelays
from odradek.base.errors import OdradekError
from odradek.client import ClientError, TopicPartition
from odradek.client.consumer.newest_records import newest_records
from odradek.services.upstream.table_watch import stored_warnings
from odradek.sql.engines.streaming.placement import PLACED_INPUT
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.streaming.realignment import Realignment
from odradek.sql.engines.streaming.republishing import MARK_NAME
from odradek.sql.engines.streaming.topology import RunnableQuery, build
from odradek.sql.engines.unread_spans import OpenSpan, SkipControl, describe_spans
from odradek.sql.engines.views.compute_task import UnfinishedLoad
from odradek.sql.engines.views.key_change import KeyChanged, last_use_of_key_ms
from odradek.sql.engines.views.publisher import ROWS
from odradek.sql.engines.views.topology import RunnableView
from odradek.sql.errors import IncompleteChange
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.libraries import has_column_libraries
from odradek.sql.runtime.circuits.election import EMBEDDED_CLIENT
from odradek.sql.runtime.circuits.preparation import create_staging_topic
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.databases.transaction_start import transaction_start
from odradek.sql.runtime.databases.view_fences import ViewFences
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.running.idle_partitions import IdlePartitions
from odradek.sql.runtime.running.repartitioning import carry_over_progress, find_realignments
from odradek.sql.runtime.running.row_faults import RowFaults, TaskValues
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.unread_inputs import UnreadInputs
from odradek.sql.runtime.running.view_limits import look_up_limits
from odradek.sql.runtime.running.view_placement import view_placement
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.runtime.running.view_times import view_writer
from odradek.sql.runtime.running.view_usage import ViewUsage, directory_bytes
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.failure_marks import LATE_MARK_NAME, LOST_MARK_NAME, failure_mark, is_repairable
from odradek.sql.runtime.server.processing_log import FAILURE_PREFIX
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import (
    QUERIES_FILE,
    RETRY_INITIAL_MS,
    RETRY_MAX_MS,
    SHUTDOWN_TIMEOUT_MS,
    VIEW_SETTINGS,
    SqlSettings,
)
from odradek.sql.runtime.server.state import Deployment
from odradek.sql.runtime.server.state_faults import RECOMPUTE, StateFaultLog, state_faults
from odradek.streams.assignment.partitions import PartitionCountChanged
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.errors import PositionLost, ValueTooLarge
from odradek.streams.query.routing import Router
from odradek.streams.query.scans import StoreCodec
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.positions.position_reader import offsets_of_application
from odradek.streams.runtime.status import State as InstanceState
from odradek.streams.runtime.status import distinct_warnings, dropped_by_reason
from odradek.streams.runtime.time_sharing import TimeAccount
from odradek.streams.runtime.worker import Worker
from odradek.streams.settings import IDLE_PARTITION_MS, StreamsSettings
from odradek.streams.topology.keyed_inputs import keyed_inputs
from odradek.streams.topology.nodes import ReadAhead

log = logging.getLogger("odradek.sql")

_MEMBERS_CHECK_S: Final = 1.0
_RECOVERY_POLL_S: Final = 0.1
_KEY_CHECK_S: Final = 5.0
# The healthy tasks of a failing query commit too, so one commit does not prove a recovery.
_HEALTHY_CHECKS: Final = 3
# Lambdas and table functions multiply the work for one record.
_COSTLY: Final = re.compile(r"=>|EXPLODE|UNNEST|GENERATE_SERIES", re.IGNORECASE)
_BUSY_S: Final = 1.0
# A dropped view gets this long to finish a batch, whose result is no longer needed.
_DROPPED_CLOSE_S: Final = 3.0

T = TypeVar("T")
LATE_RECORDS: Final = "records were dropped because their window had closed. A longer GRACE PERIOD would include them."
_AWAITS_REPAIR: Final = "the replacement has yet to compute the rows that had failed. Retry later, and RESUME the query if it is paused."
ONE_THREAD: Final = "num.stream.threads has no effect: a query with a lambda or a table function has one thread on each server."


@dataclass(frozen=True, slots=True)
class Running:
    """The Streams instance of a query. `codec` is set if the query materializes a table."""

    query: RunnableQuery | RunnableView
    instance: Instance
    router: Router
    codec: StoreCodec | None

    @property
    def has_snapshots(self) -> bool:
        return self.codec is not None and self.codec.spec.has_snapshots


def needs_thread(deployment: Deployment) -> bool:
    """Whether one record of a user's query could block the other users. The steps of a view never run on the event loop."""
    if isinstance(deployment.query.plan, ViewQueryPlan):
        return False
    return deployment.record.owner is not None and _COSTLY.search(deployment.query.statement) is not None


def _belongs_to_circuit(deployment: Deployment) -> bool:
    """Such a view has this runner only while its source is being dropped."""
    return isinstance(deployment.query.plan, ViewQueryPlan) and deployment.query.plan.database is not None


def build_query(
    services: Services,
    deployment: Deployment,
    extra: dict[str, str] | None = None,
    realignments: Mapping[str, Realignment] | None = None,
    offset_values: dict[str, int] | None = None,
    unread: UnreadInputs | None = None,
) -> RunnableQuery | RunnableView:
    """Build the topology of a persistent query. This may block on the registry.

    An unreadable input record goes to `unread`, and any other failure adds its mark to `offset_values`.
    """
    record, plan = deployment.record, deployment.query.plan
    given = services.settings.given | record.streams_properties | (VIEW_SETTINGS if isinstance(plan, ViewQueryPlan) else {})
    # Committed offsets implement "latest", so a partition without one is new or internal, and must be read from its start.
    streams = SqlSettings(given).streams | {"auto.offset.reset": "earliest"} | (extra or {})
    # A server that was stalled during DROP ... DELETE TOPIC would otherwise create the topic again.
    streams["producer.allow.auto.create.topics"] = "false"
    formats = services.formats_of(services.access.owner(record.owner), deployment.application_id)
    formats = formats.for_stored_query(deployment.query.defaults)
    environment = replace(services.environment(services.settings), formats=formats, settings=record.original_properties)
    runs_in_thread = isinstance(plan, ViewQueryPlan) or needs_thread(deployment)
    record_failure = services.processing_log.record_from_thread if runs_in_thread else services.processing_log.record
    mark = failure_mark(deployment)

    def on_failure(failure: ProcessingFailure) -> None:
        if mark is not None and not failure.is_warning and not (unread is not None and unread.note(failure)):
            if offset_values is not None:
                offset_values[MARK_NAME if is_repairable(failure, plan.root) else LOST_MARK_NAME] = mark.value
            failure = failure._replace(record=None)
        record_failure(deployment.query.id, failure)

    if isinstance(plan, ViewQueryPlan):
        staging_topic = None if deployment.phase == "LIVE" else deployment.staging_topic
        return plan.build(deployment.application_id, streams, environment, log=on_failure, staging_topic=staging_topic)
    environment = replace(environment, open_read_ahead=_open_read_ahead)
    assert mark is not None, "only a view has none"
    query = build(plan, deployment.application_id, streams, environment, log=on_failure, realignments=realignments, revision=mark.value)
    if offset_values is not None:
        query.app.graph.on_late = partial(offset_values.__setitem__, LATE_MARK_NAME, mark.value)
    return query


def _open_read_ahead(source: Source, used: Collection[str] | None, formats: Formats) -> ReadAhead | None:
    """Only a backlog loads NumPy and pyarrow."""
    if source.value_format.name not in ("JSON", "AVRO") or not has_column_libraries():
        return None
    from odradek.sql.engines.adhoc.read_ahead import open_read_ahead

    return open_read_ahead(source, used, formats)


@final
class QueryRunner(Runner):
    """Without an `endpoint`, the engine is embedded, and runs the query only while no server does."""

    view: ViewProgress | None

    def __init__(
        self, services: Services, catalogs: SourceCatalogs, deployment: Deployment, endpoint: HostInfo | None, is_paused: Callable[[], bool]
    ) -> None:
        super().__init__(services, deployment, is_paused)
        self.has_thread = needs_thread(deployment)
        self._missed: list[str] = []
        self._has_late = self._awaits_repair = False
        self._has_failed = self._runs_elsewhere = False
        # Whether the view has stopped until a source table has its former key again.
        self.awaits_key = False
        self._key_uses_ms: dict[str, int] = {}
        # Receives the cause if the view's state is of no use.
        self.request_rebuild: Callable[[str], None] = lambda _: None
        plan = deployment.query.plan
        self._skips = skips = SkipControl(lambda: services.state.catalog)
        self.view = None
        if isinstance(plan, ViewQueryPlan):
            self.view = ViewProgress(services.cluster, deployment.application_id, plan, skips.current_catalog)
        self._task_faults: list[str] = []
        # What the current run adds to its offsets, and the names of the values that all tasks have committed.
        self._offset_values: dict[str, int] = {}
        self._committed_marks: set[str] = set()
        self._committed: Mapping[TopicPartition, Mapping[str, int]] = {}
        self._row_faults = RowFaults(deployment)
        self._unread = UnreadInputs(services, deployment, skips) if self.view is None else None
        self.time_account = None if self.view is None else TimeAccount(services.view_time)
        self._state_path: Path | None = None
        self._catalogs = catalogs
        self._endpoint = endpoint
        # The delay before the next run, and the loop's time at the start of the run that failed last.
        self._delay: asyncio.Future[Any] | None = None
        self._failed_start_s = 0.0
        if problem := deployment.query.problem:
            self.denial = f"the query has stopped, because {problem}. Its result is outdated: drop it, and create it again."
            self._add_error(self.denial, "USER")

    @property
    def has_failed(self) -> bool:
        return self._has_failed

    @property
    def runs_elsewhere(self) -> bool:
        return self._runs_elsewhere

    @property
    def has_joined(self) -> bool:
        return self.running is not None and self.running.instance.state is InstanceState.RUNNING

    def _is_held(self) -> bool:
        """Streams calls this before each batch. Another thread must not change the runner."""
        if not self.has_thread:
            self.check_owner()
        if self.deployment.phase == "LIVE" and self._services.state.phase_of(self.deployment.query.sink) == "CATCHING_UP":
            return True
        return self.denial is not None or self._is_paused() or (self.has_thread and bool(self._missing_permissions()))

    @property
    def may_be_busy(self) -> bool:
        """Whether a call of the query's workers may have to wait for a thread."""
        return self.has_thread or (self.running is not None and self.running.instance.has_long_call)

    async def call_unless_busy(self, function: Callable[[Worker], T]) -> list[T]:
        """Like `Instance.call`, for work on behalf of all users, which must not wait for this query's thread."""
        while self.running is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_BUSY_S):
                    return await self.running.instance.call(function)
            # Otherwise the whole event loop was stalled.
            if self.may_be_busy:
                break
        return []

    def usage(self) -> ViewUsage:
        """What a view costs on this server. This blocks on the disk, and may run in any thread."""
        assert self.time_account is not None, "the query maintains a view"
        path = self._state_path
        return ViewUsage(self.time_account.cpu_s, 0 if path is None else directory_bytes(path))

    def follow_rename(self, deployment: Deployment) -> None:
        if self.view is not None and deployment.query.sink is not None:
            self.deployment, self.view.name = deployment, deployment.query.sink

    async def leads_replacement(self) -> bool:
        """That is the server with the first compute task."""
        if not (self.running and self.is_active and self.view) or self.view.is_backfilling:
            return False
        return any(await self.call_unless_busy(lambda worker: 0 in worker.stores.local(ROWS)))

    async def recover(self, since_s: float) -> bool:
        """Return whether the query is active. If a run that started before `since_s` has failed, restart it first, without the delay."""
        while self.has_failed and self._failed_start_s < since_s:
            if self._is_held() or self.runs_elsewhere or self._stopping.is_set():
                break
            if self._delay is not None:
                self._delay.cancel()
            await asyncio.sleep(_RECOVERY_POLL_S)
        return self.is_active

    async def run(self, wait_for_inputs: Callable[[], Awaitable[None]]) -> None:
        if self.deployment.query.problem or _belongs_to_circuit(self.deployment):
            await self._stopping.wait()
            return
        settings, clock = self._services.settings, asyncio.get_running_loop().time
        maximum_s = settings[RETRY_MAX_MS] / 1_000
        delays = RestartDelays(Backoff(settings[RETRY_INITIAL_MS] / 1_000, maximum_s), maximum_s)
        if self._missing_permissions():
            # Another server may have authorized the query with newer ACLs.
            await self._services.access.refresh()
        while not self._stopping.is_set():
            started_s = clock()
            try:
                self._runs_elsewhere = self._endpoint is None and bool(await self._members())
                self._checks_owner = self.deployment.record.owner is not None
                if not self.runs_elsewhere and await self._unless_stopped(wait_for_inputs()):
                    await self._run_instance()
                await self._sleep(_MEMBERS_CHECK_S)
            except Exception as error:
                if isinstance(error.__cause__, KeyChanged):
                    await self._await_key(error, error.__cause__)
                    continue
                self._failed_start_s = started_s
                self._note(error)
                if isinstance(error, UnfinishedLoad):
                    self.request_rebuild("an earlier release has not finished loading its tables")
                await self._sleep(delays.after_run(clock() - started_s))

    async def _await_key(self, error: Exception, change: KeyChanged) -> None:
        """Return when the migration has been reverted. The view does not fail if that has already happened."""
        while not self._stopping.is_set():
            started_s = asyncio.get_running_loop().time()
            last_use_ms = await self._last_use_of_key_ms(change)
            if last_use_ms > change.timestamp_ms:
                self._key_uses_ms[change.source.topic] = last_use_ms
                self._has_failed = self.awaits_key = False
                return
            self._failed_start_s = started_s
            if not self.awaits_key:
                self.awaits_key = True
                self._note(error)
            await self._sleep(_KEY_CHECK_S)

    async def _last_use_of_key_ms(self, change: KeyChanged) -> int:
        cluster = self._services.cluster
        formats = self._services.formats_of(self._owner, self.deployment.application_id)
        try:
            records = [record async for record in newest_records(cluster.admin, [change.source.topic], cluster.timeout_s)]
            return await asyncio.to_thread(last_use_of_key_ms, change.source, formats, records)
        except OdradekError, OSError:
            return -1

    def _open_spans(self) -> list[OpenSpan]:
        if self.view is not None:
            return self.view.spans
        return [] if self._unread is None else self._unread.spans()

    def _reason_of(self, spans: Sequence[OpenSpan]) -> str:
        reason = self._services.processing_log.reason_of(self.deployment.query.id, spans)
        return f"{reason} CREATE OR REPLACE infers the topic's types again." if spans[0].subject.kind == "TOPIC" else reason

    def unread_messages(self) -> list[str]:
        messages = describe_spans(self._open_spans(), self._reason_of)
        return messages if self.view is not None else [FAILURE_PREFIX + message for message in messages]

    async def refresh_unread(self) -> None:
        if self._unread is not None:
            self._note_committed(await self._services.cluster.committed_values(self.deployment.application_id), [])

    async def update_warnings(self) -> None:
        table_topics = [] if self.running is None else self.running.query.app.topology().table_topics()
        if self.view is None or table_topics:
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_BUSY_S):
                    self._note_committed(await self._services.cluster.committed_values(self.deployment.application_id), table_topics)
        if self.view is not None:
            of_tasks = distinct_warnings(await self.call_unless_busy(Worker.status))
            self.warnings = await self.view.warnings(is_paused=self._is_held()) + of_tasks + self._retyped_inputs()
        elif self.running is not None:
            workers = await self.running.instance.status()
            self._has_late = self._has_late or "late" in dropped_by_reason(task for worker in workers for task in worker.tasks)
            self._task_faults = sorted({fault for worker in workers for fault in worker.faults})
            self.warnings = [*distinct_warnings(workers), *[LATE_RECORDS] * self._has_late, *self._state_faults()]
        if self.running is not None and self.has_thread and str(self.running.query.app.settings.get("num.stream.threads", 1)) != "1":
            self.warnings.append(ONE_THREAD)
        if table_topics:
            self.warnings += [one for one in self._missed if one not in self.warnings]

    def _note_committed(self, committed: Mapping[TopicPartition, Mapping[str, int]], table_topics: list[str]) -> None:
        """The committed offsets also cover the tasks of other servers, and earlier runs."""
        self._committed = committed
        if self._unread is not None:
            self._unread.note_committed(committed)
            self._services.processing_log.note_committed(self.deployment.query.id, committed.values())
            self._has_late = self._has_late or any(LATE_MARK_NAME in values for values in committed.values())
        if (mark := failure_mark(self.deployment)) is not None:
            self._awaits_repair = mark.awaits_repair(committed.values())
        self._committed_marks = {name for values in committed.values() for name in values}
        if table_topics:
            total: Counter[str] = Counter()
            for values in committed.values():
                total.update(values)
            self._missed = stored_warnings(table_topics, total)

    def _state_faults(self) -> list[str]:
        found = state_faults(self.deployment.query.plan.topics, self._committed_marks.union(self._offset_values.copy()))
        return [*found, _AWAITS_REPAIR] if self._awaits_repair else found

    async def faults_for_peer(self, since_s: float) -> TaskValues:
        """The values of the local tasks that have had a fault since that time, for another server that has read their rows."""
        workers = [] if self.running is None else self.running.instance.loop_workers(include_computing=True)
        of_workers = [worker.offset_values() for worker in workers] or await self.call_unless_busy(Worker.offset_values)
        local = {partition: values for of_worker in of_workers for partition, values in of_worker.items()}
        earlier = {partition: values for partition, values in self._row_faults.since(since_s).items() if partition in local}
        return earlier | dict(self._row_faults.select(local))

    def note_peer_faults(self, tasks: TaskValues) -> None:
        """Take what `faults_for_peer` has returned on the server whose rows a read has just received."""
        if self.view is None:
            self._note_committed({**self._committed, **tasks}, [])
        else:
            self._row_faults.note(tasks)

    async def faults(self, since_s: float = math.inf) -> list[Finding]:
        found, missed = self._stop_faults(has_failed=self.has_failed), self._missed
        if self.view is not None:
            of_workers = await self.call_unless_busy(Worker.offset_values)
            local = {partition: values for of_worker in of_workers for partition, values in of_worker.items()}
            faults, counts = await self.view.faults(local, self._row_faults.since(since_s))
            found += faults + [Finding(text, INCOMPLETE) for text in self._retyped_inputs()]
            missed = stored_warnings(self.deployment.query.plan.topics, counts)
        found += [Finding(text, INCOMPLETE) for text in self._state_faults()]
        return found + [
            Finding(text, INCOMPLETE) for text in (*self.unread_messages(), *missed, *self._task_faults, *[LATE_RECORDS] * self._has_late)
        ]

    async def _unless_stopped(self, work: Awaitable[None]) -> bool:
        """Return whether the work has finished before `stop` was called."""
        working, stopping = asyncio.ensure_future(work), asyncio.ensure_future(self._stopping.wait())
        try:
            await next(asyncio.as_completed([working, stopping]))
        finally:
            working.cancel()
            stopping.cancel()
        return not self._stopping.is_set()

    async def _sleep(self, seconds: float) -> None:
        self._delay = asyncio.ensure_future(self._stopping.wait())
        try:
            await asyncio.wait([self._delay], timeout=seconds)
        finally:
            self._delay.cancel()

    async def _members(self) -> list[str]:
        return await self._services.cluster.member_client_ids(self.deployment.application_id)

    async def _run_instance(self) -> None:
        services, deployment = self._services, self.deployment
        extra = {"client.id": EMBEDDED_CLIENT} if self._endpoint is None else {"application.server": str(self._endpoint)}
        offset_values: dict[str, int] = {}
        self._offset_values = offset_values
        query = await asyncio.to_thread(build_query, services, deployment, extra, None, offset_values, self._unread)
        if deployment.is_repartitioned:
            realignments = await find_realignments(services, deployment, query.app.topology())
            query = await asyncio.to_thread(build_query, services, deployment, extra, realignments, offset_values, self._unread)
            await carry_over_progress(services.cluster, query.app, realignments)
        topology = query.app.topology()
        self.check_owner()
        environment = Environment(
            is_paused=self._is_held,
            isolates_workers=self.has_thread,
            batches_backlog=self.view is not None,
            offset_values=offset_values,
            on_task_start=self._skips.on_task_start,
            places_input=PLACED_INPUT in deployment.query.defaults and bool(keyed_inputs(topology)),
            fault_log=StateFaultLog(topology, offset_values) if self.view is None else None,
        )
        if self.view is not None:
            environment = replace(
                environment,
                cohorts=services.view_cohorts,
                owner=deployment.record.owner,
                reports_lost_input=True,
                before_local_commit=self._row_faults.note,
                time_account=self.time_account,
                placement=lambda: view_placement(services.state, self.deployment.query.sink),
            )
        if self.view is not None and not services.settings[QUERIES_FILE]:
            environment = replace(environment, confirm_assignment=partial(self._is_still_wanted, asyncio.get_running_loop()))
        if deployment.is_replacement:
            await _prepare_staging_topic(services.cluster, deployment)
        # More threads would give one user a larger share of the interpreter.
        settings = {**query.app.settings, "num.stream.threads": 1} if self.has_thread else query.app.settings
        if isinstance(query, RunnableView):
            query.view.skips.current_catalog, query.view.skips.topic_ids = self._skips.current_catalog, self._skips.topic_ids
            has_local_tasks = str(settings.get("num.stream.threads", 1)) == "1"
            if (transactions := query.view.plan.transactions) is not None:
                start_offsets = await transaction_start(services.cluster, deployment.application_id, transactions)
                environment = replace(environment, start_offsets=start_offsets)
            if has_local_tasks:
                query.view.decoding.records, query.view.decoding.owner = services.decoded_records, deployment.record.owner
            # The guard cannot reach the tasks of another process.
            if has_local_tasks and self.output is not None and not await self._unless_stopped(self.output.attach(query.view.output)):
                return
        instance = Instance(topology, StreamsSettings(deployment.application_id, settings), environment)
        codec = None if query.table is None else StoreCodec(topology, query.table.store)
        if isinstance(query, RunnableView) and isinstance(plan := deployment.query.plan, ViewQueryPlan):
            await look_up_limits(services.cluster, instance.settings, plan.sink.topic, query.view.limits)
            query.view.key_uses_ms.update(self._key_uses_ms)
        fences = None
        if isinstance(query, RunnableView) and query.view.plan.transactions:
            fences = ViewFences(services.cluster, self._catalogs, deployment.application_id, query.view.plan)
            query.view.fences.request = fences.request
        idle = None
        if isinstance(query, RunnableView) and query.view.plan.has_watermarks:
            idle_ms, writer_of = instance.settings[IDLE_PARTITION_MS], partial(view_writer, services)
            idle = IdlePartitions(services.cluster.admin, deployment.application_id, query.view, idle_ms, writer_of)
            await idle.poll()
        await instance.start()
        self._state_path = instance.state_path
        self.running = Running(query, instance, Router(instance), codec)
        waits = [asyncio.ensure_future(one) for one in (instance.wait(), self._stopping.wait(), self._watch(instance))]
        waits += [asyncio.ensure_future(service.run()) for service in (fences, idle, self.output) if service is not None]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.running = None
            for one in waits:
                one.cancel()
            await asyncio.gather(*waits, return_exceptions=True)
            await instance.close(timeout_s=self._close_timeout_s(instance))

    def _close_timeout_s(self, instance: Instance) -> float:
        services = self._services
        if services.commands.is_outdated:
            # Offsets from before a restore must not be committed.
            return 0
        timeout_s: float = services.settings[SHUTDOWN_TIMEOUT_MS] / 1_000
        if instance.has_long_call and self.deployment.application_id in services.state.retired:
            return min(timeout_s, _DROPPED_CLOSE_S)
        return timeout_s

    async def _is_still_wanted(self, loop: asyncio.AbstractEventLoop) -> bool:
        """A replacement switches when the groups are empty. A server that joins one later must learn of that before it writes."""
        check = self._unless_stopped(self._services.commands.catch_up())
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(check, loop))

    async def _watch(self, instance: Instance) -> None:
        """Clear the error status once the query makes progress. In an embedded engine, return when another member joins the group."""
        healthy_checks = 0
        while self.has_failed or self._endpoint is None:
            await asyncio.sleep(_MEMBERS_CHECK_S)
            if self.has_failed:
                healthy_checks = healthy_checks + 1 if await _is_working(instance) else 0
                self._has_failed = healthy_checks < _HEALTHY_CHECKS
            if self._endpoint is None:
                with suppress(Exception):
                    if not all(client_id.startswith(EMBEDDED_CLIENT) for client_id in await self._members()):
                        return
        await self._stopping.wait()

    def _note(self, error: Exception) -> None:
        self._has_failed = True
        self._report_failure(error, _explained(error, self.deployment.query.id, is_view=self.view is not None))


async def _prepare_staging_topic(cluster: Cluster, deployment: Deployment) -> None:
    """It is created only before the first commit, because a new one would lack rows."""
    if deployment.phase == "LIVE":
        await cluster.delete_topics([deployment.staging_topic])
    elif not await offsets_of_application(cluster.admin, deployment.application_id):
        await create_staging_topic(cluster, deployment)


async def _is_working(instance: Instance) -> bool:
    workers = await instance.status()
    has_input = any(any(task.lag.values()) or task.records_processed for worker in workers for task in worker.tasks)
    return instance.state is InstanceState.RUNNING and (not has_input or any(worker.counters.commits for worker in workers))


def _explained(error: Exception, query_id: str, *, is_view: bool) -> str:
    """Replace the remedies of Streams with those of SQL."""
    if isinstance(error.__cause__, IncompleteChange):
        return str(error.__cause__)
    if isinstance(error, PartitionCountChanged) and not is_view:
        return (
            f"A source topic has gained partitions, so its keys no longer reach their state: {str(error).partition('; ')[0]}. "
            f"To continue with that state, run: REPARTITION {query_id};"
        )
    if isinstance(error, PositionLost) and is_view:
        return f"The view cannot continue exactly: {error.problem}. Drop the view and create it again."
    if isinstance(error, PositionLost):
        return (
            f"The query cannot continue exactly: {error.problem}. {RECOMPUTE} "
            f"To keep its state, although it may miss or repeat records, run `{error.command}`."
        )
    if isinstance(error, IncompatibleTopology) and error.wrong_state is not None and not is_view:
        return f"The query cannot continue exactly: {error.wrong_state}. {RECOMPUTE}"
    if isinstance(error, ValueTooLarge) and is_view:
        return (
            f"{error.problem}. To continue, run `odradek topic alter {error.topic} --set max.message.bytes=BYTES`, "
            "and restart the servers with max.request.size=BYTES."
        )
    if isinstance(error, ValueTooLarge):
        return (
            f"{error.problem}. To continue, run `odradek topic alter {error.topic} --set max.message.bytes=BYTES`, then "
            "SET 'max.request.size' = 'BYTES'; and repeat the query's statement with CREATE OR REPLACE. A window, a finer GROUP BY or "
            "the server's ksql.functions.collect_list.limit keeps the values small."
        )
    return str(error) or repr(error)
