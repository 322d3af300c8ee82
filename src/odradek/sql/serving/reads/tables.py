"""Reads the rows of materialized tables from the state stores of all servers.

A row has the key columns, the window bounds if there are any, the value columns, and ROWTIME. A result covers every partition that it
needs, or the read fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar, final

import pyarrow as pa

from odradek.base.backoff import Backoff
from odradek.client import TopicPartition
from odradek.sql.engines.columnar.view_copy import IDLE_S_MAX, ViewCopy
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.running.peers import Peers, TablePage, TableRead
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.runner import QueryRunner, Running
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import CATCH_UP_MS, PULL_TIMEOUT_MS, STANDBY_READS, SqlSettings
from odradek.sql.serving.reads.local_table import LocalTable
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.lookups.key_ranges import ALL_KEYS, ByteRange, KeyRange
from odradek.sql.serving.reads.view_snapshots import ViewSnapshots
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.backends.snapshots import SnapshotUse
from odradek.streams.query.model import Entry, Page, Query, StoreUnavailable
from odradek.streams.records import Windowed
from odradek.streams.runtime.worker import Worker
from odradek.streams.stores.indexed import MATCHES_MAX, IndexedStore
from odradek.streams.stores.key_value import KeyValueSpec, KeyValueStore

T = TypeVar("T")

_PAGE_ENTRIES: Final = 1_000
_INDEX_PAGE_ENTRIES: Final = 5_000
_KEYS_PER_TURN: Final = 20
_RETRIES_S: Final = Backoff(0.05, 0.5)
# The first pull query after a query has started waits this long for it, so that it does not see a table that is merely still empty.
_FIRST_CATCH_UP_MS: Final = 5_000
# A read waits this long for a view to switch to its replacement, and then reads the view's topic instead.
_SWITCH_WAIT_S: Final = 5.0


@final
class Tables:
    """The methods raise Unavailable if a partition cannot be read within `ksql.query.pull.forwarding.timeout.ms`."""

    def __init__(self, services: Services, queries: PersistentQueries, peers: Peers | None, snapshots: ViewSnapshots | None = None) -> None:
        self._services = services
        self._queries = queries
        self.peers = peers
        self._snapshots = snapshots

    @property
    def catalog(self) -> Catalog:
        return self._services.state.catalog

    def within(self, snapshots: ViewSnapshots) -> Tables:
        """Return a reader for one statement. Otherwise each page or key of a view with whole transactions can be of another commit."""
        return Tables(self._services, self._queries, self.peers, snapshots)

    async def prepare(self, sources: Collection[str], settings: SqlSettings, *, reads_topics: bool = False) -> list[Finding]:
        """Start the queries that feed these sources if necessary, and let them catch up.

        With `reads_topics`, also let a circuit publish what a SELECT can already see.
        """
        self._queries.demand(sources)
        if self._services.state.replacements:
            with suppress(TimeoutError):
                async with asyncio.timeout(_SWITCH_WAIT_S):
                    while any(self._services.state.phase_of(name) == "SWITCHING" for name in sources):
                        await asyncio.sleep(_RETRIES_S.after(0))
        runners = {name: runner for name in sources if (runner := self._runner(name)) is not None}
        cold = [runner for runner in runners.values() if not runner.is_warm]
        awaits_topics = any(runner.is_in_circuit and (reads_topics or not self.is_in_circuit(name)) for name, runner in runners.items())
        if not (wait_ms := settings[CATCH_UP_MS] or (_FIRST_CATCH_UP_MS if cold or (awaits_topics and reads_topics) else 0)):
            return []
        found = []
        try:
            async with asyncio.timeout(wait_ms / 1_000):
                await self._queries.catch_up(sources, awaits_topics=awaits_topics)
        except TimeoutError:
            text = f"The result may be incomplete: the queries that feed it did not catch up within {wait_ms / 1_000:g} s."
            # A view that has finished its backfill is merely behind, unless the reader has asked for the latest records.
            is_fault = settings[CATCH_UP_MS] > 0 or any(runner.view is None for runner in cold)
            found.append(Finding(text, INCOMPLETE if is_fault else None))
        for runner in cold:
            runner.is_warm = True
        return found

    def _runner(self, table: str) -> Runner | None:
        query = self._services.state.catalog.materializing(table)
        return None if query is None else self._queries.runners.get(query.id)

    def is_in_circuit(self, view: str) -> bool:
        """Whether a statement reads a view from the version of its circuit. Any thread may call this."""
        return self._queries.circuits.serving(view) is not None

    def is_readable(self, table: str) -> bool:
        """Whether stores have the table. An embedded engine cannot reach other instances, and then reads the table's topic instead."""
        runner = self._runner(table)
        if runner is None or runner.is_in_circuit or (runner.running is not None and runner.running.codec is None):
            return False
        if runner.view is not None and runner.has_failed:
            # Its topic has the rows of its last commit.
            return False
        return self.peers is not None or (runner.running is not None and not runner.has_failed)

    async def local(self, source: Source) -> LocalTable | None:
        """Return None unless the query that materializes exactly this table is running."""
        runner = self._runner(source.name)
        current = self.catalog.sources.get(source.name)
        if runner is None or runner.running is None or runner.running.query.table is None or current is None:
            return None
        if current.topic != source.topic or current.schema != source.schema:
            return None
        self.catalog.check_attached(source.name)
        running = runner.running
        if running.codec is None or not isinstance(running.codec.spec, KeyValueSpec):
            return None
        try:
            partitions = await running.router.partitions(Query(store=runner.running.query.table.store))
            await running.router.until_readable()
        except StoreUnavailable:
            return None
        return LocalTable(running, len(partitions))

    async def columns(self, source: Source, index: IndexRead | None) -> list[pa.RecordBatch] | None:
        """Return all rows of a view from its copy, or None if the caller has to `scan`. Call this `within` snapshots."""
        snapshots = self._snapshots
        if snapshots is None or source.view is None:
            return None
        if source.name in snapshots.copied:
            return snapshots.copied[source.name]
        table = await self.local(source)
        if table is None or not table.partitions() or snapshots.has_read(table.instance.settings.application_id):
            return None
        if index is not None and not self.has_copy(source) and table.is_selective(index.layout.id, index.ranges, MATCHES_MAX):
            return None
        batches = await self._copy(source, table).read()
        if batches is not None:
            snapshots.copied[source.name] = batches
        return batches

    def has_copy(self, source: Source) -> bool:
        return source.name in self._services.copies

    async def request_copy(self, source: Source) -> None:
        """Let the next scan of a view fill its copy."""
        if source.view is not None and (table := await self.local(source)) is not None and table.partitions():
            self._copy(source, table)

    def _copy(self, source: Source, table: LocalTable) -> ViewCopy:
        def is_valid(copy: object) -> bool:
            return isinstance(copy, ViewCopy) and copy.codec is table.codec and copy.is_valid()

        space = self._services.copies
        find_partitions = partial(table.partitions, include_computing=True)
        create = partial(ViewCopy, source.schema, table.codec, find_partitions, table.instance.until_readable, space)
        return space.copy(source.name, create, is_valid, IDLE_S_MAX)

    async def batches(self, source: Source, settings: SqlSettings, index: IndexRead | None) -> AsyncIterator[list[Row] | pa.RecordBatch]:
        """Like `scan`, but use the view's copy unless an index finds few rows."""
        copied = None if await self.finds_few(source, index) else await self.columns(source, index)
        if copied is None:
            async for rows in self.scan(source, settings, index=index):
                yield rows
        else:
            for batch in copied:
                yield batch

    async def finds_few(self, source: Source, index: IndexRead | None) -> bool:
        # A statement that has read the copy must see the same commit again.
        if index is None or (self._snapshots is not None and source.name in self._snapshots.copied):
            return False
        table = await self.local(source)
        return table is not None and table.is_selective(index.layout.id, index.ranges, _PAGE_ENTRIES)

    async def lookup(self, source: Source, keys: Sequence[Row], settings: SqlSettings, times: tuple[int | None, int | None]) -> list[Row]:
        """Return the rows of these keys. `times` is the inclusive range of window starts."""
        rows: list[Row] = []
        for count, key in enumerate(keys, 1):
            if count % _KEYS_PER_TURN == 0:
                await asyncio.sleep(0)
            rows += await self._retrying(source, settings, partial(self._lookup, key, settings[STANDBY_READS], times))
        return rows

    async def _lookup(self, key: Row, allows_stale: bool, times: tuple[int | None, int | None], running: Running) -> list[Row]:
        access, codec = running.query.table, running.codec
        assert access is not None
        assert codec is not None
        query = Query(store=access.store, key=codec.encode_key(key), limit=_PAGE_ENTRIES, allows_stale=allows_stale)
        assert query.key is not None
        everywhere = await running.router.partitions(query, searches_all=True)
        (expected,) = await running.router.partitions(query)
        if access.window is None and not running.has_snapshots:
            for found in await running.instance.call(_read_local, access.store, expected, key):
                if found is not None:
                    row = access.row(key, *found)
                    return [] if row is None else [(*row, found[1])]
        elif access.window is not None and access.window.type != "SESSION":
            query = replace(query, time_from=times[0], time_to=times[1])
        # A table that is not repartitioned keeps the partitions of its source, whose producer may not use Java's partitioner.
        for partitions in (frozenset([expected]), everywhere - {expected}):
            entries: list[Entry] = []
            cursor = None
            while partitions:
                page = await self._read(replace(query, after=cursor), partitions, running)
                entries += page.entries
                if (cursor := page.cursor) is None:
                    break
            if entries:
                return _rows(running, entries)
        return []

    async def find_few(self, source: Source, settings: SqlSettings, index: IndexRead, rows_max: int) -> list[Row] | None:
        """Like `find`, but None also means more than `rows_max` rows. Only a single read of local stores can stop at a LIMIT."""
        table = await self.local(source)
        if table is not None and index.first is not None and self._snapshots is None:
            rows = table.find(index, rows_max)
            if rows is not None:
                return rows
        if table is not None and table.has_many(index.layout.id, index.ranges, rows_max):
            return None
        return await self.find(source, settings, index) if index.is_narrowed else None

    async def find(self, source: Source, settings: SqlSettings, index: IndexRead) -> list[Row] | None:
        """Return at least the rows in an index's ranges, or None if that takes more than one page."""

        async def read(running: Running) -> list[Row] | None:
            query = _page_query(running, settings, index)
            page = await self._read(query, await running.router.partitions(query), running)
            return _rows(running, page.entries) if page.cursor is None else None

        return await self._retrying(source, settings, read)

    async def scan(
        self, source: Source, settings: SqlSettings, keys: KeyRange | None = None, index: IndexRead | None = None
    ) -> AsyncIterator[list[Row]]:
        """Yield at least the rows with these keys. The pages are read at different times, except `within` snapshots."""
        table = source.name
        # The runner that has returned the earlier pages.
        runner: Runner | None = None
        row_count = 0

        async def byte_ranges(running: Running) -> list[ByteRange]:
            return [ALL_KEYS] if keys is None or running.codec is None else keys.byte_ranges(running.codec.encode_key)

        async def next_page(part: ByteRange, cursor: bytes | None, running: Running) -> tuple[list[Row], bytes | None]:
            nonlocal runner
            current = self._runner(table)
            if runner not in (None, current):
                raise Unavailable(f"The table {table} was replaced during the query, so the result is incomplete.")
            # Each page searches the index again, which does not pay for a large result.
            query = _page_query(running, settings, index if row_count <= MATCHES_MAX else None)
            query = replace(query, after=cursor, key_from=part[0], key_before=part[1])
            query = replace(query, limit=_INDEX_PAGE_ENTRIES) if query.index and cursor else query
            page = await self._read(query, await running.router.partitions(query), running)
            runner = current
            return _rows(running, page.entries), page.cursor

        for part in await self._retrying(source, settings, byte_ranges):
            cursor = None
            while True:
                rows, cursor = await self._retrying(source, settings, partial(next_page, part, cursor))
                row_count += len(rows)
                yield rows
                if cursor is None:
                    break

    async def _read(self, query: Query, partitions: frozenset[int], running: Running) -> Page:
        peers, application_id = self.peers, running.instance.settings.application_id

        async def remote(host: HostInfo, query: Query, partitions: Collection[int]) -> Page:
            assert peers is not None
            page = await peers.post(host, "read", TableRead(application_id, query, frozenset(partitions)), TablePage)
            if page.faults and (runner := self._runner_of(application_id)) is not None:
                runner.note_peer_faults({TopicPartition(topic, index): values for topic, index, values in page.faults})
            return page

        send = partial(running.router.read, partitions=partitions, remote=None if peers is None else remote)
        if not running.has_snapshots:
            return await send(query)
        if self._snapshots is None:
            return await send(replace(query, snapshot=SnapshotUse()))
        return await self._snapshots.read(application_id, query, send)

    async def _retrying(self, source: Source, settings: SqlSettings, read: Callable[[Running], Awaitable[T]]) -> T:
        table, clock = source.name, asyncio.get_running_loop().time
        deadline_s, delay_s = clock() + settings[PULL_TIMEOUT_MS] / 1_000, 0.0
        while True:
            runner = self._runner(table)
            if self._services.state.phase_of(table) == "SWITCHING" and clock() < deadline_s:
                await asyncio.sleep(delay_s := _RETRIES_S.after(delay_s))
                continue
            if runner is None and self._services.state.catalog.sources.get(table, source) != source:
                # The new table's query has not started yet.
                raise Unavailable(f"The table {table} was replaced during the query, so the result is incomplete.")
            if runner is None:
                raise Unavailable("Materializing query has been stopped")
            self._services.state.catalog.check_attached(table)
            # The read was authorized for the topic, and another user may have taken the name since.
            current = self._services.state.catalog.sources[table]
            if current is not source and (current.topic != source.topic or (source.view and current.schema != source.schema)):
                raise Unavailable(f"The table {table} was replaced during the query, so the result is incomplete.")
            reason = f"its query failed: {runner.errors[-1]['errorMessage']}" if runner.has_failed else "its query is starting"
            if runner.running is not None:
                try:
                    return await read(runner.running)
                except StoreUnavailable as error:
                    reason = reason if runner.has_failed else str(error)
            if clock() >= deadline_s:
                if runner.has_failed and self._services.access.has_acls:
                    # The error can quote the records of a source that this reader may not read.
                    reason = "its query failed. EXPLAIN shows the error to its owner."
                raise Unavailable(f"Unable to execute pull query: the table {table} is not available, because {reason}")
            await asyncio.sleep(delay_s := _RETRIES_S.after(delay_s))

    def _runner_of(self, application_id: str) -> QueryRunner | None:
        for runner in self._queries.runners.values():
            if runner.deployment.application_id == application_id and isinstance(runner, QueryRunner):
                return runner
        return None

    async def read_for_peer(self, read: TableRead) -> TablePage:
        """Return those of the requested partitions that this server has, with the faults of the same commits."""
        runner = self._runner_of(read.application_id)
        if runner is not None and runner.running is not None:
            started_s = asyncio.get_running_loop().time()
            with suppress(StoreUnavailable):
                page = await runner.running.router.read_local(read.query, read.partitions)
                tasks = await runner.faults_for_peer(started_s)
                faults = tuple((task.topic, task.partition, values) for task, values in tasks.items())
                return TablePage(page.partitions, page.entries, page.cursor, faults)
        return TablePage(frozenset(), [])


