"""Read your own writes: makes a query wait until its tables and views have everything that their databases have committed."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, final

from odradek.changes.channels import REQUEST_KEY, barrier_topic
from odradek.client import Producer
from odradek.client.errors import ClientError
from odradek.client.history.source_groups.barrier import READING, await_barrier
from odradek.sql.catalog.databases import DatabaseSource
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE
from odradek.sql.reads.database_reads import DatabaseReads
from odradek.sql.running.persistent import PersistentQueries
from odradek.sql.server.cluster import Cluster
from odradek.sql.server.errors import Unavailable
from odradek.sql.server.permissions import Permissions
from odradek.sql.server.services import Services
from odradek.sql.server.settings import OWN_WRITES, OWN_WRITES_TIMEOUT_MS, SqlSettings
from odradek.sql.sources.source_catalogs import SourceCatalog, SourceCatalogs
from odradek.sql.syntax.queries import Query

# A source that has restarted may never respond to an earlier request.
_RESEND_S: Final = 5.0
# The clients of a barrier close after this time without a reader.
_IDLE_S: Final = 60.0
_TOKEN_RANDOM_BYTES: Final = 12


@final
class _Barrier:
    """The barrier of one source. Readers that arrive during a request share the next one."""

    def __init__(self, cluster: Cluster, prefix: str, catalog: SourceCatalog) -> None:
        self._cluster, self._prefix, self.catalog = cluster, prefix, catalog
        self._waiters: set[asyncio.Future[None]] = set()
        self._has_waiters = asyncio.Event()
        self.task: asyncio.Task[None] | None = None

    async def wait(self) -> None:
        """Raises ClientError."""
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters.add(waiter)
        self._has_waiters.set()
        try:
            while not waiter.done():
                if self.task is None or self.task.done():
                    self.task = asyncio.create_task(self._run(), name=f"sql barrier {self._prefix}")
                task = self.task
                await asyncio.wait([waiter, task], return_when=asyncio.FIRST_COMPLETED)
                if task.done() and not waiter.done():
                    if task.cancelled():
                        raise Unavailable("The server is shutting down.")
                    task.result()
            waiter.result()
        finally:
            self._waiters.discard(waiter)

    async def _run(self) -> None:
        try:
            async with self._cluster.new_producer() as producer:
                while await self._has_work():
                    covered = set(self._waiters)
                    if await self._pass(producer, covered):
                        for waiter in covered:
                            waiter.set_result(None)
                        self._waiters -= covered
        except ClientError as error:
            for waiter in self._waiters:
                waiter.set_exception(error)
            self._waiters.clear()

    async def _pass(self, producer: Producer, covered: set[asyncio.Future[None]]) -> bool:
        """Return False if these readers have stopped waiting. A repeated request keeps its token, so a late response still counts."""
        catalog, token = self.catalog, secrets.token_urlsafe(_TOKEN_RANDOM_BYTES)
        with catalog.confirmation(token) as confirmation:
            while not covered.isdisjoint(self._waiters) and catalog is self.catalog:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_RESEND_S):
                        await self._request(producer, token, confirmation)
                    return True
        return False

    async def _request(self, producer: Producer, token: str, confirmation: asyncio.Event) -> None:
        if not self.catalog.is_listed:
            await self.catalog.catch_up()
        if self.catalog.is_of_earlier_release:
            async with self._cluster.new_consumer(extra=dict(READING)) as consumer:
                await await_barrier(producer, consumer, self._prefix)
        else:
            await producer.send(barrier_topic(self._prefix), token.encode(), key=REQUEST_KEY, partition=0)
            await confirmation.wait()

    async def _has_work(self) -> bool:
        if not self._waiters:
            self._has_waiters.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_waiters.wait(), _IDLE_S)
        return self._has_waiters.is_set()


@final
class FreshReads:
    """The barriers use the server's identity, so a reader needs no permission beyond those for the read."""

    def __init__(self, services: Services, queries: PersistentQueries, catalogs: SourceCatalogs, databases: DatabaseReads) -> None:
        self._services, self._queries, self._catalogs, self._databases = services, queries, catalogs, databases
        # By topic prefix.
        self._barriers: dict[str, _Barrier] = {}

    async def close(self) -> None:
        tasks = [barrier.task for barrier in self._barriers.values() if barrier.task is not None]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    async def prepare(self, query: Query, permissions: Permissions, settings: SqlSettings, *, needs_rows: bool = True) -> None:
        """Call this in place of `DatabaseReads.prepare`. A definition needs only the latest columns. Raises SqlError and ClientError."""
        timeout_s = settings[OWN_WRITES_TIMEOUT_MS] / 1_000
        cause = "the permissions of its topics could not be checked"
        remedy = "Run the query again."
        try:
            async with asyncio.timeout(timeout_s):
                names, databases = self._databases.inputs(query, permissions)
                await self._authorize(names, permissions)
                cause = "a source has not confirmed that it has published all commits of its database"
                remedy = "It may be stopped, disconnected or behind. Its owner sees that in SHOW SOURCES."
                for database in databases:
                    await self._barrier(database).wait()
                    await self._catalogs.of(database).catch_up()
                    await self._catalogs.of(database).declare_tables()
                if not needs_rows:
                    return
                cause = "a table is being read from its database in full"
                await self._databases.prepare(query, permissions, settings)
                cause = "a view has not processed the changes yet"
                remedy = "SHOW VIEWS has its progress."
                await self._catch_up(self._databases.inputs(query, permissions)[0])
        except TimeoutError:
            message = f"The query cannot include the latest writes within {timeout_s:g} s: {cause}."
            raise _incomplete(message, f"{remedy} To wait longer, raise {OWN_WRITES_TIMEOUT_MS.name}.") from None

    def _barrier(self, database: DatabaseSource) -> _Barrier:
        prefix, catalog = database.topic_prefix, self._catalogs.of(database)
        if prefix not in self._barriers:
            self._barriers[prefix] = _Barrier(self._services.cluster, prefix, catalog)
        # The source may have been dropped and created again.
        self._barriers[prefix].catalog = catalog
        return self._barriers[prefix]

    async def _authorize(self, names: Sequence[str], permissions: Permissions) -> None:
        sources = self._services.state.catalog.sources
        for topic in [sources[name].topic for name in names]:
            await permissions.read(topic)

    async def _catch_up(self, names: Sequence[str]) -> None:
        self._queries.demand(names)
        while True:
            feeding = self._queries.upstream(names)
            await self._queries.catch_up(names, is_urgent=True)
            # Otherwise a view has switched to its replacement meanwhile.
            if [deployment.query.id for deployment in self._queries.upstream(names)] == [deployment.query.id for deployment in feeding]:
                break
        for deployment in feeding:
            runner = self._queries.runners.get(deployment.query.id)
            if runner is None or deployment.is_paused or not runner.is_active:
                message = "The query cannot include the latest writes, because a view or a query that feeds it is paused or has failed."
                raise _incomplete(message, f"Its owner sees that in SHOW QUERIES. To read it as it is, set {OWN_WRITES.name} to false.")


def _incomplete(message: str, hint: str) -> SqlError:
    error = SqlError(message, hint=hint)
    error.sqlstate = INCOMPLETE
    return error
