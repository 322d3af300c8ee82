"""Enforces `flush.ms`, and `flush.messages` for unflushed records that no append has covered.

Kafka checks `flush.ms` at a separate interval that defaults to never; here the topic setting alone is enough. A check does not know when a
record arrived, so it assumes that the first unflushed record dates from the previous check, and flushes what would be overdue by the next.
The guarantee holds down to `FLUSH_LOOK_MIN_MS`, plus the duration of the fsync.

Few topics have the setting, so all partitions are scanned for it only after a change, and only those are checked. The flushes go through
`GroupCommit`, together with those for `flush.messages`.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from odradek.base.clock import Clock
from odradek.broker.logs.group_commit import GroupCommit, Outcome
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.topic.log_configuration import LONG_MAX

# The interval of the scan for new and changed topics, so that a changed setting takes effect within a second.
FLUSH_LOOK_MAX_MS: Final = 1000
FLUSH_LOOK_MIN_MS: Final = 20


class TimedFlush:
    """Flushes the partitions whose `flush.ms` is about to expire."""

    def __init__(self, partitions: PartitionRegistry, group_commit: GroupCommit, clock: Clock) -> None:
        self._partitions = partitions
        self._group_commit = group_commit
        self._clock = clock
        # The partitions with `flush.ms` and with `flush.messages`, as of the registry's `configurations_count`.
        self._timed: list[Partition] = []
        self._counted: list[Partition] = []
        self._configurations_count = -1
        self._searched_ms = clock.monotonic_ms() - FLUSH_LOOK_MAX_MS
        self._looked_ms = clock.monotonic_ms()
        # The assumed arrival time of each partition's oldest unflushed record.
        self._unflushed_since_ms: dict[Partition, int] = {}
        self._under_way: set[Partition] = set()

    async def run(self) -> None:
        """Check periodically until cancelled."""
        while True:
            await asyncio.sleep(self.look() / 1000)

    def look(self) -> int:
        """Start the flushes that are due before the next check, and return the milliseconds until that check."""
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._searched_ms >= FLUSH_LOOK_MAX_MS:
            self._searched_ms = now_ms
            if self._configurations_count != self._partitions.configurations_count:
                self._search()
            self._flush_due_by_count()
        shortest_ms = min((one.log.configuration.flush_ms for one in self._timed), default=2 * FLUSH_LOOK_MAX_MS)
        interval_ms = max(FLUSH_LOOK_MIN_MS, min(FLUSH_LOOK_MAX_MS, shortest_ms // 2))
        overdue = [one for one in self._timed if self._is_overdue(one, now_ms + interval_ms)]
        self._looked_ms = now_ms
        if overdue:
            self._under_way.update(overdue)
            self._group_commit.commit(overdue, partial(self._flushed, overdue))
        return interval_ms

    def _search(self) -> None:
        self._configurations_count = self._partitions.configurations_count
        self._timed = [one for one in self._partitions if one.log.configuration.flush_ms < LONG_MAX]
        self._counted = [one for one in self._partitions if one.log.configuration.flush_messages < LONG_MAX]
        self._unflushed_since_ms = {one: self._unflushed_since_ms[one] for one in self._timed if one in self._unflushed_since_ms}

    def _flush_due_by_count(self) -> None:
        """Enforce `flush.messages` where no append has: for records recovered after a crash, or after the setting was added."""
        due = [one for one in self._counted if one.log.is_flush_due and not one.log.is_offline and one not in self._under_way]
        if due:
            self._under_way.update(due)
            self._group_commit.commit(due, partial(self._flushed, due))

    def _is_overdue(self, partition: Partition, by_ms: int) -> bool:
        log = partition.log
        if log.recovery_point >= log.log_end_offset or log.is_offline:
            self._unflushed_since_ms.pop(partition, None)
            return False
        if partition in self._under_way:
            return False
        since_ms = self._unflushed_since_ms.setdefault(partition, self._looked_ms)
        if by_ms - since_ms < log.configuration.flush_ms:
            return False
        del self._unflushed_since_ms[partition]
        return True

    def _flushed(self, partitions: list[Partition], outcome: Outcome) -> None:
        self._under_way.difference_update(partitions)
        for partition in partitions:
            if partition not in outcome or partition.log.is_offline:
                partition.after_flush()
