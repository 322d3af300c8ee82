"""Keeps the running persistent queries equal to the replayed state, and removes what terminated queries leave behind."""

from __future__ import annotations

import asyncio
import logging
import re
import shutil
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Any, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.path_checks import path_exists
from odradek.base.streams_topics import STREAMS_TOPIC_SUFFIX
from odradek.changes.view_status import ViewCondition, reason_of
from odradek.sql.engines.streaming.ordered_join import has_joined, has_ordered_join
from odradek.sql.engines.streaming.preloading import awaited_tables
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.circuits.circuits import Circuits
from odradek.sql.runtime.circuits.membership import circuit_of
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.databases.source_health import SourceHealth
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.circuit_upkeep import CircuitUpkeep
from odradek.sql.runtime.running.freshness import Freshness
from odradek.sql.runtime.running.garbage_collection import collect_garbage
from odradek.sql.runtime.running.index_builder import build_indexes
from odradek.sql.runtime.running.lag_log import LagLog
from odradek.sql.runtime.running.output_guard import OutputGuard
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.running.replacement import Replacement
from odradek.sql.runtime.running.replacement_waits import ReplacementWaits
from odradek.sql.runtime.running.replanner import Replanner
from odradek.sql.runtime.running.retirement import unless_retired
from odradek.sql.runtime.running.runner import QueryRunner
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.view_reports import ViewReports
from odradek.sql.runtime.running.view_usage import ViewUsage, total_usage
from odradek.sql.runtime.running.visible_commits import await_visible_commits
from odradek.sql.runtime.server.cluster import ignoring
from odradek.sql.runtime.server.feeders import feeders_of
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import QUERIES_FILE
from odradek.sql.runtime.server.state import Deployment
from odradek.sql.runtime.server.termination import settle
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.processors.realigning import has_delivered
from odradek.streams.query.model import StoreUnavailable
from odradek.streams.runtime.state.state_directory import application_directory
from odradek.streams.runtime.worker import Worker
from odradek.streams.settings import StreamsSettings
from odradek.streams.topology.realignment import realigned_labels

log = logging.getLogger("odradek.sql")

_INTERNAL_TOPIC: Final = re.compile(f".+{STREAMS_TOPIC_SUFFIX}")
# The other servers must leave a terminated query's group before its topics go. A dead member expires after `session.timeout.ms`.
_CLEANUP_S: Final = 120.0
_POLL_S: Final = 0.05
# A long wait, such as that for a backfill, polls after this share of its time so far.
_POLL_SHARE: Final = 0.05
_URGENT_POLLS_S: Final = (0.005,) * 6 + (0.01,) * 6 + (0.02,) * 6
_COLLECTION_DELAY_S: Final = 5.0
_INDEX_CHECK_S: Final = 1.0
# How often a server checks that a view keeps up, and how often it polls during that check.
_VIEW_CHECK_S: Final = 10.0
_VIEW_POLL_S: Final = 0.5
# A wait for other queries starts again after this time, because they may have been paused, replaced or terminated.
_PRELOAD_ROUND_S: Final = 30.0
# A server has usually joined the groups of its queries after this time.
_JOIN_S: Final = 20.0


