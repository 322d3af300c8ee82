"""Sizes the chunks of a repair by time. The task streams no changes while it reads one, so a slow chunk makes every table stale."""

from __future__ import annotations

import math
from typing import Final, final

FIRST_ROWS: Final = 64
ROWS_MIN: Final = 8
# The time for the rows of a chunk, apart from that for its round trips.
TARGET_S: Final = 1.0


@final
class ChunkSize:
    def __init__(self, rows_max: int) -> None:
        self.rows = min(FIRST_ROWS, rows_max)
        self._rows_max = rows_max
        # It stands for the round trips, which smaller chunks would only multiply.
        self._fastest_s = math.inf

    def on_read(self, duration_s: float) -> None:
        self._fastest_s = min(self._fastest_s, duration_s)
        rows_s = duration_s - self._fastest_s
        if rows_s > TARGET_S:
            self.rows = max(self.rows // 2, ROWS_MIN)
        elif rows_s < TARGET_S / 3:
            self.rows *= 2
        self.rows = min(self.rows, self._rows_max)
