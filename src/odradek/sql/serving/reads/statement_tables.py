"""Chooses the rows of the followed tables and circuit views that one statement reads: one version of each source, whatever the route."""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeGuard, final

from odradek.changes.readability import STALENESS_WARNING_MS
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.columnar.view_layout import ViewLayout
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding, IncompleteResult, mixed_commits
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.circuits.circuit import Circuit, ReturnDeadline
from odradek.sql.runtime.followed.read_positions import START
from odradek.sql.runtime.followed.source_follower import Found, NoVersion, SourceFollower, Wanted
from odradek.sql.runtime.followed.versions import PIN_MS_MAX, PINNED_VERSIONS_MAX, Pin, TableState, Version
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.errors import NotRepeatable
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import ALLOW_INCOMPLETE, OWN_WRITES, OWN_WRITES_TIMEOUT_MS, SqlSettings
from odradek.sql.serving.reads.database_reads import TableRead, TableWatch
from odradek.sql.serving.reads.query_warnings import QueryWarnings

# How long a statement waits for a version that makes no progress, at most. A shorter staleness limit applies instead.
WAIT_S_MAX: Final = 30.0
# The same for a statement that accepts an incomplete result.
_INCOMPLETE_WAIT_S: Final = 2.0
# How long a statement that names only views waits for the latest commit. It exceeds the wait for a view that is about to rejoin.
_SETTLED_WAIT_S: Final = 3.0
_HIDDEN_OBSTACLE: Final = "A view has not been computed at a recent commit of its database. Its owner sees the reason in SHOW VIEWS."
_RETRY_HINT: Final = "Run the transaction again."


