"""Injectable time. Pure logic takes `now_ms`, drivers read a `Clock`, and only `main` and `assembly` create the real one."""

from __future__ import annotations

import time
from typing import Final, Protocol, final

# Read many times per request, without a lookup in the module's globals.
_monotonic: Final = time.monotonic
_time_ns: Final = time.time_ns


class Clock(Protocol):
    """Wall-clock and monotonic time in milliseconds."""

    def now_ms(self) -> int:
        """Milliseconds since 1970 UTC; may jump."""
        ...

    def monotonic_ms(self) -> int:
        """Milliseconds since an arbitrary start; never decreases."""
        ...


@final
class SystemClock:
    """The machine's clocks."""

    __slots__ = ()

    def now_ms(self) -> int:
        return _time_ns() // 1_000_000

    def monotonic_ms(self) -> int:
        # Nanoseconds would be a long integer on the heap.
        return int(_monotonic() * 1000)


def monotonic_ms_of(clock: Clock) -> int:
    """`clock.monotonic_ms()` for compiled callers. They call the system's clock directly, instead of looking up its method."""
    if isinstance(clock, SystemClock):
        return clock.monotonic_ms()
    return clock.monotonic_ms()


def now_ms_of(clock: Clock) -> int:
    """`clock.now_ms()` for compiled callers, like `monotonic_ms_of`."""
    if isinstance(clock, SystemClock):
        return clock.now_ms()
    return clock.now_ms()


class ManualClock:
    """A clock that tests advance manually."""

    __slots__ = ("_elapsed_ms", "_start_ms")

    def __init__(self, start_ms: int = 1_700_000_000_000) -> None:
        self._start_ms = start_ms
        self._elapsed_ms = 0

    def now_ms(self) -> int:
        return self._start_ms + self._elapsed_ms

    def monotonic_ms(self) -> int:
        return self._elapsed_ms

    def advance(self, elapsed_ms: int) -> None:
        """Move both clocks forward by `elapsed_ms`."""
        assert elapsed_ms >= 0
        self._elapsed_ms += elapsed_ms

    def set_wall_clock(self, now_ms: int) -> None:
        """Set only the wall clock, as an operator or NTP would."""
        self._start_ms = now_ms - self._elapsed_ms
