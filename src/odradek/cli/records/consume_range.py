"""Where `odradek consume` starts and stops in each partition: `--from`, `--until` and `-e`, with or without a group."""

from __future__ import annotations

import sys
import time
from collections.abc import Collection, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.offset_argument import BEGINNING, END, OffsetArgument
from odradek.cli.common.offset_lookup import offsets_of
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord

# A member without partitions waits this long before it finishes. In an incremental rebalance, its first assignment is empty, and
# partitions follow when their owners have revoked them.
UNASSIGNED_S_MAX: Final = 15.0


@final
class ConsumeRange:
    """The range of offsets to print. The end of a partition is looked up once, when the partition is first assigned."""

    def __init__(self, consumer: Consumer, start: OffsetArgument | None, until: OffsetArgument | None) -> None:
        self._consumer = consumer
        self._start = start
        self._until = until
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
        return inside, beyond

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

    async def _seek(self, start: OffsetArgument, partitions: Collection[TopicPartition]) -> None:
        offsets = await offsets_of(self._consumer, start, partitions)
        # A position beyond the end would be reset to the beginning, or be committed.
        ends = await offsets_of(self._consumer, END, partitions) if (start.offset or 0) > 0 else offsets
        for partition, offset in offsets.items():
            if offset > ends[partition]:
                self._late_starts[partition] = offset
            self._consumer.seek(partition, min(offset, ends[partition]))

    async def _find_ends(self, partitions: Collection[TopicPartition]) -> None:
        if self._until is not None:
            self._ends |= await offsets_of(self._consumer, self._until, [one for one in partitions if one not in self._ends])
