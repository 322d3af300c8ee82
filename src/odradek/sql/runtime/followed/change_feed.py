"""The changes of some tables of one source, from one version to the next.

A feed orders nothing. It yields the records up to the offsets of a version, and then that version. Its reader has the tables at one commit
whenever it gets a version. A slow reader skips versions, and holds back neither the follower nor other feeds.

The records come from the follower's own fetches. A feed fetches only those that it has missed: the topics' history, a backlog that the
follower has applied in bulk, and what exceeds its memory limit.

A long history is skipped. The first version knows the offset of each key's latest record, so the feed reads only those records, as if the
topic had just been compacted.
"""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final, NamedTuple, final

import numpy as np

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.commit_order import Offsets
from odradek.client import ClientError, ConsumerRecord
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.serde.errors import RegistryUnavailable
from odradek.services.upstream.source_topics import has_gaps, next_offset_of
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.raw_records import records_at, records_of
from odradek.sql.engines.adhoc.run import BATCH_ROWS
from odradek.sql.engines.columnar.arrays import numbers_of
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.table_layout import OFFSET, PARTITION
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.followed.source_follower import NoVersion, SourceFollower
from odradek.sql.runtime.followed.table_log import HistoryLost
from odradek.sql.runtime.followed.versions import TableState, Version

KEPT_BYTES_MAX: Final = 8 << 20
# A wait without progress becomes a `Delay` after this time.
_WAIT_S: Final = 5.0
_RETRY_S: Final = 0.5


class Changes(NamedTuple):
    """Consecutive records of one partition, or else the version that the records so far add up to."""

    records: Sequence[ConsumerRecord] = ()
    version: Version | None = None


class Delay(NamedTuple):
    """The follower has had no current version with the feed's tables since this time. `obstacle` is what it waits for."""

    since_ms: int
    obstacle: str


class HistoryLimit(NamedTuple):
    """How much of a topic a new reader reads in full."""

    spare_offsets: int
    offsets_per_row: int

    def is_exceeded(self, offset_count: int, row_count: int) -> bool:
        return offset_count > self.spare_offsets + self.offsets_per_row * row_count


