"""A hierarchical timing wheel, in which adding and cancelling a timer take constant time.

The first wheel has 20 buckets of 1 ms, the next 20 of 20 ms, then of 400 ms, and so on. A timer is placed in the finest wheel that spans
its deadline, and moves to a finer one when its bucket is due (Kafka's `TimingWheel`, tick 1 ms, 20 buckets). The module reads no clock and
arms no timer: the caller passes the time, and `deadline_ms()` returns when to call `advance` next.

Invariants: a timer is in at most one bucket; every timer in a bucket has a deadline after the time of the last `advance`; the earliest
deadline is never before what `deadline_ms()` returns.
"""

from __future__ import annotations

from typing import Final, final

BUCKETS_COUNT: Final = 20
# 20**8 ms is eight centuries, longer than any client timeout that passes validation.
LEVELS_MAX: Final = 9


@final
class Timer:
    """A deadline with a caller-defined `payload`."""

    __slots__ = ("_bucket", "_next", "_previous", "deadline_ms", "payload")

    def __init__(self, deadline_ms: int, payload: object) -> None:
        self.deadline_ms = deadline_ms
        self.payload = payload
        self._bucket: _Bucket | None = None
        self._previous: Timer | None = None
        self._next: Timer | None = None

    @property
    def is_pending(self) -> bool:
        """Whether the timer has neither expired nor been cancelled."""
        return self._bucket is not None


@final
class _Bucket:
    """The linked list of one interval's timers. `earliest_ms` is a lower bound: cancelling the earliest timer does not raise it."""

    __slots__ = ("earliest_ms", "first", "last")

    def __init__(self, earliest_ms: int) -> None:
        self.earliest_ms = earliest_ms
        self.first: Timer | None = None
        self.last: Timer | None = None

    def append(self, timer: Timer) -> None:
        last = self.last
        if last is None:
            self.first = timer
        else:
            last._next = timer
        timer._previous = last
        timer._bucket = self
        self.last = timer

    def remove(self, timer: Timer) -> None:
        previous, following = timer._previous, timer._next
        if previous is None:
            self.first = following
        else:
            previous._next = following
        if following is None:
            self.last = previous
        else:
            following._previous = previous
        timer._bucket = None
        timer._previous = None
        timer._next = None

    def take_all(self) -> list[Timer]:
        timers: list[Timer] = []
        while (timer := self.first) is not None:
            self.remove(timer)
            timers.append(timer)
        return timers


@final
class TimerWheel:
    """A set of timers. `now_ms` must not decrease between calls."""

    __slots__ = ("_count", "_levels", "_now_ms", "_overdue")

    def __init__(self, now_ms: int) -> None:
        self._now_ms = now_ms
        self._count = 0
        # Timers that were already due when added. They expire at the next `advance`, whatever its time.
        self._overdue = _Bucket(now_ms)
        # Each level's buckets, keyed by deadline divided by the level's tick. There are up to 21, because the span starts inside a bucket.
        self._levels: list[dict[int, _Bucket]] = [{} for _ in range(LEVELS_MAX)]

    def __len__(self) -> int:
        return self._count

    def add(self, deadline_ms: int, payload: object, now_ms: int) -> Timer:
        """Add a timer that expires in the first `advance` at or after `deadline_ms`."""
        # An empty wheel jumps to the present. Measured from an `advance` hours ago, a short wait would look long.
        if self._count == 0 and now_ms > self._now_ms:
            self._now_ms = now_ms
        timer = Timer(deadline_ms, payload)
        self._count += 1
        self._place(timer)
        return timer

    def cancel(self, timer: Timer) -> None:
        """Remove `timer`. Does nothing if it has already expired or been cancelled."""
        bucket = timer._bucket
        if bucket is not None:
            bucket.remove(timer)
            self._count -= 1

    def deadline_ms(self) -> int | None:
        """When `advance` should be called next; None while nothing waits. May be early when timers were cancelled, never late."""
        if self._count == 0:
            return None
        if self._overdue.first is not None:
            return self._now_ms
        earliest_ms: int | None = None
        for buckets in self._levels:
            for position in sorted(buckets):
                bucket = buckets[position]
                if bucket.first is not None:
                    if earliest_ms is None or bucket.earliest_ms < earliest_ms:
                        earliest_ms = bucket.earliest_ms
                    break
                del buckets[position]
        return earliest_ms

    def advance(self, now_ms: int) -> list[Timer]:
        """Advance to `now_ms`, and remove and return the expired timers, earliest first."""
        now_ms = max(now_ms, self._now_ms)
        self._now_ms = now_ms
        expired = self._overdue.take_all()
        waiting: list[Timer] = []
        tick_ms = 1
        for buckets in self._levels:
            if buckets:
                for position in [position for position in buckets if position * tick_ms <= now_ms]:
                    for timer in buckets.pop(position).take_all():
                        (expired if timer.deadline_ms <= now_ms else waiting).append(timer)
            tick_ms *= BUCKETS_COUNT
        for timer in waiting:
            self._place(timer)
        self._count -= len(expired)
        expired.sort(key=_deadline_of)
        return expired

    def _place(self, timer: Timer) -> None:
        deadline_ms = timer.deadline_ms
        if deadline_ms <= self._now_ms:
            self._overdue.append(timer)
            return
        level = 0
        tick_ms = 1
        distance_ms = deadline_ms - self._now_ms
        while distance_ms >= tick_ms * BUCKETS_COUNT and level < LEVELS_MAX - 1:
            level += 1
            tick_ms *= BUCKETS_COUNT
        buckets = self._levels[level]
        position = deadline_ms // tick_ms
        bucket = buckets.get(position)
        if bucket is None:
            bucket = buckets[position] = _Bucket(deadline_ms)
        elif deadline_ms < bucket.earliest_ms or bucket.first is None:
            bucket.earliest_ms = deadline_ms
        bucket.append(timer)


def _deadline_of(timer: Timer) -> int:
    return timer.deadline_ms
