"""Measures a recent byte rate and compares it with a limit (`ReplicationQuotaManager`, `SimpleRate`).

Bytes are counted in windows, and the rate is their sum divided by the time since the oldest retained window started. The limit is checked
before each transfer and the bytes are recorded after it. One transfer may therefore exceed the limit, and later ones wait until the average
is below it again.
"""

from __future__ import annotations

from collections import deque
from typing import final


@final
class RateLimit:
    """`limit` is in bytes per second, measured over `windows_max` windows of `window_ms`."""

    __slots__ = ("_size", "_window_ms", "_windows", "_windows_max", "limit")

    def __init__(self, limit: int, *, windows_max: int, window_ms: int) -> None:
        self.limit = limit
        self._windows_max = windows_max
        self._window_ms = window_ms
        # The start time and byte count of each window, oldest first.
        self._windows: deque[tuple[int, int]] = deque()
        # The total bytes of all windows.
        self._size = 0

    def record(self, size: int, now_ms: int) -> None:
        """Count `size` transferred bytes."""
        self._size += size
        if self._windows and now_ms - self._windows[-1][0] < self._window_ms:
            began_ms, before = self._windows.pop()
            self._windows.append((began_ms, before + size))
        else:
            self._windows.append((now_ms, size))

    def is_exceeded(self, now_ms: int) -> bool:
        """Whether the rate is above the limit now."""
        while self._windows and now_ms - self._windows[0][0] >= self._windows_max * self._window_ms:
            self._size -= self._windows.popleft()[1]
        if not self._windows:
            return False
        elapsed_ms = max(now_ms - self._windows[0][0], self._window_ms)
        return 1_000 * self._size > self.limit * elapsed_ms