@final
class ChangeFeed:
    """It starts at the start of the topics. Use it in the event loop."""

    def __init__(self, follower: SourceFollower, tables: Sequence[Source], now_ms: Callable[[], int], limit: HistoryLimit) -> None:
        self._limit = limit
        # The offsets after the fetches that were yielded completely.
        self.offsets: dict[TopicPartition, int] = {}
        self.delay: Delay | None = None
        self._follower = follower
        self._tables = tables
        self._now_ms = now_ms
        self._topics = {table.topic for table in tables}
        # By the name of a table. A new build can have other records at the same offsets.
        self._build_numbers: dict[str, int] = {}
        self._kept: defaultdict[TopicPartition, deque[ReadBatches]] = defaultdict(deque)
        self._kept_bytes = 0
        self._has_fetched = False
        self._has_gaps = False
        # What the first version has to include. None after that version.
        self._floor: Offsets | None = {}

    async def changes(self) -> AsyncGenerator[Changes]:
        """It outlasts an outage of the brokers or the registry. Raises SqlError, and HistoryLost if the reader needs a new feed."""
        with self._follower.sharing_fetches(self._keep):
            next_version = self._inspected_version
            while True:
                version = await next_version()
                try:
                    async for records in self._records_until(version):
                        yield Changes(records)
                    if await self._adds_up_to(version):
                        yield Changes(version=version)
                    next_version = self._version_with_changes
                except (ClientError, TimeoutError) as error:
                    await self._note_failure(error)
                    next_version = self._inspected_version
                # An old version would keep its files.
                del version

    # Versions

    def _ends(self, version: Version) -> dict[TopicPartition, int]:
        """Raises HistoryLost."""
        ends: dict[TopicPartition, int] = {}
        for table in self._tables:
            state = version.tables[table.name]
            if self._build_numbers.setdefault(table.name, state.build_number) != state.build_number:
                raise HistoryLost(f"the copy of {table.name} was rebuilt")
            ends |= {TopicPartition(table.topic, number): offset for number, offset in state.snapshot.offsets.items()}
        return ends

    async def _version_with_changes(self) -> Version:
        while True:
            version = self._follower.recent(self._tables)
            if version is not None and all(version.has(table.name, None) for table in self._tables):
                self.delay = None
            else:
                version = await self._inspected_version()
            if any(end > self.offsets.get(partition, -1) for partition, end in self._ends(version).items()):
                return version
            await (self._follower.next_round() if self.delay is None else asyncio.sleep(_RETRY_S))

    async def _inspected_version(self) -> Version:
        """Return a version after the follower has compared the tables with their topics."""
        wanted = dict.fromkeys(table.name for table in self._tables)
        while True:
            try:
                found = await self._follower.version_with(wanted, age_ms_max=math.inf, timeout_s=_WAIT_S)
            except NoVersion as obstacle:
                self._note_delay(str(obstacle))
            except SqlError as error:
                if not isinstance(error.__cause__, ClientError | TimeoutError | RegistryUnavailable):
                    raise
                await self._note_failure(error.__cause__)
            else:
                if self.delay is not None and CLOCK_STEPS.translate(self.delay.since_ms) <= self._now_ms() - found.age_ms:
                    self.delay = None
                if found.obstacle:
                    self._note_delay(found.obstacle)
                return found.version

    def _note_delay(self, obstacle: str) -> None:
        self.delay = Delay(self._now_ms() if self.delay is None else self.delay.since_ms, obstacle)

    async def _note_failure(self, error: Exception) -> None:
        self._note_delay(f"a request that has failed: {str(error) or 'it has timed out'}")
        await asyncio.sleep(_RETRY_S)

    async def _adds_up_to(self, version: Version) -> bool:
        """Call this after the version's last record. Raises HistoryLost and ClientError."""
        if self._has_fetched:
            # This shows that the records came from the same log as the version.
            self._ends(await self._inspected_version())
            self._has_fetched = False
        if self._has_gaps and self._floor is None:
            raise HistoryLost("records were compacted before they were read")
        if self._has_gaps:
            # Compaction has removed a record in favor of a later one, which precedes these offsets.
            self._floor, self._has_gaps = await self._follower.topics.ends(self._topics), False
        ends = self._ends(version)
        if any(ends.get(partition, 0) < offset for partition, offset in (self._floor or {}).items()):
            return False
        self._floor = None
        return True

    # Records

    async def _records_until(self, version: Version) -> AsyncIterator[list[ConsumerRecord]]:
        ends = self._ends(version)
        if not self.offsets:
            async for records in self.latest_records(version):
                yield records
        for partition, end in ends.items():
            while self.offsets[partition] < end:
                read = await self._read(partition, self.offsets[partition], end)
                self._has_gaps |= has_gaps(read)
                for records in records_of(read):
                    yield records
                self.offsets[partition] = next_offset_of(read)

    async def latest_records(self, version: Version) -> AsyncGenerator[list[ConsumerRecord]]:
        """Skip the history of the tables that exceed the limit. If this fails, the caller can read all records after `offsets`."""
        ends = self._ends(version)
        starts = await self._follower.topics.starts(self._topics)
        self.offsets = {partition: starts.get(partition, 0) for partition in ends}
        for table in self._tables:
            state, partitions = version.tables[table.name], [partition for partition in ends if partition.topic == table.topic]
            offset_count = sum(ends[partition] - self.offsets[partition] for partition in partitions)
            if not self._limit.is_exceeded(offset_count, sum(block.live_count for block in state.snapshot.blocks)):
                continue
            for number, offsets in (await asyncio.to_thread(_latest_offsets, state)).items():
                partition = TopicPartition(table.topic, number)
                async for records in self._records_at(partition, offsets):
                    yield records
                self.offsets[partition] = ends[partition]

    async def _records_at(self, partition: TopicPartition, offsets: Numbers) -> AsyncIterator[list[ConsumerRecord]]:
        unread = offsets[offsets >= self.offsets[partition]]
        while len(unread):
            read = await self._read(partition, int(unread[0]), int(unread[-1]) + 1)
            wanted, unread = np.split(unread, [np.searchsorted(unread, next_offset_of(read))])
            found, found_count = records_at(read, wanted.tolist()), 0
            while records := list(islice(found, BATCH_ROWS)):
                found_count += len(records)
                yield records
            self._has_gaps |= found_count < len(wanted)
            self.offsets[partition] = next_offset_of(read)

    async def _read(self, partition: TopicPartition, first: int, until: int) -> ReadBatches:
        kept = self._kept[partition]
        while kept and next_offset_of(kept[0]) <= first:
            self._kept_bytes -= len(kept.popleft().fetched.batches)
        if kept and kept[0].wanted.first <= first:
            return replace(kept[0], wanted=OffsetRange(first, min(until, kept[0].wanted.until)))
        self._has_fetched = True
        (read,) = await self._follower.topics.fetch({partition: range(first, until)})
        return read

    def _keep(self, reads: Sequence[ReadBatches]) -> None:
        for read in reads:
            if read.partition.topic in self._topics:
                self._kept[read.partition].append(read)
                self._kept_bytes += len(read.fetched.batches)
        if self._kept_bytes > KEPT_BYTES_MAX:
            self._kept.clear()
            self._kept_bytes = 0


def _latest_offsets(state: TableState) -> dict[int, Numbers]:
    """By partition, the ascending offsets of each key's latest record. Empty if the reader has to find a fault in the other records."""
    parts: dict[int, list[Numbers]] = {number: [np.empty(0, np.int64)] for number in state.snapshot.offsets}
    try:
        if state.unreadable or state.snapshot.has_faults(state.formats):
            return {}
        for block in state.snapshot.blocks:
            partitions, offsets = map(numbers_of, block.only_live(block.read().select([PARTITION, OFFSET])).columns)
            for number in np.unique(partitions).tolist():
                parts[number].append(offsets[partitions == number])
    except DamagedCopy:
        return {}
    return {number: np.sort(np.concatenate(offsets)) for number, offsets in parts.items()}
