"""Decides where the readers of a new view start, and opens the copies from which its tasks load the earlier rows."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.client import TopicPartition
from odradek.client.consumer.newest_records import newest_records
from odradek.sql.catalog.model import Source
from odradek.sql.copies.block_files import DamagedCopy
from odradek.sql.copies.table_layout import ALL_KEYS, captured_names
from odradek.sql.copies.table_snapshot import TableSnapshot
from odradek.sql.errors import SqlError
from odradek.sql.rows.source_rows import source_columns
from odradek.sql.server.services import Services
from odradek.sql.sources.source_catalogs import SourceCatalogs
from odradek.sql.views.bulk_start import CopyRequest
from odradek.sql.views.exchange import View
from odradek.sql.views.plan import ReadStep, TransactionLog
from odradek.sql.views.sources import with_wide_decimals

log = logging.getLogger("odradek.sql")

# The transaction topic is read from this long before the tables, because an END record can be slightly older than its events.
_OVERLAP_MS: Final = 5_000


@final
class ViewStarts:
    """`has_local_tasks` is false if tasks run in other processes, which the copies do not reach."""

    def __init__(self, services: Services, catalogs: SourceCatalogs, application_id: str, view: View, *, has_local_tasks: bool) -> None:
        self._services, self._cluster, self._catalogs = services, services.cluster, catalogs
        self._group, self._plan, self._start = application_id, view.plan, view.start
        self._requests: asyncio.Queue[CopyRequest] = asyncio.Queue()
        if has_local_tasks:
            self._start.request = lambda request: services.loop.call_soon_threadsafe(self._requests.put_nowait, request)

    async def choose_offsets(self) -> None:
        """Call this before the tasks start. It waits until the copies have caught up."""
        transactions = self._plan.transactions
        reads = [step for step in self._plan.steps if isinstance(step, ReadStep)]
        copied = {step.source.topic: table for step in reads if (table := self._table_of(step)) is not None}
        if transactions is None and not copied:
            return
        committed = await self._cluster.committed_offsets(self._group)
        offsets: dict[TopicPartition, int] = {}
        # A view that has state must read a partition again if it has lost that offset.
        if not committed and self._start.request is not None:
            for table in copied.values():
                offsets |= await self._copy_offsets(table)
        if transactions is not None and TopicPartition(transactions.topic, 0) not in committed:
            self._start.history_ms = max(transactions.history_ms, self._delivered_ms(transactions))
            offsets = await self._not_after(offsets, self._start.history_ms + 1)
            offsets |= await self._transaction_offsets(transactions)
        self._start.offsets.update({partition: offset for partition, offset in offsets.items() if offset > 0})

    def _table_of(self, step: ReadStep) -> Source | None:
        """The table whose copy has the step's columns. A migration may have changed it since the view was planned."""
        planned = step.source.definition
        table = self._services.state.catalog.sources.get(planned.name)
        if table is None or table.upstream is None or table.topic != planned.topic:
            return None
        if [column.name for column in table.schema.keys] != [column.name for column in planned.schema.keys]:
            return None
        missing = dict(table.upstream.missing_columns)
        types = {column.name: column.type for column in source_columns(with_wide_decimals(table)) if column.name not in missing}
        return table if all(types.get(column.name) == column.type for column in step.columns) else None

    async def _copy_offsets(self, table: Source) -> dict[TopicPartition, int]:
        """There are none if the topic has to be read, whose reader then reports what is wrong with it."""
        steps = [step for step in self._plan.steps if isinstance(step, ReadStep) and step.source.topic == table.topic]
        log_starts = await self._cluster.start_offsets(await self._cluster.partitions([table.topic]))
        if any(log_starts.values()) or not all(map(self._table_of, steps)):
            return {}
        try:
            snapshot = await self._snapshot(table)
        except SqlError as error:
            log.info("a view reads a table's topic instead of its copy", extra={"table": table.name, "reason": str(error)})
            return {}
        return {TopicPartition(table.topic, partition): offset for partition, offset in snapshot.offsets.items()}

    def _delivered_ms(self, transactions: TransactionLog) -> int:
        """Kafka has every event of the transactions whose first record was written up to this time."""
        for database in self._services.state.catalog.databases.values():
            if database.transaction_topic == transactions.topic:
                return (self._catalogs.complete_ms(database.name) or 0) - CLOCK_SKEW_MS
        return -1

    async def _not_after(self, offsets: Mapping[TopicPartition, int], time_ms: int) -> dict[TopicPartition, int]:
        """Move the offsets back to the first records with at least this timestamp."""
        if not offsets:
            return {}
        found = (await self._cluster.admin.offsets_at(list(offsets), max(time_ms, 0), timeout_s=self._cluster.timeout_s)).all()
        return {partition: offset if found[partition] < 0 else min(offset, found[partition]) for partition, offset in offsets.items()}

    async def _transaction_offsets(self, transactions: TransactionLog) -> dict[TopicPartition, int]:
        """The newest record is always read, because it shows that earlier snapshots have ended."""
        cluster = self._cluster
        ends = await cluster.end_offsets(await cluster.partitions([transactions.topic]))
        times_ms = [record.timestamp_ms async for record in newest_records(cluster.admin, [transactions.topic], cluster.timeout_s)]
        return await self._not_after(ends, min(self._start.history_ms, max(times_ms, default=0)) - _OVERLAP_MS)

    async def run(self) -> None:
        while True:
            await self._answer(await self._requests.get())

    async def _answer(self, request: CopyRequest) -> None:
        # Only a server with copies needs Arrow.
        from odradek.sql.sources.copied_rows import table_contents

        if request.is_cancelled:
            return
        table = self._table_of(request.step)
        if table is None:
            request.failure = "its key or its columns have changed"
            return
        try:
            snapshot = await self._snapshot(table)
        except (OdradekError, OSError) as error:
            request.failure = str(error).rstrip(".") or repr(error)
            return
        if any(snapshot.offsets.get(partition, 0) < offset for partition, offset in request.offsets.items()):
            request.failure = "its topic was truncated or replaced"
        elif not request.is_cancelled:
            request.contents = table_contents(snapshot, request)

    async def _snapshot(self, table: Source) -> TableSnapshot:
        """This can wait for minutes. Raises SqlError."""
        follower = self._services.followers.of_table(table, self._services.state.catalog)
        state = await follower.unordered(table.name)
        try:
            await asyncio.to_thread(state.snapshot.verify, ALL_KEYS, lambda: None)
        except DamagedCopy as error:
            follower.report_damage(table.name, state, error.message)
            state = await follower.unordered(table.name)
        snapshot = state.snapshot
        if state.may_lack_records or not snapshot.layout.serves(table, captured_names(table)):
            raise SqlError("the copy lacks records that it cannot read or store")
        return snapshot
