"""Decides which offsets a search reads next and which matches it keeps. It performs no I/O.

A scan reads all partitions in rounds, from the newest or the oldest offset. Once the page is full, it continues in each partition until it
has passed the time of the page's last row, because a match before that time belongs on the page. It holds at most two pages of rows.
Its cursor never passes a match that is not on the page, so paging misses no record.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, final

from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.console.records.values import Row

WINDOW_MAX: Final = 50_000
WINDOW_GROWTH: Final = 8


@final
class Scan:
    def __init__(self, ranges: Mapping[int, OffsetRange], limit: int, *, is_backward: bool) -> None:
        self.rows: list[Row] = []
        self.total = sum(map(len, ranges.values()))
        self.scanned = 0
        self._left = {partition: offsets for partition, offsets in ranges.items() if len(offsets)}
        self._ranges = ranges
        self._limit = limit
        self._is_backward = is_backward
        # For each partition with a match that did not fit, the offset at which the next page continues.
        self._resume: dict[int, int] = {}
        # The timestamp of the record that the scan has last read in each partition, whether or not it matched.
        self._reached_ms: dict[int, int] = {}

    def windows(self) -> Iterator[tuple[int, OffsetRange]]:
        """Yield the partitions and offsets to read. The caller passes the matches of each window to `add`."""
        size = self._limit
        while partitions := [partition for partition in self._left if self._may_contribute(partition)]:
            for partition in partitions:
                left = self._left[partition]
                if self._is_backward:
                    window = OffsetRange(max(left.first, left.until - size), left.until)
                    rest = OffsetRange(left.first, window.first)
                else:
                    window = OffsetRange(left.first, min(left.until, left.first + size))
                    rest = OffsetRange(window.until, left.until)
                if len(rest):
                    self._left[partition] = rest
                else:
                    del self._left[partition]
                yield partition, window
            size = min(size * WINDOW_GROWTH, WINDOW_MAX)

    def _may_contribute(self, partition: int) -> bool:
        if len(self.rows) < self._limit:
            return True
        last = self.rows[-1]
        if partition in self._resume or partition == last.partition:
            return False
        reached_ms = self._reached_ms.get(partition)
        if reached_ms is None:
            return True
        return reached_ms > last.timestamp_ms if self._is_backward else reached_ms < last.timestamp_ms

    def reach(self, partition: int, timestamp_ms: int) -> None:
        """Take the timestamp of a window's first record if the scan is backward, and otherwise that of its last."""
        self._reached_ms[partition] = timestamp_ms

    def add(self, matches: Sequence[Row]) -> None:
        """Take the matches of one window, in offset order. More than `limit + 1` are never needed."""
        # A page keeps each partition in offset order and without gaps, whatever the timestamps. Otherwise the next page repeats rows.
        if not matches or (partition := matches[0].partition) in self._resume:
            return
        start = max((index for index, row in enumerate(self.rows, 1) if row.partition == partition), default=0)
        ordered = reversed(matches) if self._is_backward else matches
        merged = [*self.rows[:start], *heapq.merge(self.rows[start:], ordered, key=lambda row: row.timestamp_ms, reverse=self._is_backward)]
        self.rows = merged[: self._limit]
        for row in merged[self._limit :]:
            if self._is_backward:
                self._resume[row.partition] = max(row.offset + 1, self._resume.get(row.partition, 0))
            else:
                self._resume[row.partition] = min(row.offset, self._resume.get(row.partition, row.offset))

    @property
    def cursor(self) -> dict[int, int]:
        """Where the next page continues: before these offsets if the scan is backward, otherwise at them. Empty after the last page."""
        return {partition: left.until if self._is_backward else left.first for partition, left in self._left.items()} | self._resume

    @property
    def origin(self) -> dict[int, int]:
        """Where the page starts in every partition. A scan in the other direction continues there."""
        return {partition: offsets.until if self._is_backward else offsets.first for partition, offsets in self._ranges.items()}

    @property
    def boundary(self) -> dict[int, int]:
        """The cursor with the finished partitions, to which a later page can return."""
        ends = {partition: offsets.first if self._is_backward else offsets.until for partition, offsets in self._ranges.items()}
        return ends | self.cursor
