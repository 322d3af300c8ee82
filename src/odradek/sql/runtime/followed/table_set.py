"""The copies of one source's tables: which exist, whether their logs are still valid, and when those outside a version are loaded.

A table belongs either to its follower's round or to one *load*, which applies a backlog in bulk in another thread. So a large table
holds back no other. A table that fails is retried after a minute, or when a reader needs it.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, TypeVar, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.errors import BrokerError
from odradek.client.history.core.position import LogPosition
from odradek.services.upstream.completeness import TableTopic
from odradek.services.upstream.source_topics import Listing, SourceTopics, after_last_batch
from odradek.sql.engines.adhoc.loop_bridge import LoopBridge
from odradek.sql.engines.adhoc.run import QueryCancelled, Run
from odradek.sql.engines.adhoc.topics import Topics
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.thread_memory import returning_memory
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.runtime.followed.stored_table import StoredTable, TopicFacts
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.table_log import HistoryLost, TableLog, TopicAccess
from odradek.sql.runtime.followed.versions import TableState

log = logging.getLogger("odradek.sql")

T = TypeVar("T")

# Large batches are cheaper, so a table without readers advances once it has this many new records, or some of this age.
LAG_OFFSETS_MAX: Final = 200_000
LAG_MS_MAX: Final = 15_000
# One of these loads can be for a table that no reader waits for.
LOADS_MAX: Final = 4
# A load yields to the other tables after this time.
_TURN_S: Final = 10.0
_RETRY_MS: Final = 60_000
_CLOSE_POLL_S: Final = 0.05
# A larger batch is not fetched again with the next ones.
_REFETCHED_RECORDS_MAX: Final = 200
_STALLED_COPY_HELP: Final = "check the free space in state.dir, and that the registry is available"


@final
@dataclass(eq=False)
class FollowedTable:
    """The event loop owns these fields. `source` is the latest definition."""

    source: Source
    stored: StoredTable | None = None
    # Its rows after the last load or round, which need not be those of a commit.
    latest: TableState | None = None
    # The last round whose end offsets those rows have reached.
    reached_round: int = 0
    is_loading: bool = False
    needs_inspection: bool = True
    inspected_ms: int = 0
    read_ms: int = 0
    # When a round has last applied its records.
    advanced_ms: int = 0
    # When it advances without a reader, if it lags.
    due_ms: int | None = None
    failure: Exception | None = None
    failed_round: int = 0

    @property
    def log(self) -> TableLog | None:
        """None unless the round may use it."""
        is_usable = not (self.is_loading or self.needs_inspection or self.failure)
        return self.stored.log if self.stored is not None and is_usable else None

    def is_past(self, ends: Mapping[int, int]) -> bool:
        """Whether its topic has lost records that it has applied."""
        offsets = {} if self.latest is None else self.latest.snapshot.offsets
        return any(end < offsets.get(partition, 0) for partition, end in ends.items())

    def lag(self, ends: Mapping[int, int]) -> int:
        offsets = {} if self.latest is None else self.latest.snapshot.offsets
        return sum(abs(end - offsets.get(partition, 0)) for partition, end in ends.items())


@final
class TableSet:
    """Call the methods in the event loop. Those that make requests raise ClientError. `on_loaded` is called after each load."""

    def __init__(
        self, topics: SourceTopics, directories: TableDirectories, now_ms: Callable[[], int], on_loaded: Callable[[], None]
    ) -> None:
        self.tables: dict[str, FollowedTable] = {}
        # The names of the tables whose earlier rows must no longer be read. The follower empties it.
        self.discarded: set[str] = set()
        self.round_number = 0
        self._topics = topics
        self._directories = directories
        self._now_ms = now_ms
        self._on_loaded = on_loaded
        self._dropped: list[FollowedTable] = []
        self._loop = asyncio.get_running_loop()
        self._threads = ThreadPoolExecutor(1 + LOADS_MAX, "sql follower")
        self._jobs: dict[Future[Any], Run] = {}
        self._loads: set[asyncio.Task[None]] = set()

    def declare(self, declared: Mapping[str, Source]) -> None:
        for name in self.tables.keys() - declared.keys():
            self._dropped.append(self.tables.pop(name))
            self.discarded.add(name)
        for name, source in declared.items():
            table = self.tables.setdefault(name, FollowedTable(source))
            if table.source is not source:
                table.source, table.needs_inspection, table.failure = source, True, None

    async def remove_dropped(self) -> None:
        for table in [table for table in self._dropped if not table.is_loading]:
            await self.in_thread(lambda _: self._close(table, keeps_files=False))  # noqa: B023
            self._dropped.remove(table)

    def ends_of(self, table: FollowedTable, listing: Listing) -> dict[int, int]:
        """By partition. It is empty if the topic is missing."""
        partitions = self._topics.partitions(table.source.topic)
        ends = {partition.partition: listing.ends[partition] for partition in partitions if partition in listing.ends}
        return ends if len(ends) == len(partitions) else {}

    def due(self, listing: Listing) -> list[FollowedTable]:
        """The tables that should advance even without a reader, the most overdue first."""
        due = []
        for table in self.tables.values():
            if table.is_loading:
                continue
            ends = self.ends_of(table, listing)
            lag = table.lag(ends)
            if table.log is not None and table.log.state.complete_offsets == ends:
                table.log.state.complete_ms = listing.time_ms
            table.needs_inspection |= bool(lag) and table.is_past(ends)
            if not lag:
                table.due_ms = None
                continue
            # A later time than any that is ever set shows that the clock was set back.
            if table.due_ms is None or table.due_ms > self._now_ms() + max(LAG_MS_MAX, _RETRY_MS):
                table.due_ms = listing.time_ms + LAG_MS_MAX
            if listing.time_ms >= table.due_ms or (lag >= LAG_OFFSETS_MAX and table.failure is None):
                due.append(table)
        return sorted(due, key=lambda table: table.due_ms or 0)

    def note_topics(self) -> None:
        """Call this when a topic may have been replaced, or got more partitions."""
        for table in self.tables.values():
            if table.stored is not None and table.log is not None:
                topic, facts = table.source.topic, table.stored.facts
                is_same = facts.topic_id == self._topics.topic_id(topic) and len(facts.log_starts) == len(self._topics.partitions(topic))
                table.needs_inspection = not is_same

    async def inspect(self, tables: Sequence[FollowedTable], listing: Listing, formats: Formats) -> None:
        """Open the copies with their latest definitions, and compare them with their topics."""
        if not tables:
            return
        sources = {table: table.source for table in tables}
        starts = await self._topics.starts([source.topic for source in sources.values()])
        topics = [TableTopic(self._topics.admin, source.topic, checks_source=False) for source in sources.values()]
        await asyncio.gather(*(topic.refresh() for topic in topics))
        jobs = {}
        for (table, source), topic in zip(sources.items(), topics, strict=True):
            log_starts = {partition: starts.get(TopicPartition(source.topic, partition), 0) for partition in self.ends_of(table, listing)}
            facts = TopicFacts(topic, self._topics.topic_id(source.topic), log_starts)
            jobs[table] = partial(self._open, table, source, facts, formats)
            table.failure = None
        await self.run_each(jobs)
        opened = [table for table in tables if table.failure is None and table.stored is not None and table.stored.log is not None]
        await self._check({table: self.ends_of(table, listing) for table in opened})
        for table in opened:
            table.needs_inspection, table.inspected_ms = False, listing.time_ms
            self._note_state(table)

    def _open(self, table: FollowedTable, source: Source, facts: TopicFacts, formats: Formats, _: TopicAccess) -> None:
        if not facts.log_starts:
            raise SqlError(f"The topic '{source.topic}' cannot be read: it does not exist, or the server may not read it.")
        if table.stored is None:
            directory = self._directories.open(source.name)
            if directory is None:
                return
            table.stored = StoredTable(source.name, directory, self._directories.index_builder, self._now_ms, self.discarded.add)
        table.stored.open(source, facts, formats)

    async def fetch(self, wanted: Mapping[TopicPartition, range], tables: Iterable[FollowedTable], listing: Listing) -> list[ReadBatches]:
        """Like `SourceTopics.fetch`, but check that the logs of these tables still have the records that they have applied."""
        unchecked = {table: table.log.unchecked(self.ends_of(table, listing)) for table in tables if table.log is not None}
        unchecked = {table: ends for table, ends in unchecked.items() if ends}
        reads = await self._fetch_with_last_batches(wanted, unchecked)
        if reads is None:
            await self._check(unchecked)
            reads = await self._topics.fetch(wanted)
        return reads

    async def _fetch_with_last_batches(
        self, wanted: Mapping[TopicPartition, range], unchecked: Mapping[FollowedTable, Mapping[int, int]]
    ) -> list[ReadBatches] | None:
        """This needs one request instead of six. Return None, without any effect, unless it proves each history."""
        logs = [table.log for table in unchecked if table.log is not None]
        positions: dict[TopicPartition, LogPosition] = {}
        for table_log, ends in zip(logs, unchecked.values(), strict=True):
            positions |= table_log.checked_positions(ends)
        ranges = dict(wanted)
        for partition, position in positions.items():
            if partition not in wanted or not _ends_with_small_batch(position, wanted[partition].start):
                return None
            ranges[partition] = range(position.offset - 1, wanted[partition].stop)
        try:
            fetched = await self._topics.fetch(ranges)
        except BrokerError, CorruptRecords:
            return None
        reads = []
        for read in fetched:
            if read.partition not in positions:
                reads.append(read)
            elif proven := after_last_batch(read, positions[read.partition]):
                rest, positions[read.partition] = proven
                reads.append(rest)
            else:
                return None
        for table_log in logs:
            table_log.note_checked(positions)
        return reads

    async def _check(self, ends: Mapping[FollowedTable, Mapping[int, int]]) -> None:
        logs = {table: table.stored.log for table in ends if table.stored is not None and table.stored.log is not None}
        positions: dict[TopicPartition, LogPosition] = {}
        for table, table_log in logs.items():
            positions |= table_log.positions(ends[table])
        results = await self._topics.check(positions)
        for table, table_log in logs.items():
            try:
                table_log.note_checked(results)
            except HistoryLost as lost:
                self.discard(table, str(lost))

    def discard(self, table: FollowedTable, reason: str, level: int = logging.INFO) -> None:
        """The table must not be loading."""
        if table.stored is not None:
            table.stored.discard(reason, level)
        self._note_state(table)

    async def advance(
        self,
        targets: Mapping[FollowedTable, Mapping[int, int]],
        listing: Listing,
        kept: Mapping[TopicPartition, Sequence[ReadBatches]],
        deadline_s: float = math.inf,
    ) -> bool:
        """Apply the records of each table before its offsets. Return whether any that had to be fetched were missing."""
        jobs = {}
        for table, until in targets.items():
            assert table.stored is not None, "the table is open"
            listed_ms = listing.time_ms if until == self.ends_of(table, listing) else None
            jobs[table] = partial(_advance, table.stored, until, listed_ms, is_read=listing.time_ms - table.read_ms < LAG_MS_MAX)
        return any((await self.run_each(jobs, kept, deadline_s)).values())

    def start_loads(self, wanted: Collection[FollowedTable], others: Collection[FollowedTable], listing: Listing) -> None:
        """Readers wait for the `wanted` tables."""
        for table in [*wanted, *others]:
            has_thread = len(self._loads) < (LOADS_MAX if table in wanted else 1)
            if has_thread and table.log is not None and table.lag(self.ends_of(table, listing)):
                table.is_loading = True
                load = asyncio.create_task(self._load(table, listing, self.round_number), name=f"sql load of {table.source.name}")
                self._loads.add(load)
                load.add_done_callback(self._loads.discard)

    async def _load(self, table: FollowedTable, listing: Listing, round_number: int) -> None:
        ends = self.ends_of(table, listing)
        try:
            await self.advance({table: ends}, listing, {}, time.monotonic() + _TURN_S)
        finally:
            table.is_loading = False
            self._loop.call_soon(self._on_loaded)
        if table.failure is not None:
            return
        if table.lag(ends):
            # It is due again, after the tables that have waited longer.
            table.due_ms = self._now_ms()
        else:
            table.reached_round, table.due_ms = round_number, None

    async def save_checkpoints(self, duration_s: float) -> None:
        due = [table for table in self.tables.values() if table.log is not None and table.stored and table.stored.needs_checkpoint]
        deadline_s = time.monotonic() + duration_s
        for table in due:
            if time.monotonic() < deadline_s:
                await self.run_each({table: partial(_save, table)})

    async def run_each(
        self,
        jobs: Mapping[FollowedTable, Callable[[TopicAccess], T]],
        kept: Mapping[TopicPartition, Sequence[ReadBatches]] | None = None,
        deadline_s: float = math.inf,
    ) -> dict[FollowedTable, T]:
        """Run the jobs in one thread. The result lacks those that have failed, or run out of time."""
        results: dict[FollowedTable, T] = {}
        failures: dict[FollowedTable, Exception] = {}

        def run_all(access: TopicAccess) -> None:
            for table, job in jobs.items():
                try:
                    results[table] = job(access)
                except QueryCancelled:
                    return
                except Exception as error:  # one table must not stop the others
                    failures[table] = error.with_traceback(None)

        if jobs:
            await self.in_thread(run_all, kept, deadline_s)
        for table in jobs:
            self._note_state(table)
        for table, error in failures.items():
            self._note_failure(table, error)
        return results

    async def in_thread(
        self,
        work: Callable[[TopicAccess], T],
        kept: Mapping[TopicPartition, Sequence[ReadBatches]] | None = None,
        deadline_s: float = math.inf,
    ) -> T:
        run = Run()
        bridge = LoopBridge(self._loop, run)
        access = TopicAccess(Topics(self._topics.admin, bridge, run), run, kept or {}, lambda: time.monotonic() > deadline_s)
        job = self._threads.submit(returning_memory()(work), access)
        self._jobs[job] = run
        job.add_done_callback(self._jobs.pop)
        try:
            return await asyncio.wrap_future(job)
        finally:
            run.cancel()
            bridge.close()

    def _note_state(self, table: FollowedTable) -> None:
        if table.stored is None or table.stored.log is None:
            table.latest, table.needs_inspection = None, True
        else:
            table.latest = table.stored.state()

    def _note_failure(self, table: FollowedTable, error: Exception) -> None:
        name = table.source.name
        if self.tables.get(name) is table:
            log.warning(
                "the copy of a table cannot advance; retrying", extra={"table": name, "reason": str(error), "help": _STALLED_COPY_HELP}
            )
        table.failure, table.failed_round, table.needs_inspection = error, self.round_number, True
        table.due_ms = self._now_ms() + _RETRY_MS

    async def close(self, *, keeps_files: bool) -> None:
        """Call this after the last round has ended or was cancelled."""
        for load in self._loads:
            load.cancel()
        for run in list(self._jobs.values()):
            run.cancel()
        # An interpreter that is shutting down starts no thread, so the rest runs in the event loop.
        while self._jobs or self._loads:
            await asyncio.sleep(_CLOSE_POLL_S)
        for table in self._dropped:
            self._close(table, keeps_files=False)
        for table in self.tables.values():
            self._close(table, keeps_files=keeps_files)
        self._threads.shutdown(wait=False)

    def _close(self, table: FollowedTable, *, keeps_files: bool) -> None:
        stored, table.stored, table.latest = table.stored, None, None
        if stored is not None:
            stored.close(saves=keeps_files)
            self._directories.close(stored.name, stored.directory, keeps_files=keeps_files)


def _ends_with_small_batch(position: LogPosition, offset: int) -> bool:
    if not position.landmarks or not position.offset == position.known_until == offset:
        return False
    return position.landmarks[-1].record_count <= _REFETCHED_RECORDS_MAX


def _advance(stored: StoredTable, until: Mapping[int, int], listed_ms: int | None, access: TopicAccess, *, is_read: bool) -> bool:
    has_gaps = stored.advance(until, listed_ms, access)
    if is_read and stored.log is not None:
        # The first small read would otherwise compute this in the event loop.
        _ = stored.state().is_faultless
    return has_gaps


def _save(table: FollowedTable, _: TopicAccess) -> None:
    assert table.stored is not None, "the table is open"
    try:
        table.stored.save_if_due()
    except DamagedCopy as error:
        table.stored.discard(error.message, logging.WARNING)
    except SqlError as error:
        # The rows in memory are still right.
        log.warning(
            "the copy of a table cannot advance; retrying",
            extra={"table": table.source.name, "reason": str(error), "help": _STALLED_COPY_HELP},
        )
