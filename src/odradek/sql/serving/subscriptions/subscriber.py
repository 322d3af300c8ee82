"""One client's subscription. It has the permissions, the waits, the warnings and the errors of a query in the standard dialect."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.queries import AllColumns, Query, Select, SourceRef
from odradek.sql.language.syntax.statements import QueryStatement
from odradek.sql.results import Rows
from odradek.sql.runtime.running.visible_commits import await_local_commits
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Reads
from odradek.sql.runtime.server.settings import ALLOW_INCOMPLETE
from odradek.sql.serving.reads.followers.current_rows import catch_up_with_commands
from odradek.sql.serving.reads.read_check import ReadCheck
from odradek.sql.serving.sessions.engine import Engine
from odradek.sql.serving.sessions.session import EngineSession
from odradek.sql.serving.subscriptions.change_log import Page, Point, PointExpired
from odradek.sql.serving.subscriptions.events import EventWriter
from odradek.sql.serving.subscriptions.generation import Generation, confirmed_generation, current_generation
from odradek.sql.serving.subscriptions.position import Position, has_reached
from odradek.sql.serving.subscriptions.reader import STANDARD_DIALECT, ReaderEnded, SharedReader
from odradek.sql.serving.subscriptions.readers import Readers

_NAME_LENGTH_MAX: Final = 1_000
# A reader that keeps ending must not be restarted in a tight loop.
_NEW_READER_DELAY_S: Final = 0.05
# How long a batch waits until this server knows the faults of its commit.
_CIRCUIT_WAIT_S: Final = 1.0


def parse_subscription(session: EngineSession, name: str, *, allow_incomplete: bool) -> QueryStatement:
    """Set the session's properties, and return the query that a subscription to this SQL name stands for. Raises SqlError."""
    session.properties = dict(STANDARD_DIALECT)
    if allow_incomplete:
        session.properties[ALLOW_INCOMPLETE.name] = "true"
    # This reports a property that the server does not let clients override.
    _ = session.settings
    with suppress(SqlError):
        statement = session.parse(f"SELECT * FROM {name} EMIT CHANGES") if len(name) <= _NAME_LENGTH_MAX else None
        if isinstance(statement, QueryStatement) and _has_only_a_name(statement.query):
            return statement
    hint = "Write it as in SQL, such as revenue or shop.orders. To filter or join, create a materialized view."
    raise SqlError(f"{name[:100]!r} is not the name of a view or a table.", hint=hint)


def _has_only_a_name(query: Query) -> bool:
    if not isinstance(query, Select) or not isinstance(query.source, SourceRef):
        return False
    return query == Select((AllColumns(),), replace(query.source, alias=None), emit="CHANGES")


