"""Reads a topic's committed records for searches, tails and exports.

It joins no group and commits nothing. It fetches only offsets that exist, so a fetch never blocks the connection that other pages share.
Decoding and matching run in a thread, one fetch at a time.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from contextlib import aclosing
from itertools import islice
from typing import Final, final

from odradek.client import ConsumerRecord, TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.console.cluster.access import READ_TIMEOUT_S, Access
from odradek.console.errors import Failure
from odradek.console.records.scan import Scan
from odradek.console.records.search import Search, filter_of
from odradek.console.records.values import Decoder, Row
from odradek.console.redaction import redacted_header, redacted_value
from odradek.records.record import Record
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, END, Position

FETCH_BYTES_MAX: Final = 1 << 20
# A small window is usually in one or two batches, and a broker always returns the first batch whole.
SMALL_FETCH_BYTES: Final = 128 << 10
SMALL_WINDOW: Final = 500
FETCH_TIMEOUT_S: Final = 10
TAIL_INTERVAL_S: Final = 0.5
# Per interval, a tail shows at most this many records, and tests at most this many against a filter. It skips the rest.
TAIL_ROWS_MAX: Final = 50
TAIL_TESTED_MAX: Final = 20_000


@final
class TopicReader:
    """Reads `partitions` of a topic for one search."""

    def __init__(self, access: Access, topic: str, partitions: Sequence[int], search: Search) -> None:
        self._admin = access.admin
        self._topic = topic
        self._partitions = [TopicPartition(topic, index) for index in partitions]
        self._search = search
        self.filter = filter_of(search)
        self.decoder = Decoder(access.registry, search.view, is_filtered=self.filter is not None, has_fields=search.has_columns)

    async def ends(self) -> dict[int, int]:
        """The last stable offsets."""
        return await self._offsets(END)

    async def starts(self) -> dict[int, int]:
        """The log start offsets."""
        return await self._offsets(BEGINNING)

    async def ranges(self, ends: dict[int, int]) -> dict[int, OffsetRange]:
        """The offsets that the search covers, up to `ends`."""
        search = self._search
        starts = await self._offsets(search.first if search.cursor is None else BEGINNING)
        if search.cursor is None:
            return {index: OffsetRange(offset, ends[index]) for index, offset in starts.items()}
        given = {index: offset for index, offset in search.cursor.items() if index in ends}
        if search.is_backward:
            return {index: OffsetRange(starts[index], min(offset, ends[index])) for index, offset in given.items()}
        return {index: OffsetRange(max(offset, starts[index]), ends[index]) for index, offset in given.items()}

    async def scan(self, scan: Scan) -> AsyncGenerator[None]:
        """Run a scan, and yield after each fetch."""
        needed, is_backward = self._search.limit + 1, self._search.is_backward
        for partition, window in scan.windows():
            found: deque[Row] = deque(maxlen=needed)
            before = scan.scanned
            reached_ms: int | None = None
            async with aclosing(self.fetches(partition, window)) as fetches:
                async for read in fetches:
                    count = needed if is_backward else needed - len(found)
                    rows, edge_ms = await asyncio.to_thread(self._rows, read, count, is_last=is_backward)
                    found += rows
                    if edge_ms is not None and (reached_ms is None or not is_backward):
                        reached_ms = edge_ms
                    scan.scanned = before + min(read.fetched.next_offset, window.until) - window.first
                    if not is_backward and len(found) == needed:
                        break
                    yield
            scan.add(list(found))
            if reached_ms is not None:
                scan.reach(partition, reached_ms)
            yield

    async def tail(self, positions: dict[int, int]) -> AsyncGenerator[tuple[list[Row], int, int]]:
        """Follow the topic. Yields the new rows, newest first, with the number of offsets that arrived and that were not read."""
        turn = 0
        while True:
            await asyncio.sleep(TAIL_INTERVAL_S)
            ends = await self.ends()
            grown = [index for index, end in ends.items() if end > positions[index]]
            arrived = sum(ends[index] - positions[index] for index in grown)
            # With more busy partitions than rows, they take turns.
            turn += TAIL_ROWS_MAX
            chosen = [grown[(turn + step) % len(grown)] for step in range(min(len(grown), TAIL_ROWS_MAX))]
            budget = TAIL_ROWS_MAX if self.filter is None else TAIL_TESTED_MAX
            share = budget if arrived <= budget else budget // len(chosen)
            rows: list[Row] = []
            skipped = arrived
            for index in chosen:
                window = OffsetRange(max(positions[index], ends[index] - share), ends[index])
                skipped -= len(window)
                async with aclosing(self.fetches(index, window)) as fetches:
                    async for read in fetches:
                        matches, _ = await asyncio.to_thread(self._rows, read, TAIL_ROWS_MAX + 1, is_last=True)
                        rows += matches
                        rows.sort(key=lambda row: (row.timestamp_ms, row.offset), reverse=True)
                        del rows[TAIL_ROWS_MAX + 1 :]
            positions = ends
            yield rows[:TAIL_ROWS_MAX], arrived, skipped + len(rows[TAIL_ROWS_MAX:])

    async def record(self, partition: int, offset: int) -> ConsumerRecord:
        """Raises Failure if the offset has no committed record."""
        if offset < (await self.ends())[partition]:
            async with aclosing(self.fetches(partition, OffsetRange(offset, offset + 1))) as fetches:
                async for read in fetches:
                    for record in await asyncio.to_thread(list, self.matching(read)):
                        return record
        detail = "It was deleted or compacted, is not committed yet, or the offset is a transaction marker."
        raise Failure(f"Partition {partition} has no record at offset {offset}", detail, status=404)

    async def check_readable(self, partition: int, offset: int) -> None:
        """Raises ClientError if a fetch fails."""
        async with aclosing(self.fetches(partition, OffsetRange(offset, offset + 1))) as fetches:
            await anext(fetches, None)

    def fetches(self, partition: int, window: OffsetRange) -> AsyncGenerator[ReadBatches]:
        size = SMALL_FETCH_BYTES if len(window) <= SMALL_WINDOW else FETCH_BYTES_MAX
        reader = PartitionReader(self._admin.requester, FETCH_TIMEOUT_S, fetch_bytes_max=size)
        return reader.read(ReadingPlan({TopicPartition(self._topic, partition): window}))

    def matching(self, read: ReadBatches) -> Iterator[ConsumerRecord]:
        """The records of a fetch that match, not yet decoded. This blocks."""
        return self._matching(read.partition.partition, read.records())

    def _matching(self, partition: int, records: Iterable[Record]) -> Iterator[ConsumerRecord]:
        matches, decode = self.filter, self.decoder.decode
        for one in records:
            value, headers = redacted_value(one.key, one.value), one.headers and tuple(map(redacted_header, one.headers))
            record = ConsumerRecord(self._topic, partition, one.offset, one.timestamp, one.key, value, headers)
            if matches is None or matches(decode(record)):
                yield record

    def _rows(self, read: ReadBatches, count: int, *, is_last: bool) -> tuple[list[Row], int | None]:
        """The first `count` matches of a fetch and the timestamp of the last tested record, or with `is_last` the reverse."""
        edge_ms: int | None = None

        def noted() -> Iterator[Record]:
            nonlocal edge_ms
            for record in read.records():
                if edge_ms is None or not is_last:
                    edge_ms = record.timestamp
                yield record

        records = self._matching(read.partition.partition, noted())
        kept = deque(records, maxlen=count) if is_last else islice(records, count)
        rows = [self.decoder.row(record) for record in kept]
        return rows, edge_ms

    async def _offsets(self, position: Position) -> dict[int, int]:
        found = await OffsetFinder(self._admin.requester, READ_TIMEOUT_S).offsets(position, self._partitions)
        return {one.partition: offset for one, offset in found.items()}
