"""A view of topics has its current rows in its state stores, so a new reader of its topic need not fetch the history.

The stores do not know the topic's offsets, and keep changing while they are read. But each commit that they show is in the topic too:

    topic ends at 500,000    the stores are read: a = 7, b = 2    topic ends at 500,004, with b = 2, b = 3 and a deletion of c

The reader takes a = 7 and b = 2 in place of the records before 500,000, and applies the records up to 500,004 before its first snapshot.
A key without a record in that range had the same row all the time. Any other key gets the row of its last record.
"""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.client import TopicPartition
from odradek.client.admin.core.offset_calls import FetchOffsets
from odradek.client.connection.requester import Deadline
from odradek.sql.engines.columnar.view_copy import stored_row
from odradek.sql.engines.views.problems import HELD
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.circuits.view_records import RecordEncoder, Records, Spool, TopicShape
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.services import Services
from odradek.sql.serving.reads.followers.published_rows import PublishedRows, pages_of, stable_ends
from odradek.sql.serving.reads.local_table import LocalTable
from odradek.streams.errors import StoreError
from odradek.streams.query.store_follower import PAGE_ENTRIES
from odradek.streams.runtime.positions.offset_metadata import CHANGELOG_END_PREFIX, decode_offset_metadata
from odradek.streams.stores.indexed import FIRST_KEY

# After this time without current and readable stores, the reader fetches the history instead.
_WAIT_S_MAX: Final = 5.0
_POLL_S: Final = 0.01


async def stored_rows(
    services: Services, table: LocalTable, view: Source, partitions: Sequence[TopicPartition], limit: HistoryLimit
) -> PublishedRows | None:
    """`table` must have all tasks of the view. Return None if the topic is within `limit`. Raises ClientError."""
    starts = await stable_ends(services, partitions)
    if not limit.is_exceeded(sum(starts), 0):
        return None
    try:
        records = await _current_records(services, table, view, sum(starts), len(partitions), limit)
    except OdradekError, TimeoutError:
        # The topic has the same rows.
        return None
    if records is None or any(count > starts[partition] for partition, count in records.counts.items()):
        return None
    # The stores can show a commit whose markers are not in the topic yet, so the last stable offsets would be too early.
    ends = await services.cluster.end_offsets(partitions)
    return PublishedRows(pages_of(view.topic, records.spools), starts, tuple(ends[partition] for partition in partitions))


async def _current_records(
    services: Services, table: LocalTable, view: Source, offset_count: int, partition_count: int, limit: HistoryLimit
) -> Records | None:
    stores = _Stores(table)
    await stores.catch_up(services.cluster)
    row_count = 0
    async with aclosing(stores.pages()) as pages:
        async for page in pages:
            row_count += len(page)
            if not limit.is_exceeded(offset_count, row_count):
                return None
    encoder = await asyncio.to_thread(_encoder, services, view)
    spool, omitted, shape = Spool(partition_count), Counter[str](), TopicShape(partition_count, sys.maxsize)

    def encode(entries: Sequence[tuple[bytes, bytes]]) -> None:
        for key, stored in entries:
            if (record := encoder.record(stored_row(table.codec, key, stored), shape, omitted)) is not None:
                spool.add(*record)

    async for page in stores.pages():
        await asyncio.to_thread(encode, page)
    return None if omitted else Records([spool], omitted)


def _encoder(services: Services, view: Source) -> RecordEncoder:
    """It has the permissions of the view's owner at the registry, as the view's own writer does."""
    state = services.state
    query = state.catalog.materializing(view.name)
    if query is None or state.catalog.sources[view.name] != view:
        raise StoreError("the view has changed")
    deployment, plan = state.deployments[query.id], view_plan_of(query)
    formats = services.formats_of(services.access.owner(deployment.record.owner), deployment.application_id)
    return RecordEncoder(plan.view, view, formats, lambda failure: None)


@final
class _Stores:
    """The committed rows of a view. The methods raise StoreError and TimeoutError."""

    def __init__(self, table: LocalTable) -> None:
        self._table = table
        self._partitions = table.partitions()

    async def catch_up(self, cluster: Cluster) -> None:
        """Wait for the commits that Kafka has. That never happens if another server has taken the tasks over. Raises ClientError."""
        group_id = self._table.instance.settings.application_id
        async with asyncio.timeout(_WAIT_S_MAX):
            offsets = (await cluster.admin.requester.ask(FetchOffsets(is_stable=True), [group_id], Deadline.after(_WAIT_S_MAX))).single()
            changelog_ends = {
                (partition, name): end
                for partition, offset in offsets.items()
                for name, end in decode_offset_metadata(offset.metadata or "")[1].items()
                if name.startswith(CHANGELOG_END_PREFIX)
            }
            if not changelog_ends:
                raise StoreError("the committed offsets do not have the ends of the changelogs")
            while True:
                local = await self._committed_values()
                if all(local.get(partition, {}).get(name, 0) >= end for (partition, name), end in changelog_ends.items()):
                    return
                await asyncio.sleep(_POLL_S)

    async def pages(self) -> AsyncGenerator[list[tuple[bytes, bytes]]]:
        """Each page has the rows that the topic had after some commit."""
        for partition in self._partitions:
            start: bytes | None = FIRST_KEY
            while start is not None:
                if any(HELD in values for values in (await self._committed_values()).values()):
                    raise StoreError("the view keeps its result out of its topic")
                with partition.visible() as committed:
                    page = committed.scan(start, None, PAGE_ENTRIES)
                start = page[-1][0] + b"\0" if len(page) == PAGE_ENTRIES else None
                yield page
                await asyncio.sleep(0)

    async def _committed_values(self) -> dict[TopicPartition, dict[str, int]]:
        """The stores are readable, and match the result, until the next `await`."""
        instance = self._table.instance
        async with asyncio.timeout(_WAIT_S_MAX):
            await instance.until_readable()
        if self._table.partitions() != self._partitions:
            raise StoreError("the view's tasks have moved or restarted")
        return {partition: values for worker in instance.loop_workers() for partition, values in worker.offset_values().items()}