@final
class Subscriber:
    """The methods raise SqlError. `after` is the position of the client's rows, if it has any."""

    def __init__(self, engine: Engine, readers: Readers, session: EngineSession, statement: QueryStatement, after: str | None) -> None:
        assert isinstance(statement.query, Select)
        assert isinstance(statement.query.source, SourceRef)
        self.reads = Reads(session.permissions)
        self._engine = engine
        self._readers = readers
        self._session = session
        self._settings = session.settings
        self._statement = statement
        self._query = statement.query
        self._name = statement.query.source.full_name
        self._position = None if after is None else Position.parse(after)
        # Those of the last batch. None until the first one.
        self._sent_warnings: list[str] | None = None
        self._events: EventWriter

    async def authorize(self) -> None:
        """Find the view or table, and check that the user may read it."""
        session, services = self._session, self._engine.services
        with as_sql_errors():
            # The client may have created the view on another server.
            await asyncio.wait_for(catch_up_with_commands(services), services.cluster.timeout_s)
            services.check_health()
            if self._name not in session.catalog.sources:
                await session.reads.databases.prepare(self._query, session.permissions, self._settings)
            try:
                await self._authorized_generation()
            except SqlError as error:
                session.permissions.note_hidden(self._statement, error)
                raise

    async def _authorized_generation(self) -> Generation:
        source = self._session.catalog.source(self._name)
        if not source.is_view_or_captured:
            hint = "Create a materialized view of it, or use SELECT ... EMIT CHANGES."
            raise SqlError(
                f"{source.name} is a {source.noun}, but a subscription needs a materialized view or a followed table.", hint=hint
            )
        if source.upstream is not None and source.upstream.children:
            raise SqlError(f"Other tables inherit from {source.name}.", hint="Subscribe to a materialized view of it.")
        generation = current_generation(self._engine, self._name)
        if generation is None:
            raise SqlError(f"The {source.noun} {source.name} is being dropped.")
        self.reads.topics &= {source.topic}
        await self.reads.read(source.topic)
        return generation

    async def run(self, events: EventWriter) -> None:
        """Send batches until the task is cancelled."""
        self._events = events
        with as_sql_errors():
            await self._await_sources()
            while True:
                generation = await self._authorized_generation()
                with self._readers.attached(generation, is_resuming=self._position is not None) as reader, suppress(ReaderEnded):
                    await self._follow(reader)
                await asyncio.sleep(_NEW_READER_DELAY_S)
                if self._name not in self._engine.services.state.catalog.sources:
                    raise SqlError(f"The {reader.generation.source.noun} {self._name} was dropped or renamed.")
                await self._await_backfill()

    async def _await_sources(self) -> None:
        """Wait and fail as the start of a SELECT does."""
        session = self._session
        await session.reads.databases.prepare(self._query, session.permissions, self._settings)
        if await self._await_backfill():
            await session.reads.databases.prepare(self._query, session.permissions, self._settings)
        check = self._new_check()
        check.add(await self._engine.tables.prepare([self._name], self._settings, reads_topics=True))
        await check.before_read()
        if (source := session.catalog.sources.get(self._name)) is not None:
            await confirmed_generation(self._engine, source)

    async def _await_backfill(self) -> bool:
        """Return whether the view had to catch up."""
        session = self._session
        if self._settings[ALLOW_INCOMPLETE]:
            return False
        views = await session.reads.backfilling_views(self._query, session.permissions, is_strict=True)
        for view in views:
            await session.await_backfill(view)
        return bool(views)

    def _new_check(self) -> ReadCheck:
        clients = self._session.reads
        return ReadCheck(clients.warnings, clients.databases, [self._name], self._settings, self.reads)

    async def _check(self, reader: SharedReader) -> list[str]:
        """Return the current warnings, or raise the error of a push query."""
        query = self._engine.services.state.catalog.materializing(self._name)
        if query is not None and (runner := self._engine.queries.runners.get(query.id)) is not None:
            # The reader can see a commit before the view's task does, which then reports the faults of the previous one.
            await await_local_commits(runner)
            if runner.is_in_circuit:
                # Another server's circuit may have published the commit.
                with suppress(TimeoutError):
                    async with asyncio.timeout(_CIRCUIT_WAIT_S):
                        await self._engine.queries.catch_up([self._name])
        if self._settings[ALLOW_INCOMPLETE]:
            # Warnings are cached for a second, but a wrong batch must not arrive before its own.
            await self._session.reads.warnings.refresh([self._name], force=True)
        rows = Rows.of((), [])
        rows.is_push, rows.shown_names = True, self._session.shown_names(self._statement)
        check = self._new_check()
        check.add(reader.findings)
        return (await check.attach(rows)).warnings

    async def _checked_latest(self, reader: SharedReader) -> tuple[Point | None, list[str]]:
        """Return the latest point, and the warnings of a check that has started after it."""
        caller, latest = self._session.permissions.caller, reader.latest
        audience = caller.principal, caller.owner, self._settings[ALLOW_INCOMPLETE], latest
        warnings = await reader.shared_check(audience, partial(self._check, reader))
        self.reads.check()
        return latest, warnings

    async def _follow(self, reader: SharedReader) -> None:
        """Raises ReaderEnded."""
        may_read = reader.generation.is_ready or self._settings[ALLOW_INCOMPLETE]
        reader.is_wanted |= may_read
        while not may_read or reader.latest is None:
            await self._wait_with_warnings(reader)
        # A reader that was already running must not give a new subscriber older rows than a query would.
        ends = await reader.stable_ends()
        while not has_reached(reader.latest.offsets, ends):
            await self._wait_with_warnings(reader)
        sent = await self._resumed_point(reader)
        await self._events.columns(reader.columns, reader.key_names)
        while True:
            latest, warnings = await self._checked_latest(reader)
            assert latest is not None
            try:
                sent = await self._send_until(reader, sent, latest, warnings)
            except PointExpired:
                sent = None
                continue
            if reader.latest is latest:
                await reader.wait_for_change()

    async def _wait_with_warnings(self, reader: SharedReader) -> None:
        """A client that has rows learns why they do not change, as during a repair."""
        await reader.wait_for_change()
        _, warnings = await self._checked_latest(reader)
        if self._position is not None and self._sent_warnings not in (None, warnings):
            await self._events.batch(_no_changes(), self._position, warnings, is_snapshot=False, skips_empty=False)
            self._sent_warnings = warnings

    async def _resumed_point(self, reader: SharedReader) -> Point | None:
        position, latest = self._position, reader.latest
        assert reader.log is not None
        assert latest is not None
        if position is None or not reader.has_generation_of(position) or not has_reached(latest.offsets, position.offsets):
            return None
        return await reader.log.resume(position)

    async def _send_until(self, reader: SharedReader, sent: Point | None, latest: Point, warnings: list[str]) -> Point:
        """Send a snapshot, or each commit after `sent`, or else changed warnings. Raises PointExpired."""
        assert reader.log is not None
        if sent is None or (sent.offsets == latest.offsets and warnings != self._sent_warnings):
            await self._send(reader, sent, latest, warnings)
            return latest
        while sent.offsets != latest.offsets:
            end = reader.log.point_after(sent)
            if end.version_id > latest.version_id or not has_reached(latest.offsets, end.offsets):
                # The log has dropped the points up to `latest` while the client was slow, and a later one needs a new check.
                break
            await self._send(reader, sent, end, warnings)
            sent = end
            if sent is not latest:
                await asyncio.sleep(0)
        return sent

    async def _send(self, reader: SharedReader, start: Point | None, end: Point, warnings: list[str]) -> None:
        position = reader.position_of(end)
        skips_empty = start is not None and warnings == self._sent_warnings
        async with aclosing(self._authorized_pages(reader, start, end)) as pages:
            await self._events.batch(pages, position, warnings, is_snapshot=start is None, skips_empty=skips_empty)
        self._position, self._sent_warnings = position, warnings

    async def _authorized_pages(self, reader: SharedReader, start: Point | None, end: Point) -> AsyncGenerator[Page]:
        assert reader.log is not None
        try:
            async with aclosing(reader.log.pages(start, end)) as pages:
                async for page in pages:
                    self.reads.check()
                    yield page
        except PointExpired:
            # The next reader may still be able to resume.
            reader.check_running()
            raise


async def _no_changes() -> AsyncIterator[Page]:
    yield Page([], is_last=True)