@final
class PersistentQueries:
    """A server runs all queries. An embedded engine, which has no `peers`, runs those that `demand` names unless `runs_all` is set."""

    def __init__(self, services: Services, catalogs: SourceCatalogs, peers: Peers | None, *, runs_all: bool) -> None:
        self.runners: dict[str, Runner] = {}
        self.circuits = Circuits(services, catalogs, None if peers is None else peers.endpoint)
        self.freshness = Freshness(services, catalogs, self.runners)
        self._services = services
        self.catalogs = catalogs
        self.source_health = SourceHealth(services.cluster, catalogs)
        self.replanner = Replanner(services, catalogs, self.runs, self.check_servers)
        self.waits = ReplacementWaits(services, self.runners, self.replanner, self.demand, self.replacement_problem, self.catch_up_query)
        self._upkeep = CircuitUpkeep(services, self.circuits, self.demand_circuits, self._internal_topics, self._directory)
        self._background: list[asyncio.Task[None]] = []
        self._started_s = asyncio.get_running_loop().time()
        self._peers = peers
        self._endpoint = None if peers is None else peers.endpoint
        self._runs_all = runs_all
        self._replacements: dict[str, tuple[Replacement, asyncio.Task[None]]] = {}
        # When each replacement stopped for its switch. It had just caught up, so its next runner has no backfill.
        self._switch_starts_s: dict[str, float] = {}
        self._demanded: set[str] = set()
        self._is_open = False
        self._cleaned: set[str] = set()
        self._collection: asyncio.TimerHandle | None = None
        # The latest task of each application id. It starts with waiting for its predecessor.
        self._tasks: dict[str, asyncio.Task[None]] = {}

    async def start(self) -> None:
        """Call this after the first replay, so that queries that were terminated long ago do not run."""
        services = self._services
        self._cleaned = set(services.state.retired)
        if services.state.retired and self._endpoint is not None:
            unfinished = await services.cluster.applications_with_remains(self._cleaned, await services.cluster.topic_names())
            services.unsettled_endings.note_settled(services.state.leftovers.endings, self._cleaned - unfinished)
            state_root = self._directory(services.settings.topic_prefix).parent
            self._cleaned = {retired for retired in self._cleaned - unfinished if not path_exists(state_root / retired)}
        self._is_open = True
        # A headless server has no command topic.
        if not services.settings[QUERIES_FILE]:
            self._background.append(asyncio.create_task(self.replanner.run(), name="sql replans"))
            self._background.append(asyncio.create_task(self._upkeep.run(runs_all=self._endpoint is not None), name="sql circuits"))
        self.reconcile()

    async def close(self) -> None:
        """Stop the queries. The next start of a server resumes an unfinished cleanup."""
        self._is_open = False
        while self._background:
            self._background[-1].cancel()
            await asyncio.wait([self._background.pop()])
        for application_id, task in self._tasks.items():
            if application_id in self._cleaned and self._endpoint is not None:
                task.cancel()
        for runner in self.runners.values():
            runner.stop()
        self.circuits.define(is_closing=True)
        self._reconcile_replacements(())
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
        await self.circuits.close()
        self.runners.clear()
        if self._collection is not None:
            self._collection.cancel()

    def reconcile(self) -> None:
        if not self._is_open:
            return
        state = self._services.state
        self.replanner.wake()
        is_healthy = self._services.failure is None
        wanted = {name: one for name, one in state.deployments.items() if is_healthy and (self._runs_all or name in self._demanded)}
        self._reconcile_replacements([name for name, one in wanted.items() if one.phase != "LIVE"])
        starts_s, now_s = self._switch_starts_s, asyncio.get_running_loop().time()
        switching = [name for name, one in wanted.items() if one.phase == "SWITCHING" and (name in self.runners or name in starts_s)]
        self._switch_starts_s = {name: starts_s.get(name, now_s) for name in switching}
        # A circuit keeps computing its views during a switch, and only stops publishing them.
        databases = {name: circuit_of(state.catalog, deployment.query) for name, deployment in wanted.items()}
        wanted = {name: one for name, one in wanted.items() if databases[name] or state.phase_of(one.query.sink) != "SWITCHING"}
        for name, runner in list(self.runners.items()):
            old, new = runner.deployment, wanted.get(name)
            is_same = new is not None and new.record is old.record and new.is_repartitioned == old.is_repartitioned
            if new is None or not is_same or runner.is_in_circuit != (databases[name] is not None):
                self.runners.pop(name).stop()
            elif new.query is not old.query:
                runner.follow_rename(new)
        for name, deployment in wanted.items():
            if name in self.runners:
                continue
            if (database := databases[name]) is None:
                self._start_application(deployment, starts_s.get(name))
            else:
                self._start_in_circuit(deployment, database)
        self.circuits.define()
        for application_id in state.retired.keys() - self._cleaned:
            self._cleaned.add(application_id)
            self._spawn(application_id, self._clean_up(application_id))

    def _start_application(self, deployment: Deployment, switch_start_s: float | None) -> None:
        name = deployment.query.id
        runner = self.runners[name] = QueryRunner(self._services, self.catalogs, deployment, self._endpoint, partial(self._is_paused, name))
        if runner.view is not None:
            runner.view.inputs_complete_ms = partial(self.freshness.of_inputs, runner)
            runner.remedy = partial(self._remedy, runner)
            runner.request_rebuild = partial(self.replanner.request, name)
            runner.output = OutputGuard(self._services, self.runners, self.catalogs, self.source_health, deployment, runner.view)
        if runner.view is not None and deployment.phase == "LIVE" and switch_start_s is not None:
            runner.view.note_complete(switch_start_s)
        self._spawn(deployment.application_id, self._run(runner))

    def _start_in_circuit(self, deployment: Deployment, database: DatabaseSource) -> None:
        services, name = self._services, deployment.query.id
        runner = CircuitRunner(services, self.circuits, database, deployment, partial(self._is_paused, name), is_embedded=not self._peers)
        self.runners[name] = runner
        runner.remedy = partial(self._remedy, runner)
        runner.output = OutputGuard(services, self.runners, self.catalogs, self.source_health, deployment, runner.view)
        self._upkeep.reports[runner] = ViewReports(services, self.runners, self.source_health, runner, runner.output)
        self._spawn(deployment.application_id, self._run_in_circuit(runner))

    async def _run_in_circuit(self, runner: CircuitRunner) -> None:
        try:
            await runner.run()
        finally:
            reports = self._upkeep.reports.pop(runner)
        await reports.remove_if_dropped()

    def _remedy(self, runner: Runner) -> str:
        return self.replanner.remedy(str(runner.deployment.query.sink))

    def runs(self, view: str) -> bool:
        """Whether this engine maintains a view, and has had the chance to learn which other servers do."""
        query = self._services.state.catalog.materializing(view)
        runner = None if query is None else self.runners.get(query.id)
        if runner is None or runner.runs_elsewhere:
            return False
        if runner.has_failed or asyncio.get_running_loop().time() > self._started_s + _JOIN_S:
            return True
        candidates = [runner] if self._peers is None else self.runners.values()
        return any(other.has_joined for other in candidates)

    def _reconcile_replacements(self, query_ids: Collection[str]) -> None:
        for query_id in self._replacements.keys() - query_ids:
            self._replacements.pop(query_id)[1].cancel()
        for query_id in query_ids - self._replacements.keys():
            replacement, task_name = Replacement(self._services, self.runners, self.catch_up, query_id), f"replacement {query_id}"
            self._spawn(task_name, replacement.run())
            self._replacements[query_id] = replacement, self._tasks[task_name]

    def replacement_problem(self, replacement: Deployment) -> str | None:
        """Why a replacement makes no progress."""
        query_id = replacement.query.id
        if (runner := self.runners.get(query_id)) is not None and not runner.is_active:
            return str(runner.errors[-1]["errorMessage"]) if runner.status == "ERROR" else "it is paused."
        obstacle = runner.output.obstacle if runner and runner.output and runner.output.holds_output else None
        if obstacle not in (None, ViewCondition.REPAIRING):
            return f"its result is wrong, because it {reason_of(obstacle)}. It switches when the result is right."
        return (self._replacements[query_id][0].failure if query_id in self._replacements else None) or replacement.switch_failure

    async def check_servers(self, record_version: int) -> None:
        """Raises SqlError unless the other servers can apply such a command. It would stop a server of an earlier release."""
        for host in await self.other_servers():
            assert self._peers is not None
            try:
                if await self._peers.post(host, "command-format", {}, int) < record_version:
                    raise SqlError(f"The server at {host} has to be upgraded first.")
            except StoreUnavailable as error:
                raise SqlError(f"The server at {host} may have to be upgraded first: {error}") from error

    async def other_servers(self) -> set[HostInfo]:
        """The servers that are in the group of a persistent query."""
        if self._endpoint is None:
            return set()
        hosts = await self.circuits.servers()
        calls = [runner.call_unless_busy(attrgetter("assignment")) for runner in self.runners.values()]
        for assignments in await asyncio.gather(*calls):
            for assignment in assignments:
                hosts.update(assignment.active_by_host, assignment.standby_by_host)
        return hosts - {self._endpoint}

    async def local_view_usage(self) -> dict[str, ViewUsage]:
        """What each view costs on this server, by query id. A replacement has its own id."""
        views = {query_id: runner for query_id, runner in self.runners.items() if runner.view is not None}
        return await asyncio.to_thread(lambda: {query_id: runner.usage() for query_id, runner in views.items()})

    async def view_usage(self) -> dict[str, ViewUsage]:
        """Like `local_view_usage`, summed over the servers. One that does not respond is omitted."""
        remote = [self._usage_at(host) for host in await self.other_servers()]
        return total_usage(await asyncio.gather(self.local_view_usage(), *remote))

    async def _usage_at(self, host: HostInfo) -> dict[str, ViewUsage]:
        assert self._peers is not None
        try:
            return await self._peers.post(host, "view-usage", {}, dict[str, ViewUsage])
        except StoreUnavailable:
            return {}

    async def check_owners(self) -> None:
        for runner in list(self.runners.values()):
            runner.check_owner()
        # Cached results must not be written long after a revocation.
        await asyncio.gather(*(one.call_unless_busy(Worker.request_commit) for one in self.runners.values() if one.denial is not None))

    async def _run(self, runner: QueryRunner) -> None:
        watching = asyncio.create_task(self._watch_view(runner), name=f"sql progress of {runner.deployment.query.id}")
        indexing = asyncio.create_task(self._watch_indexes(runner), name=f"sql indexes of {runner.deployment.query.id}")
        background = [watching, indexing]
        reports = None if runner.output is None else ViewReports(self._services, self.runners, self.source_health, runner, runner.output)
        if reports is not None:
            background.append(asyncio.create_task(reports.run(), name=f"sql status of {runner.deployment.query.id}"))
        try:
            await runner.run(partial(self._await_preloaded, runner))
        finally:
            for task in background:
                task.cancel()
            await asyncio.wait(background)
        if reports is not None:
            await reports.remove_if_dropped()

    async def _watch_indexes(self, runner: QueryRunner) -> None:
        """A task can arrive without its indexes at any time."""
        while runner.view is not None:
            await self._build_indexes(runner)
            await asyncio.sleep(_INDEX_CHECK_S)

    async def _build_indexes(self, runner: QueryRunner) -> None:
        # A store that has failed also fails its task, which reports that.
        with suppress(OdradekError):
            await build_indexes(runner, lambda: self._services.state.catalog)

    async def indexed(self, view: str, timeout_s: float) -> None:
        """Wait until this server's tasks of a view have their indexes, or for `timeout_s`."""
        query = self._services.state.catalog.materializing(view)
        runner = None if query is None else self.runners.get(query.id)
        # A circuit builds an index when a read first needs it, as for a followed table.
        if isinstance(runner, QueryRunner):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._build_indexes(runner), timeout_s)

    async def _watch_view(self, runner: QueryRunner) -> None:
        """Keep a view's progress current. Its backfill ends only after those of the views that it reads."""
        view = runner.view
        if view is None or runner.time_account is None:
            return
        lag_log = LagLog(view, runner.time_account, asyncio.get_running_loop().time)

        async def pause() -> bool:
            if runner.is_active:
                await lag_log.note_waiting()
                await asyncio.sleep(_VIEW_POLL_S)
            else:
                await asyncio.sleep(_VIEW_CHECK_S)
                lag_log.start_check()
            return True

        while True:
            feeders = (self.runners.get(one.query.id) for one in self.upstream(runner.deployment.query.sources))
            if not any(one and one.view and one.view.is_topic_backfilling for one in feeders):
                with suppress(OdradekError, TimeoutError):
                    lag_log.start_check()
                    view.delay.start_check()
                    await view.catch_up(pause)
                    view.delay.end_check()
                    lag_log.end_check()
            await self.freshness.await_next_check(view, _VIEW_POLL_S if view.is_backfilling else _VIEW_CHECK_S)

    def _is_paused(self, query_id: str) -> bool:
        deployment = self._services.state.deployments.get(query_id)
        return deployment is None or deployment.is_paused

    def _spawn(self, application_id: str, work: Coroutine[Any, Any, None]) -> None:
        previous = self._tasks.get(application_id)

        async def after_previous() -> None:
            try:
                if previous is not None:
                    await previous
                await work
            finally:
                work.close()
                if self._tasks.get(application_id) is asyncio.current_task():
                    del self._tasks[application_id]

        self._tasks[application_id] = asyncio.create_task(after_previous(), name=f"sql {application_id}")

    def upstream(self, sources: Iterable[str]) -> list[Deployment]:
        return feeders_of(self._services.state, sources)

    def demand(self, sources: Iterable[str]) -> None:
        """Start the queries that feed these sources."""
        if not self._runs_all:
            feeding, pending = self.upstream(sources), self._services.state.replacements
            for replacement in [pending[one.query.sink] for one in feeding if one.query.sink in pending]:
                feeding += [replacement, *self.upstream(replacement.query.sources)]
            self._demanded.update(one.query.id for one in feeding)
            self.reconcile()

    def demand_circuits(self, source_ids: Collection[str]) -> None:
        """Start all views of these database sources."""
        catalog = self._services.state.catalog
        databases = {query.sink: circuit_of(catalog, query) for query in catalog.queries.values()}
        self.demand([str(view) for view, database in databases.items() if database is not None and database.id in source_ids])

    async def catch_up(self, sources: Iterable[str], *, is_urgent: bool = False, awaits_topics: bool = False) -> None:
        """Wait until the queries that feed these sources have committed the records that exist now. Paused queries are skipped.

        With `is_urgent`, the first polls follow each other quickly, and views commit early for them.
        A circuit view has its rows before its topic has. Its topic counts with `awaits_topics`, or if a Streams application reads it.
        """
        feeding = [(deployment, self.runners.get(deployment.query.id)) for deployment in self.upstream(sources)]
        read_topics = {name for deployment, runner in feeding if runner and not runner.is_in_circuit for name in deployment.query.sources}
        for deployment, runner in feeding:
            if runner is not None and not deployment.is_paused:
                await self.catch_up_query(runner, is_urgent=is_urgent, awaits_topic=awaits_topics or deployment.query.sink in read_topics)

    async def await_backfills(self, sources: Collection[str]) -> None:
        """Like `catch_up`, but only for sources that a query other than a view feeds, and only until it has caught up once."""
        for source in sources:
            while self._has_backfill(source):
                await self.catch_up([source])
                await asyncio.sleep(0)

    def _has_backfill(self, source: str) -> bool:
        runners = (self.runners.get(deployment.query.id) for deployment in self.upstream([source]) if not deployment.is_paused)
        return any(runner is not None and runner.may_be_backfilling for runner in runners)

    async def await_earlier_rows(self, view: str) -> bool:
        """See `CircuitRunner.await_earlier_rows`."""
        query = self._services.state.catalog.materializing(view)
        runner = None if query is None else self.runners.get(query.id)
        return isinstance(runner, CircuitRunner) and await runner.await_earlier_rows()

    async def refresh(self, view: str, permissions: Permissions) -> None:
        """Like `catch_up`, but raise SqlError if a query cannot catch up. A failed one is retried, as its cause may be gone."""
        self.demand([view])
        await self.waits.await_switches(view, permissions)
        started_s = asyncio.get_running_loop().time()
        for query in (one.query for one in self.upstream([view])):
            runner = self.runners.get(query.id)
            while runner is not None and await runner.recover(started_s):
                await self.catch_up_query(runner, awaits_topic=True)
                if runner.is_active:
                    break
            if runner is None or not runner.is_active:
                if not await permissions.may_read([topic for _, topic in runner.deployment.needs] if runner else query.plan.topics):
                    raise SqlError(
                        f"The view {view} cannot catch up, because a query that feeds it is not running.",
                        hint="Its owner sees the reason in SHOW QUERIES.",
                    )
                reason = f"failed: {runner.errors[-1]['errorMessage']}" if runner and runner.status == "ERROR" else "is paused or stopped."
                raise SqlError(f"The view {view} cannot catch up, because {query.id} {reason}")

    async def _await_preloaded(self, runner: QueryRunner) -> None:
        """Wait for the queries that write a query's preloaded tables, unless it feeds them itself."""
        query = runner.deployment.query
        tables = awaited_tables(query.plan)
        while tables and all(one.query.id != query.id for one in self.upstream(tables)):
            with suppress(TimeoutError):
                await asyncio.wait_for(self.catch_up(tables, awaits_topics=True), _PRELOAD_ROUND_S)
                return
            runner.warnings = [f"the query starts when the queries that write {', '.join(tables)} have caught up (PRELOAD)."]

    async def catch_up_query(self, runner: Runner, *, is_urgent: bool = False, awaits_topic: bool = False) -> None:
        if isinstance(runner, CircuitRunner):
            await runner.catch_up(awaits_topic=awaits_topic)
            return
        assert isinstance(runner, QueryRunner), "there is no other kind"
        cluster, deployment = self._services.cluster, runner.deployment
        quick_delays_s = list(_URGENT_POLLS_S) if is_urgent else []
        clock = asyncio.get_running_loop().time
        started_s = clock()

        async def pause() -> bool:
            # A view commits often anyway, and more commits would slow its backfill.
            if runner.running is not None and (runner.view is None or quick_delays_s):
                await runner.running.instance.call(Worker.request_commit)
            delay_s = min(max(_POLL_SHARE * (clock() - started_s), _POLL_S), _VIEW_POLL_S)
            await asyncio.sleep(quick_delays_s.pop(0) if quick_delays_s else delay_s)
            return runner.is_active

        if runner.awaits_key:
            await runner.recover(asyncio.get_running_loop().time())
        while runner.is_active and not (runner.runs_elsewhere or runner.has_joined):
            await asyncio.sleep(_POLL_S)
        if runner.view is not None:
            if await unless_retired(self._services, deployment, runner.view.catch_up(pause, is_repeated=is_urgent)):
                if runner.output is not None and runner.view.is_output_held:
                    await unless_retired(self._services, deployment, runner.output.settle(pause))
                await await_visible_commits(runner, self._peers)
            return

        async def await_commits(topics: Collection[str]) -> None:
            partitions = await cluster.partitions(topics)
            starts, ends = await cluster.start_offsets(partitions), await cluster.end_offsets(partitions)
            while runner.is_active:
                committed = await cluster.committed_offsets(deployment.application_id)
                if all(max(committed.get(one, 0), starts[one]) >= end for one, end in ends.items()):
                    break
                await pause()

        sources = set(deployment.query.plan.topics)
        await await_commits(sources)
        # The query may have realigned its input meanwhile, which adds topics.
        internal = self._internal_topics(deployment.application_id, await cluster.topic_names())
        inputs = {name for name in internal if "-changelog" not in name}
        holds_records = has_ordered_join(deployment.query.plan.root) or realigned_labels(deployment.application_id, sources, inputs)
        # Each round passes the records through at least one more repartition topic.
        for _ in inputs:
            await await_commits(inputs)
            if holds_records:
                await self._await_held_records(runner, pause)
        await await_visible_commits(runner, self._peers)
        runner.has_caught_up = runner.has_caught_up or runner.is_active

    async def _await_held_records(self, runner: QueryRunner, pause: Callable[[], Awaitable[bool]]) -> None:
        """Wait until the query has processed the records that wait for a table or for their turn now."""
        committed_values = partial(self._services.cluster.committed_values, runner.deployment.application_id)
        before = current = await committed_values()
        checks = (has_joined, has_delivered)
        while runner.is_active and not all(check(values, current.get(one, {})) for one, values in before.items() for check in checks):
            await pause()
            current = await committed_values()

    async def cleaned_up(self, timeout_s: float) -> None:
        """Wait until the terminated queries are gone, or for `timeout_s`."""
        if tasks := [task for application_id, task in self._tasks.items() if application_id in self._cleaned]:
            await asyncio.wait(tasks, timeout=timeout_s)

    def _directory(self, application_id: str) -> Any:
        return application_directory(StreamsSettings(application_id, self._services.settings.streams))

    def _internal_topics(self, application_id: str, names: Collection[str]) -> list[str]:
        """One application id can be the start of another one, whose topics are excluded."""
        state = self._services.state
        others = (one.application_id for one in state.deployments.values())
        longer = tuple(f"{other}-" for other in others if other.startswith(f"{application_id}-"))
        own = (name for name in names if name.startswith(f"{application_id}-") and not name.startswith(longer))
        return [name for name in own if _INTERNAL_TOPIC.fullmatch(name)]

    def _collect_garbage(self) -> None:
        """A query's tasks and caches form cycles, and a server's collector may have frozen them.

        A full collection pauses every query, so queries that are terminated together share one.
        """
        self._collection = None
        collect_garbage()

    async def _clean_up(self, application_id: str) -> None:
        """Every server does this, and each step can be repeated."""
        cluster = self._services.cluster
        if self._endpoint is not None and self._collection is None:
            self._collection = asyncio.get_running_loop().call_later(_COLLECTION_DELAY_S, self._collect_garbage)
        try:
            async with asyncio.timeout(_CLEANUP_S):
                await settle(self._services, application_id)
                await asyncio.to_thread(shutil.rmtree, self._directory(application_id), ignore_errors=True)
                topics = self._internal_topics(application_id, await cluster.topic_names())
                await cluster.delete_topics(topics)
                with ignoring(ErrorCode.GROUP_ID_NOT_FOUND):
                    (await cluster.admin.delete_groups([application_id])).single()
                if self._services.state.retired[application_id]:
                    await cluster.delete_subjects([f"{name}-{part}" for name in topics for part in ("key", "value")], is_permanent=True)
        except (OdradekError, TimeoutError) as error:
            extra = {"application": application_id, "reason": str(error) or "its group still has members"}
            log.warning(
                "a terminated query was not cleaned up; the next start of a server retries",
                extra={
                    **extra,
                    "help": (
                        "check that its group has no members, and that the server may delete the group, the internal "
                        "topics and their subjects"
                    ),
                },
            )
