"""The follower of one source: it runs the rounds at the pace that its readers need, and lets them wait for a version.

Readers make no request to Kafka. Those that arrive during a round share the next one. Each version is at the same commit as the one
before it or at a later one, so no reader of this server goes back in time.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import Context
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias, final

from odradek.base.backoff import Backoff
from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.errors import OdradekError
from odradek.changes.commits.commit_order import Mark
from odradek.changes.commits.positions import Position, identifies_server, includes
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.services.upstream.source_topics import SourceTopics
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.runtime.followed.read_positions import START, ReadPosition
from odradek.sql.runtime.followed.rounds import INSPECTION_INTERVAL_MS, PublishedCatalog, Requests, Rounds
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.table_set import FollowedTable, TableSet
from odradek.sql.runtime.followed.versions import PIN_MS_MAX, Pins, TableState, Version

log = logging.getLogger("odradek.sql")

# The time between two rounds: without readers, for some time after a read, and in the first second of a reader's wait.
IDLE_POLL_S: Final = 2.0
ACTIVE_POLL_S: Final = 0.1
_WAITING_POLL_S: Final = 0.01
_ACTIVE_MS: Final = 5_000
_EAGER_MS: Final = 1_000
_PASSIVE_EAGER_MS: Final = 100
# `recent` returns a version that was the latest one this long ago at most.
RECENT_MS: Final = 1_000
# A database that is restored from a disk snapshot uses its positions again, with the same timeline or server id. So a source's position
# counts only for this long after it was the end of the database's log. A source reports a new one every two seconds.
POSITION_LEASE_MS: Final = 4_000
# An inspection takes seven requests, so a reader that waits for a round accepts one of this age.
_REINSPECTION_MS: Final = 1_000
_RETRIES_S: Final = Backoff(0.05, 5.0)
# A single failure can be caused by a topic that was deleted during the round.
_FAILED_ROUNDS_MAX: Final = 2

# By the name of a table, the upper-case names of the columns that are read, or None for all.
Wanted: TypeAlias = Mapping[str, Collection[str] | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineParts:
    """What the followers use of their engine. `definitions` returns None while the engine's state is incomplete."""

    admin: AdminClient
    formats: Callable[[], Formats]
    definitions: Callable[[], Catalog | None]
    catalog_of: Callable[[DatabaseSource], PublishedCatalog]
    directories: TableDirectories
    now_ms: Callable[[], int]
    # Otherwise a follower has only the tables that were read.
    follows_all: bool


class Found(NamedTuple):
    """For a version that lacks a transaction of the topics, `age_ms` is its staleness, and `obstacle` what the next one waits for."""

    version: Version
    age_ms: int = 0
    obstacle: str = ""


class NoVersion(Exception):
    """The argument is what a version with the wanted tables waits for."""


@dataclass(eq=False, slots=True, kw_only=True)
class _Demand:
    """Only the rounds from `first_round` on have seen it."""

    names: Collection[str]
    first_round: int
    started_ms: int
    is_unordered: bool
    # A circuit's demand does not count as a read, and no table's failure ends it.
    is_passive: bool


