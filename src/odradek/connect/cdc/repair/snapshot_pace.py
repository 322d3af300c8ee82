"""Estimates how long a snapshot still takes, from its recent rate and the database's row estimates. It does no I/O."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable
from typing import Final, final

WINDOW_S: Final = 30.0
# The time for fewer rows is mostly the overhead of small tables.
ROWS_MIN: Final = 1_000


@final
class SnapshotPace:
    def __init__(self) -> None:
        # Times, each with the total number of rows up to it.
        self._samples: deque[tuple[float, int]] = deque()

    def start(self, now_s: float) -> None:
        """Call it before reading. The rate starts again after a long pause."""
        if not self._samples or now_s - self._samples[-1][0] > WINDOW_S:
            self._samples = deque([(now_s, 0)])

    def add(self, row_count: int, now_s: float) -> None:
        self._samples.append((now_s, self._samples[-1][1] + row_count))
        while self._samples[1][0] < now_s - WINDOW_S:
            self._samples.popleft()

    def seconds_left(self, queue: Iterable[tuple[str, int, int | None]]) -> dict[str, int]:
        """`queue` has each table's name, rows so far and estimate, in reading order. A table without a usable estimate is omitted."""
        (first_s, first_rows), (last_s, last_rows) = self._samples[0], self._samples[-1]
        if last_rows - first_rows < ROWS_MIN:
            return {}
        row_s = (last_s - first_s) / (last_rows - first_rows)
        seconds, rows_left = {}, 0
        for name, rows, estimate in queue:
            if estimate is not None and estimate >= rows:
                rows_left += estimate - rows
                seconds[name] = math.ceil(rows_left * row_s)
        return seconds
