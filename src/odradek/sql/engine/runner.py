"""Runs one persistent query on this server, and restarts it after a failure."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, final

from odradek.sql.engine.services import Services
from odradek.sql.engine.settings import ERRORS_KEPT, RETRY_INITIAL_MS, RETRY_MAX_MS, SHUTDOWN_TIMEOUT_MS, SqlSettings
from odradek.sql.engine.state import Deployment
from odradek.sql.errors import SqlError
from odradek.sql.planner.topology import RunnableQuery, build
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.errors import RecordError
from odradek.streams.query.routing import Router
from odradek.streams.query.scans import StoreCodec
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.settings import StreamsSettings

log = logging.getLogger("odradek.sql")

# The client id of an engine that runs inside a shell or a program. It has no endpoint, so it must not take partitions from a server.
_EMBEDDED_CLIENT: Final = "odradek-sql-embedded"
_MEMBERS_CHECK_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class Running:
    """The Streams instance of a query. `codec` is set if the query materializes a table."""

    query: RunnableQuery
    instance: Instance
    router: Router
    codec: StoreCodec | None


def build_query(services: Services, deployment: Deployment, extra: dict[str, str] | None = None) -> RunnableQuery:
    """Build the topology of a persistent query. This may block on the registry."""
    record = deployment.record
    # Committed offsets implement "latest", so a partition without one is new or internal, and must be read from its start.
    streams = SqlSettings(services.settings.given | record.streams_properties).streams | {"auto.offset.reset": "earliest"} | (extra or {})
    # A server that was stalled during DROP ... DELETE TOPIC would otherwise create the topic again.
    streams["producer.allow.auto.create.topics"] = "false"
    environment = replace(services.environment(services.settings), settings=record.original_properties)
    on_failure = partial(services.processing_log.record, deployment.query.id)
    return build(deployment.query.plan, deployment.application_id, streams, environment, log=on_failure)


@final
class QueryRunner:
    """Without an `endpoint`, the engine is embedded, and runs the query only while no server does."""

    def __init__(self, services: Services, deployment: Deployment, endpoint: HostInfo | None, is_paused: Callable[[], bool]) -> None:
        self.deployment = deployment
        self.running: Running | None = None
        self.errors: deque[dict[str, Any]] = deque(maxlen=services.settings[ERRORS_KEPT])
        self.has_failed = False
        self.runs_elsewhere = False
        # Whether a pull query has waited for the records that were there when the query started.
        self.is_warm = False
        self._services = services
        self._endpoint = endpoint
        self._is_paused = is_paused
        self._stopping = asyncio.Event()

    @property
    def status(self) -> str:
        return "ERROR" if self.has_failed else "PAUSED" if self._is_paused() else "RUNNING"

    def stop(self) -> None:
        """Make `run` commit and return."""
        self._stopping.set()

    async def run(self) -> None:
        settings, clock = self._services.settings, asyncio.get_running_loop().time
        backoff_s = initial_s = settings[RETRY_INITIAL_MS] / 1_000
        maximum_s = settings[RETRY_MAX_MS] / 1_000
        while not self._stopping.is_set():
            started_s = clock()
            try:
                self.runs_elsewhere = self._endpoint is None and bool(await self._members())
                if not self.runs_elsewhere:
                    await self._run_instance()
                await self._sleep(_MEMBERS_CHECK_S)
            except Exception as error:
                self._note(error)
                backoff_s = initial_s if clock() - started_s > maximum_s else backoff_s
                await self._sleep(backoff_s)
                backoff_s = min(2 * backoff_s, maximum_s)

    async def _sleep(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stopping.wait()

    async def _members(self) -> list[str]:
        return await self._services.cluster.member_client_ids(self.deployment.application_id)

    async def _run_instance(self) -> None:
        services, deployment = self._services, self.deployment
        extra = {"client.id": _EMBEDDED_CLIENT} if self._endpoint is None else {"application.server": str(self._endpoint)}
        query = await asyncio.to_thread(build_query, services, deployment, extra)
        topology = query.app.topology()
        instance = Instance(
            topology, StreamsSettings(deployment.application_id, query.app.settings), Environment(is_paused=self._is_paused)
        )
        codec = None if query.table is None else StoreCodec(topology, query.table.store)
        await instance.start()
        self.running = Running(query, instance, Router(instance), codec)
        waits = [asyncio.ensure_future(one) for one in (instance.wait(), self._stopping.wait(), self._watch(instance))]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.running = None
            for one in waits:
                one.cancel()
            await asyncio.gather(*waits, return_exceptions=True)
            await instance.close(timeout_s=services.settings[SHUTDOWN_TIMEOUT_MS] / 1_000)

    async def _watch(self, instance: Instance) -> None:
        """Clear the error status once the query makes progress. In an embedded engine, return when another member joins the group."""
        while True:
            await asyncio.sleep(_MEMBERS_CHECK_S)
            if self.has_failed and any(worker.counters.commits for worker in await instance.status()):
                self.has_failed = False
            if self._endpoint is None:
                with suppress(Exception):
                    if not all(client_id.startswith(_EMBEDDED_CLIENT) for client_id in await self._members()):
                        return

    def _note(self, error: Exception) -> None:
        query_id = self.deployment.query.id
        self.has_failed = True
        kind = "USER" if isinstance(error, RecordError | SqlError) else "SYSTEM"
        self.errors.append({"timestamp": time.time_ns() // 1_000_000, "errorMessage": str(error) or repr(error), "type": kind})
        log.error("a persistent query failed and will be restarted", extra={"query": query_id, "reason": str(error) or repr(error)})
        self._services.processing_log.record_crash(query_id, error)
