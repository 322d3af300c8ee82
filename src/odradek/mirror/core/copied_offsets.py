"""The exact offset mapping between a source partition and its copy.

Source and target offsets drift apart, because transaction markers, compaction and retention leave gaps on either side. Between two gaps
they advance together, and such a range is a `Run`. The list of runs translates any committed source offset to the copy of the first unread
record.

The number of runs is bounded. Beyond the limit, every second run of the older half is dropped, and its offsets translate to the end of the
preceding run. A translation can then be too early but never too late, so a group may reread records but never skips any.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, final

RUNS_MAX: Final = 20_000


class Run(NamedTuple):
    """`length` consecutive records, starting at offset `source` in the source and at offset `copy` in the target."""

    source: int
    copy: int
    length: int


def runs_of(offsets: Iterable[tuple[int, int]]) -> list[Run]:
    """Build runs from the source and target offsets of the copied records."""
    runs: list[Run] = []
    first_source = first_copy = length = 0
    for source, copy in offsets:
        if length and source - first_source == length == copy - first_copy:
            length += 1
            continue
        if length:
            runs.append(Run(first_source, first_copy, length))
        first_source, first_copy, length = source, copy, 1
    return [*runs, Run(first_source, first_copy, length)] if length else runs


@final
class CopiedOffsets:
    """The runs of one partition, in offset order."""

    def __init__(self, runs: Iterable[Run] = (), *, runs_max: int = RUNS_MAX) -> None:
        self._runs = sorted(runs)
        self._runs_max = runs_max

    @property
    def runs(self) -> Sequence[Run]:
        return self._runs

    @property
    def copy_end(self) -> int:
        """The target offset after the last mapped record."""
        return self._runs[-1].copy + self._runs[-1].length if self._runs else 0

    @property
    def source_end(self) -> int:
        """The source offset after the last mapped record."""
        return self._runs[-1].source + self._runs[-1].length if self._runs else 0

    @property
    def may_be_thinned(self) -> bool:
        """Thinning leaves three quarters of the runs."""
        return len(self._runs) >= self._runs_max * 3 // 4

    def add(self, runs: Sequence[Run]) -> list[Run]:
        """Append runs, and return those that were dropped as a result.

        If the offsets go back on either side, the topic was recreated, and all earlier runs are dropped.
        """
        dropped: list[Run] = []
        for run in runs:
            last = self._runs[-1] if self._runs else None
            if last is not None and (run.source < last.source + last.length or run.copy < last.copy + last.length):
                dropped += self._runs
                self._runs = []
            self._runs.append(run)
        if len(self._runs) > self._runs_max:
            older = len(self._runs) // 2
            dropped += self._runs[1:older:2]
            self._runs = [*self._runs[:older:2], *self._runs[older:]]
        kept = {run.source for run in self._runs}
        return [run for run in dropped if run.source not in kept]

    def truncate(self, source: int) -> list[Run]:
        """Forget the source offsets from `source` on, and return the runs that were dropped. The last remaining run may be shorter."""
        count = bisect_right(self._runs, source, key=lambda run: run.source)
        self._runs, dropped = self._runs[:count], self._runs[count:]
        if self._runs:
            last = self._runs[-1]
            self._runs[-1] = last._replace(length=min(last.length, source - last.source))
        return dropped

    def translated(self, source: int) -> int | None:
        """Translate a source offset to a target offset. Returns None if it precedes all known runs."""
        index = bisect_right(self._runs, source, key=lambda run: run.source) - 1
        if index < 0:
            return None
        run = self._runs[index]
        return run.copy + min(source - run.source, run.length)

    def translated_back(self, copy: int) -> int | None:
        """Translate a target offset to a source offset. Returns None if it precedes all known runs."""
        index = bisect_right(self._runs, copy, key=lambda run: run.copy) - 1
        if index < 0:
            return None
        run = self._runs[index]
        return run.source + min(copy - run.copy, run.length)

    def has_copy(self, copy: int) -> bool:
        """Whether a mapped record has this target offset."""
        index = bisect_right(self._runs, copy, key=lambda run: run.copy) - 1
        return index >= 0 and copy < self._runs[index].copy + self._runs[index].length

    def first_copy_from(self, source: int) -> int | None:
        """The target offset of the first mapped record at or after a source offset. None if there is no such record."""
        index = bisect_right(self._runs, source, key=lambda run: run.source + run.length)
        return self._first_from(index, lambda run: run.copy + max(source - run.source, 0), lambda run: run.copy + run.length)

    def first_original_from(self, copy: int) -> int | None:
        """The source offset of the first mapped record at or after a target offset. None if there is no such record."""
        index = bisect_right(self._runs, copy, key=lambda run: run.copy + run.length)
        return self._first_from(index, lambda run: run.source + max(copy - run.copy, 0), lambda run: run.source + run.length)

    def _first_from(self, index: int, offset_in: Callable[[Run], int], end_of: Callable[[Run], int]) -> int | None:
        while index < len(self._runs) and not self._runs[index].length:
            index += 1
        if index == len(self._runs):
            return None
        if self._may_have_dropped_before(index):
            return end_of(self._runs[index - 1])
        return offset_in(self._runs[index])

    def _may_have_dropped_before(self, index: int) -> bool:
        """Thinning never touches the newest half of the limit."""
        return self.may_be_thinned and 0 < index <= len(self._runs) - self._runs_max // 2

    def may_be_early(self, source: int, copy: int) -> bool:
        """Whether a translation, in either direction, is in a gap from which runs may have been dropped."""
        index = bisect_right(self._runs, source, key=lambda run: run.source)
        if not self._may_have_dropped_before(index):
            return False
        run = self._runs[index - 1]
        return source - run.source != copy - run.copy
