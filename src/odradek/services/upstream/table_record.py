"""Follows the record of one table in its source's catalog, for a reader that knows only the table's topic.

The topic's name shows where a catalog could be. That catalog counts only if it lists the topic.
"""

from __future__ import annotations

import asyncio
import math
from contextlib import aclosing, suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, ZERO_UUID, TopicPartition
from odradek.changes.catalog import Catalog, CatalogTable, catalog_topic
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError, ClientError

_DECODED_MAX: Final = 1_024
_RETRY_S: Final = 5.0


@final
class TableRecord:
    """During an outage, the last records stay."""

    def __init__(self, admin: AdminClient, topic: str, *, timeout_s: float, denied_retry_s: float) -> None:
        """A denied request is repeated only after `denied_retry_s`, so that it does not flood the brokers' audit log."""
        self._admin, self._topic = admin, topic
        self._timeout_s, self._denied_retry_s = timeout_s, denied_retry_s
        prefix, *schema_and_table = topic.rsplit(".", 2)
        self._partition = TopicPartition(catalog_topic(prefix), 0)
        # It has only this topic's table.
        self._catalog = Catalog()
        self._catalog_id, self._next_offset = ZERO_UUID, 0
        self._read_s = -math.inf
        self._retry_s = 0.0 if len(schema_and_table) == 2 else math.inf
        self._lock = asyncio.Lock()

    @property
    def table(self) -> CatalogTable | None:
        return next((table for table in self._catalog.tables.values() if table.topic == self._topic), None)

    @property
    def catalog(self) -> Catalog | None:
        """None unless it lists the topic."""
        return None if self.table is None else self._catalog

    async def refresh(self, age_s_max: float = 0.0) -> None:
        """A result younger than `age_s_max` is kept."""
        clock = asyncio.get_running_loop().time
        oldest_s = clock() - age_s_max
        async with self._lock:
            if clock() < self._retry_s or self._read_s > oldest_s:
                return
            started_s = clock()
            try:
                async with asyncio.timeout(self._timeout_s):
                    await self._read()
                self._read_s = started_s
            except (ClientError, TimeoutError) as error:
                is_denied = isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
                self._retry_s = clock() + (self._denied_retry_s if is_denied else _RETRY_S)
                if is_denied:
                    self._forget()
            self._catalog.tables = {name: table for name, table in self._catalog.tables.items() if table.topic == self._topic}

    def _forget(self) -> None:
        self._catalog, self._next_offset = Catalog(), 0

    async def _read(self) -> None:
        partition, reader = self._partition, PartitionReader(self._admin.requester, self._timeout_s)
        described = (await self._admin.describe_topics([partition.topic])).topics[partition.topic]
        if described.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise BrokerError(described.error_code, f"topic {partition.topic}")
        if len(described.partitions) != 1:
            self._forget()
            return
        end = (await reader.ends([partition]))[partition]
        if described.topic_id != self._catalog_id or end < self._next_offset:
            self._forget()
            self._catalog_id = described.topic_id
        start = (await self._admin.offsets_at([partition], EARLIEST_TIMESTAMP, timeout_s=self._timeout_s)).single()
        plan = ReadingPlan({partition: OffsetRange(max(start, self._next_offset), end)})
        async with aclosing(reader.read(plan)) as fetches:
            async for read in fetches:
                self._apply(FetchedPart(partition, read.fetched.batches, read.wanted.first, read.fetched.aborted, is_checked=True))
                catalog = self._catalog
                if self._next_offset and not (catalog.source or catalog.progress or catalog.tables):
                    # It is an application's topic, which may be large.
                    self._retry_s = math.inf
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
