"""Decoded records of several partitions, which the application takes one at a time at the cost of a list lookup.

The window is only a view: its records stay buffered in their partitions until `sync` moves the positions past those that were taken.
So closing a window loses nothing. To take a record, the application's side runs

    if window.index < window.end:
        index = window.confirmed = window.index
        window.index = index + 1
        return window.records[index]

inline. These lines contain no call, so CPython neither switches threads nor raises KeyboardInterrupt within them: a record is either
returned and counted, or neither. They are the only writes to `index`, so the blocking consumer can run them in the application's thread
while the event loop's thread synchronizes or closes the window.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, final

from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.core.positions import PartitionState
from odradek.client.metrics.core.statistics import Counters


class _Run(NamedTuple):
    """The records from `start` up to `stop` are the next ones of `part`, which is the first part of `state`."""

    state: PartitionState
    part: FetchedPart
    start: int
    stop: int


@final
class RecordWindow:
    """The records before `index` were received, and those before `confirmed` were also processed. Those up to `end` may be taken.

    `fresh_until_s` is the time at which the application has to go through a full poll again, for auto-commits and rebalances.
    """

    __slots__ = ("_counters", "_next_run", "_on_consumed", "_runs", "_synced", "confirmed", "end", "fresh_until_s", "index", "records")

    def __init__(self, counters: Counters, on_consumed: Callable[[PartitionState], None]) -> None:
        """`on_consumed` is called when a fetched part is used up."""
        self.records: list[ConsumerRecord] = []
        self.index = self.confirmed = self.end = 0
        self.fresh_until_s = 0.0
        self._counters = counters
        self._on_consumed = on_consumed
        self._runs: list[_Run] = []
        self._next_run = self._synced = 0

    def add(self, state: PartitionState, part: FetchedPart, records: list[ConsumerRecord]) -> None:
        """Append records that `part.peek` has returned. They cannot be taken before `open`."""
        start = len(self.records)
        if start:
            self.records += records
        else:
            self.records = records
        self._runs.append(_Run(state, part, start, len(self.records)))
        state.window = self

    def open(self, records: list[ConsumerRecord]) -> None:
        """Offer `records`: the added ones, or the deserialized form of the first of them. A window that was closed stays closed."""
        if self._runs:
            self.records, self.end = records, len(records)

    def sync(self) -> None:
        """Move the positions past the records that were taken."""
        index = self.index
        while self._synced < index and self._runs:
            state, part, _, stop = self._runs[self._next_run]
            count = min(index, stop) - self._synced
            self._synced += count
            self._counters.records += count
            if self._synced == stop:
                self._next_run += 1
            part.advance(count)
            if state.took(part):
                self._on_consumed(state)

    def close(self) -> None:
        """Synchronize, and deliver no more records. The partitions remember which records were still being processed."""
        self.end = 0
        self.sync()
        runs, self._runs = self._runs, []
        for state, _, start, stop in runs:
            state.window = None
            first = max(start, self.confirmed)
            if first < min(stop, self._synced):
                state.mark_in_progress(self.records[first].offset)
