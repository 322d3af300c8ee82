"""How fast cleaners may go: `log.cleaner.io.max.bytes.per.second` for all together, and how they end before their work does."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, final

from odradek.base.errors import OdradekError

# A cleaner that waits looks this often whether it is to stop.
LOOK_S: Final = 0.1


class CleaningStopped(Exception):
    """Somebody wants a cleaning to end; the log is as it was, or as far as it had come."""


class CleanerEnded(OdradekError):
    """The process of a cleaner could not begin, or has ended before its work."""


@final
class IoThrottle:
    """Shares out the bytes that all cleaners together may read and write in a second. May be used in any thread."""

    __slots__ = ("_bytes_per_second_max", "_free_s", "_lock", "_monotonic_s")

    def __init__(self, bytes_per_second_max: Callable[[], float], monotonic_s: Callable[[], float]) -> None:
        self._bytes_per_second_max = bytes_per_second_max
        self._monotonic_s = monotonic_s
        self._lock = threading.Lock()
        # When everything that was asked for so far has had its time.
        self._free_s = 0.0

    def wait_for(self, byte_count: int) -> float:
        """How many seconds to wait after so many bytes."""
        now_s = self._monotonic_s()
        with self._lock:
            self._free_s = max(now_s, self._free_s) + byte_count / max(1.0, self._bytes_per_second_max())
            return self._free_s - now_s


@final
class CleanerPace:
    """The pace of one cleaning, called by its thread between two steps."""

    __slots__ = ("_sleep", "_throttle", "is_stopped")

    def __init__(self, throttle: IoThrottle, sleep: Callable[[float], None]) -> None:
        self._throttle = throttle
        self._sleep = sleep
        self.is_stopped = False

    def stop(self) -> None:
        """Make the cleaning end at its next step."""
        self.is_stopped = True

    def __call__(self, byte_count: int) -> None:
        """So many bytes have been read or written since the last call.

        Raises:
            CleaningStopped: `is_stopped` was set.
        """
        left_s = self._throttle.wait_for(byte_count) if byte_count else 0.0
        while left_s > 0 and not self.is_stopped:
            self._sleep(min(left_s, LOOK_S))
            left_s -= LOOK_S
        if self.is_stopped:
            raise CleaningStopped
