"""The SQL engine of one process.

async with Engine(SqlSettings({"bootstrap.servers": "127.0.0.1:9092"})) as engine:
    result = await engine.session().execute(parse_statement("SHOW STREAMS"))
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, Self, final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError, StartRefused
from odradek.base.java.regex import compile_pattern
from odradek.base.utf8 import read_utf8
from odradek.client import TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.security.acl import AclOperation
from odradek.services.core.progress import PartPositions
from odradek.services.health import ServiceHealth
from odradek.sql.engines.adhoc.column_cache import EXPIRY_INTERVAL_S
from odradek.sql.engines.columnar.block_files import FileBudget
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder
from odradek.sql.engines.duck.jobs import close_spare_workers
from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.temporary_folders import remove_abandoned_folders
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.parser import parse, parse_statement
from odradek.sql.language.syntax.statements import ControlQuery, CreateAsSelect, CreateSource, Define, DropSource, InsertSelect, SetProperty
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.ddl.commands import COMMAND_STATEMENTS
from odradek.sql.runtime.followed.source_follower import EngineParts
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.running.peer_keys import PeerKeys
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.view_health import view_health
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import (
    COPIES_BYTES,
    COPIES_INDEX_BYTES,
    COPIES_SPILL_BYTES,
    LOG_CREATES_STREAM,
    LOG_CREATES_TOPIC,
    QUERIES_FILE,
    READ_ONLY_TOPICS,
    SqlSettings,
)
from odradek.sql.runtime.server.sink_skips import SinkSkips
from odradek.sql.runtime.server.state import Outcome
from odradek.sql.runtime.server.view_descriptions import REFRESH_S, refresh_descriptions
from odradek.sql.runtime.server.writer import RUNS_EXACTLY_ONCE, Change, Writer, has_started, perform, plan_change
from odradek.sql.serving.reads.client_queries import ClientQueries
from odradek.sql.serving.reads.tables import Tables
from odradek.sql.serving.sessions.session import EngineSession, Parts
from odradek.streams.runtime.worker import Worker
from odradek.streams.settings import STATE_DIR, StreamsSettings
from odradek.web.access.access import Access
from odradek.web.access.caller import Caller
from odradek.web.periodic import repeating

log = logging.getLogger("odradek.sql")

# How long a statement waits for the cleanup of the queries that it has terminated.
_CLEANUP_WAIT_S: Final = 15.0
# The build of an index continues in the background after this time.
_INDEX_WAIT_S: Final = 15.0
_ACCESS_CHECK_S: Final = 1.0
_COPIES_SWEEP_S: Final = 10.0
_PLANS_SAVE_S: Final = 10.0
_SUMMARY_SAVE_S: Final = 5.0
_RELOAD_RETRIES_S: Final = Backoff(0.5, 10.0)


@final
class Engine:
    """With `peers`, the engine is a server. Without, it is embedded: it creates nothing in the cluster until a statement needs it.

    Unless `runs_all` is set, an embedded engine runs only the persistent queries that feed its own queries.
    """

    def __init__(self, settings: SqlSettings, peers: Peers | None = None, access: Access | None = None, *, runs_all: bool = False) -> None:
        """Call this in the event loop. Raises SettingError."""
        self.settings = settings
        self.is_headless = bool(settings[QUERIES_FILE])
        self.services = services = Services(settings, access or Access(), self._on_change, self._on_written)
        if peers is not None and services.access.needs_login:
            peers = replace(peers, keys=PeerKeys(services.cluster, peers.endpoint))
        self._runs_all = runs_all or peers is not None
        self.catalogs = SourceCatalogs(services)
        self.queries: PersistentQueries = PersistentQueries(services, self.catalogs, peers, runs_all=self._runs_all)
        services.view_health = partial(view_health, services, self.queries.runners)
        services.source_identity = self._source_identity
        self.tables = Tables(services, self.queries, peers)
        self.client_queries = ClientQueries(services, self.queries, self.tables, self.catalogs)
        self.parts = Parts(services, Writer(services), self.queries, self.client_queries, peers, self.catalogs)
        self.cluster_id = ""
        self.health: ServiceHealth
        self._stack = AsyncExitStack()

    async def __aenter__(self) -> Self:
        """Raises StartRefused, and ClientError if the cluster is unreachable."""
        services, settings, is_server = self.services, self.settings, self.parts.peers is not None
        if settings.without_effect:
            log.info("these settings have no effect: %s", ", ".join(settings.without_effect))
        async with AsyncExitStack() as stack:
            await asyncio.to_thread(remove_abandoned_folders)
            await stack.enter_async_context(services.cluster)
            stack.push_async_callback(services.commands.close)
            stack.push_async_callback(services.processing_log.close)
            stack.callback(services.column_cache.clear)
            await stack.enter_async_context(repeating(services.column_cache.expire, EXPIRY_INTERVAL_S))
            await stack.enter_async_context(repeating(lambda: asyncio.to_thread(close_spare_workers), EXPIRY_INTERVAL_S))
            self.cluster_id = (await services.cluster.admin.describe_cluster()).cluster_id
            await services.processing_log.open(create=is_server and settings[LOG_CREATES_TOPIC])
            await services.plans.load(only_with_state=self.is_headless)
            if path := settings[QUERIES_FILE]:
                await self._run_file(Path(path))
            else:
                await services.commands.open(create=is_server)
            if is_server and services.failure is not None:
                raise StartRefused(services.failure)
            if is_server and services.state.is_terminated:
                raise StartRefused(f"this service was terminated; delete {services.commands.topic}, or use another ksql.service.id")
            if self._runs_all:
                await services.plans.save()
            stack.push_async_callback(self.catalogs.close)
            await stack.enter_async_context(self._following(is_server=is_server))
            stack.callback(self.queries.circuits.directories.release)
            stack.push_async_callback(self.queries.close)
            await self.queries.start()
            self.catalogs.start(follows_all=self._runs_all)
            if self._runs_all:
                await stack.enter_async_context(repeating(partial(refresh_descriptions, services), REFRESH_S))
                await stack.enter_async_context(repeating(SinkSkips(services).refresh, REFRESH_S))
            if is_server and not self.is_headless and not services.state.command_count:
                await self._create_log_stream()
            stack.callback(services.copies.clear)
            await stack.enter_async_context(repeating(self._sweep_copies, _COPIES_SWEEP_S))
            stack.push_async_callback(self.client_queries.current_rows.transfers.close)
            stack.push_async_callback(self.client_queries.fresh.close)
            stack.push_async_callback(self.client_queries.warnings.close)
            stack.callback(services.activity.stop_all)
            self.health = ServiceHealth("sql", services.cluster.admin.requester, self._positions, other_problems=self._problems)
            if is_server:
                await stack.enter_async_context(self.health)
                await stack.enter_async_context(repeating(self._check_access, _ACCESS_CHECK_S))
                # A server that is not upgraded yet can still create views.
                await stack.enter_async_context(repeating(services.plans.save, _PLANS_SAVE_S))
                # An embedded engine may not see all topics and groups, whose names decide what a summary keeps.
                await stack.enter_async_context(repeating(services.save_summary, _SUMMARY_SAVE_S))
            reloading = asyncio.create_task(self._reload_after_restores(), name="sql restores")
            stack.push_async_callback(asyncio.wait, [reloading])
            stack.callback(reloading.cancel)
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    def _following(self, *, is_server: bool) -> AbstractAsyncContextManager[None]:
        """An embedded engine leaves no files unless it has a state.dir."""
        services, settings = self.services, self.settings
        disk_bytes_max = settings[COPIES_SPILL_BYTES] if COPIES_SPILL_BYTES.name in settings.given else None
        budget = FileBudget(settings[COPIES_BYTES], disk_bytes_max, settings[COPIES_INDEX_BYTES])
        index_builder = IndexBuilder(lambda: services.state.catalog)
        parts = EngineParts(
            admin=services.cluster.admin,
            formats=lambda: services.formats,
            definitions=lambda: None if services.commands.is_outdated else services.state.catalog,
            catalog_of=self.catalogs.of,
            directories=TableDirectories(StreamsSettings(f"{settings.topic_prefix}table-copies", settings.streams), budget, index_builder),
            now_ms=wall_clock_ms,
            follows_all=is_server,
        )
        circuits = self.queries.circuits
        circuits.directories = TableDirectories(
            StreamsSettings(f"{settings.topic_prefix}view-rows", settings.streams), budget, index_builder
        )
        circuits.keeps_files = is_server or bool(settings.validated_streams[STATE_DIR])
        return services.followers.running(parts, keeps_files=circuits.keeps_files)

    def session(self, caller: Caller | None = None, *, shows_tombstones: bool = True, is_for_ksqldb: bool = False) -> EngineSession:
        """Without `caller`, the session has the engine's own permissions, and is not audited."""
        return EngineSession(self.parts, caller or Access().owner(None), shows_tombstones=shows_tombstones, is_for_ksqldb=is_for_ksqldb)

    def _on_change(self) -> None:
        self.queries.reconcile()
        self.catalogs.reconcile()

    async def _source_identity(self, database: DatabaseSource) -> str:
        catalog = self.catalogs.named(database.name)
        if catalog is None:
            return ""
        await catalog.catch_up()
        return "" if catalog.published.source is None else catalog.published.source.identity

    async def _sweep_copies(self) -> None:
        self.services.copies.sweep(self.services.state.catalog.sources)
        self.client_queries.forget_outdated()

    async def _check_access(self) -> None:
        self.services.activity.sweep()
        await self.queries.check_owners()

    async def _positions(self) -> PartPositions:
        # One user's costly query must neither delay the health check nor fail it.
        parts: dict[str, Mapping[TopicPartition, int | None]] = {}
        for name, runner in list(self.queries.runners.items()):
            if not runner.may_be_busy:
                for tasks in await runner.call_unless_busy(Worker.positions):
                    parts |= {f"query {name} {task}": offsets for task, offsets in tasks.items()}
        return {"the command topic": self.services.commands.positions(), **parts}

    def _problems(self) -> list[str]:
        services = self.services
        # One user's query must not take the server out of service for all users.
        failed = [
            f"query {name} has failed: {one.errors[-1]['errorMessage']}"
            for name, one in self.queries.runners.items()
            if one.has_failed and one.deployment.record.owner is None
        ]
        states = {
            "the service was terminated": services.state.is_terminated,
            "the definitions are being loaded": services.commands.is_outdated,
        }
        return [*filter(None, [services.failure]), *(text for text, applies in states.items() if applies), *failed]

    async def _reload_after_restores(self) -> None:
        """Do what a restart would, whenever the command topic has been restored or replaced."""
        services = self.services
        while (divergence := await services.commands.diverged()) and not services.state.is_terminated:
            log.warning("the command topic was restored or replaced; loading its definitions again", extra={"reason": str(divergence)})
            services.activity.stop_all("The cluster was restored")
            await self.queries.close()
            for delay_s in _RELOAD_RETRIES_S.delays():
                try:
                    await services.commands.reopen(services.reset)
                    await self.queries.start()
                    break
                except (OdradekError, TimeoutError) as error:
                    log.warning(
                        "the command topic cannot be read; retrying",
                        extra={
                            "topic": services.commands.topic,
                            "reason": str(error),
                            "help": "check that the cluster is available, and that the server may read the topic",
                        },
                    )
                    await asyncio.sleep(delay_s)

    async def _create_log_stream(self) -> None:
        processing_log = self.services.processing_log
        if self.settings[LOG_CREATES_STREAM] and processing_log.exists:
            await self.session(is_for_ksqldb=True).execute(parse_statement(processing_log.stream_statement))

    async def _run_file(self, path: Path) -> None:
        """Headless mode. The file takes the place of the command topic, and queries are numbered in its order."""
        services, session, text = self.services, self.session(is_for_ksqldb=True), ""
        # A view keeps its plan while the file is unchanged up to its statement.
        digest = hashlib.sha256()
        try:
            text = read_utf8(path)
            for statement in parse(text):
                if isinstance(statement, SetProperty | Define):
                    await session.execute(statement)
                    continue
                is_repair = isinstance(statement, ControlQuery) and statement.action == "REPARTITION"
                deletes_topics = isinstance(statement, DropSource) and (statement.delete_topic or statement.cascade)
                if not (isinstance(statement, COMMAND_STATEMENTS) or is_repair) or deletes_topics:
                    raise SqlError("A queries file can only define sources, types and persistent queries.", statement.position)
                change = Change(
                    statement=statement,
                    text=statement.text,
                    settings=session.settings,
                    permissions=session.permissions,
                    overrides=session.properties,
                )
                digest.update(f"{statement.text}{Dialect.of(change.settings.planning).settings}".encode())
                state, environment = services.state, session.permissions.environment(change.settings)
                view_plan = services.plans.plan(digest.hexdigest())
                environment = replace(environment, view_plan=view_plan, has_views_without_plans=services.plans.lacks_plans)
                with as_sql_errors():
                    outcome = await self._plan_headless(change, environment)
                    if outcome.state.replacements:
                        raise SqlError("A queries file can define a materialized view only once.", statement.position)
                    await perform(services, state, outcome, change)
                services.plans.note(digest.hexdigest(), outcome)
                services.adopt(outcome)
        except (OSError, UnicodeError, SqlError) as error:
            raise StartRefused(
                f"the queries file {path} cannot be run: {error.render(text) if isinstance(error, SqlError) else error}"
            ) from error
        if not services.state.deployments:
            raise StartRefused(f"the queries file {path} has no persistent query")

    async def _plan_headless(self, change: Change, environment: Environment) -> Outcome:
        """A query keeps the defaults with which it first ran."""
        services, state = self.services, self.services.state

        async def plan(query_defaults: list[str] | None) -> Outcome:
            chosen = replace(environment, query_defaults=query_defaults)
            _, planned = await asyncio.to_thread(plan_change, state, change, len(state.deployments), chosen)
            return planned

        if not isinstance(change.statement, CreateAsSelect | InsertSelect):
            # The query of a source table has no stored defaults.
            return await plan([] if isinstance(change.statement, CreateSource) else None)
        outcome = await plan([])
        if outcome.query_id is None:
            return outcome
        deployment = outcome.state.deployments[outcome.query_id]
        if outcome.query_id in state.deployments or await has_started(services.cluster, deployment):
            return await plan(services.plans.query_defaults(deployment.application_id))
        outcome = await plan(None)
        defaults = outcome.state.deployments[deployment.query.id].query.defaults
        await services.plans.save_query_defaults(deployment.application_id, sorted({*defaults, RUNS_EXACTLY_ONCE}))
        return outcome

    async def _on_written(self, outcome: Outcome) -> None:
        """A topic is deleted only after its queries have stopped, because their producers could create it again."""
        if outcome.command and outcome.command.start and outcome.command.start.kind == "REPLACEMENT":
            # It deletes nothing, so the cleanup after an earlier switch must not delay it.
            return
        await self.queries.cleaned_up(_CLEANUP_WAIT_S)
        if outcome.command is not None and outcome.command.indexed is not None:
            await self.queries.indexed(outcome.command.indexed, _INDEX_WAIT_S)
        failures = []
        for topic, subjects in outcome.command.delete_topics.items() if outcome.command else ():
            try:
                await self.parts.writer.delete_topic(topic, subjects)
            except SqlError as error:
                failures.append(f"The source was dropped, but its topic {topic} or its schemas could not be deleted: {error}")
        if failures:
            raise SqlError("\n".join(failures))

    async def terminate_cluster(self, topic_patterns: list[str], permissions: Permissions) -> Outcome:
        """End all queries on all servers, and delete the command topic and the matching topics that queries wrote. Raises SqlError."""
        try:
            patterns = [compile_pattern(one) for one in topic_patterns]
        except re.error as error:
            raise SqlError(f"Invalid pattern in deleteTopicList: {error}") from error
        services = self.services
        if names := sorted(services.state.catalog.databases):
            raise SqlError(f"The connectors of these sources would keep running: {', '.join(names)}.", hint="Run DROP SOURCE first.")
        if names := sorted(services.state.catalog.sinks):
            raise SqlError(f"The connectors of these sinks would keep running: {', '.join(names)}.", hint="Run DROP SINK first.")
        derived = {one.topic for one in services.state.catalog.sources.values() if one.is_derived}
        topics = [name for name in derived if any(one.fullmatch(name) for one in patterns)]
        topics = [name for name in topics if not self.settings.matches(READ_ONLY_TOPICS, name)]
        deleted = [*topics, services.commands.topic]
        for name in deleted:
            permissions.require(AclOperation.DELETE, name)
        written = await self.parts.writer.write(Change(statement=None, text="", settings=self.settings, permissions=permissions))
        for name in deleted:
            permissions.caller.audit("DELETE", "TOPIC", name)
        with as_sql_errors():
            own = await services.cluster.topic_names([self.settings.peer_topic, services.plans.topic, services.summaries.topic])
            await services.cluster.delete_topics([*deleted, *own])
        with suppress(SqlError):
            await services.cluster.delete_subjects([f"{name}-{part}" for name in topics for part in ("key", "value")])
        return written.outcome
