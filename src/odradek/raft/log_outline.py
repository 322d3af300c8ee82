"""Raft's in-memory view of the log: its start and end offsets, and the offset range of each epoch.

It is updated when an effect is decided, so it may be ahead of the files. It never reads them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from odradek.base.quick_tuple import NamedTuple


class OffsetAndEpoch(NamedTuple):
    """An end offset and the epoch of the preceding record. It also identifies the snapshot that ends there."""

    offset: int
    epoch: int


class LogOutline:
    """`snapshot` is the latest complete snapshot, or None if no snapshot covers any records."""

    __slots__ = ("_end_offset", "_epochs", "_start_offsets", "snapshot", "start")

    def __init__(
        self, *, start: OffsetAndEpoch, end_offset: int, epochs: Iterable[OffsetAndEpoch] = (), snapshot: OffsetAndEpoch | None = None
    ) -> None:
        """`start` is the log start offset with the epoch of the preceding record. `epochs` holds each epoch's first offset."""
        self.start = start
        self.snapshot = snapshot
        self._end_offset = end_offset
        self._epochs: list[int] = []
        self._start_offsets: list[int] = []
        for first in epochs:
            self._begin_epoch(first.epoch, first.offset)

    @property
    def end_offset(self) -> int:
        return self._end_offset

    @property
    def end(self) -> OffsetAndEpoch:
        return OffsetAndEpoch(self._end_offset, self._epochs[-1] if self._epochs else self.start.epoch)

    def append(self, epoch: int, record_count: int) -> None:
        self._begin_epoch(epoch, self._end_offset)
        self._end_offset += record_count

    def truncate(self, end_offset: int) -> None:
        """Remove all records at and after `end_offset`."""
        assert self.start.offset <= end_offset <= self._end_offset, (
            f"cannot truncate {self.start.offset}..{self._end_offset} to {end_offset}"
        )
        while self._start_offsets and self._start_offsets[-1] >= end_offset:
            self._start_offsets.pop()
            self._epochs.pop()
        self._end_offset = end_offset

    def cut_front(self, start: OffsetAndEpoch, snapshot: OffsetAndEpoch) -> None:
        """Advance the log start to `start` after a new snapshot was written."""
        while len(self._epochs) > 1 and self._start_offsets[1] <= start.offset:
            del self._epochs[0], self._start_offsets[0]
        if self._start_offsets and self._start_offsets[0] < start.offset:
            self._start_offsets[0] = start.offset
        self.start = start
        self.snapshot = snapshot

    def begin_after(self, snapshot: OffsetAndEpoch) -> None:
        """Replace the whole log with a snapshot."""
        self._epochs.clear()
        self._start_offsets.clear()
        self.start = self.snapshot = snapshot
        self._end_offset = snapshot.offset

    def end_of_epoch(self, epoch: int) -> OffsetAndEpoch:
        """Return the largest epoch in this log that is at most `epoch`, and its end offset."""
        index = bisect_right(self._epochs, epoch)
        if index == 0:
            return self.start
        end_offset = self._start_offsets[index] if index < len(self._epochs) else self._end_offset
        return OffsetAndEpoch(end_offset, self._epochs[index - 1])

    def diverges_at(self, end: OffsetAndEpoch) -> OffsetAndEpoch | None:
        """Return the latest point at which a log ending at `end` diverges from this log, or None if it is a prefix."""
        common = self.end_of_epoch(end.epoch)
        return None if common.epoch == end.epoch and end.offset <= common.offset else common

    def needs_snapshot(self, end: OffsetAndEpoch) -> bool:
        """Whether a replica whose log ends at `end` must fetch a snapshot to catch up."""
        if self.snapshot is None:
            return False
        # An empty replica catches up faster from the snapshot, even if the whole log is still available.
        if end.offset == 0:
            return True
        if end.offset < self.start.offset or end.epoch < self.start.epoch:
            return True
        return end.offset == self.start.offset and end.epoch != self.start.epoch

    def _begin_epoch(self, epoch: int, offset: int) -> None:
        last = self._epochs[-1] if self._epochs else self.start.epoch
        assert epoch >= last, f"epoch {epoch} starts after epoch {last}"
        if not self._epochs or epoch > last:
            self._epochs.append(epoch)
            self._start_offsets.append(offset)
