"""The HTTP server of an instance: store queries, status and metrics. `query.listener` enables it.

Any instance answers any query. It reads other instances' partitions through their `/local` route, which never forwards, and passes the
caller's credentials along, so all instances need the same users file. Any group member can advertise any address, so credentials go only
to loopback, or to a server that `query.ssl.ca.location` verifies.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial, wraps
from http.client import HTTPException
from typing import Final, final

import msgspec
from starlette.requests import Request

from odradek.base.errors import StartRefused
from odradek.net.loopback import is_loopback
from odradek.net.renewing_tls import trusting_context
from odradek.services.health import ServiceHealth
from odradek.streams.assignment.task_id import HostInfo, parse_host
from odradek.streams.query import metrics
from odradek.streams.query.http_format import page_json, parse_query
from odradek.streams.query.model import InvalidQuery, Page, Query, StoreUnavailable, UnknownStore
from odradek.streams.query.routing import TIMEOUT_S, Router
from odradek.streams.query.scans import StoreCodec, queryable_stores
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.status import State, WorkerStatus, distinct_warnings, dropped_by_reason, input_records
from odradek.streams.runtime.worker_process import WorkerFailed
from odradek.streams.settings import DEAD_LETTER_TOPIC, LATE_TOPIC, QUERY_CA, QUERY_CERTIFICATE, QUERY_KEY, QUERY_KEY_PASSWORD, QUERY_USERS
from odradek.streams.topology.diagram import external_topics, graph
from odradek.web.access.caller import Need
from odradek.web.application import JsonApplication, Reply, json_route
from odradek.web.exchange import exchanged
from odradek.web.host import HostSettings
from odradek.web.metrics import PATH as METRICS_PATH
from odradek.web.metrics import HttpMetrics
from odradek.web.program_server import serving_program
from odradek.web.refusal import HttpRefusal
from odradek.web.serving import ServerAddress, TlsFiles

log = logging.getLogger("odradek.streams")

# Each query in progress holds up to a page per instance. Reads for other instances do not wait on the network, and are not counted.
QUERIES_MAX: Final = 64
_REQUEST_BYTES_MAX: Final = 1 << 20
_RETRY: Final = {"Retry-After": "1"}


@dataclass(frozen=True, slots=True)
class _LocalRead:
    application_id: str
    query: Query
    partitions: frozenset[int]


@asynccontextmanager
async def serving_queries(instance: Instance) -> AsyncIterator[None]:
    """Serve during the block. Raises StartRefused if the address, the users file or a certificate cannot be used."""

    def state_problems() -> list[str]:
        return [] if instance.state is State.RUNNING else [f"the instance is {instance.state.value}"]

    async with (
        instance.admin() as admin,
        ServiceHealth("streams", admin.requester, instance.positions) as health,
        _serving(instance, health, lambda: health.problems() + state_problems()),
    ):
        yield


@asynccontextmanager
async def _serving(instance: Instance, health: ServiceHealth, problems: Callable[[], list[str]]) -> AsyncIterator[None]:
    settings = instance.settings
    listener, users, certificate = settings.query_listener, settings[QUERY_USERS], settings[QUERY_CERTIFICATE]
    assert listener is not None
    tls = TlsFiles(certificate=certificate, key=settings[QUERY_KEY], password=settings[QUERY_KEY_PASSWORD]) if certificate else None
    try:
        peer_tls = trusting_context(settings[QUERY_CA]) if tls else None
    except OSError as error:
        raise StartRefused(f"the CA certificates in {settings[QUERY_CA]} cannot be used: {error}") from error
    routes = _Routes(instance, peer_tls, problems)
    is_local = is_loopback(listener.host)
    application = JsonApplication(
        [
            json_route("GET", "/status", routes.status, Need.READ),
            json_route("GET", "/topology", routes.topology, Need.READ),
            json_route("GET", "/stores", routes.stores, Need.READ),
            json_route("GET", "/stores/{store:segment}", _with_statuses(routes.query), Need.READ),
            json_route("GET", "/stores/{store:segment}/partitions", _with_statuses(routes.partitions), Need.READ),
            json_route("POST", "/local", _with_statuses(routes.read_local), Need.READ),
        ],
        body_bytes_max=_REQUEST_BYTES_MAX,
        metrics=HttpMetrics(
            metrics.PREFIX, lambda: [*metrics.families(instance.state, routes.workers), *health.families()], refresh=routes.refresh
        ),
        problems=problems,
        guard=None if users is not None or is_local else _allow_only_status,
    )
    names = [] if settings.endpoint is None else [settings.endpoint.host]
    host = HostSettings(address=ServerAddress(listener.host, listener.port), tls=tls, allowed_hosts=names, host_option="application.server")
    async with serving_program("streams", application, host, users) as served:
        log.info("serving queries and metrics", extra={"url": served.url})
        if users is None and not is_local:
            log.warning("the query server has no authentication and is not limited to loopback; set query.users.file")
        yield


def _allow_only_status(request: Request) -> None:
    """A listener that was opened for health checks and metrics must not expose the state."""
    if request.scope["path"] not in ("/status", METRICS_PATH):
        raise HttpRefusal(403, "query.listener is not a loopback address, so queries need authentication; set query.users.file")


def _with_statuses(handler: Callable[[Request], Awaitable[object]]) -> Callable[[Request], Awaitable[object]]:
    @wraps(handler)
    async def handle(request: Request) -> object:
        try:
            return await handler(request)
        except InvalidQuery as error:
            raise HttpRefusal(400, str(error)) from error
        except UnknownStore as error:
            raise HttpRefusal(404, str(error)) from error
        except StoreUnavailable as error:
            raise HttpRefusal(503, str(error), headers=_RETRY) from error

    return handle


@final
class _Routes:
    def __init__(self, instance: Instance, peer_tls: ssl.SSLContext | None, problems: Callable[[], list[str]]) -> None:
        self._problems = problems
        self.workers: list[WorkerStatus] = []
        self._instance = instance
        self._peer_tls = peer_tls
        self._router = Router(instance)
        self._queries = asyncio.Semaphore(QUERIES_MAX)

    async def refresh(self) -> None:
        """Update `workers`. If a worker does not answer, only the instance's state is reported."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                self.workers = await self._instance.status()
        except WorkerFailed, TimeoutError:
            self.workers = []

    async def status(self, request: Request) -> Reply:
        await self.refresh()
        tasks = [
            {
                "id": str(task.id),
                "worker": worker.number,
                "role": task.role,
                "lag": sum(task.lag.values()),
                "restore_remaining": sum(one.remaining for one in task.restoration),
                "dropped": dropped_by_reason([task]),
            }
            for worker in self.workers
            for task in worker.tasks
        ]
        state, problems = self._instance.state, self._problems()
        body = {
            "application": self._instance.settings.application_id,
            "state": state.value,
            "tasks": tasks,
            "topics": self._topics(),
            "warnings": distinct_warnings(self.workers),
            "problems": problems,
            "processed": input_records((task for worker in self.workers for task in worker.tasks), self._instance.topology),
        }
        return Reply(msgspec.json.encode(body), 503 if problems else 200)

    def _topics(self) -> dict[str, object]:
        settings = self._instance.settings
        return external_topics(self._instance.topology) | {"dead_letter": settings[DEAD_LETTER_TOPIC], "late": settings[LATE_TOPIC]}

    async def topology(self, request: Request) -> object:
        return graph(self._instance.topology)

    async def stores(self, request: Request) -> object:
        topology = self._instance.topology
        stores = queryable_stores(topology).items()
        return [{"store": name, "kind": spec.kind, "global": name in topology.global_stores} for name, spec in stores]

    async def partitions(self, request: Request) -> object:
        hosts = await self._router.hosts(StoreCodec(self._instance.topology, request.path_params["store"]).spec.name)
        return [
            {"partition": index, "active": one.active and str(one.active), "standbys": list(map(str, one.standbys))}
            for index, one in hosts.items()
        ]

    async def query(self, request: Request) -> Reply:
        codec = StoreCodec(self._instance.topology, request.path_params["store"])
        asked = parse_query(codec, request.query_params)
        if self._queries.locked():
            raise HttpRefusal(429, f"{QUERIES_MAX} queries are already in progress", headers=_RETRY)
        async with self._queries:
            partitions = await self._router.partitions(asked.query, asked.partition, searches_all=asked.searches_all)
            page = await self._router.read(asked.query, partitions, partial(self._read_remote, request.headers.get("authorization")))
        return Reply(page_json(codec, page, is_raw=asked.is_raw))

    async def read_local(self, request: Request) -> Reply:
        try:
            read = msgspec.json.decode(request.state.body, type=_LocalRead)
        except msgspec.DecodeError as error:
            raise InvalidQuery(f"the request is not valid: {error}") from error
        if read.application_id != self._instance.settings.application_id:
            raise InvalidQuery("this address belongs to another application")
        return Reply(msgspec.json.encode(await self._router.read_local(read.query, read.partitions)))

    async def _read_remote(self, authorization: str | None, host: HostInfo, query: Query, partitions: Collection[int]) -> Page:
        if parse_host(str(host)) != host:
            raise StoreUnavailable(f"a group member advertises the invalid address {str(host)!r}")
        url = f"{'https' if self._peer_tls else 'http'}://{host}"
        body = msgspec.json.encode(_LocalRead(self._instance.settings.application_id, query, frozenset(partitions)))
        headers = {"Content-Type": "application/json"}
        if authorization is not None and self._instance.settings[QUERY_USERS] is not None:
            if not is_loopback(host.host) and self._instance.settings[QUERY_CA] is None:
                raise StoreUnavailable(f"the instance at {host} cannot be verified, so it gets no credentials; set query.ssl.ca.location")
            headers["Authorization"] = authorization
        try:
            async with asyncio.timeout(TIMEOUT_S):
                reply = await exchanged(url, "POST", "/local", body, headers, timeout_s=TIMEOUT_S, tls=self._peer_tls)
            if reply.status != 200:
                raise StoreUnavailable(f"the instance at {host} answered {reply.status}: {reply.body[:300].decode(errors='replace')}")
            return msgspec.json.decode(reply.body, type=Page)
        except (OSError, HTTPException, msgspec.DecodeError) as error:
            raise StoreUnavailable(f"the instance at {host} did not answer: {str(error) or 'timed out'}") from error