def _page_query(running: Running, settings: SqlSettings, index: IndexRead | None) -> Query:
    assert running.query.table is not None
    index_id, ranges = (index.layout.id, tuple(index.ranges)) if index else (None, ())
    return Query(
        store=running.query.table.store, limit=_PAGE_ENTRIES, allows_stale=settings[STANDBY_READS], index=index_id, index_ranges=ranges
    )


def _read_local(worker: Worker, name: str, partition: int, key: Row) -> tuple[Any, int] | None:
    stores = worker.stores.visible(name) or {}
    store = stores.get(partition)
    if isinstance(store, IndexedStore):
        stored = store.synced().get(store.encode_key(key))
        return None if stored is None else store.cache.decoded(stored)
    return store.read(key) if isinstance(store, KeyValueStore) else None


def _rows(running: Running, entries: Sequence[Entry]) -> list[Row]:
    access, codec = running.query.table, running.codec
    assert access is not None
    assert codec is not None
    rows = []
    for entry in entries:
        key = codec.decode_key(entry.key)
        if entry.start is not None and entry.end is not None:
            key = Windowed(key, entry.start, entry.end)
        if (row := access.row(key, codec.decode_value(entry.value), entry.timestamp)) is not None:
            rows.append((*row, entry.timestamp))
    return rows
