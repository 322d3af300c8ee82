"""Runs a row plan, and fetches its rows.

Rows are *at hand* if this event loop can read them without waiting. Otherwise the plan runs without them and notes its reads, and then
runs again with their rows. A join takes one such round for each table.
"""

from __future__ import annotations

import asyncio
from collections.abc import Hashable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from typing import Final, TypeAlias, final
from weakref import WeakValueDictionary

from odradek.base.errors import OdradekError
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.adhoc.loop_bridge import LoopBridge
from odradek.sql.adhoc.run import Run
from odradek.sql.adhoc.topics import Topics
from odradek.sql.adhoc.transaction_ends import TransactionEnds
from odradek.sql.catalog.model import Source
from odradek.sql.copies.block_files import DamagedCopy
from odradek.sql.copies.column_copy import UnstorableValue
from odradek.sql.copies.table_layout import key_layout
from odradek.sql.copies.table_snapshot import KeyRanges, TableSnapshot
from odradek.sql.copies.topic_follower import TopicAccess
from odradek.sql.errors import SqlError
from odradek.sql.reads.access_paths import Access, KeyRead
from odradek.sql.reads.copy_reads import read_copy
from odradek.sql.reads.index_ranges import union
from odradek.sql.reads.index_reads import IndexRead
from odradek.sql.reads.local_table import LocalTable
from odradek.sql.reads.plans import Planned
from odradek.sql.reads.row_plans import Result, RowPlan
from odradek.sql.reads.row_runs import ROWS_MAX, NotSmall, RowRun, TooSlow
from odradek.sql.reads.tables import Tables
from odradek.sql.reads.view_snapshots import ViewSnapshots
from odradek.sql.server.services import Services
from odradek.sql.server.settings import ADHOC_BYTES, ADHOC_STRICT, SqlSettings
from odradek.sql.types.sql_types import Row
from odradek.sql.user_threads import UserThread
from odradek.sql.views.encoding import END

# A response from rows at hand is written without backpressure.
AT_HAND_ROWS_MAX: Final = 100
# A run that exceeds the first limit leaves the event loop for the user's thread. One that exceeds the second needs another route.
_LOOP_CPU_S_MAX: Final = 0.01
_THREAD_CPU_S_MAX: Final = 0.25
_ROUNDS_MAX: Final = 16

_Read: TypeAlias = KeyRead | IndexRead


def run_at_hand(plan: RowPlan, literals: Row, arguments: Row, tables: Mapping[str, LocalTable | TableSnapshot]) -> Result:
    """Raises SqlError, StoreError, and NotSmall if the query has to wait for its rows after all."""

    def fetch(access: Access, read: _Read, rows_max: int) -> list[Row]:
        table = tables[access.source.name]
        if isinstance(table, TableSnapshot):
            access.source.check_captured(access.names)
            return read_copy(table, access, read, rows_max, may_verify=False)
        if isinstance(read, IndexRead):
            rows = table.find(read.layout.id, read.ranges, rows_max)
        else:
            rows = table.get(read.keys) if len(read.keys) <= rows_max else None
        if rows is None:
            raise NotSmall
        return rows

    return plan.run(RowRun(fetch, _LOOP_CPU_S_MAX, AT_HAND_ROWS_MAX), literals, arguments)


