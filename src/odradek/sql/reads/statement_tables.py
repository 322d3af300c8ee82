"""Chooses the rows of the followed tables that one statement reads: one version of each source, whatever the route."""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.changes.readability import STALENESS_WARNING_MS
from odradek.sql.catalog.databases import DatabaseSource
from odradek.sql.catalog.model import Source
from odradek.sql.copies.block_files import DamagedCopy
from odradek.sql.copies.column_copy import UnstorableValue
from odradek.sql.copies.table_layout import ALL_KEYS
from odradek.sql.faults import Finding, IncompleteResult
from odradek.sql.followed.source_follower import NoVersion, SourceFollower, Wanted
from odradek.sql.followed.versions import PIN_MS_MAX, PINNED_VERSIONS_MAX, Pin, TableState, Version
from odradek.sql.reads.database_reads import TableRead, TableWatch
from odradek.sql.server.errors import NotRepeatable
from odradek.sql.server.permissions import Permissions
from odradek.sql.server.services import Services
from odradek.sql.server.settings import ALLOW_INCOMPLETE, OWN_WRITES, OWN_WRITES_TIMEOUT_MS, SqlSettings

# How long a statement waits for a version that makes no progress, at most. A shorter staleness limit applies instead.
WAIT_S_MAX: Final = 30.0
# The same for a statement that accepts an incomplete result.
_INCOMPLETE_WAIT_S: Final = 2.0
_RETRY_HINT: Final = "Run the transaction again."


@final
class StatementTables:
    """The methods raise SqlError. `warn` receives the warnings about the chosen rows."""

    def __init__(
        self,
        services: Services,
        watch: TableWatch | None,
        settings: SqlSettings,
        permissions: Permissions,
        warn: Callable[[Sequence[Finding]], None],
    ) -> None:
        # By name. It lacks a table that has to be read from its topic.
        self.states: dict[str, TableState] = {}
        self._services = services
        self._watch = watch
        self._warn = warn
        self._settings = settings
        self._session = permissions.versions
        self._reads = [] if watch is None else watch.table_reads()
        self._is_chosen = False

    @property
    def topics(self) -> list[str]:
        return [read.table.topic for read in self._reads]

    async def choose(self) -> None:
        """Wait for the versions. A later call keeps them, unless a table's definition has changed since."""
        sources = self._services.state.catalog.sources
        if self._is_chosen and all(state.snapshot.source is sources.get(name) for name, state in self.states.items()):
            return
        self.states.clear()
        by_source: defaultdict[str, list[TableRead]] = defaultdict(list)
        for read in self._reads:
            by_source[read.database.name].append(read)
        for reads in by_source.values():
            await self._choose_storable(reads)
        self._is_chosen = True

    async def verify(self) -> None:
        """Like `choose`, for a route that may read all rows. A damaged copy is rebuilt before the first row is returned."""
        for _ in range(len(self._reads) + 1):
            await self.choose()
            damaged = await asyncio.to_thread(_first_damaged, list(self.states.values())) if self.states else None
            if damaged is None:
                return
            state, error = damaged
            source = state.snapshot.source
            self._services.followers.of_table(source, self._services.state.catalog).report_damage(source.name, state, error.message)
            self._is_chosen = False
        raise error

    async def state_of(self, source: Source) -> TableState | None:
        """For DuckDB's route. None means that the table has to be read from its topic."""
        if not self._is_chosen:
            await self.verify()
        if all(read.table.name != source.name for read in self._reads):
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
                self._warn(list(map(unstorable_finding, unstorable)))

    async def _choose(self, follower: SourceFollower, database: DatabaseSource, reads: Sequence[TableRead]) -> None:
        """The watch reports a table that is not ready, which only a statement that accepts an incomplete result gets to read."""
        wanted = {read.table.name: read.used for read in reads if read.is_ready}
        version = await self._version(follower, database, wanted) if wanted else None
        for read in reads:
            name = read.table.name
            if version is None or name not in wanted:
                self.states[name] = await follower.unordered(name)
            else:
                self.states[name] = version.tables[name]
                assert self._watch is not None, "it has listed the reads"
                self._watch.note_version(name, version.described(name))

    async def _version(self, follower: SourceFollower, database: DatabaseSource, wanted: Wanted) -> Version | None:
        pin = self._session.pins.get(follower.id)
        if pin is not None:
            return _pinned(pin, wanted)
        age_ms_max, timeout_s = self._limits(database)
        try:
            found = await follower.version_with(
                wanted, age_ms_max=age_ms_max, timeout_s=timeout_s, at_least=self._session.required(follower)
            )
        except NoVersion as obstacle:
            text = f"The tables of the source {database.name} are not at one commit of their database. They wait for {obstacle}."
            if not self._settings[ALLOW_INCOMPLETE]:
                raise IncompleteResult(text) from None
            self._warn([Finding(text)])
            return None
        if found.age_ms > STALENESS_WARNING_MS:
            text = f"The tables of the source {database.name} show an earlier commit of their database. They wait for {found.obstacle}."
            self._warn([Finding(text)])
        self._session.keep(follower, found.version)
        return found.version

    def _limits(self, database: DatabaseSource) -> tuple[float, float]:
        """How stale a version may be if the latest one is not available, in milliseconds, and how long to wait, in seconds."""
        settings = self._settings
        if settings[OWN_WRITES]:
            return -math.inf, settings[OWN_WRITES_TIMEOUT_MS] / 1_000
        if settings[ALLOW_INCOMPLETE]:
            return math.inf, _INCOMPLETE_WAIT_S
        return database.staleness_limit_ms, min(database.staleness_limit_ms / 1_000, WAIT_S_MAX)


def unstorable_finding(name: str) -> Finding:
    return Finding(f"{name} has a value that its copy cannot store, so it is read from its topic, and may show a part of a transaction.")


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
