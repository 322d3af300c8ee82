"""Read your own writes: makes a query wait until its tables and views have everything that their databases have committed.

A *barrier* has the source confirm that its topics have every commit so far. A client that gives its commit's position needs none, unless
the follower does not soon see that position: the database's log may have advanced without a change to any followed table.
An LSN without a timeline needs one barrier, because another server may have had the same LSN before a failover.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, final

from odradek.changes.channels import REQUEST_KEY, barrier_topic
from odradek.changes.commits.positions import identifies_server, parse_position
from odradek.client import Producer
from odradek.client.errors import ClientError
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import CommonTable, Query, SourceRef
from odradek.sql.runtime.circuits.circuit import Circuit
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog, SourceCatalogs
from odradek.sql.runtime.followed.session_versions import SessionVersions
from odradek.sql.runtime.followed.source_follower import SourceFollower
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import DENIED_OVERRIDES, OWN_WRITES, OWN_WRITES_POSITION, OWN_WRITES_TIMEOUT_MS, SqlSettings
from odradek.sql.serving.reads.database_reads import DatabaseReads
from odradek.sql.sqlstates import ADMIN_SHUTDOWN

# A source that has restarted may never respond to an earlier request.
_RESEND_S: Final = 5.0
# The clients of a barrier close after this time without a reader.
_IDLE_S: Final = 60.0
_TOKEN_RANDOM_BYTES: Final = 12
# How long a query waits for a given position before it requests a barrier.
POSITION_WAIT_S: Final = 0.25


@final
class _Barrier:
    """The barrier of one source. Readers that arrive during a request share the next one."""

    def __init__(self, cluster: Cluster, prefix: str, catalog: SourceCatalog) -> None:
        self._cluster, self._prefix, self.catalog = cluster, prefix, catalog
        self._waiters: set[asyncio.Future[str]] = set()
        self._has_waiters = asyncio.Event()
        self.task: asyncio.Task[None] | None = None

    async def wait(self) -> str:
        """Return the source's `confirmed_output`. Raises ClientError."""
        waiter: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._waiters.add(waiter)
        self._has_waiters.set()
        try:
            while not waiter.done():
                if self.task is None or self.task.done():
                    self.task = asyncio.create_task(self._run(), name=f"sql barrier {self._prefix}")
                task = self.task
                either: list[asyncio.Future[Any]] = [waiter, task]
                await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
                if task.done() and not waiter.done():
                    if task.cancelled():
                        raise Unavailable("The server is shutting down.", sqlstate=ADMIN_SHUTDOWN)
                    task.result()
            return waiter.result()
        finally:
            self._waiters.discard(waiter)

    async def _run(self) -> None:
        try:
            async with self._cluster.new_producer() as producer:
                while await self._has_work():
                    covered = set(self._waiters)
                    output = await self._pass(producer, covered)
                    if output is not None:
                        for waiter in covered:
                            waiter.set_result(output)
                        self._waiters -= covered
        except ClientError as error:
            for waiter in self._waiters:
                waiter.set_exception(error)
            self._waiters.clear()

    async def _pass(self, producer: Producer, covered: set[asyncio.Future[str]]) -> str | None:
        """Return None if these readers have stopped waiting. A repeated request keeps its token, so a late response still counts."""
        catalog, token = self.catalog, secrets.token_urlsafe(_TOKEN_RANDOM_BYTES)
        with catalog.confirmation(token) as confirmation:
            while not covered.isdisjoint(self._waiters) and catalog is self.catalog:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_RESEND_S):
                        return await self._request(producer, token, confirmation)
        return None

    async def _request(self, producer: Producer, token: str, confirmation: asyncio.Future[str]) -> str:
        if not self.catalog.is_listed:
            await self.catalog.catch_up()
        await producer.send(barrier_topic(self._prefix), token.encode(), key=REQUEST_KEY, partition=0)
        # A timeout must not cancel the confirmation.
        return await asyncio.shield(confirmation)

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

    def has_own_writes(self, sources: Sequence[Source], permissions: Permissions) -> bool:
        """Whether a read of these sources need not wait, because they have reached the session's position. Raises SqlError."""
        if not sources:
            return True
        permissions.versions.barrier_numbers.clear()
        if not permissions.versions.position():
            return False
        names = set(map(self._versioning_source, sources))
        database = self._services.state.catalog.databases.get(names.pop() or "")
        return not names and database is not None and _has_position(self._services.followers.of(database), permissions.versions)

    async def await_circuits(self, views: Sequence[Source], session: SessionVersions) -> bool:
        """Call this after `await_sources`. Let the circuits apply what their followers already have, which needs no poll.

        Return whether all these views have the session's writes, and so need no `await_rows`.
        """
        for view in views:
            circuit = self._circuit_of(view)
            if circuit is None or not await circuit.await_version(view.name, session.barrier_numbers.get(circuit.id)):
                return False
        return True

    def _circuit_of(self, view: Source) -> Circuit | None:
        database = self._services.state.catalog.databases.get(self._versioning_source(view) or "")
        return None if database is None else self._queries.circuits.find(database)

    def _versioning_source(self, source: Source) -> str | None:
        """The name of the database source whose versions have a table or a view. A read waits for a view's pending replacement."""
        if source.view is None:
            return source.database
        database = None if self._services.state.replacements else self._queries.circuits.serving(source.name)
        return None if database is None else database.name

    async def await_sources(
        self, query: Query, permissions: Permissions, settings: SqlSettings, searched: Sequence[DatabaseSource] = ()
    ) -> float:
        """Wait for the topics, the definitions and the versions of a query's sources, and of the `searched` ones.

        Return the loop's time at which `await_rows` times out. Raises SqlError and ClientError.
        """
        deadline_s = self._services.loop.time() + settings[OWN_WRITES_TIMEOUT_MS] / 1_000
        permissions.versions.barrier_numbers.clear()
        async with _limited(deadline_s, settings, "the permissions of its topics could not be checked", "Run the query again."):
            names, databases = self._databases.inputs(query, permissions)
            await self._authorize(names, permissions)
        databases = list({database.name: database for database in (*databases, *searched) if not database.is_dropping}.values())
        sources = self._services.state.catalog.sources
        versioning = [self._versioning_source(sources[name]) for name in names if name in sources]
        # A position belongs to one source, and shows neither that the source has noticed a new table nor that a Streams view has it.
        uses_position = bool(permissions.versions.position()) and len(databases) == 1 and None not in versioning
        # An unknown name can mean any table of a searched source, through a view of its database.
        has_unknown_name = _has_unknown_name(query, permissions)
        uses_position = uses_position and not has_unknown_name
        for database in databases:
            follower = self._services.followers.of(database)
            cause = "a source has not confirmed that it has published all commits of its database"
            async with _limited(
                deadline_s, settings, cause, "It may be stopped, disconnected or behind. Its owner sees that in SHOW SOURCES."
            ):
                if uses_position and await _reaches_position(follower, permissions.versions):
                    continue
                output = await self._pass_barrier(database)
            if has_unknown_name or database.name in versioning:
                async with _limited(deadline_s, settings, "its tables have not reached the source's last commit", "Run the query again."):
                    await follower.await_topics(output)
                permissions.versions.confirmed[follower.id] = permissions.versions.position()
                if follower.version is not None:
                    permissions.versions.barrier_numbers[follower.id] = follower.version.number
        return deadline_s

    async def _pass_barrier(self, database: DatabaseSource) -> str:
        """Return the source's `confirmed_output`, or an empty text if that is unknown."""
        output = await self._barrier(database).wait()
        await self._catalogs.of(database).declare_tables()
        return output

    async def await_rows(self, query: Query, permissions: Permissions, settings: SqlSettings, deadline_s: float) -> None:
        """Call this after `await_sources`, in place of `DatabaseReads.prepare`. Raises SqlError and ClientError."""
        async with _limited(
            deadline_s,
            settings,
            "a table is being read from its database in full, or a view is being planned again",
            "Its owner sees that in SHOW SOURCES or SHOW VIEWS.",
        ):
            await self._databases.prepare(query, permissions, settings)
        async with _limited(deadline_s, settings, "a view has not processed the changes yet", "SHOW VIEWS has its progress."):
            await self._catch_up(self._databases.inputs(query, permissions)[0], reads_topics=_reads_topics(query))

    def _barrier(self, database: DatabaseSource) -> _Barrier:
        prefix, catalog = database.topic_prefix, self._catalogs.of(database)
        if prefix not in self._barriers:
            in_use = {source.topic_prefix for source in self._services.state.catalog.databases.values()}
            self._barriers = {
                other: barrier for other, barrier in self._barriers.items() if other in in_use or (barrier.task and not barrier.task.done())
            }
            self._barriers[prefix] = _Barrier(self._services.cluster, prefix, catalog)
        # The source may have been dropped and created again.
        self._barriers[prefix].catalog = catalog
        return self._barriers[prefix]

    async def _authorize(self, names: Sequence[str], permissions: Permissions) -> None:
        sources = self._services.state.catalog.sources
        for topic in [sources[name].topic for name in names]:
            await permissions.read(topic)

    def _views_among(self, names: Sequence[str]) -> list[str]:
        sources = self._services.state.catalog.sources
        return [name for name in names if name in sources and sources[name].view is not None]

    async def _catch_up(self, names: Sequence[str], *, reads_topics: bool) -> None:
        self._queries.demand(names)
        awaits_topics = reads_topics or any(self._queries.circuits.serving(name) is None for name in self._views_among(names))
        while True:
            feeding = self._queries.upstream(names)
            await self._queries.catch_up(names, is_urgent=True, awaits_topics=awaits_topics)
            # Otherwise a view has switched to its replacement meanwhile.
            if [deployment.query.id for deployment in self._queries.upstream(names)] == [deployment.query.id for deployment in feeding]:
                break
        for deployment in feeding:
            runner = self._queries.runners.get(deployment.query.id)
            if runner is None or deployment.is_paused or not runner.is_active:
                message = "The query cannot include the latest writes, because a view or a query that feeds it is paused or has failed."
                raise _incomplete(message, f"Its owner sees that in SHOW QUERIES. To read it as it is, set {OWN_WRITES.name} to false.")


