"""Keeps the age of a timestamp right when the wall clock steps.

A source reports at 12:00:00 and is paused. Ten seconds later, NTP sets the clock back to 10:00:10. The report now seems to be two hours in
the future, so its staleness would read 0 until noon. `ClockSteps` has noted on the monotonic clock when it first saw the timestamp, and
translates it to 10:00:00. The same applies to a timestamp that is in the future when it is first seen, because its writer's clock is ahead
or because the step came before this process started. Its age then counts from that first sight.

After a step forward, every timestamp seems older by that step. That could also be true, as after a suspension of the machine. So such
timestamps are translated only for a few seconds, in which their writers report again. `age_ms` omits such a step for good, unless the
operating system reports a suspension.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple, final

from odradek.base.clock import Clock, SystemClock

# A smaller change of the difference between the two clocks is not a step.
STEP_MS_MIN: Final = 500
FORWARD_GRACE_MS: Final = 15_000
# Two clocks of one deployment are assumed to differ by less than this.
CLOCK_DIFFERENCE_MS_MAX: Final = 60_000
RECENT_STEP_MS: Final = 120_000
# A clock that was set back produces its timestamps again. One that has not been used for this long is therefore taken to be new.
_UNUSED_MS_MAX: Final = 120_000
TIMESTAMPS_MAX: Final = 2_048


class _Sighting(NamedTuple):
    """Both times are on the monotonic clock: the latest time that a timestamp can stand for, and its last use."""

    origin_ms: int
    used_ms: int


class _ForwardStep(NamedTuple):
    size_ms: int
    grace_until_ms: int
    # The timestamps below this one are from before the step.
    earlier_below_ms: int


@final
class ClockSteps:
    """May be used in any thread. Without a step, a timestamp that is not in the future is returned unchanged."""

    def __init__(self, clock: Clock, suspended_ms: Callable[[], int] = lambda: 0) -> None:
        """`suspended_ms` returns the total time for which the machine was suspended, which the monotonic clock omits."""
        self._clock = clock
        self._suspended_ms = suspended_ms
        self._known_suspended_ms = suspended_ms()
        # When the last suspension was noticed, on the monotonic clock.
        self._resumed_ms: int | None = None
        self._lock = threading.Lock()
        self._checked_ms = clock.monotonic_ms()
        # The wall clock minus the monotonic clock, as of the last step.
        self._offset_ms = clock.now_ms() - self._checked_ms
        self._stepped_ms: int | None = None
        self._forward_step: _ForwardStep | None = None
        # The least recently used timestamp is first.
        self._sightings: dict[int, _Sighting] = {}

    def translate(self, timestamp_ms: int) -> int:
        """Return what the present wall clock would have shown at that timestamp. Use the result to compute an age."""
        with self._lock:
            now_ms, monotonic_ms = self._read_clocks()
            translated_ms = self._not_later(timestamp_ms, now_ms, monotonic_ms)
            step = self._forward_step
            if step is not None and monotonic_ms < step.grace_until_ms and translated_ms + step.size_ms <= now_ms:
                return translated_ms + step.size_ms
            return translated_ms

    def translate_back(self, timestamp_ms: int) -> int:
        """Like `translate`, but never later than the timestamp. Use the result for a time up to which something is complete."""
        with self._lock:
            return self._not_later(timestamp_ms, *self._read_clocks())

    def age_ms(self, timestamp_ms: int) -> int:
        """The time that has passed since a timestamp, without the steps that this process has seen. Use it to report an age."""
        with self._lock:
            now_ms, monotonic_ms = self._read_clocks()
            translated_ms = self._not_later(timestamp_ms, now_ms, monotonic_ms)
            origin_ms = self._sightings[timestamp_ms].origin_ms
            if self._resumed_ms is not None and origin_ms <= self._resumed_ms:
                return max(now_ms - translated_ms, 0)
            return max(now_ms - self._offset_ms - origin_ms, 0)

    def has_stepped_recently(self) -> bool:
        with self._lock:
            _, monotonic_ms = self._read_clocks()
            return self._stepped_ms is not None and monotonic_ms - self._stepped_ms < RECENT_STEP_MS

    def _read_clocks(self) -> tuple[int, int]:
        """Return the wall clock and the monotonic clock, and note a step."""
        while True:
            monotonic_ms, now_ms = self._clock.monotonic_ms(), self._clock.now_ms()
            # A thread that was suspended between the two readings would see a step.
            if self._clock.monotonic_ms() - monotonic_ms < STEP_MS_MIN // 2:
                break
        step_ms = now_ms - monotonic_ms - self._offset_ms
        if abs(step_ms) >= STEP_MS_MIN:
            self._offset_ms += step_ms
            self._stepped_ms = monotonic_ms
            # The step can have come right after the previous reading.
            earlier_below_ms = min(self._checked_ms + self._offset_ms, now_ms - step_ms + 1)
            self._forward_step = _ForwardStep(step_ms, self._checked_ms + FORWARD_GRACE_MS, earlier_below_ms) if step_ms > 0 else None
            suspended_ms = self._suspended_ms()
            if suspended_ms - self._known_suspended_ms >= STEP_MS_MIN // 2:
                self._known_suspended_ms, self._resumed_ms = suspended_ms, monotonic_ms
        self._checked_ms = monotonic_ms
        return now_ms, monotonic_ms

    def _not_later(self, timestamp_ms: int, now_ms: int, monotonic_ms: int) -> int:
        sighting = self._sightings.pop(timestamp_ms, None)
        if sighting is None or (timestamp_ms <= now_ms and monotonic_ms - sighting.used_ms > _UNUSED_MS_MAX):
            origin_ms = min(timestamp_ms, now_ms) - self._offset_ms
            if self._forward_step is not None and timestamp_ms < self._forward_step.earlier_below_ms:
                origin_ms += self._forward_step.size_ms
        else:
            origin_ms = sighting.origin_ms
        self._sightings[timestamp_ms] = _Sighting(origin_ms, monotonic_ms)
        if len(self._sightings) > TIMESTAMPS_MAX:
            del self._sightings[next(iter(self._sightings))]
        return min(timestamp_ms, origin_ms + self._offset_ms)


def _system_suspended_ms() -> int:
    """Linux counts suspensions in CLOCK_BOOTTIME, and macOS in CLOCK_MONOTONIC. `time.monotonic` omits them on both."""
    counting_clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return (time.clock_gettime_ns(counting_clock) - time.monotonic_ns()) // 1_000_000


# The wall clock belongs to the machine, and a timestamp passes through many components, so they share what is known about it.
CLOCK_STEPS: Final = ClockSteps(SystemClock(), _system_suspended_ms)
