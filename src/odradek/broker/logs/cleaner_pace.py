"""Throttles all cleaners together to `log.cleaner.io.max.bytes.per.second`, and stops a cleaning early on request."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, final

from odradek.base.errors import OdradekError

# The interval at which a throttled cleaner checks for a stop request.
LOOK_S: Final = 0.1


class CleaningStopped(Exception):
    """The cleaning was stopped on request. Segments that were already replaced stay replaced, and the rest are unchanged."""


class CleanerEnded(OdradekError):
    """A cleaner process could not start, or exited before finishing its work."""


@final
class IoThrottle:
    """The I/O rate limit that all cleaners share. May be used in any thread."""

    __slots__ = ("_bytes_per_second_max", "_free_s", "_lock", "_monotonic_s")

    def __init__(self, bytes_per_second_max: Callable[[], float], monotonic_s: Callable[[], float]) -> None:
        self._bytes_per_second_max = bytes_per_second_max
        self._monotonic_s = monotonic_s
        self._lock = threading.Lock()
        # The time at which all bytes reported so far are within the rate limit.
        self._free_s = 0.0

    def wait_for(self, byte_count: int) -> float:
        """Account for `byte_count` bytes, and return the number of seconds to wait."""
        now_s = self._monotonic_s()
        with self._lock:
            self._free_s = max(now_s, self._free_s) + byte_count / max(1.0, self._bytes_per_second_max())
            return self._free_s - now_s


@final
class CleanerPace:
    """Throttles and stops one cleaning. Its thread calls this between steps."""

    __slots__ = ("_sleep", "_throttle", "is_stopped")

    def __init__(self, throttle: IoThrottle, sleep: Callable[[float], None]) -> None:
        self._throttle = throttle
        self._sleep = sleep
        self.is_stopped = False

    def stop(self) -> None:
        """Make the cleaning end at its next step."""
        self.is_stopped = True

    def __call__(self, byte_count: int) -> None:
        """Report the bytes read or written since the last call, and sleep if throttled.

        Raises:
            CleaningStopped: `is_stopped` was set.
        """
        left_s = self._throttle.wait_for(byte_count) if byte_count else 0.0
        while left_s > 0 and not self.is_stopped:
            self._sleep(min(left_s, LOOK_S))
            left_s -= LOOK_S
        if self.is_stopped:
            raise CleaningStopped
