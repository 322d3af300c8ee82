"""A topic has every change since its last compaction, but a subscription and EMIT CHANGES start with only the current rows.

For ten rows and a topic that ends at 500,000, this module finds a way to start at 500,000:

    a followed table                                   its copy has the offset of each row's record (`change_feed`)
    a view that this server publishes                  `published_rows`
    a view whose tasks all run on this server          `stored_rows`
    a view for which that is so on another server      `row_transfers`

Nothing but its topic has the rows of a declared Debezium table. A result of None always means that the caller has to read the whole topic.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from odradek.base.errors import OdradekError
from odradek.client import TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.followed.change_feed import ChangeFeed, HistoryLimit
from odradek.sql.runtime.followed.source_follower import NoVersion
from odradek.sql.runtime.followed.versions import Version
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.services import Services
from odradek.sql.serving.reads.followers.published_rows import PublishedRows, published_rows, stable_ends
from odradek.sql.serving.reads.followers.row_transfers import RowTransfers, WantedRows, rows_from_peers
from odradek.sql.serving.reads.followers.stored_rows import stored_rows
from odradek.sql.serving.reads.tables import Tables

HISTORY_FOR_SNAPSHOT: Final = HistoryLimit(spare_offsets=1_000, offsets_per_row=2)
# After this time without a version of a followed table, its topic is read instead.
_VERSION_WAIT_S: Final = 2.0


class CopiedRows(NamedTuple):
    """`feed.latest_records(version)` yields the records that replace those before `feed.offsets`."""

    feed: ChangeFeed
    version: Version


@final
class CurrentRows:
    """`partitions` are all those of the topic, in ascending order. The methods raise ClientError."""

    def __init__(self, services: Services, queries: PersistentQueries, tables: Tables) -> None:
        self._services = services
        self._queries = queries
        self._tables = tables
        self.transfers = RowTransfers(self._local_rows)

    async def of_table(self, table: Source, partitions: Sequence[TopicPartition], limit: HistoryLimit) -> CopiedRows | None:
        services = self._services
        row_count = services.followers.row_count(table)
        if row_count is None or not limit.is_exceeded(sum(await stable_ends(services, partitions)), row_count):
            return None
        try:
            follower = services.followers.of_table(table, services.state.catalog)
            async with asyncio.timeout(_VERSION_WAIT_S):
                found = await follower.version_with({table.name: None}, age_ms_max=math.inf, timeout_s=_VERSION_WAIT_S)
        except NoVersion, OdradekError, TimeoutError:
            return None
        if services.state.catalog.sources.get(table.name) != table:
            return None
        return CopiedRows(ChangeFeed(follower, [table], wall_clock_ms, limit), found.version)

    async def of_view(self, view: Source, partitions: Sequence[TopicPartition], limit: HistoryLimit) -> PublishedRows | None:
        services, peers = self._services, self._tables.peers
        application_id = self._application_of(view)
        if application_id is None or not limit.is_exceeded(sum(await stable_ends(services, partitions)), 0):
            return None
        topic_id = (await services.cluster.topic_ids([view.topic])).get(view.topic, "")
        wanted = WantedRows(view.name, application_id, topic_id, len(partitions), limit)
        rows = await self._local_rows(wanted)
        if rows is None and peers is not None:
            rows = await rows_from_peers(peers, await self._queries.other_servers(), view.topic, wanted)
        if rows is None:
            return None
        # A replacement enters its phase SWITCHING before it writes to the view's topic.
        if services.commands.is_open:
            await catch_up_with_commands(services)
        return rows if self._application_of(view) == application_id else None

    def _application_of(self, view: Source) -> str | None:
        """The only application that writes the view's topic."""
        state = self._services.state
        query = state.catalog.materializing(view.name)
        if query is None or state.catalog.sources.get(view.name) != view or state.phase_of(view.name) == "SWITCHING":
            return None
        return state.deployments[query.id].application_id

    async def _local_rows(self, wanted: WantedRows) -> PublishedRows | None:
        services = self._services
        view = services.state.catalog.sources.get(wanted.view)
        if view is None or view.view is None or self._application_of(view) != wanted.application_id:
            return None
        partitions = [TopicPartition(view.topic, number) for number in range(wanted.partition_count)]
        rows = await published_rows(services, self._queries, view, wanted.topic_id, partitions, wanted.limit)
        if rows is not None:
            return rows
        try:
            table = await self._tables.local(view)
        except OdradekError, TimeoutError:
            return None
        if table is None or table.instance.settings.application_id != wanted.application_id or not table.partitions():
            return None
        return await stored_rows(services, table, view, partitions, wanted.limit)


async def catch_up_with_commands(services: Services) -> None:
    """`CommandLog.catch_up` sends its request on its reader's connection, where a long poll would delay each batch."""
    (end,) = await stable_ends(services, [TopicPartition(services.commands.topic, 0)])
    await services.commands.reached(end)
