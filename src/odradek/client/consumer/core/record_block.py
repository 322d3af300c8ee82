"""Consecutive records of one partition that stay in their fetched bytes. A caller that reads them as columns needs no object per record."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import pairwise, repeat
from typing import Final, final, overload

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.records.batch import BatchAt
from odradek.records.columns import PartColumn
from odradek.records.header import CURRENT_MAGIC
from odradek.records.record import Header
from odradek.tables.gathering import GatheredRecords, gather

# For fewer records, a block costs more than it saves.
BLOCK_RECORDS_MIN: Final = 512


@final
class _Parts:
    """The keys, the values or a part of the headers."""

    def __init__(self, data: bytes | memoryview, column: PartColumn) -> None:
        self._data = data
        self._bounds = memoryview(column.bounds()).cast("i")
        self._nulls = column.nulls()

    def between(self, start: int, stop: int) -> list[bytes | None]:
        data, bounds = self._data, self._bounds[2 * start : 2 * stop]
        spans = zip(bounds[::2], bounds[1::2], self._nulls[start:stop], strict=True)
        return [None if is_null else bytes(data[begin:end]) for begin, end, is_null in spans]


@final
class _RecordMaker:
    """Creates the objects for any range of the gathered records."""

    def __init__(self, partition: TopicPartition, gathered: GatheredRecords) -> None:
        data, columns = gathered.data, gathered.columns
        self._partition = partition
        self._gathered = gathered
        self._offsets = memoryview(columns.offsets()).cast("q")
        self._timestamps = memoryview(columns.timestamps()).cast("q")
        self._keys = _Parts(data, columns.keys)
        self._values = _Parts(data, columns.values)

    @cached_property
    def _header_parts(self) -> tuple[Sequence[int], _Parts, _Parts]:
        data, columns = self._gathered.data, self._gathered.columns
        return memoryview(columns.header_ends()).cast("i"), _Parts(data, columns.header_keys), _Parts(data, columns.header_values)

    def between(self, start: int, stop: int) -> Iterator[ConsumerRecord]:
        topic, index = self._partition
        offsets, timestamps = self._offsets[start:stop], self._timestamps[start:stop]
        keys, values = self._keys.between(start, stop), self._values.between(start, stop)
        headers = self._headers(start, stop) if self._gathered.columns.header_keys.count else repeat(())
        return map(ConsumerRecord, repeat(topic), repeat(index), offsets, timestamps, keys, values, headers)

    def _headers(self, start: int, stop: int) -> Iterator[tuple[Header, ...]]:
        ends, names, values = self._header_parts
        first, last = ends[start], ends[stop]
        texts = [(name or b"").decode("utf-8", "surrogateescape") for name in names.between(first, last)]
        headers = tuple(map(Header, texts, values.between(first, last)))
        return (headers[begin - first : end - first] for begin, end in pairwise(ends[start : stop + 1]))


@final
class RecordBlock(Sequence[ConsumerRecord]):
    """The records of `gathered` from index `start` up to `stop`. A slice is another block, and each access creates new records."""

    def __init__(self, gathered: GatheredRecords, maker: _RecordMaker, start: int, stop: int) -> None:
        self.gathered = gathered
        self.start = start
        self.stop = stop
        self._maker = maker

    @classmethod
    def of(cls, partition: TopicPartition, gathered: GatheredRecords) -> RecordBlock:
        return cls(gathered, _RecordMaker(partition, gathered), 0, gathered.columns.count)

    def __len__(self) -> int:
        return self.stop - self.start

    @overload
    def __getitem__(self, index: int) -> ConsumerRecord: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[ConsumerRecord]: ...

    def __getitem__(self, index: int | slice) -> ConsumerRecord | Sequence[ConsumerRecord]:
        chosen = range(self.start, self.stop)[index]
        if isinstance(chosen, int):
            return next(self._maker.between(chosen, chosen + 1))
        if chosen.step != 1:
            return list(self)[index]
        return RecordBlock(self.gathered, self._maker, chosen.start, chosen.start + len(chosen))

    def __iter__(self) -> Iterator[ConsumerRecord]:
        return self._maker.between(self.start, self.stop)


def take_block(part: FetchedPart, count_max: int) -> RecordBlock | None:
    """Take the next whole batches: the first, and as many more as keep within `count_max` records.

    Return None, without any effect, if they are few or unusual. `FetchedPart.peek` then reads them, and reports any damage.
    """
    if part.aborted or part.open_count:
        return None
    data, waiting = part.left()
    batches: list[BatchAt] = []
    count = 0
    for batch in waiting:
        header = batch.header
        if header.magic != CURRENT_MAGIC or header.base_timestamp < 0:
            break
        if batches and (
            count + header.record_count > count_max or header.partition_leader_epoch != batches[0].header.partition_leader_epoch
        ):
            break
        batches.append(batch)
        count += header.record_count
    if count < BLOCK_RECORDS_MIN:
        return None
    try:
        gathered = next(gather(data, batches, first_offset=part.next_offset, until_offset=part.end_offset), None)
    except CorruptRecords:
        return None
    if gathered is None or not gathered.columns.count or not gathered.columns.are_times_known:
        return None
    block = RecordBlock.of(part.partition, gathered)
    part.skip_through(block[-1].offset)
    return block
