"""Finds out what a CDC source reports about one topic, for a reader that knows only that topic.

The topic's name shows where a catalog could be. That catalog counts only if it lists the topic; otherwise the source's groups do.
"""

from __future__ import annotations

import asyncio
import math
from contextlib import aclosing, suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, ZERO_UUID, TopicPartition
from odradek.changes.catalog import Catalog, catalog_topic
from odradek.changes.readability import Reader, SourceReport, TableReport, decide, difference_warning, source_report, table_condition
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError, ClientError
from odradek.client.history.source_groups.readers import register_reader, unregister_reader
from odradek.client.history.source_groups.reports import GroupReports

_TIMEOUT_S: Final = 5.0
_DECODED_MAX: Final = 1_024
_READER: Final = Reader(only_warns=True)


@final
class SourceWatch:
    """A reader needs no permission for this, and a denied request is not repeated. During an outage, the last reports stay."""

    def __init__(self, admin: AdminClient, topic: str, *, follows_progress: bool) -> None:
        """Without `follows_progress`, it makes one cheap lookup, and reports only a lasting difference from the table."""
        self._admin, self._topic, self._follows_progress = admin, topic, follows_progress
        self._groups = GroupReports(admin, timeout_s=_TIMEOUT_S, denied_retry_s=math.inf)
        prefix, *schema_and_table = topic.rsplit(".", 2)
        self._may_have_catalog = follows_progress and len(schema_and_table) == 2
        self._partition = TopicPartition(catalog_topic(prefix), 0)
        # It has only this topic's table.
        self._catalog = Catalog()
        self._catalog_id, self._next_offset = ZERO_UUID, 0
        self._is_registered = False

    async def warning(self) -> str:
        """Why the topic may differ from its table now, if so."""
        if self._may_have_catalog:
            await self._refresh_catalog()
        table, source = await self._reports()
        texts = [verdict.text for verdict in decide(table, source, _READER, wall_clock_ms())]
        unpublished = [column for described in self._catalog.tables.values() for column in described.unpublished]
        await self._request_rows(is_needed=bool(unpublished))
        if unpublished:
            remedy = "If this lasts, run `odradek connect compare CONNECTOR TABLE --repair --force`"
            texts.append(difference_warning(self._topic, f"older rows lack the default of {', '.join(unpublished)} so far. {remedy}"))
        return " ".join(texts)

    async def _request_rows(self, *, is_needed: bool) -> None:
        """The source publishes the rows with a new column's default only for a reader that it can find."""
        if is_needed == self._is_registered:
            return
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                if is_needed:
                    await register_reader(self._admin, self._topic)
                else:
                    await unregister_reader(self._admin, self._topic)
            self._is_registered = is_needed

    async def _reports(self) -> tuple[TableReport, SourceReport | None]:
        topic, groups = self._topic, self._groups
        described = next(iter(self._catalog.tables.values()), None)
        if described is None:
            await groups.refresh_table(topic)
            if self._follows_progress:
                await groups.refresh_source(topic)
            return groups.table(topic), groups.source(topic)
        source = source_report(self._catalog)
        if source is None or decide(TableReport(topic), source, _READER, wall_clock_ms()):
            await groups.refresh_source(topic)
        table = TableReport(topic, table_condition(described), difference_warning(topic, described.problem.rstrip(".;")))
        return table, groups.source_of_earlier_release(topic, source) or source

    async def _refresh_catalog(self) -> None:
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await self._read_catalog()
        except (ClientError, TimeoutError) as error:
            if isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self._may_have_catalog, self._catalog = False, Catalog()
        self._catalog.tables = {name: table for name, table in self._catalog.tables.items() if table.topic == self._topic}

    async def _read_catalog(self) -> None:
        partition, reader = self._partition, PartitionReader(self._admin.requester, _TIMEOUT_S)
        described = (await self._admin.describe_topics([partition.topic])).topics[partition.topic]
        if len(described.partitions) != 1:
            self._may_have_catalog = described.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED
            self._catalog, self._next_offset = Catalog(), 0
            return
        end = (await reader.ends([partition]))[partition]
        if described.topic_id != self._catalog_id or end < self._next_offset:
            self._catalog, self._catalog_id, self._next_offset = Catalog(), described.topic_id, 0
        start = (await self._admin.offsets_at([partition], EARLIEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).single()
        plan = ReadingPlan({partition: OffsetRange(max(start, self._next_offset), end)})
        async with aclosing(reader.read(plan)) as fetches:
            async for read in fetches:
                self._apply(FetchedPart(partition, read.fetched.batches, read.wanted.first, read.fetched.aborted, is_checked=True))
                catalog = self._catalog
                if self._next_offset and not (catalog.source or catalog.progress or catalog.tables):
                    # It is an application's topic, which may be large.
                    self._may_have_catalog = False
                    return

    def _apply(self, part: FetchedPart) -> None:
        while not part.is_empty:
            records = part.peek(_DECODED_MAX)
            part.advance(len(records))
            for record in records:
                # The source replaces an invalid record at its next start.
                with suppress(ValueError):
                    self._catalog.apply(record.key, record.value)
                self._next_offset = record.offset + 1
