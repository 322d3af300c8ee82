"""Keeps the Iceberg table of one topic current: reads what came since its last commit, and commits it together with its offsets.

The table is asked for its offsets at the beginning of each round, so nothing has to be remembered here: whoever does this, and wherever,
goes on where the table ends. A round ends at what can be read when it begins.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from concurrent.futures import Executor
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeVar, final

import pyarrow as pa

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_plan import ToEarliest
from odradek.client.consumer.arrow_batches import as_table
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.iceberg.registered_values import RegisteredValues, with_originals
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Form, Layout

log = logging.getLogger("odradek.tables.keeping")

Result = TypeVar("Result")

# What waits in memory for one commit. A table that catches up gets files of about a quarter of this.
COMMIT_BYTES_MAX: Final = 128 << 20
# So many records at the beginning and at the end of each fetch say what the columns of a new table are.
SAMPLE_RECORDS_MAX: Final = 1_000


@final
@dataclass(slots=True)
class _Gathered:
    """Records for one commit, and the offsets from which and to which they bring the table."""

    first_offsets: dict[int, int] = field(default_factory=dict)
    next_offsets: dict[int, int] = field(default_factory=dict)
    tables: list[pa.Table] = field(default_factory=list)

    @property
    def size(self) -> int:
        return sum(table.nbytes for table in self.tables)

    @property
    def records_count(self) -> int:
        return sum(map(len, self.tables))


@final
class TopicKeeping:
    """Rounds for one topic. What blocks runs in `pool`."""

    def __init__(
        self,
        topic: str,
        admin: AdminClient,
        reader: PartitionReader,
        table: IcebergTable,
        pool: Executor,
        values: RegisteredValues | None = None,
    ) -> None:
        """With `values`, those that have a schema get its fields as columns."""
        self._topic = topic
        self._values = values
        self._admin = admin
        self._reader = reader
        self._table = table
        self._pool = pool

    async def catch_up(self, partitions: Collection[TopicPartition]) -> int:
        """Bring the table to where these partitions can be read now; returns how many records were added.

        Raises:
            ClientError: the cluster does not respond, or refuses.
            AnotherTopic: the table is of another topic.
        """
        plan, first_offsets = await self._plan(partitions)
        gathered = _Gathered()
        count = 0
        async with aclosing(self._reader.read(plan)) as fetches:
            async for read in fetches:
                partition = read.partition.partition
                gathered.first_offsets.setdefault(partition, first_offsets[partition])
                gathered.next_offsets[partition] = first_offsets[partition] = min(read.fetched.next_offset, read.wanted.until)
                gathered.tables.append(await self._blocking(partial(as_table, read)))
                if gathered.size >= COMMIT_BYTES_MAX:
                    count += await self._commit(gathered)
                    gathered = _Gathered()
        count += await self._commit(gathered)
        for lost in plan.deleted:
            log.warning(
                "records were deleted before the table had them",
                extra={"partition": str(lost.partition), "first_offset": lost.offsets.first, "last_offset": lost.offsets.until - 1},
            )
        return count

    async def _plan(self, partitions: Collection[TopicPartition]) -> tuple[ReadingPlan, dict[int, int]]:
        """What to read, and the offset that the table has of each partition."""
        known = await self._blocking(self._table.next_offsets)
        beginnings = (await self._admin.plan_offsets(ToEarliest(), partitions, {})).offsets
        ends = await self._reader.ends(partitions)
        first_offsets = {one.partition: known.get(one.partition, beginnings[one]) for one in partitions}
        return ReadingPlan({one: OffsetRange(first_offsets[one.partition], ends[one]) for one in partitions}), first_offsets

    async def _commit(self, gathered: _Gathered) -> int:
        """Add what was gathered to the table; where another writer was faster, the next round takes it from there."""
        if not gathered.records_count:
            # Offsets without records (markers, aborted transactions) are committed with the next records.
            return 0
        await self._blocking(partial(self._append, gathered))
        return gathered.records_count

    def _append(self, gathered: _Gathered) -> None:
        raw = pa.concat_tables(gathered.tables)
        plain = self._as_json(raw)
        layout = self._table.layout or Layout.chosen(
            keys=Form.AUTO, values=Form.AUTO, sample=list(map(self._as_json, _sample(gathered.tables)))
        )
        rows = layout.arranged(plain)
        grown = layout.grown(rows)
        if grown != layout:
            rows = grown.arranged(plain)
        self._table.append(rows if self._values is None else with_originals(rows, raw), gathered.first_offsets, gathered.next_offsets)

    def _as_json(self, raw: pa.Table) -> pa.Table:
        return raw if self._values is None else self._values.as_json(self._topic, raw)

    async def _blocking(self, work: Callable[[], Result]) -> Result:
        return await asyncio.get_running_loop().run_in_executor(self._pool, work)


def _sample(tables: list[pa.Table]) -> list[pa.Table]:
    return [part for table in tables for part in (table.slice(0, SAMPLE_RECORDS_MAX), table.slice(max(0, len(table) - SAMPLE_RECORDS_MAX)))]
