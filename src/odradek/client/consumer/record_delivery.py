"""Delivers fetched data in the form that the application requests: records, values, lines or tables.

A position moves only past what was delivered. A record that cannot be read is never skipped: the records before it are delivered first,
and the next call raises.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Sequence
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import TAKEN_BYTES_MAX, ConsumerRecord, FetchedPart
from odradek.client.consumer.core.malformed_batch import locate_malformed
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState, Positions
from odradek.client.consumer.core.record_window import RecordWindow
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.serialization import (
    Deserializer,
    FieldDeserializer,
    RecordDeserializer,
    UnreadableRecord,
    WouldWait,
    deserializing,
    without_waiting,
)

if TYPE_CHECKING:
    import pyarrow as pa

# Consecutive records of one partition.
type Run = tuple[TopicPartition, Sequence[ConsumerRecord]]

# The size of a window after one was closed early, by `pause` or `seek` for example. Each window that is used up doubles the size.
READ_AHEAD_MIN: Final = 8
# A window for single records is this many times larger if no deserializer has to run on it. Each window costs the blocking consumer a
# thread switch, which takes as long as delivering several hundred records.
SINGLE_RECORDS_FACTOR: Final = 4


@final
class RecordDelivery:
    """No method waits for the network, and each may raise the pending error of a partition."""

    def __init__(
        self,
        positions: Positions,
        fetcher: Fetcher,
        key_deserializer: Deserializer | RecordDeserializer | None,
        value_deserializer: Deserializer | RecordDeserializer | None,
        *,
        read_ahead_max: int,
    ) -> None:
        """`read_ahead_max` is the usual size of a window. A call can request more."""
        self._positions = positions
        self._fetcher = fetcher
        self._is_deserializing = key_deserializer is not None or value_deserializer is not None
        self._key_of = deserializing(key_deserializer, is_key=True)
        self._value_of = deserializing(value_deserializer, is_key=False)
        self._read_ahead = self._read_ahead_max = read_ahead_max
        self._filling = asyncio.Lock()
        self._has_just_raised = False
        self.window = RecordWindow(fetcher.counters, fetcher.on_consumed)

    def confirm(self) -> None:
        """The application has finished with all records that it received."""
        self.window.confirmed = self.window.index
        self.window.sync()
        self._positions.confirm()

    def rewind(self) -> None:
        """Deliver the records of the latest call again: the application did not finish with them."""
        self.window.close()
        self._positions.rewind()
        self._fetcher.wake()

    async def fill(self, count: int) -> bool:
        """Have `window` offer `count` records, as far as they are buffered. Return False if it has none, as when only markers were.

        Raises:
            CorruptRecords: the first batch is damaged.
            UnreadableRecord: a deserializer failed on the first record.
        """
        # Deserializers may run in a thread, and another task may poll meanwhile.
        async with self._filling:
            self._raise_error()
            if self.window.end - self.window.index < count:
                window = self._next_window(count)
                if window.records:
                    window.open(await self._deserialized(window.records) if self._is_deserializing else window.records)
            return self.window.index < self.window.end

    def _next_window(self, count: int) -> RecordWindow:
        previous = self.window
        previous.close()
        # This bounds the work that is wasted on records that are deserialized and then not taken.
        is_used_up = previous.index == len(previous.records)
        self._read_ahead = min(2 * self._read_ahead if is_used_up else READ_AHEAD_MIN, self._read_ahead_max)
        read_ahead = self._read_ahead * (SINGLE_RECORDS_FACTOR if count == 1 and not self._is_deserializing else 1)
        count_max, size = max(count, read_ahead - read_ahead % count), 0
        window = self.window = RecordWindow(self._fetcher.counters, self._fetcher.on_consumed)
        for state in self._positions.in_turn():
            part = state.parts[0]
            try:
                records = part.peek(count_max - len(window.records))
            except CorruptRecords as error:
                if not window.records:
                    raise locate_malformed(part.partition, part.data, part.next_offset, error) from error
                # The records of other partitions come first; a later call raises.
                break
            if records:
                window.add(state, part, records)
            else:
                part.advance(0)
                if state.took(part):
                    self._fetcher.on_consumed(state)
            size += part.opened_bytes
            if len(window.records) == count_max or size >= TAKEN_BYTES_MAX:
                break
        return window

    def parts(self, take: Callable[[FetchedPart], int]) -> int:
        """Pass all buffered parts to `take`, and return the number of records that it took.

        Raises:
            CorruptRecords: the first batch is damaged.
        """
        self._raise_error()
        self.window.close()
        count = 0
        for state in self._positions.with_records():
            while state.has_records:
                part = state.parts[0]
                first_offset = part.next_offset
                try:
                    count += take(part)
                except CorruptRecords as error:
                    if not count:
                        raise locate_malformed(part.partition, part.data, part.next_offset, error) from error
                    # The records of other partitions come first; the next call raises.
                    break
                state.mark_in_progress(first_offset)
                if not state.took(part):
                    # The rest starts with a damaged batch; the next call raises.
                    break
        self._fetcher.counters.records += count
        self._fetcher.wake()
        return count

    def runs(self, count_max: int, block_topics: Container[str]) -> list[Run]:
        """Take about `count_max` raw records of each partition. Those of `block_topics` come as a `RecordBlock` where possible.

        Raises:
            CorruptRecords: the first batch is damaged.
        """
        from odradek.client.consumer.core.record_block import take_block

        self._raise_error()
        self.window.close()
        runs: list[Run] = []
        size_bytes = 0
        for state in self._positions.in_turn():
            part = state.parts[0]
            first_offset = part.next_offset
            records: Sequence[ConsumerRecord]
            if part.partition.topic in block_topics and (block := take_block(part, count_max)) is not None:
                records = block
                size_bytes += len(block.gathered.data)
            else:
                try:
                    records = part.peek(count_max)
                except CorruptRecords as error:
                    if not runs:
                        raise locate_malformed(part.partition, part.data, part.next_offset, error) from error
                    # The records of other partitions come first; a later call raises.
                    break
                part.advance(len(records))
                size_bytes += part.opened_bytes
            if records:
                runs.append((part.partition, records))
                state.mark_in_progress(first_offset)
                self._fetcher.counters.records += len(records)
            if state.took(part):
                self._fetcher.on_consumed(state)
            if size_bytes >= TAKEN_BYTES_MAX:
                break
        return runs

    @property
    def deserializers(self) -> tuple[FieldDeserializer, FieldDeserializer] | None:
        """The functions for keys and for values, or None if both stay bytes."""
        return (self._key_of, self._value_of) if self._is_deserializing else None

    def take_raw(self, take: Callable[[PartitionState, FetchedPart], int | None]) -> None:
        """Offer each partition's next records to `take`, which peeks at them and returns how many it took, or None to pass.

        Raises:
            CorruptRecords: the next batch of a partition is damaged.
        """
        self._raise_error()
        self.window.close()
        for state in self._positions.in_turn():
            part = state.parts[0]
            try:
                count = take(state, part)
            except CorruptRecords as error:
                raise locate_malformed(part.partition, part.data, part.next_offset, error) from error
            if count is not None:
                part.advance(count)
                if state.took(part):
                    self._fetcher.on_consumed(state)

    def tables(self) -> list[pa.Table]:
        """All buffered records, as one table for each fetched part.

        Raises:
            CorruptRecords: the first batch is damaged.
        """
        from odradek.client.consumer.arrow_batches import part_as_table

        self._raise_error()
        self.window.close()
        tables: list[pa.Table] = []
        for state in self._positions.with_records():
            while state.has_records:
                part = state.parts[0]
                try:
                    tables.append(part_as_table(part))
                except CorruptRecords as error:
                    malformed = locate_malformed(part.partition, part.data, part.next_offset, error)
                    if malformed.offset > part.next_offset:
                        tables.append(part_as_table(part, malformed.offset))
                        self._fetcher.counters.records += len(tables[-1])
                        state.mark_in_progress(part.next_offset)
                        state.truncate(malformed.offset, NO_EPOCH)
                    elif not any(map(len, tables)):
                        raise malformed from error
                    # As in `parts`, the next call raises.
                    break
                self._fetcher.counters.records += len(tables[-1])
                state.mark_in_progress(part.next_offset)
                state.took_all(part)
        self._fetcher.wake()
        return tables

    def _raise_error(self) -> None:
        """An error repeats for as long as its cause lasts, so errors alternate with the records of other partitions."""
        has_just_raised, self._has_just_raised = self._has_just_raised, False
        if has_just_raised and self._positions.can_deliver_before_errors:
            return
        error = self._positions.take_error()
        if error is not None:
            self._has_just_raised = True
            # The partition is fetched again, so an error that persists is raised again.
            self._fetcher.wake()
            raise error

    async def _deserialized(self, records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        """The records before the first one that a deserializer fails on."""
        try:
            with without_waiting():
                done, error = self._deserialized_here(records)
        except WouldWait:
            done, error = await asyncio.to_thread(self._deserialized_here, records)
        if error is not None and not done:
            raise UnreadableRecord(records[0], error) from error
        return done

    def _deserialized_here(self, records: Sequence[ConsumerRecord]) -> tuple[list[ConsumerRecord], Exception | None]:
        """Runs in the loop or in a thread. Return the records that could be deserialized, and the error of the next one."""
        done: list[ConsumerRecord] = []
        for record in records:
            topic, headers = record.topic, record.headers
            try:
                key, value = self._key_of(topic, record.key, headers), self._value_of(topic, record.value, headers)
            except WouldWait:
                raise
            except Exception as error:  # from the application's code or from a serde
                return done, error
            done.append(ConsumerRecord(topic, record.partition, record.offset, record.timestamp_ms, key, value, headers))
        return done, None
