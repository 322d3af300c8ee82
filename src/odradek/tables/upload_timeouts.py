"""Chooses the timeout of an upload's requests from their size, and from how the earlier ones have fared.

A store can accept a request and never respond. A small upload is then repeated after four seconds. A slow link must work too, so each
upload that runs out of time gives the next ones of its size four times as long, until they are fast again.
The backup, tiered storage, the S3 sink and Iceberg tables all use it.
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, final

from odradek.tables.object_stores import UPLOAD_TIMEOUT

TIMEOUTS_S: Final = (4.0, 16.0, 64.0, 256.0, UPLOAD_TIMEOUT.total_seconds())
# The largest upload that starts with each of the first timeouts. A larger one has several parts, and any failure repeats all of them.
SIZES_MAX: Final = (512 << 10, 8 << 20)
# A timeout shrinks once the shorter one would have been this many times as long as an upload needed.
MARGIN: Final = 4


@final
class UploadTimeouts:
    """Threads may share it. A lost update only delays an adjustment."""

    def __init__(self) -> None:
        # For each class of sizes, its index in TIMEOUTS_S.
        self._steps = list(range(len(SIZES_MAX) + 1))

    def timeout_s(self, size: int) -> float:
        return TIMEOUTS_S[self._steps[bisect_left(SIZES_MAX, size)]]

    @contextmanager
    def attempt(self, size: int) -> Iterator[float]:
        """Yields the timeout for one upload, and notes how that ends."""
        timeout_s, started_s = self.timeout_s(size), time.monotonic()
        try:
            yield timeout_s
        except Exception:
            self.note_failure(size, timeout_s, time.monotonic() - started_s)
            raise
        self.note_success(size, time.monotonic() - started_s)

    def note_failure(self, size: int, timeout_s: float, elapsed_s: float) -> None:
        if elapsed_s >= timeout_s:
            self._steps[bisect_left(SIZES_MAX, size)] = min(TIMEOUTS_S.index(timeout_s) + 1, len(TIMEOUTS_S) - 1)

    def note_success(self, size: int, elapsed_s: float) -> None:
        size_class = bisect_left(SIZES_MAX, size)
        step = self._steps[size_class]
        if step > size_class and MARGIN * elapsed_s < TIMEOUTS_S[step - 1]:
            self._steps[size_class] = step - 1
