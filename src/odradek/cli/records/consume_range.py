"""Where `odradek consume` starts and stops in each partition: `--from`, `--until` and `-e`, with or without a group."""

from __future__ import annotations

import sys
import time
from collections.abc import Collection, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, END, Position, time_window

# A member without partitions waits this long before it finishes. In an incremental rebalance, its first assignment is empty, and
# partitions follow when their owners have revoked them.
UNASSIGNED_S_MAX: Final = 15.0


@final
class ConsumeRange:
    """The range of offsets to print. The end of a partition is looked up once, when the partition is first assigned."""

    def __init__(self, consumer: Consumer, start: Position | None, until: Position | None, *, is_in_group: bool) -> None:
        self._consumer = consumer
        self._start = start
        self._finder = OffsetFinder.of_consumer(consumer)
        # A group would commit the later records that the window skips, so it stops at the first of them.
        self._window = None if until is None or is_in_group else time_window(start or BEGINNING, until)
        self._until = until if self._window is None else END
        if is_in_group and until is not None and until.timestamp_ms is not None:
            print(
                "note: each partition stops at its first record at or after --until; the group's next run continues there", file=sys.stderr
            )
        self._ends: dict[TopicPartition, int] = {}
        # The start of each partition that had not reached it yet.
        self._late_starts: dict[TopicPartition, int] = {}
        self._is_note_printed = False
        self._assigned_s = time.monotonic()

    async def assign(self, partitions: Collection[TopicPartition]) -> None:
        """Read these partitions without a group."""
        await self._consumer.assign(partitions)
        await self._seek(self._start or BEGINNING, partitions)
        await self._find_ends(partitions)

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """In a group, `--from` applies only to partitions without a committed offset, like `auto.offset.reset`."""
        if self._start is not None and partitions:
            committed = await self._consumer.committed(partitions)
            await self._seek(self._start, [partition for partition in partitions if partition not in committed])
            if committed and not self._is_note_printed:
                self._is_note_printed = True
                print("note: the group's committed offsets override --from; `odradek group reset-offsets` moves them", file=sys.stderr)
        await self._find_ends(partitions)

    @property
    def is_skipping(self) -> bool:
        """Whether the consumer may deliver records before the start."""
        return bool(self._late_starts)

    def split(self, records: Sequence[ConsumerRecord]) -> tuple[Sequence[ConsumerRecord], Sequence[ConsumerRecord]]:
        """The records within the range, and those after its end."""
        if self._late_starts:
            records = [one for one in records if one.offset >= self._late_starts.get(TopicPartition(one.topic, one.partition), 0)]
        if self._until is None:
            return records, ()
        inside: list[ConsumerRecord] = []
        beyond: list[ConsumerRecord] = []
        for record in records:
            (inside if record.offset < self._ends[TopicPartition(record.topic, record.partition)] else beyond).append(record)
        return inside if self._window is None else [one for one in inside if one.timestamp_ms in self._window], beyond

    def is_finished(self) -> bool:
        """Whether every assigned partition is at its end. A partition whose position is not known yet is not."""
        assignment = self._consumer.assignment
        if self._until is None:
            return False
        if assignment or self._consumer._is_rebalancing:
            self._assigned_s = time.monotonic()
        if not assignment:
            if time.monotonic() - self._assigned_s < UNASSIGNED_S_MAX:
                return False
            print("note: the group assigned no partition to this consumer, so there is nothing to read", file=sys.stderr)
            return True
        positions = self._consumer.positions()
        return all(
            one in positions and one in self._ends and max(positions[one], self._late_starts.get(one, 0)) >= self._ends[one]
            for one in assignment
        )

    async def _seek(self, start: Position, partitions: Collection[TopicPartition]) -> None:
        for partition, offset in (await self._finder.offsets(start, partitions)).items():
            # A position beyond the end would be reset to the beginning, or be committed.
            if start.offset is not None and start.offset > offset:
                self._late_starts[partition] = start.offset
            self._consumer.seek(partition, offset)

    async def _find_ends(self, partitions: Collection[TopicPartition]) -> None:
        if self._until is not None:
            found = await self._finder.offsets(self._until, [one for one in partitions if one not in self._ends])
            # The command waits for an offset that is not written yet.
            self._ends |= {partition: max(offset, self._until.offset or 0) for partition, offset in found.items()}
