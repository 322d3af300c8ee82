"""The replica's log as raft has to know it: where it begins and ends, and which epoch wrote which offsets.

It follows every effect on the log at the moment it is decided, so it may be ahead of the files. Nothing here reads them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from odradek.base.quick_tuple import NamedTuple


class OffsetAndEpoch(NamedTuple):
    """An end offset with the epoch of the record before it; also the name of the snapshot that ends there."""

    offset: int
    epoch: int


class LogOutline:
    """`snapshot` is the newest whole snapshot, if the log has one that stands for records."""

    __slots__ = ("_end_offset", "_epochs", "_start_offsets", "snapshot", "start")

    def __init__(
        self, *, start: OffsetAndEpoch, end_offset: int, epochs: Iterable[OffsetAndEpoch] = (), snapshot: OffsetAndEpoch | None = None
    ) -> None:
        """`start` is where the log begins, with the epoch of the record before it; `epochs` are the first offsets of the epochs in it."""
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
        """`record_count` records of `epoch` were added."""
        self._begin_epoch(epoch, self._end_offset)
        self._end_offset += record_count

    def truncate(self, end_offset: int) -> None:
        """Everything from `end_offset` on is gone."""
        assert self.start.offset <= end_offset <= self._end_offset, (
            f"cannot truncate {self.start.offset}..{self._end_offset} to {end_offset}"
        )
        while self._start_offsets and self._start_offsets[-1] >= end_offset:
            self._start_offsets.pop()
            self._epochs.pop()
        self._end_offset = end_offset

    def cut_front(self, start: OffsetAndEpoch, snapshot: OffsetAndEpoch) -> None:
        """A new snapshot was written, and the log begins at `start` now."""
        while len(self._epochs) > 1 and self._start_offsets[1] <= start.offset:
            del self._epochs[0], self._start_offsets[0]
        if self._start_offsets and self._start_offsets[0] < start.offset:
            self._start_offsets[0] = start.offset
        self.start = start
        self.snapshot = snapshot

    def begin_after(self, snapshot: OffsetAndEpoch) -> None:
        """The whole log was replaced by a snapshot."""
        self._epochs.clear()
        self._start_offsets.clear()
        self.start = self.snapshot = snapshot
        self._end_offset = snapshot.offset

    def end_of_epoch(self, epoch: int) -> OffsetAndEpoch:
        """The largest epoch of this log that is not above `epoch`, and where its records end."""
        index = bisect_right(self._epochs, epoch)
        if index == 0:
            return self.start
        end_offset = self._start_offsets[index] if index < len(self._epochs) else self._end_offset
        return OffsetAndEpoch(end_offset, self._epochs[index - 1])

    def diverges_at(self, end: OffsetAndEpoch) -> OffsetAndEpoch | None:
        """Where a log that ends at `end` leaves this one at the latest; None if it is a beginning of this one."""
        common = self.end_of_epoch(end.epoch)
        return None if common.epoch == end.epoch and end.offset <= common.offset else common

    def needs_snapshot(self, end: OffsetAndEpoch) -> bool:
        """Whether a replica whose log ends at `end` cannot go on from what this log still holds."""
        if self.snapshot is None:
            return False
        # An empty replica is quicker with the snapshot even while the log reaches back to its beginning.
        if end.offset == 0:
            return True
        if end.offset < self.start.offset or end.epoch < self.start.epoch:
            return True
        return end.offset == self.start.offset and end.epoch != self.start.epoch

    def _begin_epoch(self, epoch: int, offset: int) -> None:
        last = self._epochs[-1] if self._epochs else self.start.epoch
        assert epoch >= last, f"epoch {epoch} begins after epoch {last}"
        if not self._epochs or epoch > last:
            self._epochs.append(epoch)
            self._start_offsets.append(offset)