@final
class SourceFollower:
    """Call the methods in the event loop. Those that wait raise SqlError."""

    def __init__(self, database: DatabaseSource, engine: EngineParts) -> None:
        self.id = database.id
        self.pins = Pins()
        # They are called after each round.
        self.round_listeners: set[Callable[[], None]] = set()
        # The circuit sets the names of the tables that its views read.
        self.view_inputs: Collection[str] = ()
        self._database = database
        self._engine = engine
        self._wake = asyncio.Event()
        self.topics = topics = SourceTopics(engine.admin)
        self._set = TableSet(topics, engine.directories, engine.now_ms, self._wake.set)
        self._rounds = Rounds(database.transaction_topic, topics, self._set, engine.formats, engine.now_ms)
        self._definitions: Catalog | None = None
        self._requested: set[str] = set()
        self._damaged: dict[str, str] = {}
        self._demands: set[_Demand] = set()
        self._round_ended = asyncio.Event()
        self._finished_round = 0
        self._included_output = ""
        self._failure: Exception | None = None
        self._failure_count = 0
        self._read_ms = 0
        # When a transaction has last needed a version with all tables.
        self._pinned_ms = 0
        self._is_active = False
        self._is_closed = False
        # The first reader's context names its query, which the follower must not keep.
        self._task = asyncio.create_task(self._run(), name=f"sql follower of {database.name}", context=Context())

    @property
    def tables(self) -> Mapping[str, FollowedTable]:
        return self._set.tables

    # For circuits

    @property
    def version(self) -> Version | None:
        return self._rounds.version

    @property
    def covered(self) -> Mark | None:
        return self._rounds.covered

    @property
    def is_behind(self) -> bool:
        """Whether the last round has left a transaction that the version lacks."""
        order = self._rounds.order
        return self._rounds.has_more or (order is not None and order.waiting_since is not None)

    async def await_latest(self, names: Collection[str]) -> None:
        """Like `await_topics`, and load these tables first. The follower returns to its idle pace afterwards."""
        with self._demand(names, is_passive=True) as demand:
            while not self._is_latest(demand):
                await self._next_round(demand)

    # For readers

    @property
    def read_position(self) -> ReadPosition:
        """The version and each later one include it."""
        return self._rounds.read_position

    def recent(self, tables: Collection[Source]) -> Version | None:
        """Return the version without waiting, if it was the latest one a moment ago. It may lack these tables."""
        now_ms = self._note_read()
        covered = self._rounds.covered
        is_recent = covered is not None and 0 <= now_ms - covered.time_ms <= RECENT_MS
        for source in tables:
            table = self._set.tables.get(source.name)
            if table is None:
                return None
            table.read_ms = now_ms
            is_recent &= now_ms - table.inspected_ms <= 2 * INSPECTION_INTERVAL_MS
        return self._rounds.version if is_recent else None

    def need_all_tables(self) -> None:
        """Call this before choosing a version to pin. The next rounds defer no table."""
        self._pinned_ms = self._engine.now_ms()

    def has_reached(self, position: Position) -> bool:
        """Whether the version, and so each later one, includes the commits up to this position."""
        covered = self._rounds.covered
        if covered is None or covered.complete_ms is None:
            return False
        if self._engine.now_ms() - CLOCK_STEPS.translate_back(covered.complete_ms) > POSITION_LEASE_MS:
            return False
        return identifies_server(position) and includes(covered.position, position)

    async def await_position(self, position: Position) -> None:
        """The caller limits the time."""
        with self._demand(()) as demand:
            while not self.has_reached(position):
                await self._next_round(demand)

    async def await_topics(self, output: str = "") -> None:
        """Wait until the version includes every transaction that the topics have now. The caller limits the time.

        With the `confirmed_output` of a barrier, only the transactions before that barrier count.
        """
        covered = self._rounds.covered
        is_recent = covered is not None and 0 <= self._engine.now_ms() - covered.time_ms <= RECENT_MS // 2
        if is_recent and output and output == self._included_output:
            return
        with self._demand(()) as demand:
            while not self._is_latest(demand):
                await self._next_round(demand)
        self._included_output = output

    async def version_with(self, wanted: Wanted, *, age_ms_max: float, timeout_s: float, at_least: ReadPosition = START) -> Found:
        """Return a version with these tables at the last commit that the topics have now, or else one that is not too old or too early.

        Raises NoVersion after `timeout_s` without progress. Loading a table is progress.
        """
        loop, rounds = asyncio.get_running_loop(), self._rounds
        deadline_s = loop.time() + timeout_s
        with self._demand(wanted) as demand:
            while True:
                await self._next_round(demand)
                version, covered, order = rounds.version, rounds.covered, rounds.order
                if version is not None and covered is not None and all(self._has(version, *table) for table in wanted.items()):
                    if self._is_latest(demand):
                        return Found(version)
                    age_ms = self._engine.now_ms() - CLOCK_STEPS.translate(covered.complete_ms or covered.time_ms)
                    is_settled = rounds.is_stalled or (order is not None and order.is_exact and not rounds.has_more)
                    if is_settled and age_ms <= age_ms_max and rounds.read_position.includes(at_least):
                        return Found(version, age_ms, self.obstacle(wanted))
                if any(table.is_loading for table in self._set.tables.values()) and self._lacks_rows(wanted):
                    deadline_s = loop.time() + timeout_s
                if loop.time() > deadline_s and not rounds.has_more:
                    raise NoVersion(self.obstacle(wanted))

    async def unordered(self, name: str) -> TableState:
        """Return a table with all records that its topic has now. They may end within a transaction or a repair."""
        with self._demand([name], is_unordered=True) as demand:
            while True:
                await self._next_round(demand)
                table = self._set.tables.get(name)
                if table is None or table.latest is None or table.reached_round < demand.first_round or name in self._damaged:
                    continue
                if table.latest.snapshot.source is table.source:
                    return table.latest

    async def next_round(self) -> None:
        """Wait for the end of a round, without hastening it."""
        await self._round_ended.wait()

    @contextmanager
    def sharing_fetches(self, listener: Callable[[Sequence[ReadBatches]], None]) -> Iterator[None]:
        """During the block, the listener receives the records that the follower fetches to order them."""
        self._rounds.fetch_listeners.add(listener)
        try:
            yield
        finally:
            self._rounds.fetch_listeners.remove(listener)

    def report_damage(self, name: str, state: TableState, reason: str) -> None:
        """A reader has found a damaged file. The next round starts to rebuild the table, unless an earlier report has done so."""
        table, version = self._set.tables.get(name), self._rounds.version
        if table is not None and (state is table.latest or (version is not None and state is version.tables.get(name))):
            self._damaged[name] = reason

    def obstacle(self, names: Collection[str] = ()) -> str:
        """What the next version with these tables waits for."""
        order = self._rounds.order
        if self._failure is not None:
            return f"a request that has failed: {str(self._failure) or 'it has timed out'}"
        if order is not None and order.waiting_since is not None:
            return order.obstacle()
        return "a table to be loaded or repaired" if names else "its backlog to be processed"

    def _has(self, version: Version, name: str, used: Collection[str] | None) -> bool:
        table = self._set.tables.get(name)
        if table is None or name in self._damaged or not version.has(name, used):
            return False
        return version.tables[name].snapshot.source is table.source

    def _lacks_rows(self, names: Collection[str]) -> bool:
        """Whether one of these tables is being loaded, or waits for a thread to load it."""
        tables = filter(None, map(self._set.tables.get, names))
        return any(table.is_loading or (table.due_ms is not None and not self._rounds.is_member(table)) for table in tables)

    def _is_latest(self, demand: _Demand) -> bool:
        covered = self._rounds.covered
        return covered is not None and covered.round_number >= demand.first_round

    def _note_read(self) -> int:
        self._read_ms = self._engine.now_ms()
        if not self._is_active:
            self._wake.set()
        return self._read_ms

    @contextmanager
    def _demand(self, names: Collection[str], *, is_unordered: bool = False, is_passive: bool = False) -> Iterator[_Demand]:
        if not self._requested.issuperset(names) and not self._engine.follows_all:
            self._requested.update(names)
            self._definitions = None
        first_round, now_ms = self._set.round_number + 1, self._engine.now_ms()
        demand = _Demand(names=names, first_round=first_round, started_ms=now_ms, is_unordered=is_unordered, is_passive=is_passive)
        self._demands.add(demand)
        self._wake.set()
        try:
            yield demand
        finally:
            self._demands.remove(demand)
            if not (is_unordered or is_passive):
                now_ms = self._note_read()
                for table in filter(None, map(self._set.tables.get, names)):
                    table.read_ms = now_ms

    async def _next_round(self, demand: _Demand) -> None:
        """Wait for the end of a round that has seen the demand. Raise what keeps the follower from meeting it."""
        while not self._is_closed:
            await self._round_ended.wait()
            if self._finished_round >= demand.first_round:
                break
        failures = [self._failure] if self._failure_count >= _FAILED_ROUNDS_MAX else []
        for name in () if demand.is_passive else demand.names:
            table = self._set.tables.get(name)
            if table is None and self._definitions is not None:
                raise SqlError(f"The table {name} was dropped.")
            if table is not None and table.failed_round >= demand.first_round:
                failures.append(table.failure)
        if self._is_closed:
            raise SqlError(f"The source {self._database.name} was dropped, or the server is stopping.")
        for failure in filter(None, failures):
            if isinstance(failure, SqlError):
                raise failure.with_traceback(None)
            raise SqlError(f"The query cannot read its data: {str(failure) or 'Kafka did not answer in time'}") from failure

    # The task

    async def _run(self) -> None:
        delay_s = 0.0
        while True:
            self._wake.clear()
            definitions = self._engine.definitions()
            database = None if definitions is None else definitions.databases.get(self._database.name)
            if definitions is None or database is None or database.id != self.id or database.is_dropping:
                # The engine is loading its definitions again, or is about to close this follower.
                await self._pause(ACTIVE_POLL_S)
                continue
            self._database = database
            await self._round(definitions)
            if self._failure is not None:
                delay_s = _RETRIES_S.after(delay_s)
                await asyncio.sleep(delay_s)
                continue
            delay_s = 0.0
            # The readers that this round has satisfied must not set the pace of the next one.
            await asyncio.sleep(0)
            await self._pause(self._pause_s())

    async def _pause(self, duration_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(duration_s):
                await self._wake.wait()

    def _pause_s(self) -> float:
        if self._rounds.has_more:
            return 0.0
        now_ms = self._engine.now_ms()
        if any(now_ms - demand.started_ms < (_PASSIVE_EAGER_MS if demand.is_passive else _EAGER_MS) for demand in self._demands):
            return _WAITING_POLL_S
        self._is_active = bool(self._demands) or 0 <= now_ms - self._read_ms < _ACTIVE_MS
        return ACTIVE_POLL_S if self._is_active else IDLE_POLL_S

    async def _round(self, definitions: Catalog) -> None:
        self._set.round_number += 1
        requests = self._requests()
        self._is_active = requests.is_active
        try:
            self._follow(definitions)
            await self._rounds.run(requests, self._engine.catalog_of(self._database))
            self._failure, self._failure_count = None, 0
            self._end_round()
            await self._rounds.tidy(is_active=requests.is_active)
        except Exception as error:  # without its follower, a source could not be read until a restart
            self._note_failure(error)
            self._end_round()
        self._release_old_versions()

    def _requests(self) -> Requests:
        needs_all_tables = self._engine.now_ms() - self._pinned_ms < PIN_MS_MAX
        requests = Requests(is_urgent=bool(self._demands), needs_all_tables=needs_all_tables, view_inputs=self.view_inputs)
        for demand in self._demands:
            requests.awaited.update(demand.names)
            if demand.is_unordered:
                requests.unordered.update(demand.names)
            if not demand.is_passive and (demand.first_round == self._set.round_number or self._failure is not None):
                requests.inspected.update(name for name in demand.names if demand.is_unordered or not self._was_just_inspected(name))
        has_reader = any(not demand.is_unordered for demand in self._demands)
        requests.is_active = has_reader or 0 <= self._engine.now_ms() - self._read_ms < _ACTIVE_MS
        return requests

    def _was_just_inspected(self, name: str) -> bool:
        table = self._set.tables.get(name)
        if table is None or table.log is None or self._failure is not None:
            return False
        return 0 <= self._engine.now_ms() - table.inspected_ms < _REINSPECTION_MS

    def _follow(self, definitions: Catalog) -> None:
        if definitions is not self._definitions:
            self._definitions, name = definitions, self._database.name
            tables = [source for source in definitions.sources.values() if source.upstream is not None and source.upstream.database == name]
            self._set.declare({table.name: table for table in tables if self._engine.follows_all or table.name in self._requested})
        for name in list(self._damaged):
            table = self._set.tables.get(name)
            if table is None:
                del self._damaged[name]
            elif not table.is_loading:
                self._set.discard(table, self._damaged.pop(name), logging.WARNING)

    def _end_round(self) -> None:
        self._finished_round = self._set.round_number
        self._round_ended.set()
        self._round_ended = asyncio.Event()
        for listener in self.round_listeners:
            asyncio.get_running_loop().call_soon(listener)

    def _note_failure(self, error: Exception) -> None:
        if self._failure_count == _FAILED_ROUNDS_MAX - 1:
            details = {"source": self._database.name, "reason": str(error)}
            is_expected = isinstance(error, OdradekError | OSError)
            log.warning(
                "a source's tables cannot be followed; retrying",
                extra={
                    **details,
                    "help": "check that the cluster and the registry are available, and that the server may read the source's topics",
                },
                exc_info=not is_expected,
            )
        self._failure = error.with_traceback(None)
        self._failure_count += 1
        self._rounds.reset()

    def _release_old_versions(self) -> None:
        """A version that is too stale for any reader would only keep files, with rows that may have been erased since."""
        rounds, now_ms = self._rounds, self._engine.now_ms()
        if rounds.order is None and rounds.covered is not None and now_ms - rounds.covered.time_ms > self._database.staleness_limit_ms:
            rounds.version = rounds.covered = None
        self.pins.expire(rounds.version, monotonic_ms())

    async def close(self, *, keeps_files: bool) -> None:
        self._is_closed = True
        self._task.cancel()
        await asyncio.wait([self._task])
        self._round_ended.set()
        self._rounds.version = self._rounds.covered = None
        self._rounds.reset()
        self.pins.clear()
        await self._set.close(keeps_files=keeps_files)
