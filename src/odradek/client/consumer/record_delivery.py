"""Hands out what a consumer has fetched, in the form that its user asks for: records, values, lines or a table.

The position of a partition follows what was taken. A record that cannot be read is not passed over: what stands before it comes first, and
the next call tells of it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import TAKEN_BYTES_MAX, ConsumerRecord, FetchedPart
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.serialization import Deserializer, RecordDeserializer, UnreadableRecord, WouldWait, deserializing, without_waiting

if TYPE_CHECKING:
    import pyarrow as pa


@final
class HandingOut:
    """Every method takes only what has come, and raises first what partitions have to tell."""

    def __init__(
        self,
        positions: Positions,
        fetcher: Fetcher,
        key_deserializer: Deserializer | RecordDeserializer | None,
        value_deserializer: Deserializer | RecordDeserializer | None,
    ) -> None:
        self._positions = positions
        self._fetcher = fetcher
        self._is_deserializing = key_deserializer is not None or value_deserializer is not None
        self._key_of = deserializing(key_deserializer, is_key=True)
        self._value_of = deserializing(value_deserializer, is_key=False)

    async def records(self, count_max: int) -> list[ConsumerRecord]:
        """At most so many records, deserialized; none, where only markers have come.

        Raises:
            UnreadableRecord: a deserializer has failed with the first.
        """
        records = self._records(count_max)
        return await self._deserialized(records) if self._is_deserializing else records

    def parts(self, take: Callable[[FetchedPart], int]) -> int:
        """Give `take` all that has come; how many records it has taken.

        Raises:
            CorruptRecords: the first batch is damaged.
        """
        self._raise_errors()
        count = 0
        for state in self._positions.states():
            while state.has_records:
                part = state.parts[0]
                try:
                    count += take(part)
                except CorruptRecords:
                    if not count:
                        raise
                    # What others have given counts; the next call tells of this.
                    break
                state.took(part)
                if not part.is_empty:
                    # A damaged batch, of which the next call tells.
                    break
                state.parts.popleft()
        self._fetcher.counters.records += count
        self._fetcher.wake()
        return count

    def tables(self) -> list[pa.Table]:
        """All that has come, one table for each fetched part.

        Raises:
            CorruptRecords: the first part is damaged.
        """
        from odradek.client.consumer.arrow_batches import part_as_table

        self._raise_errors()
        tables: list[pa.Table] = []
        for state in self._positions.states():
            while state.has_records:
                part = state.parts[0]
                try:
                    tables.append(part_as_table(part))
                except CorruptRecords:
                    if not any(map(len, tables)):
                        raise
                    # As with `parts`: the next call tells of this.
                    break
                state.parts.popleft()
                self._fetcher.counters.records += len(tables[-1])
                state.position, state.leader_epoch = part.end_offset, part.end_epoch
        self._fetcher.wake()
        return tables

    def put_back(self, records: Sequence[ConsumerRecord]) -> None:
        """Nobody has seen these: they come again."""
        for record in reversed(records):
            state = self._positions.get(TopicPartition(record.topic, record.partition))
            if state is not None and state.position is not None and state.position > record.offset:
                state.seek(record.offset)
        self._fetcher.wake()

    def _records(self, count_max: int) -> list[ConsumerRecord]:
        self._raise_errors()
        found: list[ConsumerRecord] = []
        size = 0
        while len(found) < count_max and size < TAKEN_BYTES_MAX and (next_one := self._positions.next_with_records()) is not None:
            _, state = next_one
            part = state.parts[0]
            try:
                found += part.take(count_max - len(found))
            except CorruptRecords:
                if found:
                    # As with `parts`: the next call tells of this.
                    break
                raise
            size += part.taken_bytes
            state.took(part)
            if part.is_empty:
                state.parts.popleft()
                self._fetcher.wake()
        self._fetcher.counters.records += len(found)
        return found

    def _raise_errors(self) -> None:
        for state in self._positions.states():
            if state.error is not None:
                error, state.error = state.error, None
                # What is wrong may have passed, or is found again.
                self._fetcher.wake()
                raise error

    async def _deserialized(self, records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        """The records up to one that cannot be read, which is the first of the next call."""
        try:
            with without_waiting():
                done, error = self._deserialized_here(records)
        except WouldWait:
            try:
                done, error = await asyncio.to_thread(self._deserialized_here, records)
            except asyncio.CancelledError:
                self.put_back(records)
                raise
        if error is not None:
            self.put_back(records[len(done) :])
            if not done:
                raise UnreadableRecord(records[0], error) from error
        return done

    def _deserialized_here(self, records: Sequence[ConsumerRecord]) -> tuple[list[ConsumerRecord], Exception | None]:
        """In the loop or in a thread: as many as can be read, and what is wrong with the next."""
        done: list[ConsumerRecord] = []
        for record in records:
            topic, headers = record.topic, record.headers
            try:
                key, value = self._key_of(topic, record.key, headers), self._value_of(topic, record.value, headers)
            except WouldWait:
                raise
            except Exception as error:  # the user's code, or what a serde says
                return done, error
            done.append(ConsumerRecord(topic, record.partition, record.offset, record.timestamp_ms, key, value, headers))
        return done, None
