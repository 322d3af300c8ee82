"""Assembles a worker. It starts the REST server, which reports 503 at first, then loads the state, and then joins the group.

If its internal topics are rewound, everything but the REST server is assembled again.

async with serving_worker(settings, Catalog.installed()) as worker: ...
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path
from socket import gethostname
from typing import Any, Final, final

from starlette.types import Receive, Scope, Send

from odradek.base.backoff import Backoff
from odradek.base.errors import StartRefused
from odradek.base.json_value import compact_json
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.client.history.core.divergence import LogDiverged
from odradek.connect.access.admission import Admission
from odradek.connect.access.rights import Rights
from odradek.connect.client_settings import ClientSettings
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.copying.metrics import copy_families
from odradek.connect.core.configs import session_key_record
from odradek.connect.core.group_messages import Claim
from odradek.connect.core.override_policy import policy_of
from odradek.connect.core.worker_settings import EXACTLY_ONCE_SUPPORT, WorkerSettings
from odradek.connect.error_redaction import error_redactor, redacted_trace
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.settings import settings_from
from odradek.connect.routes.connectors import ConnectorRoutes
from odradek.connect.routes.copies import CopyRoutes
from odradek.connect.routes.databases import DatabaseRoutes
from odradek.connect.routes.guard import Guard
from odradek.connect.routes.letters import LetterRoutes
from odradek.connect.routes.offsets import OffsetRoutes
from odradek.connect.routes.server import ServerRoutes
from odradek.connect.routes.slots import SlotRoutes
from odradek.connect.routes.tables import TableRoutes
from odradek.connect.routes.usage import UsageRoutes
from odradek.connect.store.cluster_mode import exactly_once_support
from odradek.connect.store.fork_guard import is_fork, stop_copied_connectors
from odradek.connect.store.memory_store import MemoryStore
from odradek.connect.store.offsets_file import TOPIC_PREFIX, defaults_revision, offsets_topic, save_topic
from odradek.connect.store.state import Kind, State, Store
from odradek.connect.store.topic_store import TopicStore
from odradek.connect.worker import metrics, signing
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.fencing import Fencing
from odradek.connect.worker.letters import LetterBox
from odradek.connect.worker.membership import GroupMember, Membership, SoleMember
from odradek.connect.worker.offsets import ConnectorOffsets
from odradek.connect.worker.progress import hanging_tasks, retrying_tasks, sink_positions
from odradek.connect.worker.publishing import Publisher
from odradek.connect.worker.recent_logs import RecentLogs
from odradek.connect.worker.status_writer import StatusWriter
from odradek.connect.worker.upgrades import adopt_positions
from odradek.connect.worker.worker import Worker
from odradek.protocol.standby import StandbyStatus
from odradek.services.core.progress import STALL_S, PartPositions
from odradek.services.group_access import GroupAccess, group_access
from odradek.services.health import ServiceHealth
from odradek.services.state_replicas import REPLICAS_CHECK_S, StateReplicas
from odradek.services.state_topics import TopicPlan
from odradek.web.access.caller import Need
from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.application import JsonApplication, Reply, json_route
from odradek.web.host import HostSettings, hosting
from odradek.web.metrics import HttpMetrics
from odradek.web.periodic import repeating
from odradek.web.refusal import HttpRefusal
from odradek.web.serving import Served

log = logging.getLogger("odradek")

KEY_CHECK_S: Final = 1.0
RELOAD_BACKOFF: Final = Backoff(0.5, 10.0)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerPlan:
    """`config` is the complete worker configuration. A standalone worker (`is_alone`) keeps its connectors in memory."""

    config: Mapping[str, str]
    host: HostSettings
    is_alone: bool = False
    access: AccessSettings = field(default_factory=AccessSettings)
    # Verifies the other workers. None trusts the system's CAs.
    peer_tls: ssl.SSLContext | None = None
    standby_status: Callable[[], StandbyStatus | None] = lambda: None


@final
@dataclass(frozen=True, slots=True)
class _Assembly:
    """A worker with one history of the internal topics. `topics` is None if the offsets are in a file."""

    application: JsonApplication
    connectors: Connectors
    running: asyncio.Task[None]
    topics: TopicStore | None
    is_alone: bool


@final
@dataclass(frozen=True, slots=True)
class ServingWorker:
    """`ended` completes with an exception when the worker fails. `connectors` is for use at startup."""

    url: str
    port: int
    group: str
    connectors: Connectors
    ended: asyncio.Task[None]


@final
class _StartingApplication:
    """Responds with 503 until the real application is set."""

    def __init__(self) -> None:
        self.application: JsonApplication | None = None

    def need(self, scope: Scope) -> Need | None:
        # The application can be replaced while the caller is authenticated.
        scope["odradek.application"] = self.application
        return Need.NOTHING if self.application is None else self.application.need(scope)

    def problems(self) -> Sequence[str]:
        return ["the worker is loading its state"] if self.application is None else self.application.problems()

    async def reject(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal) -> None:
        await (self.application or JsonApplication([])).reject(scope, receive, send, refusal)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self.application is not None and self.application is scope["odradek.application"]:
            await self.application(scope, receive, send)
            return
        is_health = scope["path"] == "/health"
        message = "Worker is still starting up."
        body = compact_json({"status": "starting", "message": message} if is_health else {"error_code": 503, "message": message})
        await send({"type": "http.response.start", "status": 503, "headers": [(b"content-type", b"application/json")]})
        await send({"type": "http.response.body", "body": body})


@asynccontextmanager
async def serving_worker(plan: WorkerPlan, catalog: Catalog) -> AsyncIterator[ServingWorker]:
    """Run a worker for the duration of the `async with` block.

    Raises:
        StartRefused: a setting, an internal topic or the address is unusable.
        ClientError: the cluster is unreachable.
    """
    providers = ConfigProviders.of(plan.config)
    config = providers.resolved(plan.config)
    settings = settings_from(WorkerSettings, config)
    policy_of(config)
    client = ClientSettings(config, providers=providers)
    starting = _StartingApplication()
    logs = RecentLogs()
    host = replace(plan.host, allowed_hosts=[*plan.host.allowed_hosts, settings.rest_advertised_host_name or "localhost"])
    async with AsyncExitStack() as stack:
        access = await stack.enter_async_context(open_access("connect", plan.access, config))
        served = await stack.enter_async_context(hosting(starting, host, access))
        url = _url(served, settings)
        log.addHandler(logs)
        stack.callback(log.removeHandler, logs)
        for handler in {*log.handlers, *logging.root.handlers}:
            handler.addFilter(providers.filter)
            stack.callback(handler.removeFilter, providers.filter)
        assemble = partial(_assembled, plan, catalog, settings, client, url, logs, Rights(access, catalog, settings, client))
        current = await stack.enter_async_context(AsyncExitStack())
        first = await current.enter_async_context(assemble())
        starting.application = first.application
        running = asyncio.create_task(_supervise(first, current, assemble, starting), name="supervisor")
        try:
            yield ServingWorker(url, served.port, settings.group_id, first.connectors, running)
        finally:
            running.cancel()
            await asyncio.wait([running])


async def _supervise(
    assembly: _Assembly, stack: AsyncExitStack, assemble: Callable[[], AbstractAsyncContextManager[_Assembly]], server: _StartingApplication
) -> None:
    """Replace the assembly in `stack` whenever its topics diverge. Raises the error that ends the worker."""
    while (divergence := await _divergence_of(assembly)) is not None:
        if assembly.is_alone:
            # Its connectors are only in memory, so it cannot reload them.
            raise StartRefused(f"{divergence}. Start the worker again, and its sources resume at the offsets that the topic has now")
        log.warning(
            "Connect's internal topics were rewound; reloading connectors and offsets",
            extra={"reason": str(divergence), "help": "repeat the connector changes that were made after the backup"},
        )
        server.application = None
        await stack.aclose()
        for delay_s in RELOAD_BACKOFF.delays():
            try:
                assembly = await stack.enter_async_context(assemble())
                break
            except (ClientError, StartRefused) as error:
                log.warning("cannot read Connect's internal topics", extra={"reason": str(error)})
                await asyncio.sleep(delay_s)
        server.application = assembly.application


async def _divergence_of(assembly: _Assembly) -> LogDiverged | None:
    """None if the worker has ended first."""
    diverged: asyncio.Future[LogDiverged] = asyncio.ensure_future(assembly.topics.diverged()) if assembly.topics else asyncio.Future()
    try:
        either: list[asyncio.Future[Any]] = [diverged, assembly.running]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        return diverged.result() if diverged.done() else assembly.running.result()
    finally:
        diverged.cancel()


@asynccontextmanager
async def _assembled(
    plan: WorkerPlan, catalog: Catalog, settings: WorkerSettings, client: ClientSettings, url: str, logs: RecentLogs, rights: Rights
) -> AsyncIterator[_Assembly]:
    config, providers = client.worker, client.providers
    async with AsyncExitStack() as stack:
        state = State()
        store: Store
        topics: TopicStore | None
        membership: Membership
        if plan.is_alone:
            store, settings = await _standalone_store(stack, settings, client, state)
            topics = store.offset_store
            config = {**config, EXACTLY_ONCE_SUPPORT: "enabled" if settings.is_exactly_once else "disabled"}
            membership = SoleMember(state.configs, url)
        else:
            store = topics = await stack.enter_async_context(TopicStore(_topics(settings, config), client, state))
            support = await exactly_once_support(store, settings)
            settings, config = replace(settings, exactly_once_source_support=support), {**config, EXACTLY_ONCE_SUPPORT: support}
            if await is_fork(plan.standby_status(), client):
                await stop_copied_connectors(topics)
            access = await stack.enter_async_context(_group_access(settings, client, url))
            membership = GroupMember(settings, state.configs, access, store.catch_up)
        statuses = StatusWriter(store, url.partition("://")[2], partial(redacted_trace, catalog, providers))
        logs.redact = lambda name, line: error_redactor(None, state.configs.connectors.get(name, {}), providers)(line)
        connectors = Connectors(
            catalog,
            store,
            membership,
            statuses,
            lambda name, task: worker.restart_task(name, task),
            config,
            providers,
            plan.peer_tls,
            Admission(rights, state),
            settings,
        )
        fencing = Fencing(connectors, settings, client)
        publish = Publisher(connectors).publish
        worker = Worker(
            settings, config, providers, catalog, store, membership, statuses, publish, fencing.fence, rights, plan.standby_status
        )
        offsets = ConnectorOffsets(connectors, client, settings)

        async def positions() -> PartPositions:
            own = {} if topics is None else {"the reader of the internal topics": topics.positions()}
            return {**own, **sink_positions(worker.working_tasks(), client)}

        def membership_problems() -> list[str]:
            return [] if membership.place.leader_url else ["the worker is not a member of its group"]

        def other_problems() -> list[str]:
            # The first join is not worth a warning.
            now_s, tasks = time.monotonic(), worker.working_tasks()
            problems = membership_problems() if now_s - started_s > STALL_S else []
            return problems + retrying_tasks(tasks, now_s) + hanging_tasks(tasks, client, now_s)

        async def accepts_requests(_: object) -> Reply:
            """Unlike /readyz, this ignores tasks: a load balancer must keep the route by which a stalled connector is repaired."""
            is_ready = health.has_brokers and not membership_problems()
            return Reply(compact_json({"ready": is_ready}), 200 if is_ready else 503)

        started_s = time.monotonic()
        admin = await stack.enter_async_context(Admin(settings=client.admin()))
        health = await stack.enter_async_context(ServiceHealth("connect", admin.requester, positions, other_problems=other_problems))
        if topics is not None:
            replicas = StateReplicas(admin, {topic.name: topic.replicas for topic in topics.plans.values()})
            await stack.enter_async_context(repeating(replicas.complete, REPLICAS_CHECK_S))
        databases = DatabaseRoutes(connectors, offsets)
        endpoints = [
            *ConnectorRoutes(connectors, databases).routes(),
            *databases.routes(),
            *OffsetRoutes(connectors, offsets, statuses, settings).routes(),
            *TableRoutes(connectors, offsets).routes(),
            *CopyRoutes(connectors).routes(),
            *SlotRoutes(connectors).routes(),
            *LetterRoutes(LetterBox(connectors, client)).routes(),
            *UsageRoutes(connectors, is_alone=plan.is_alone, offsets_topic=topics and topics.plans[Kind.OFFSET].name).routes(),
            *ServerRoutes(connectors, logs, worker.log_levels, fencing).routes(),
        ]
        application = JsonApplication(
            [*map(Guard(connectors).route, endpoints), json_route("GET", "/health/ready", accepts_requests, Need.NOTHING)],
            problems=lambda: health.problems() or membership_problems(),
            metrics=HttpMetrics(
                metrics.PREFIX,
                lambda: chain(
                    health.families(),
                    copy_families(url.partition("://")[2], state),
                    metrics.families(
                        url.partition("://")[2],
                        state.statuses.by_task,
                        worker.record_counts(),
                        worker.dropped_counts(),
                        is_leader=membership.place.is_leading,
                    ),
                ),
            ),
        )
        running = asyncio.create_task(worker.run(), name="worker")
        keys = asyncio.create_task(_renew_keys(connectors), name="session keys")
        adoption = asyncio.create_task(adopt_positions(connectors, offsets), name="sink positions")
        try:
            yield _Assembly(application, connectors, running, topics, plan.is_alone)
        finally:
            keys.cancel()
            adoption.cancel()
            running.cancel()
            await asyncio.wait([running, keys, adoption])


def _url(served: Served, settings: WorkerSettings) -> str:
    """The URL advertised to other workers. A server that listens on all interfaces advertises its host name."""
    host = settings.rest_advertised_host_name or (gethostname() if served.host in ("", "*", "0.0.0.0", "::") else served.host)
    return Served(host, settings.rest_advertised_port or served.port, served.scheme).url


async def _standalone_store(
    stack: AsyncExitStack, settings: WorkerSettings, client: ClientSettings, state: State
) -> tuple[MemoryStore, WorkerSettings]:
    """Also returns the settings for that store. An offsets topic gives its name to the transactional ids too."""
    file = None if settings.offset_storage_file_filename is None else Path(settings.offset_storage_file_filename)
    topic = offsets_topic(file, settings)
    state.configs.new_defaults_revision = defaults_revision(file)
    if file is None or topic is None:
        async with Admin(settings=client.admin()) as admin:
            cluster_id = (await admin.describe_cluster()).cluster_id
        return MemoryStore(state, file, cluster_id), settings
    topic_plan = TopicPlan(name=topic, partitions=1, replicas=settings.offset_storage_replication_factor, settings={})
    try:
        topic_store = await stack.enter_async_context(TopicStore({Kind.OFFSET: topic_plan}, client, state))
    except StartRefused as error:
        raise StartRefused(
            f"{error}. A standalone worker keeps the offsets of exactly-once sources in that topic. Give its user all permissions on the "
            f"topics and transactional ids with the prefix {TOPIC_PREFIX}, or start a new worker with {EXACTLY_ONCE_SUPPORT}=disabled"
        ) from error
    save_topic(file, topic)
    support = settings.exactly_once_source_support or "enabled"
    settings = replace(settings, group_id=topic, offset_storage_topic=topic, exactly_once_source_support=support)
    return MemoryStore(state, None, topic_store.cluster_id, topic_store), settings


def _topics(settings: WorkerSettings, config: Mapping[str, str]) -> dict[Kind, TopicPlan]:
    def given(kind: str) -> dict[str, str]:
        prefix, own = f"{kind}.storage.", ("topic", "partitions", "replication.factor", "file.filename")
        found = {name.removeprefix(prefix): text for name, text in config.items() if name.startswith(prefix)}
        return {name: text for name, text in found.items() if name not in own}

    return {
        Kind.CONFIG: TopicPlan(
            name=settings.config_storage_topic, partitions=1, replicas=settings.config_storage_replication_factor, settings=given("config")
        ),
        Kind.OFFSET: TopicPlan(
            name=settings.offset_storage_topic,
            partitions=settings.offset_storage_partitions,
            replicas=settings.offset_storage_replication_factor,
            settings=given("offset"),
        ),
        Kind.STATUS: TopicPlan(
            name=settings.status_storage_topic,
            partitions=settings.status_storage_partitions,
            replicas=settings.status_storage_replication_factor,
            settings=given("status"),
        ),
    }


def _group_access(settings: WorkerSettings, client: ClientSettings, url: str) -> AbstractAsyncContextManager[GroupAccess]:
    return group_access(
        settings.group_id,
        client.consumer({}),
        kind="odradek-connect",
        url=url,
        url_in=lambda metadata: Claim.read(metadata).url,
    )


async def _renew_keys(connectors: Connectors) -> None:
    """While this worker is the leader, periodically rotate the session key with which workers sign requests."""
    while True:
        now_ms = round(time.time() * 1_000)
        if connectors.membership.place.is_leading and signing.is_due(connectors.store.state.configs.session_key, now_ms):
            # A failed write is retried in the next iteration.
            with suppress(HttpRefusal):
                await connectors.write([session_key_record(signing.new_key(now_ms))])
        await asyncio.sleep(KEY_CHECK_S)
