"""Keeps checking that a sink's copies equal their relations, because a target can be restored, altered or written by another program.

A *quick check* follows an inspection. It checks the columns' types, and reads the recently written rows back. A *whole check* is the
comparison of `odradek sink compare` for one table. Both store what they find, and the copy then has the phase `differs`.

For example, an index is restored from a snapshot at 12:00:00. At 12:00:10, a quick check misses a recent row and reports that. At 12:00:20,
the sink starts a repair, reads the copy back, and clears the report. A sink that 0.6.0 has created only counts the differences instead.
From 12:00:10, the sink's other copies have a warning until their next quick check. So does any copy whose quick check is overdue.
"""

from __future__ import annotations

import asyncio
import math
import time
from contextlib import closing
from typing import Final, final

from msgspec.structs import replace

from odradek.base.backoff import Backoff
from odradek.changes.copy_status import JobKind, JobState, JobStatus
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.comparison import Comparison
from odradek.connect.copying.copies import CheckTimes, Copies, NewSession, SinkMemory
from odradek.connect.copying.job import Job
from odradek.connect.copying.reading import BATCH_RECORDS
from odradek.connect.copying.recent_rows import FEW_KEYS_MAX
from odradek.connect.copying.relations import Readiness, Relations
from odradek.connect.copying.stored_entries import StoredCheck, StoredEntries
from odradek.connect.copying.table_copy import TableCopy
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.row_target import RowTarget
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of, record_lists

# The time between two quick checks of a copy that was written in between, and of any other.
QUICK_INTERVAL_S: Final = 9.0
_IDLE_QUICK_INTERVAL_S: Final = 29.0
# A sink checks this many tables within a minute.
TABLES_PER_MINUTE: Final = 100
# A copy without a check for this long has a warning, unless its sink has too many tables to check in this time.
OVERDUE_S: Final = 50.0
_LOOKUP_RETRY_MS: Final = Backoff(5_000, 600_000)
# Whole checks take this share of a sink's time, within the limits of their interval.
_TIME_RATIO: Final = 0.01
_WHOLE_INTERVAL_S_MIN: Final = 600.0
_WHOLE_INTERVAL_S_MAX: Final = 86_400.0
# The minimum for a target that cannot find rows by key, where only a whole check reveals a restore.
_SCAN_INTERVAL_S_MIN: Final = 40.0
_FIRST_CHECK_DELAY_S: Final = 30.0
_RETRY_DELAY_S: Final = 60.0
# A restore may still be running when its first difference is found. A user who has compared a copy also gets time to act.
_REPAIR_DELAY_S: Final = 10.0
_DELAY_AFTER_REQUEST_S: Final = 30.0
# How long a whole check may delay the next round.
_SLICE_S: Final = 0.1
# Transaction markers have offsets too.
_RECALLED_OFFSETS: Final = 4 * FEW_KEYS_MAX
_RECENT_ROWS_DIFFER: Final = "rows that the sink has recently written differ in the target, which may have been restored"
_PENDING: Final = "its check for a restore is pending, because another copy of this sink may have been restored"
_OVERDUE: Final = "its check for a restore is overdue"
_SLOW: Final = "the sink is busy or slow. If that lasts, check the load of its worker and its target, or divide its tables among more sinks"
_LOOKUP_FAILS: Final = "the target fails to find its recent rows by key. `odradek sink compare` checks the whole copy"


def whole_interval_s(duration_s: float, *, finds_rows: bool) -> float:
    """`duration_s` is how long the last whole checks of all the sink's copies took together."""
    minimum_s = _WHOLE_INTERVAL_S_MIN if finds_rows else _SCAN_INTERVAL_S_MIN
    return min(max(duration_s / _TIME_RATIO, minimum_s), _WHOLE_INTERVAL_S_MAX)


def _foreign_rows_problem(count: int) -> str:
    if not count:
        return ""
    rows = "1 extra row" if count == 1 else f"{count:,} extra rows"
    return (
        f"the target has {rows} that the topic has not deleted. Another program may have written such a row, so the sink keeps it. "
        "`odradek sink repair` lists the extra rows, and deletes them if you confirm"
    )