@final
class StatementTables:
    """`views` are all that the statement names. `warn` receives the findings about the chosen rows. The methods raise SqlError."""

    def __init__(
        self,
        services: Services,
        queries: PersistentQueries,
        warnings: QueryWarnings,
        views: Sequence[Source],
        watch: TableWatch | None,
        settings: SqlSettings,
        permissions: Permissions,
        warn: Callable[[Sequence[Finding]], None],
        return_deadline: ReturnDeadline,
    ) -> None:
        # By name. It lacks a table that has to be read from its topic.
        self.states: dict[str, TableState] = {}
        self._services = services
        self._queries = queries
        self._warnings = warnings
        self._views = views
        self._watch = watch
        self._warn = warn
        self._return_deadline = return_deadline
        self._settings = settings
        self._caller = permissions.caller
        self._session = permissions.versions
        self._reads = [] if watch is None else watch.table_reads()
        self._is_chosen = False

    @property
    def topics(self) -> list[str]:
        return [read.table.topic for read in self._all_reads()]

    def _all_reads(self) -> list[TableRead]:
        """A replacement can move a view into a circuit or out of it during the statement."""
        served = [(view, self._queries.circuits.serving(view.name)) for view in self._views]
        return [*self._reads, *(TableRead(view, database, None, True) for view, database in served if database is not None)]

    async def choose(self) -> None:
        """Wait for the versions. A later call keeps them, unless a definition has changed since."""
        sources, reads = self._services.state.catalog.sources, self._all_reads()
        is_current = all(state.snapshot.source is sources.get(name) for name, state in self.states.items())
        if self._is_chosen and is_current and all(read.table.view is None or read.table.name in self.states for read in reads):
            return
        self.states.clear()
        by_source: defaultdict[str, list[TableRead]] = defaultdict(list)
        for read in reads:
            by_source[read.database.name].append(read)
        for of_source in by_source.values():
            await self._choose_storable(of_source)
        self._is_chosen = True

    async def verify(self) -> None:
        """Like `choose`, for a route that may read all rows. A damaged copy is rebuilt before the first row is returned."""
        for _ in range(len(self._reads) + len(self._views) + 1):
            await self.choose()
            damaged = await asyncio.to_thread(_first_damaged, list(self.states.values())) if self.states else None
            if damaged is None:
                return
            state, error = damaged
            source = state.snapshot.source
            database = None if source.view is None else self._queries.circuits.serving(source.name)
            if database is not None:
                self._queries.circuits.of(database).report_damage(source.name, state, error.message)
            else:
                self._services.followers.of_table(source, self._services.state.catalog).report_damage(source.name, state, error.message)
            self._is_chosen = False
        raise error

    async def state_of(self, source: Source) -> TableState | None:
        """For a route that may read all rows. None means that a table has to be read from its topic."""
        if not self._is_chosen:
            await self.verify()
        if source.view is not None and source.name not in self.states:
            raise IncompleteResult(f"The view {source.name} was created or replaced during this query. Run the query again.")
        if source.view is None and all(read.table.name != source.name for read in self._reads):
            raise IncompleteResult(f"The table {source.name} was declared during this query. Run the query again.")
        return self.states.get(source.name)

    async def _choose_storable(self, reads: Sequence[TableRead]) -> None:
        """A copy has all columns, and this statement may not need the one with a value that cannot be stored."""
        database = reads[0].database
        follower = self._services.followers.of(database)
        while reads:
            try:
                await self._choose(follower, database, reads)
                return
            except UnstorableValue as error:
                unstorable = {name for name, table in follower.tables.items() if table.failure is error}
                if not unstorable:
                    raise
                reads = [read for read in reads if read.table.name not in unstorable]
                is_allowed = self._settings.allows_mixed_commits
                self._warn([mixed_commits(unstorable_text(name), is_allowed=is_allowed) for name in unstorable])

    async def _choose(self, follower: SourceFollower, database: DatabaseSource, reads: Sequence[TableRead]) -> None:
        """The watch reports a table that is not ready, which only a statement that accepts an incomplete result gets to read."""
        wanted = {read.table.name: read.used for read in reads if read.is_ready}
        views = [read.table for read in reads if read.table.view is not None]
        self._queries.demand([view.name for view in views])
        circuit = self._queries.circuits.of(database) if views else None
        # A repeatable transaction can name a view later.
        if circuit is None and self._session.is_repeatable:
            circuit = self._queries.circuits.find(database)
        version = await self._version(follower, circuit, database, wanted, has_only_views=len(views) == len(reads)) if wanted else None
        for read in reads:
            name = read.table.name
            if version is not None and name in wanted:
                self.states[name] = version.tables[name]
            elif circuit is not None and read.table.view is not None:
                self.states[name] = await self._latest_rows(circuit, read.table)
            else:
                self.states[name] = await follower.unordered(name)
        for view in views:
            self._warn(self._warnings.shown_faults(view.name, self.states[view.name].findings, self._caller))
            if version is not None and view.name in version.detached:
                self._report_detached(view.name, version.detached[view.name], is_alone=len(reads) == 1)
        if version is not None and self._watch is not None:
            self._watch.note_version(version, wanted.keys() - version.detached.keys())

    async def _latest_rows(self, circuit: Circuit, view: Source) -> TableState:
        """For a statement that accepts an incomplete result."""
        try:
            return await circuit.unordered(view.name)
        except SqlError as error:
            self._warn([Finding(error.message, INCOMPLETE)])
            return TableState(TableSnapshot(ViewLayout(view), [], Progress(offsets={}, record_ends={})), self._services.formats)

    def _report_detached(self, name: str, reason: str, *, is_alone: bool) -> None:
        text = f"The view {name} shows an earlier commit, because {reason}."
        if self._settings[OWN_WRITES]:
            raise IncompleteResult(f"The query cannot include the latest writes. {text}")
        if not is_alone:
            self._warn([mixed_commits(text, is_allowed=self._settings.allows_mixed_commits)])
        elif not self._warnings.is_stopped(name):
            self._warn([Finding(text)])

    async def _version(
        self, follower: SourceFollower, circuit: Circuit | None, database: DatabaseSource, wanted: Wanted, *, has_only_views: bool
    ) -> Version | None:
        pin = self._session.pins.get(follower.id)
        if pin is not None:
            return _pinned(pin, wanted)
        if circuit is not None:
            needed = [view for view in circuit.views if self._session.is_repeatable or view.name in wanted]
            await circuit.wake_views(needed, self._return_deadline)
        if self._session.pins_versions:
            follower.need_all_tables()
        age_ms_max, timeout_s = self._limits(database)
        required = self._session.required(follower)
        finding = (circuit or follower).version_with(wanted, age_ms_max=age_ms_max, timeout_s=timeout_s, at_least=required)
        if circuit is not None and has_only_views and required == START and not self._settings[OWN_WRITES]:
            finding = self._or_settled(finding, circuit, wanted)
        try:
            found = await finding
        except NoVersion as obstacle:
            text = f"The tables of the source {database.name} are not at one commit of their database. They wait for {obstacle}."
            if has_only_views and self._caller.has_acls:
                text = _HIDDEN_OBSTACLE
            if not self._settings[ALLOW_INCOMPLETE]:
                raise IncompleteResult(text) from None
            self._warn([Finding(text)])
            return None
        # A view reports its own staleness, without the names of tables.
        if found.age_ms > STALENESS_WARNING_MS and not has_only_views:
            text = f"The tables of the source {database.name} show an earlier commit of their database. They wait for {found.obstacle}."
            self._warn([Finding(text)])
        self._session.keep(follower, found.version)
        return found.version

    async def _or_settled(self, finding: Awaitable[Found], circuit: Circuit, views: Collection[str]) -> Found:
        """Views stay readable up to their staleness limit while the follower cannot reach Kafka, or waits for a transaction."""
        sources = self._services.state.catalog.sources

        def has_views(version: Version | None) -> TypeGuard[Version]:
            return version is not None and all(
                name in version.tables and version.tables[name].snapshot.source is sources.get(name) for name in views
            )

        if not has_views(circuit.settled):
            return await finding
        with suppress(TimeoutError, NoVersion, SqlError):
            async with asyncio.timeout(_SETTLED_WAIT_S):
                return await finding
        settled, sources = circuit.settled, self._services.state.catalog.sources
        if not has_views(settled):
            raise IncompleteResult("A view was dropped, replaced or rebuilt during this query. Run the query again.")
        if not self._session.accepts(circuit.follower, settled):
            settled = replace(settled, detached=dict.fromkeys(views, "its circuit has yet to reach the latest one") | {**settled.detached})
        return Found(settled)

    def _limits(self, database: DatabaseSource) -> tuple[float, float]:
        """How stale a version may be if the latest one is not available, in milliseconds, and how long to wait, in seconds."""
        settings = self._settings
        if settings[OWN_WRITES]:
            return -math.inf, settings[OWN_WRITES_TIMEOUT_MS] / 1_000
        if settings[ALLOW_INCOMPLETE]:
            return math.inf, _INCOMPLETE_WAIT_S
        return database.staleness_limit_ms, min(database.staleness_limit_ms / 1_000, WAIT_S_MAX)


def unstorable_text(name: str) -> str:
    return f"{name} has a value that its copy cannot store, so it is read from its topic, and may show a part of a transaction."


def _pinned(pin: Pin, wanted: Wanted) -> Version:
    version = pin.version
    if version is None:
        limits = f"for {PIN_MS_MAX // 60_000} minutes, and only the newest {PINNED_VERSIONS_MAX}"
        message = f"could not serialize access: this transaction's snapshot is too old. A source keeps snapshots {limits}"
        raise NotRepeatable(message, hint=_RETRY_HINT)
    for name, used in wanted.items():
        if not version.has(name, used):
            message = (
                f"could not serialize access: {name} was new, or was being loaded or repaired, when this transaction took its snapshot"
            )
            raise NotRepeatable(message, hint=_RETRY_HINT)
    return version


def _first_damaged(states: Sequence[TableState]) -> tuple[TableState, DamagedCopy] | None:
    for state in states:
        try:
            state.snapshot.verify(ALL_KEYS, lambda: None)
        except DamagedCopy as error:
            return state, error
    return None
