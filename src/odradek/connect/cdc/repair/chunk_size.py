"""Sizes the chunks of a table. The task streams no changes while it reads one, so a slow chunk makes every table stale."""

from __future__ import annotations

import math
from typing import Final, final

from odradek.connect.cdc.common.column_chunks import CHUNK_BYTES_MAX, CHUNK_S_MAX

FIRST_ROWS: Final = 64
ROWS_MIN: Final = 8
# A large chunk has at most this multiple of `max.batch.size` rows.
BATCHES_MAX: Final = 16


@final
class ChunkSize:
    def __init__(self, rows_max: int, first_rows: int = FIRST_ROWS) -> None:
        self.rows = min(first_rows, rows_max)
        self._rows_max = rows_max
        # It stands for the round trips, which smaller chunks would only multiply.
        self._fastest_s = math.inf

    def on_busy(self) -> None:
        self.rows = max(self.rows // 2, 1)

    def on_read(self, duration_s: float, row_count: int, size_bytes: int) -> None:
        """For a chunk other than the table's last. One that was ended early has fewer rows, and wastes the database's work."""
        self._fastest_s = min(self._fastest_s, duration_s)
        rows_s = duration_s - self._fastest_s
        if row_count < self.rows:
            self.rows = row_count // 2
        elif rows_s > CHUNK_S_MAX:
            self.rows = max(self.rows // 2, ROWS_MIN)
        elif rows_s < CHUNK_S_MAX / 3:
            self.rows *= 2
        fitting_rows = row_count * (CHUNK_BYTES_MAX * 3 // 4) // max(size_bytes, 1)
        self.rows = max(min(self.rows, fitting_rows, self._rows_max), 1)