@final
class SmallReads:
    def __init__(self, services: Services, tables: Tables) -> None:
        self._services = services
        self._tables = tables
        # One thread at a time waits for the copy of a table.
        self._copy_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def run(self, planned: Planned, settings: SqlSettings, thread: UserThread, *, rejects_faults: bool) -> Result:
        """Raises SqlError, ClientError and NotSmall."""
        plan = planned.plan.rows
        assert plan is not None
        of_copies = Run(settings[ADHOC_BYTES], is_strict=settings[ADHOC_STRICT], rejects_faults=rejects_faults)
        rounds = _Rounds(plan, planned)
        copies: dict[str, TableSnapshot] = {}
        with closing(ViewSnapshots()) as snapshots:
            for _ in range(_ROUNDS_MAX):
                result = await rounds.attempt(thread)
                if result is not None:
                    return Result(result.rows, [*of_copies.warnings(), *result.warnings])
                for access in dict.fromkeys(access for access, _ in rounds.missing.values()):
                    reads = {key: read for key, (wanted, read) in rounds.missing.items() if wanted is access}
                    if access.source.upstream is not None:
                        found = await self._copied(plan, access, list(reads.values()), copies, of_copies)
                    else:
                        found = await self._stored(plan, access, list(reads.values()), settings, snapshots)
                    rounds.fetched.update(zip(reads, found, strict=True))
        raise NotSmall

    async def _stored(
        self, plan: RowPlan, access: Access, reads: Sequence[_Read], settings: SqlSettings, snapshots: ViewSnapshots
    ) -> list[list[Row]]:
        source, rows_left, results = access.source, ROWS_MAX, []
        for read in reads:
            is_only_read = plan.reads_once and (isinstance(read, IndexRead) or len(read.keys) <= 1)
            tables = self._tables if is_only_read else self._tables.within(snapshots)
            rows = None
            if isinstance(read, KeyRead):
                rows = await tables.lookup(source, read.keys, settings, read.times) if len(read.keys) <= rows_left else None
            elif (local := await tables.local(source)) is None or not local.has_many(read.layout.id, read.ranges, rows_left):
                rows = await tables.find(source, settings, read)
            if rows is None or len(rows) > rows_left:
                raise NotSmall
            rows_left -= len(rows)
            results.append(rows)
        return results

    async def _copied(
        self, plan: RowPlan, access: Access, reads: Sequence[_Read], snapshots: dict[str, TableSnapshot], run: Run
    ) -> list[list[Row]]:
        """All reads of one statement use the same snapshot of a table."""
        source, started_ms = access.source, wall_clock_ms()
        names = sorted({name for other in plan.accesses if other.source is source for name in other.names})
        bridge = LoopBridge(self._services.loop, run)

        def fetch() -> list[list[Row]]:
            if source.name not in snapshots:
                snapshots[source.name] = self._caught_up(source, names, _key_ranges(source, reads), started_ms, bridge, run)
            rows_left, results = ROWS_MAX, []
            for read in reads:
                results.append(read_copy(snapshots[source.name], access, read, rows_left, may_verify=True))
                rows_left -= len(results[-1])
            return results

        thread = ThreadPoolExecutor(1, "sql-lookup")
        try:
            async with self._copy_locks.setdefault(source.name, asyncio.Lock()):
                return await self._services.loop.run_in_executor(thread, fetch)
        except (UnstorableValue, DamagedCopy):
            # DuckDB's route rebuilds the copy, or reads only the columns that it needs from the topic.
            raise NotSmall from None
        except BaseException as error:
            run.cancel()
            if isinstance(error, OdradekError) and not isinstance(error, SqlError):
                raise SqlError(f"The query cannot read its data: {error}") from error
            raise
        finally:
            bridge.close()
            thread.shutdown(wait=False)

    def _caught_up(
        self, source: Source, names: Sequence[str], key_ranges: KeyRanges, started_ms: int, bridge: LoopBridge, run: Run
    ) -> TableSnapshot:
        services = self._services
        copy = services.table_copies.copies.of(source)
        copy.serves_lookups = True
        published = copy.published
        if published is not None and published.checked_ms > started_ms and published.snapshot.source is source:
            # Another reader has caught up while this one waited.
            source.check_captured(names)
            return published.snapshot
        admin, formats = services.cluster.admin, services.formats
        ends = TransactionEnds(source, Topics(admin, bridge, run), formats, run)
        return copy.checked(source, names, key_ranges, TopicAccess(Topics(admin, bridge, run, services.column_cache), formats, run, ends))


@final
class _Rounds:
    """The rows that one statement has fetched so far, and the reads that its last attempt has missed."""

    def __init__(self, plan: RowPlan, planned: Planned) -> None:
        self.fetched: dict[Hashable, list[Row]] = {}
        self.missing: dict[Hashable, tuple[Access, _Read]] = {}
        self._run_plan = partial(plan.run, literals=planned.literals, arguments=planned.arguments)
        self._is_light = planned.plan.is_light

    async def attempt(self, thread: UserThread) -> Result | None:
        """Return None if reads are missing."""
        if self._is_light:
            with suppress(TooSlow):
                return self._attempt(RowRun(self._fetch, _LOOP_CPU_S_MAX))
        return await thread.run(lambda: self._attempt(RowRun(self._fetch, _THREAD_CPU_S_MAX)))

    def _attempt(self, run: RowRun) -> Result | None:
        self.missing = {}
        try:
            result = self._run_plan(run)
        except SqlError:
            # The missing rows may have caused it, as in `1 / count(*)`.
            if not self.missing:
                raise
            return None
        return None if self.missing else result

    def _fetch(self, access: Access, read: _Read, _: int) -> list[Row]:
        key = access, repr(read) if isinstance(read, KeyRead) else read.identity
        if key not in self.fetched:
            self.missing[key] = access, read
        return self.fetched.get(key, [])


def _key_ranges(source: Source, reads: Sequence[_Read]) -> KeyRanges:
    layout, ranges = key_layout(source), []
    for read in reads:
        ranges += read.ranges if isinstance(read, IndexRead) else [(start, start + END) for start in map(layout.sort_key, read.keys)]
    return union([ranges]) or []