def check_position(text: str, server_settings: SqlSettings) -> None:
    """Raises SqlError unless a session may use this position."""
    if OWN_WRITES_POSITION.name in server_settings[DENIED_OVERRIDES]:
        server_settings.with_overrides({OWN_WRITES_POSITION.name: text})
    if parse_position(text) is None:
        hint = "Use TIMELINE:LSN in PostgreSQL, as in 00000001:0/16B3748, @@last_gtid in MariaDB, or @@gtid_executed in MySQL."
        raise SqlError(f"Invalid property: {OWN_WRITES_POSITION.name} is neither an LSN nor a GTID.", hint=hint)


def _has_position(follower: SourceFollower, session: SessionVersions) -> bool:
    text = session.position()
    position = parse_position(text)
    if position is None:
        return False
    if session.confirmed.get(follower.id) != text and follower.has_reached(position):
        session.confirmed[follower.id] = text
    return session.confirmed.get(follower.id) == text


async def _reaches_position(follower: SourceFollower, session: SessionVersions) -> bool:
    position = parse_position(session.position())
    if position is not None and identifies_server(position) and not _has_position(follower, session):
        with suppress(TimeoutError):
            async with asyncio.timeout(POSITION_WAIT_S):
                await follower.await_position(position)
    return _has_position(follower, session)


