"""Advances the copies of captured tables in threads, with the server's own permissions.

One task polls the end offsets of all tables, and advances a copy once it has many new records or old ones, because large batches are
cheaper. Another keeps the copies that serve bound lookups current. Neither is needed for a correct result: every other read catches up
first, and a bound lookup declines if its copy was not current a moment ago.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import OdradekError
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import ClientError
from odradek.sql.adhoc.loop_bridge import LoopBridge
from odradek.sql.adhoc.run import QueryCancelled, Run
from odradek.sql.adhoc.topics import Topics
from odradek.sql.adhoc.transaction_ends import TransactionEnds
from odradek.sql.catalog.model import Source
from odradek.sql.copies.block_files import FileBudget
from odradek.sql.copies.column_copy import UnstorableValue
from odradek.sql.copies.table_copies import TableCopies
from odradek.sql.copies.table_layout import captured_names
from odradek.sql.copies.table_snapshot import TableSnapshot
from odradek.sql.copies.topic_follower import TopicAccess
from odradek.sql.server.settings import COPIES_BYTES, COPIES_SPILL_BYTES
from odradek.streams.settings import STATE_DIR, StreamsSettings
from odradek.web.periodic import repeating

if TYPE_CHECKING:
    from odradek.sql.server.services import Services

log = logging.getLogger("odradek.sql")

POLL_S: Final = 2.0
LAG_OFFSETS_MAX: Final = 200_000
LAG_MS_MAX: Final = 15_000
LOOKUP_POLL_S: Final = 0.1
LOOKUP_AGE_MS_MAX: Final = 1_000
# A copy is kept current for this long after a lookup. Its log's history is also checked at this interval.
_LOOKUP_IDLE_MS: Final = 5_000
# One table's load yields to the other tables after this time.
_TURN_S: Final = 10.0
_RETRY_MS: Final = 60_000
# It covers a restart.
_TRUSTED_MS: Final = 600_000
_CHECK_INTERVAL_S: Final = 0.1


@final
class CopyKeeper:
    def __init__(self, services: Services) -> None:
        settings = services.settings
        disk_bytes_max = settings[COPIES_SPILL_BYTES] if COPIES_SPILL_BYTES.name in settings.given else None
        self.copies = TableCopies(
            StreamsSettings(f"{settings.topic_prefix}table-copies", settings.streams),
            FileBudget(settings[COPIES_BYTES], disk_bytes_max),
            lambda: services.state.catalog.sources,
            wall_clock_ms,
            _TRUSTED_MS,
        )
        self._services = services
        self._is_server = False
        self._threads = ThreadPoolExecutor(2, "sql copies")
        self._runs: set[Run] = set()
        self._swept_state: object = None
        self._has_lookups = asyncio.Event()
        # These are by table name: when a lagging copy is advanced, why that last failed, and the time of the last lookup.
        self._due_ms: dict[str, int] = {}
        self._failures: dict[str, str] = {}
        self._lookups_ms: dict[str, int] = {}

    @asynccontextmanager
    async def running(self, *, is_server: bool) -> AsyncIterator[None]:
        """An embedded engine copies only the tables that it reads, and leaves no files unless it has a state.dir."""
        self._is_server = is_server
        try:
            async with repeating(self._advance_lagging, POLL_S), repeating(self._advance_looked_up, LOOKUP_POLL_S):
                yield
        finally:
            for run in list(self._runs):
                run.cancel()
            keeps_files = is_server or bool(self._services.settings.validated_streams[STATE_DIR])
            await self._close(keeps_files)

    async def _close(self, keeps_files: bool) -> None:
        # An interpreter that is shutting down starts no thread, so only a copy that needs the loop to finish is waited for.
        while any(copy.is_busy for copy in list(self.copies.opened.values())):
            await asyncio.sleep(_CHECK_INTERVAL_S)
        self.copies.close(keeps_files=keeps_files)
        self._threads.shutdown(wait=False)

    def snapshot(self, source: Source, check: Callable[[], None]) -> TableSnapshot | None:
        """Catch up, and return the rows of a table, or None if they have to be read from its topic. Raises SqlError and ClientError.

        This blocks, and calls `check` regularly, which raises to cancel. The caller has authorized the read.
        """
        with ThreadPoolExecutor(1, "sql copy") as thread, self._access(source) as access:
            future = thread.submit(self.copies.of(source).snapshot, access)
            while not wait([future], _CHECK_INTERVAL_S).done:
                check()
        with suppress(UnstorableValue):
            snapshot = future.result()
            if snapshot is not None and snapshot.layout.serves(source, captured_names(source)):
                return snapshot
        return None

    def for_lookup(self, source: Source) -> TableSnapshot | None:
        """Return the table's rows without waiting, if they are recent, end with a transaction, and have no fault."""
        copy = self.copies.opened.get(source.name)
        if copy is None:
            return None
        now_ms = self._lookups_ms[source.name] = wall_clock_ms()
        copy.serves_lookups = True
        self._has_lookups.set()
        published = copy.published
        if published is None or published.snapshot.source is not source or not 0 <= now_ms - published.current_ms <= LOOKUP_AGE_MS_MAX:
            return None
        return published.snapshot

    @contextmanager
    def _access(self, source: Source, *, ends_transaction: bool = False, deadline_s: float = math.inf) -> Iterator[TopicAccess]:
        """The end of the block cancels the thread that uses the result."""
        services, run = self._services, Run()
        admin, bridge = services.cluster.admin, LoopBridge(services.loop, run)
        ends = TransactionEnds(source, Topics(admin, bridge, run), services.formats, run) if ends_transaction else None
        self._runs.add(run)
        try:
            yield TopicAccess(Topics(admin, bridge, run), services.formats, run, ends, lambda: time.monotonic() > deadline_s)
        finally:
            self._runs.discard(run)
            run.cancel()
            bridge.close()

    async def _ends(self, tables: Collection[Source]) -> dict[str, dict[int, int]]:
        """Return the end offsets by topic and partition. The server's health check reports an unavailable cluster."""
        cluster = self._services.cluster
        ends: defaultdict[str, dict[int, int]] = defaultdict(dict)
        with suppress(ClientError, TimeoutError):
            partitions = await cluster.partitions(table.topic for table in tables) if tables else []
            found = await PartitionReader(cluster.admin.requester, cluster.timeout_s).ends(partitions) if partitions else {}
            for (topic, partition), end in found.items():
                ends[topic][partition] = end
        return ends

    def _tables(self, names: Collection[str]) -> list[Source]:
        sources = self._services.state.catalog.sources
        return [sources[name] for name in list(names) if name in sources and sources[name].upstream is not None]

    async def _advance_lagging(self) -> None:
        services, state = self._services, self._services.state
        if services.commands.is_outdated or services.failure is not None:
            return
        if state is not self._swept_state and (self._is_server or self.copies.opened):
            # A table's own pass reports an unusable directory.
            with suppress(OdradekError, OSError):
                if await services.loop.run_in_executor(self._threads, self.copies.remove_dropped):
                    self._swept_state = state
        tables = self._tables(state.catalog.sources if self._is_server else self.copies.opened)
        for name in self._due_ms.keys() - {table.name for table in tables}:
            del self._due_ms[name]
            self._failures.pop(name, None)
        now_ms = wall_clock_ms()
        ends = await self._ends(tables)
        for table in tables:
            if table.topic in ends and self._is_due(table, ends[table.topic], now_ms):
                await self._advance(table)

    def _is_due(self, table: Source, ends: dict[int, int], now_ms: int) -> bool:
        copy = self.copies.opened.get(table.name)
        if copy is not None and copy.is_busy:
            return False
        lag = sum(ends.values()) if copy is None else copy.note_ends(ends, now_ms)
        if not lag and (copy is None or not copy.needs_checkpoint):
            self._due_ms.pop(table.name, None)
            self._failures.pop(table.name, None)
            return False
        due_ms = self._due_ms.setdefault(table.name, now_ms + LAG_MS_MAX)
        return now_ms >= due_ms or (lag >= LAG_OFFSETS_MAX and table.name not in self._failures)

    async def _advance(self, table: Source) -> None:
        name = table.name
        try:
            with self._access(table, ends_transaction=name in self._lookups_ms, deadline_s=time.monotonic() + _TURN_S) as access:
                await self._services.loop.run_in_executor(self._threads, lambda: self.copies.of(table).advance(access))
        except QueryCancelled:
            # Its turn has ended.
            self._due_ms[name] = 0
        except Exception as error:  # one table must not stop the others
            if self._failures.get(name) != str(error) and self._tables([name]):
                log.warning("the copy of a table cannot advance; retrying", extra={"table": name, "reason": str(error)})
            self._failures[name] = str(error)
            self._due_ms[name] = wall_clock_ms() + _RETRY_MS
        else:
            self._failures.pop(name, None)
            self._due_ms.pop(name, None)

    async def _advance_looked_up(self) -> None:
        await self._has_lookups.wait()
        now_ms = wall_clock_ms()
        self._lookups_ms = {name: time_ms for name, time_ms in self._lookups_ms.items() if abs(now_ms - time_ms) < _LOOKUP_IDLE_MS}
        if not self._lookups_ms:
            self._has_lookups.clear()
        tables = self._tables(self._lookups_ms.keys() - self._failures.keys())
        ends = await self._ends(tables)
        for table in tables:
            copy = self.copies.opened.get(table.name)
            # Otherwise the lookups take the ordinary way, which advances the copy.
            published = None if copy is None or copy.is_busy else copy.published
            if copy is None or published is None or table.topic not in ends:
                continue
            if copy.note_ends(ends[table.topic], now_ms) or now_ms - published.checked_ms > _LOOKUP_IDLE_MS:
                await self._advance(table)
