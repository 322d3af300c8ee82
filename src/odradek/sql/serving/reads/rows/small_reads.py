"""Runs a row plan, and fetches its rows.

Rows are *at hand* if this event loop can read them without waiting. Those of a copy are in the statement's version.
For any other table, the plan runs without them and notes its reads, and then runs again with their rows. A join takes one such round for
each table.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Final, TypeAlias, final

from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.followed.versions import TableState
from odradek.sql.runtime.server.settings import ADHOC_BYTES, ADHOC_STRICT, SqlSettings
from odradek.sql.serving.reads.copy_reads import read_copy
from odradek.sql.serving.reads.local_table import LocalTable
from odradek.sql.serving.reads.lookups.access_paths import Access, KeyRead
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.plans import Planned
from odradek.sql.serving.reads.rows.row_plans import Result, RowPlan
from odradek.sql.serving.reads.rows.row_runs import ROWS_MAX, NotSmall, RowRun, TooSlow
from odradek.sql.serving.reads.tables import Tables
from odradek.sql.serving.reads.view_snapshots import ViewSnapshots
from odradek.sql.user_threads import UserThread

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
            rows = table.find(read, rows_max)
        elif len(read.keys) <= rows_max:
            rows = table.get(read.keys)
        else:
            raise NotSmall
        if rows is None:
            raise NotSmall
        return rows

    # Most reads of a whole table return only a few of its rows.
    rows_max = ROWS_MAX if plan.reads_whole_table else AT_HAND_ROWS_MAX
    result = plan.run(RowRun(fetch, _LOOP_CPU_S_MAX, rows_max), literals, arguments)
    if len(result.rows) > AT_HAND_ROWS_MAX:
        raise NotSmall
    return result


@final
class SmallReads:
    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    async def run(
        self, planned: Planned, followed: Mapping[str, TableState], settings: SqlSettings, thread: UserThread, *, rejects_faults: bool
    ) -> Result:
        """`followed` has the copies by name. Raises SqlError, ClientError and NotSmall."""
        plan = planned.plan.rows
        assert plan is not None
        of_copies = Run(settings[ADHOC_BYTES], is_strict=settings[ADHOC_STRICT], rejects_faults=rejects_faults)
        try:
            copies = await _checked_copies(plan, followed, of_copies, thread)
            result = await self._run_rounds(plan, _Rounds(plan, planned, copies), settings, thread)
        except DamagedCopy:
            # DuckDB's route has the copy rebuilt.
            raise NotSmall from None
        return Result(result.rows, [*of_copies.warnings(), *result.warnings])

    async def _run_rounds(self, plan: RowPlan, rounds: _Rounds, settings: SqlSettings, thread: UserThread) -> Result:
        with closing(ViewSnapshots()) as snapshots:
            for _ in range(_ROUNDS_MAX):
                result = await rounds.attempt(thread)
                if result is not None:
                    return result
                for access in dict.fromkeys(access for access, _ in rounds.missing.values()):
                    reads = {key: read for key, (wanted, read) in rounds.missing.items() if wanted is access}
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
            else:
                rows = await tables.find_few(source, settings, read, rows_left)
            if rows is None or len(rows) > rows_left:
                raise NotSmall
            rows_left -= len(rows)
            results.append(rows)
        return results


async def _checked_copies(plan: RowPlan, followed: Mapping[str, TableState], run: Run, thread: UserThread) -> dict[str, TableSnapshot]:
    """Report the faults of the followed tables that a plan reads, and return their rows by name."""
    copies = {}
    for source in {access.source.name: access.source for access in plan.accesses if access.has_copy}.values():
        state = followed.get(source.name)
        if state is None:
            raise NotSmall
        names = sorted({name for access in plan.accesses if access.source is source for name in access.names})
        state.check_columns(source, names)
        # `StatementTables` has reported the faults of a view.
        if source.view is None:
            await thread.run(state.report, names, run)
        copies[source.name] = state.snapshot
    return copies


@final
class _Rounds:
    """The rows that one statement has fetched so far, and the reads that its last attempt has missed."""

    def __init__(self, plan: RowPlan, planned: Planned, copies: Mapping[str, TableSnapshot]) -> None:
        self._copies = copies
        self.fetched: dict[Hashable, list[Row]] = {}
        self.missing: dict[Hashable, tuple[Access, _Read]] = {}
        self._run_plan = partial(plan.run, literals=planned.literals, arguments=planned.arguments)
        self._is_light = planned.plan.is_light

    async def attempt(self, thread: UserThread) -> Result | None:
        """Return None if reads are missing."""
        if self._is_light:
            with suppress(TooSlow):
                return self._attempt(RowRun(partial(self._fetch, may_verify=False), _LOOP_CPU_S_MAX))
        return await thread.run(lambda: self._attempt(RowRun(partial(self._fetch, may_verify=True), _THREAD_CPU_S_MAX)))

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

    def _fetch(self, access: Access, read: _Read, rows_max: int, *, may_verify: bool) -> list[Row]:
        if access.has_copy:
            return read_copy(self._copies[access.source.name], access, read, rows_max, may_verify=may_verify)
        key = access, repr(read) if isinstance(read, KeyRead) else read.identity
        if key not in self.fetched:
            self.missing[key] = access, read
        return self.fetched.get(key, [])