def _reads_topics(query: Query) -> bool:
    """Whether a query may read a view from its topic."""
    names = (node.name for node in nodes_of(query) if isinstance(node, ColumnRef))
    return query.emit is not None or any(name.upper() in ("ROWPARTITION", "ROWOFFSET") for name in names)


def _has_unknown_name(query: Query, permissions: Permissions) -> bool:
    catalog, nodes = permissions.visible().catalog, list(nodes_of(query))
    written = {node.full_name for node in nodes if isinstance(node, SourceRef)}
    written -= {node.name for node in nodes if isinstance(node, CommonTable)}
    return not all(catalog.noun(name) or matching(name, [*catalog.sources, *catalog.plain_views]) for name in written)


@asynccontextmanager
async def _limited(deadline_s: float, settings: SqlSettings, cause: str, remedy: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout_at(deadline_s):
            yield
    except TimeoutError:
        message = f"The query cannot include the latest writes within {settings[OWN_WRITES_TIMEOUT_MS] / 1_000:g} s: {cause}."
        raise _incomplete(message, f"{remedy} To wait longer, raise {OWN_WRITES_TIMEOUT_MS.name}.") from None


def _incomplete(message: str, hint: str) -> SqlError:
    error = SqlError(message, hint=hint)
    error.sqlstate = INCOMPLETE
    return error