@final
class BackgroundChecks:
    """Its coroutines need all writes to be at the end of a source transaction. They raise what those of `Session` raise."""

    def __init__(
        self, relations: Relations, copies: Copies, target: RowTarget, topics: SourceTopics, entries: StoredEntries, memory: SinkMemory
    ) -> None:
        self._relations, self._copies, self._target, self._topics = relations, copies, target, topics
        self._entries, self._memory = entries, memory
        # Whether a result has changed since the last round, so that the status has to be stored before a rest.
        self._has_news = False
        self._running: tuple[Job, TableCopy] | None = None
        self._duration_s = 0.0

    @property
    def is_running(self) -> bool:
        return self._running is not None

    @property
    def needs_round(self) -> bool:
        return self._has_news or self.is_running or self._next_due() is not None

    def checked_ms(self, name: str) -> int | None:
        return self._stored(name).checked_ms

    def problem(self, name: str) -> str:
        check = self._stored(name)
        return ". ".join(filter(None, (self._finding(check), _foreign_rows_problem(check.foreign_count))))

    def _finding(self, check: StoredCheck) -> str:
        if check.obstacle or not check.difference:
            return check.obstacle
        if self._entries.repairs and not check.has_survived_repair:
            return f"{check.difference}. The sink repairs the copy"
        return f"{check.difference}. `odradek sink compare` lists the keys, and `odradek sink repair` writes them again"

    def delay_warning(self, copy: TableCopy) -> str:
        """Why a copy without a finding may have been restored all the same."""
        name = copy.relation.name
        times = self._memory.check_times.get(name)
        if times is None or not self._target.can_find(copy.table) or self.problem(name):
            return ""
        if time.monotonic() - times.verified_s > max(OVERDUE_S, self._turn_s):
            return f"{_OVERDUE}, because {_LOOKUP_FAILS if times.lookup_delay_ms else _SLOW}"
        return _PENDING if times.verified_s < self._memory.found_s else ""

    @property
    def _turn_s(self) -> float:
        """How long a copy may have to wait for its next inspection."""
        return 60 * len(self._copies.by_relation) / TABLES_PER_MINUTE

    def _stored(self, name: str) -> StoredCheck:
        return self._entries.checks.get(name) or StoredCheck()

    async def _store(self, name: str, check: StoredCheck) -> None:
        self._has_news |= check != self._stored(name)
        await self._entries.store_check(name, check)

    def _times(self, name: str) -> CheckTimes:
        if name not in self._memory.check_times:
            now_s = time.monotonic()
            self._memory.check_times[name] = CheckTimes(verified_s=now_s, quick_s=now_s, whole_s=now_s + _FIRST_CHECK_DELAY_S)
        return self._memory.check_times[name]

    def _can_check(self, copy: TableCopy) -> bool:
        state, relation = copy.state, copy.relation
        if not self._target.is_readable or self._copies.by_relation.get(relation.name) is not copy or self._copies.needs_migration(copy):
            return False
        is_settled = relation.readiness is Readiness.READY and not relation.is_backfilling
        return is_settled and state.is_complete and not (state.needs_repair or state.has_lost_records)

    # Quick checks

    async def recall_recent_rows(self, copy: TableCopy) -> None:
        """Fill the sample from the topic before a task's first write. The target may have been restored since the last task."""
        if copy.recent_rows.changes or not (self._target.can_find(copy.table) and self._can_check(copy)):
            return
        last_records: dict[bytes | None, ConsumerRecord] = {}
        for partition, start in (await self._topics.starts([copy.relation.topic])).items():
            end = copy.offset(partition)
            offset = max(start, end - _RECALLED_OFFSETS)
            while offset < end:
                (read,) = await self._topics.fetch({partition: range(offset, end)})
                last_records |= {record.key: record for records in record_lists(read, BATCH_RECORDS) for record in records}
                offset = next_offset_of(read)
        for record in sorted(last_records.values(), key=lambda record: record.timestamp_ms)[-FEW_KEYS_MAX:]:
            copy.recent_rows.add(copy.decoder.decode([record]).changes)
            copy.recent_rows.written_ms = record.timestamp_ms
        copy.recent_rows.on_checked()
        await self._check_after_restart(copy)

    async def _check_after_restart(self, copy: TableCopy) -> None:
        """The last task can have written all recalled rows after a restore. Only a whole check finds the rows that it has lost."""
        name = copy.relation.name
        if name in self._memory.check_times:
            return
        self._times(name)
        check = self._stored(name)
        # A record is older than its write, so this allows for the sink's lag.
        latest_write_ms = copy.recent_rows.written_ms + _WHOLE_INTERVAL_S_MIN * 1_000
        if check.checked_ms is not None and latest_write_ms >= check.checked_ms - check.duration_ms:
            await self._store(name, replace(check, is_due=True))

    def _is_quick_check_due(self, copy: TableCopy, times: CheckTimes, now_s: float) -> bool:
        if times.quick_s < self._memory.found_s:
            return True
        idle_interval_s = max(_IDLE_QUICK_INTERVAL_S - self._turn_s, QUICK_INTERVAL_S)
        return now_s - times.quick_s >= (QUICK_INTERVAL_S if copy.is_written else idle_interval_s)

    async def check_quickly(self, copy: TableCopy, *, retries_lookup: bool) -> None:
        """All writes must be committed."""
        name, now_s = copy.relation.name, time.monotonic()
        if not self._can_check(copy):
            return
        times = self._times(name)
        if not self._is_quick_check_due(copy, times, now_s):
            return
        times.quick_s, copy.is_written = now_s, False
        with self._copies.blaming(name):
            column_problem = await self._target.column_problem(copy.table)
        check = self._stored(name)
        if column_problem != check.column_problem:
            # The column may have changed values before it got its type back.
            check = replace(check, column_problem=column_problem, is_due=True)
            times.whole_s = now_s
            await self._store(name, check)
        if column_problem or check.difference or now_s < times.lookup_s or (times.lookup_delay_ms and not retries_lookup):
            return
        # The sample can have changes that a failed session has not committed.
        if not copy.has_reached_earlier_sessions:
            copy.is_written = True
            return
        try:
            has_difference = await self._has_recent_difference(copy)
        except ConnectError as error:
            # The cause can be one key, so only a whole check reports that the copy cannot be read.
            times.lookup_delay_ms = _LOOKUP_RETRY_MS.after(times.lookup_delay_ms)
            times.lookup_s, times.whole_s = now_s + times.lookup_delay_ms / 1_000, now_s
            await self._store(name, replace(check, is_due=True))
            self._on_read_error(error)
            return
        times.verified_s, times.lookup_delay_ms = now_s, 0
        if has_difference:
            times.found_s = self._memory.found_s = now_s
            copy.recent_rows.clear()
            times.whole_s = max(times.requested_s + _DELAY_AFTER_REQUEST_S, now_s + _REPAIR_DELAY_S)
            await self._store(name, replace(check, difference=_RECENT_ROWS_DIFFER, has_survived_repair=False, is_due=True))

    def _on_read_error(self, error: ConnectError) -> None:
        """A failed statement can have aborted a transaction. Any other target keeps its session, because a new one delays all checks."""
        if self._target.is_transactional:
            raise NewSession from error

    async def _has_recent_difference(self, copy: TableCopy) -> bool:
        changes = [change for change in copy.recent_rows.changes if not copy.withholds(change)]
        copy.recent_rows.on_checked()
        # Two record keys can be one row of such a copy.
        if not changes or not self._target.can_find(copy.table) or copy.state.has_key_spellings:
            return False
        with self._copies.waiting():
            found = await self._target.find(copy.table, [key for _, key, _ in changes])
        with closing(Comparison(copy.table, self._target.stored_form(copy.table))) as comparison:
            return not comparison.reflects(changes, found)

    # Whole checks

    def _next_due(self) -> TableCopy | None:
        copies = [copy for copy in self._copies.by_relation.values() if self._can_check(copy)]
        duration_ms = sum(self._stored(copy.relation.name).duration_ms for copy in copies)
        finds_rows = all(self._target.can_find(copy.table) for copy in copies)
        interval_ms = whole_interval_s(duration_ms / 1_000, finds_rows=finds_rows) * 1_000
        now_s, now_ms = time.monotonic(), wall_clock_ms()
        due = []
        for copy in copies:
            check = self._stored(copy.relation.name)
            # The clock can have been set back.
            age_ms = math.inf if check.checked_ms is None else abs(now_ms - check.checked_ms)
            if now_s >= self._times(copy.relation.name).whole_s and not check.column_problem and (check.is_due or age_ms >= interval_ms):
                due.append(((check.is_due, age_ms), copy))
        return max(due, key=lambda entry: entry[0])[1] if due else None

    async def step(self) -> bool:
        """Start or continue a whole check. Return whether the next step can make progress immediately."""
        self._has_news = False
        if self._running is not None and not self._can_check(self._running[1]):
            await self.interrupt()
        if self._running is None:
            self._start_next()
        if self._running is None:
            return self._has_news
        (job, copy), started_s, is_busy = self._running, time.monotonic(), True
        name = copy.relation.name
        try:
            while is_busy and time.monotonic() - started_s < _SLICE_S:
                is_busy = await job.step()
                await asyncio.sleep(0)
        except ConnectError as error:
            await self._store(name, replace(self._stored(name), read_problem=f"its copy cannot be checked: {error}", is_due=True))
            await self.close()
            self._on_read_error(error)
            return True
        self._duration_s += time.monotonic() - started_s
        if job.status.state != JobState.RUNNING:
            self._running = None
            await self.on_job_end(job, duration_s=self._duration_s)
        return is_busy

    def _start_next(self) -> None:
        if (copy := self._next_due()) is None:
            return
        name = copy.relation.name
        check = self._stored(name)
        # A check that fails must not keep the sink from writing.
        self._times(name).whole_s = time.monotonic() + _RETRY_DELAY_S
        if check.difference and self._entries.repairs and not check.obstacle:
            copy.state.needs_repair = copy.is_dirty = self._has_news = True
            return
        status = JobStatus("", JobKind.VERIFY, JobState.WAITING)
        job = Job(status, [name], self._relations, self._copies, self._target, self._topics, self._memory, lambda: None)
        self._running, self._duration_s = (job, copy), 0.0

    async def interrupt(self) -> None:
        """Call it before a migration or another job. The check starts again later."""
        if self._running is not None:
            self._times(self._running[1].relation.name).whole_s = time.monotonic() + _REPAIR_DELAY_S
            await self.close()

    async def close(self) -> None:
        running, self._running = self._running, None
        if running is not None:
            await running[0].close()

    async def on_job_end(self, job: Job, duration_s: float | None = None) -> None:
        """Every comparison and repair counts as a whole check of its tables."""
        now_s, is_repair = time.monotonic(), job.status.kind == JobKind.REPAIR
        for name, (count, foreign_count) in job.remaining.items():
            check, times = self._stored(name), self._times(name)
            if job.status.id:
                times.requested_s = now_s
            times.whole_s = max(times.requested_s + _DELAY_AFTER_REQUEST_S, now_s + _REPAIR_DELAY_S)
            times.verified_s = max(times.verified_s, job.started_s[name])
            if not count and times.found_s > job.started_s[name]:
                # The target was restored after the job had read it.
                continue
            rows = "1 row differs" if count == 1 else f"{count:,} rows differ"
            cause = " even after a repair. Check its triggers and its other writers" if is_repair else ", which was restored or changed"
            result = StoredCheck(
                checked_ms=wall_clock_ms(),
                duration_ms=check.duration_ms if duration_s is None else round(duration_s * 1_000),
                column_problem=check.column_problem,
                difference=f"{rows} in the target{cause}" if count else "",
                has_survived_repair=bool(count) and is_repair,
                foreign_count=foreign_count,
                is_due=bool(count) and self._entries.repairs and not is_repair,
            )
            await self._store(name, result)
