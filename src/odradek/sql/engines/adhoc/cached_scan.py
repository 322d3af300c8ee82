"""Scans a topic chunk by chunk, and decodes only the chunks that are not cached.

Nothing invalidates the cache. Instead, each scan proves that a cached chunk is still in the log: either the log's state is unchanged, or
the scan fetches the chunk again and finds the same digest. A chunk whose decoding reported a problem or affected the inferred types is
not cached, so a query has the same warnings and errors with and without the cache. The caller has authorized the read.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Hashable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, final

import pyarrow as pa

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.sql.engines.adhoc.chunks import Chunk, chunks_of
from odradek.sql.engines.adhoc.column_cache import CachedColumn, ColumnKey
from odradek.sql.engines.adhoc.conditions import Span
from odradek.sql.engines.adhoc.raw_records import timestamp_extremes
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.schema_lookups import SchemaLookups
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.adhoc.topics import Ranges, Topics, offset_count

# Fetching fewer offsets again costs about as much as reading the log's state.
STATE_OFFSETS_MIN: Final = 4096
# A compressed chunk can be of any size. One whose columns exceed this is not cached.
DECODED_BYTES_MAX: Final = 32 << 20
# The definition of a column with the lowest and the highest timestamp of a chunk.
_EXTREMES: Final = "timestamp extremes"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Decoding:
    """How a source turns records into the columns of one scan."""

    # Yields the rows of the records that have these timestamps.
    decode: Callable[[ReadBatches, Span], Iterator[ColumnBatch]]
    # The `ColumnKey.definition` of each column.
    columns: Sequence[Hashable]
    # The definition of a column without values. It records the number of rows, and that the chunk has passed the checks that belong to
    # no single column.
    marker: Hashable
    lookups: SchemaLookups


@final
class CachedScan:
    def __init__(self, topics: Topics, ranges: Ranges, timestamps: Span, decoding: Decoding, run: Run) -> None:
        self._topics = topics
        self._cache = topics.cache
        self._ranges = ranges
        self._timestamps = timestamps
        self._decoding = decoding
        self._run = run
        self._start_s = self._cache.now_s()
        self._definitions = [*decoding.columns, decoding.marker]
        if timestamps != Span():
            self._definitions.append(_EXTREMES)

    def batches(self) -> Iterator[ColumnBatch]:
        self._run.offsets_total += offset_count(self._ranges)
        for partition, offsets in sorted(self._ranges.items()):
            for batch in self._partition_batches(partition, offsets):
                self._run.check()
                if batch.row_count:
                    yield batch

    def _partition_batches(self, partition: TopicPartition, offsets: OffsetRange) -> Iterator[ColumnBatch]:
        fetched_at = self._fetched_at(partition, offsets)
        first = offsets.first
        while fetched_at is not None and first < offsets.until:
            columns = self._cached(partition, first, lambda column: column.fetched_at == fetched_at)
            if columns is None:
                break
            yield self._reuse(partition, first, columns)
            self._run.offsets_done += columns[0].until_offset - first
            first = columns[0].until_offset
        if first < offsets.until:
            for chunk in chunks_of(self._topics.fetches({partition: OffsetRange(first, offsets.until)})):
                yield from self._chunk_batches(chunk, fetched_at)

    def _fetched_at(self, partition: TopicPartition, offsets: OffsetRange) -> Hashable:
        if not self._cache.bytes_max or len(offsets) < STATE_OFFSETS_MIN:
            return None
        state = self._topics.log_state(partition)
        return None if state is None else (state, offsets.until)

    def _chunk_batches(self, chunk: Chunk, fetched_at: Hashable) -> Iterator[ColumnBatch]:
        digest = chunk.digest()
        columns = self._cached(chunk.partition, chunk.first, lambda column: column.chunk_digest == digest)
        if columns is not None:
            yield self._reuse(chunk.partition, chunk.first, [column._replace(fetched_at=fetched_at) for column in columns])
            return
        read = chunk.read()
        parts: list[ColumnBatch] = []
        is_cacheable = yield from self._decode(read, parts)
        if not is_cacheable:
            return
        # This also copies slices, which would keep larger buffers in memory.
        arrays = [pa.concat_arrays(pieces) for pieces in zip(*(part.arrays for part in parts), strict=True)]
        if not parts:
            arrays = [pa.nulls(0)] * len(self._decoding.columns)
        arrays.append(pa.nulls(sum(part.row_count for part in parts)))
        if self._timestamps != Span():
            arrays.append(timestamp_extremes(read))
        lookups = self._decoding.lookups.results
        if lookups is not None and self._needs_all_records(arrays[-1]):
            self._keep(chunk.partition, chunk.first, [CachedColumn(array, chunk.until, digest, fetched_at, lookups) for array in arrays])

    def _decode(self, read: ReadBatches, parts: list[ColumnBatch]) -> Generator[ColumnBatch, None, bool]:
        """Yield the rows, and collect them in `parts`. Return whether they may be cached."""
        free_bytes = min(DECODED_BYTES_MAX, self._cache.bytes_max)
        is_cacheable = True
        batches = self._decoding.decode(read, self._timestamps)
        while True:
            # Expressions report their problems between two batches, and those do not count.
            irregular_count = self._run.irregular_count
            batch = next(batches, None)
            is_cacheable &= self._run.irregular_count == irregular_count
            if batch is None:
                return is_cacheable
            free_bytes -= sum(array.get_total_buffer_size() for array in batch.arrays)
            is_cacheable &= free_bytes > 0
            if is_cacheable:
                parts.append(batch)
            yield batch

    def _cached(self, partition: TopicPartition, first: int, is_current: Callable[[CachedColumn], bool]) -> list[CachedColumn] | None:
        """Return all columns of the chunk that starts at `first`, or None."""
        columns = []
        for definition in self._definitions:
            column = self._cache.get(ColumnKey(partition, first, definition))
            if column is None or not is_current(column) or not self._decoding.lookups.confirms(column.lookups):
                return None
            columns.append(column)
        # The log may have changed between two scans that had read the same state.
        if len({column.chunk_digest for column in columns}) > 1 or not self._needs_all_records(columns[-1].array):
            return None
        return columns

    def _needs_all_records(self, extremes: pa.Array) -> bool:
        """Only whole chunks are cached, so a scan decodes those that extend beyond its time range."""
        return self._timestamps == Span() or all(timestamp in self._timestamps for timestamp in extremes.to_pylist())

    def _reuse(self, partition: TopicPartition, first: int, columns: list[CachedColumn]) -> ColumnBatch:
        self._keep(partition, first, columns)
        arrays = [column.array for column in columns]
        return ColumnBatch(len(arrays[0]), arrays[: len(self._decoding.columns)])

    def _keep(self, partition: TopicPartition, first: int, columns: list[CachedColumn]) -> None:
        keys = [ColumnKey(partition, first, definition) for definition in self._definitions]
        self._cache.keep(dict(zip(keys, columns, strict=True)), self._start_s)
