"""Turns a fetch into record objects, values, or Arrow batches of undecoded records."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from odradek.base.errors import CorruptRecords
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.records.batch import iterate_batches
from odradek.records.header import batch_size_at
from odradek.records.record import Header
from odradek.records.visibility import Visibility
from odradek.services.upstream.source_topics import record_lists
from odradek.sql.engines.adhoc.conditions import Span
from odradek.sql.engines.adhoc.run import BATCH_ROWS
from odradek.tables.gathering import gather
from odradek.tables.record_columns import RAW_SCHEMA, raw_table

_RAW_ROWS_MAX: Final = 65_536


def _part(read: ReadBatches, first_offset: int) -> FetchedPart:
    return FetchedPart(read.partition, read.fetched.batches, first_offset, read.fetched.aborted, is_checked=True)


def records_of(read: ReadBatches, first_offset: int = 0) -> Iterator[list[ConsumerRecord]]:
    return record_lists(read, BATCH_ROWS, first_offset)


def records_at(read: ReadBatches, offsets: Sequence[int]) -> Iterator[ConsumerRecord]:
    """The committed records that have one of these ascending offsets. The other batches are not decoded."""
    batches, visibility = read.fetched.batches, Visibility(read.fetched.aborted)
    for start, header in iterate_batches(batches):
        first = bisect_left(offsets, max(header.base_offset, read.wanted.first))
        until = bisect_left(offsets, min(header.next_offset(), read.wanted.until), first)
        if visibility.shows(batches, start, header) and first < until:
            wanted = set(offsets[first:until])
            batch = batches[start : start + batch_size_at(batches, start, len(batches))]
            part = FetchedPart(read.partition, batch, offsets[first], (), is_checked=True)
            while not part.is_empty and part.next_offset <= offsets[until - 1]:
                records = part.peek(BATCH_ROWS)
                part.advance(len(records))
                yield from (record for record in records if record.offset in wanted)


def values_of(read: ReadBatches) -> Iterator[list[bytes | None]]:
    if read.fetched.next_offset > read.wanted.until:
        yield from ([record.value for record in records] for records in records_of(read))
        return
    part = _part(read, read.wanted.first)
    while not part.is_empty:
        values = part.take_values()
        yield from (values[start : start + _RAW_ROWS_MAX] for start in range(0, len(values), _RAW_ROWS_MAX))


def raw_batches(read: ReadBatches) -> Iterator[pa.RecordBatch]:
    """The batches have `RAW_SCHEMA`. From a negative timestamp or an unusual record on, the consumer's decoder takes over."""
    first, until = read.wanted.first, read.wanted.until
    with suppress(CorruptRecords):
        for gathered in gather(*_part(read, first).left(), first_offset=first, until_offset=until, aborted=read.fetched.aborted):
            if not gathered.columns.are_times_known:
                break
            if gathered.columns.count:
                table = raw_table(read.partition.partition, gathered)
                yield from table.to_batches(_RAW_ROWS_MAX)
                first = table["offset"][-1].as_py() + 1
        else:
            return
    yield from map(raw_batch, records_of(read, first))


def raw_batches_within(read: ReadBatches, timestamps: Span) -> Iterator[pa.RecordBatch]:
    """Like `raw_batches`, for the records that have these timestamps. No batch is empty."""
    first, last = timestamps.first, timestamps.last
    for batch in raw_batches(read):
        wanted = batch
        if timestamps != Span():
            times = batch["timestamp"].cast(pa.int64()).to_numpy()
            wanted = batch.filter((first is None or times >= first) & (last is None or times <= last))
        if len(wanted):
            yield wanted


def timestamp_extremes(read: ReadBatches) -> pa.Array:
    """Return a few timestamps that include the lowest and the highest."""
    extremes = []
    for batch in raw_batches(read):
        times = batch["timestamp"].cast(pa.int64()).to_numpy()
        extremes += [times.min(), times.max()]
    return pa.array(extremes, pa.int64())


def raw_batch(records: Sequence[ConsumerRecord]) -> pa.RecordBatch:
    def headers(record: ConsumerRecord) -> list[tuple[str, bytes | None]]:
        return [(key.encode(errors="surrogateescape").decode(errors="replace"), value) for key, value in record.headers]

    rows = [(one.partition, one.offset, one.timestamp_ms, one.key, one.value, headers(one)) for one in records]
    return pa.RecordBatch.from_struct_array(pa.array(rows, pa.struct(RAW_SCHEMA)))


def consumer_records(topic: str, records: pa.RecordBatch) -> list[ConsumerRecord]:
    """For a batch with `RAW_SCHEMA`."""
    columns = [records["partition"], records["offset"], records["timestamp"].cast(pa.int64()), records["key"], records["value"]]
    headers = [[Header(*header.values()) for header in row or ()] for row in records["headers"].to_pylist()]
    return [ConsumerRecord(topic, *fields) for fields in zip(*(column.to_pylist() for column in columns), headers, strict=True)]


def byte_strings(data: pa.Array) -> list[bytes | None]:
    found: list[bytes | None] = data.to_numpy(zero_copy_only=False).tolist()
    return found


def value_bounds(data: pa.Array) -> tuple[pa.Buffer, NDArray[Any], NDArray[Any]]:
    """Return the bytes of a binary array, and the start and end of each value in them."""
    _, offsets, buffer = data.buffers()
    bounds = np.frombuffer(offsets, np.int32, len(data) + 1, 4 * data.offset).astype(np.int64)
    return buffer[int(bounds[0]) : int(bounds[-1])], bounds[:-1] - bounds[0], bounds[1:] - bounds[0]
