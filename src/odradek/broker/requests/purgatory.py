"""Requests that wait for something to happen to a partition, or for their time to be over.

A request is parked once, under every key it waits for; whoever changes what a key stands for calls `complete(key)`, and only the
requests under that key look again. Nothing is polled: without requests there is no timer, with a thousand there is one, armed for
the earliest deadline. A request that is done leaves all its watch lists at once, so none of them ever holds the dead
(`DelayedOperationPurgatory.java` purges them every thousand completions instead).

A `Watcher` is notified of the next change of a key without being a request: it has no deadline. Idle partitions of fetch sessions use this.

Keys are compared as dictionary keys; partitions are parked for under the `Partition` object itself. Deadlines are monotonic time.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Iterable
from typing import Protocol, final

from odradek.base.clock import Clock
from odradek.broker.requests.timer_wheel import Timer, TimerWheel

log = logging.getLogger("odradek.broker.purgatory")

# A connection has one request in process, so this is also a limit on connections that wait; the memory is some 60 MB.
PARKED_MAX_DEFAULT = 100_000


class ParkedOperation(Protocol):
    """What waits. It sends its response itself, from inside one of the two calls, and is called no more afterwards."""

    def try_complete(self, key: Hashable) -> bool:
        """`key` has changed. Respond and return True, or return False to go on waiting."""
        ...

    def expire(self) -> None:
        """The deadline has come: respond with what there is."""
        ...


class Watcher(Protocol):
    """Is notified once, of the next change of a key."""

    def on_change(self) -> None: ...


class Cancellable(Protocol):
    """What `asyncio` gives back for a timer."""

    def cancel(self) -> None: ...


@final
class Parking:
    """One operation, as long as it is in the purgatory."""

    __slots__ = ("_purgatory", "_timer", "keys", "operation")

    def __init__(self, purgatory: Purgatory, operation: ParkedOperation, keys: list[Hashable]) -> None:
        self._purgatory = purgatory
        self._timer: Timer | None = None
        # None once it is over: an operation knows its parking too, and two that hold each other stay until a collection.
        self.operation: ParkedOperation | None = operation
        self.keys = keys

    @property
    def is_over(self) -> bool:
        """Whether it has left the purgatory."""
        return self.operation is None

    def add_key(self, key: Hashable) -> None:
        """Also wait for `key`, which must be new to this operation. Does nothing when the operation is done."""
        if self.operation is not None:
            self.keys.append(key)
            self._purgatory._watchers.setdefault(key, {})[self] = None

    def cancel(self) -> None:
        """Leave without a response, because nobody waits for it any more. Does nothing when the operation is done."""
        self._purgatory._leave(self)


@final
class Purgatory:
    """The waiting requests of one node."""

    __slots__ = (
        "_armed_for_ms",
        "_call_later",
        "_clock",
        "_completed_count",
        "_expired_count",
        "_handle",
        "_one_shot_watchers",
        "_parked_max",
        "_watchers",
        "_wheel",
    )

    def __init__(
        self,
        clock: Clock,
        call_later: Callable[[float, Callable[[], None]], Cancellable],
        *,
        parked_max: int = PARKED_MAX_DEFAULT,
    ) -> None:
        """`call_later(delay_s, callback)` is the event loop's; `parked_max` operations wait at most."""
        self._clock = clock
        self._call_later = call_later
        self._wheel = TimerWheel(clock.monotonic_ms())
        self._watchers: dict[Hashable, dict[Parking, None]] = {}
        self._one_shot_watchers: dict[Hashable, dict[Watcher, None]] = {}
        self._parked_max = parked_max
        self._handle: Cancellable | None = None
        self._armed_for_ms = 0
        self._completed_count = 0
        self._expired_count = 0

    def park(self, operation: ParkedOperation, keys: Iterable[Hashable], deadline_ms: int, *, is_limited: bool = True) -> Parking:
        """Let `operation` wait for any of `keys`, at most until `deadline_ms` of the monotonic clock.

        The caller has looked already: nothing is tried here. When too many wait, the operation expires at once, which for its
        client is a short wait and for the node a limit on memory. Whose number has another limit, and who would come again at once, says
        with `is_limited` that this one is not for him.
        """
        parking = Parking(self, operation, list(dict.fromkeys(keys)))
        if is_limited and len(self._wheel) >= self._parked_max:
            parking.operation = None
            self._expired_count += 1
            operation.expire()
            return parking
        for key in parking.keys:
            watchers = self._watchers.get(key)
            if watchers is None:
                watchers = self._watchers[key] = {}
            watchers[parking] = None
        parking._timer = self._wheel.add(deadline_ms, parking, self._clock.monotonic_ms())
        if self._handle is None or deadline_ms < self._armed_for_ms:
            self._arm(deadline_ms)
        return parking

    def watch(self, key: Hashable, watcher: Watcher) -> None:
        """Notify `watcher` of the next change of `key`, before the parked operations are tried."""
        self._one_shot_watchers.setdefault(key, {})[watcher] = None

    def unwatch(self, key: Hashable, watcher: Watcher) -> None:
        """Undo `watch`. Does nothing if the watcher has been notified."""
        watchers = self._one_shot_watchers.get(key)
        if watchers is not None:
            watchers.pop(watcher, None)
            if not watchers:
                del self._one_shot_watchers[key]

    def complete(self, key: Hashable) -> int:
        """`key` has changed: notify its watchers and try its parked operations. Returns how many operations completed."""
        if key in self._one_shot_watchers:
            for watcher in self._one_shot_watchers.pop(key):
                watcher.on_change()
        watchers = self._watchers.get(key)
        if not watchers:
            return 0
        completed_count = 0
        # A copy, because a response may end its connection, which cancels other parkings, or park the next request.
        for parking in list(watchers):
            operation = parking.operation
            if operation is None:
                continue
            try:
                is_done = operation.try_complete(key)
            except Exception as error:  # as in `expire_due`; it is not asked again
                log.error("waiting request failed", exc_info=error)
                is_done = True
            if is_done:
                self._leave(parking)
                completed_count += 1
        self._completed_count += completed_count
        return completed_count

    def expire_due(self) -> None:
        """Expire what is due by the clock and arm the timer for the next deadline."""
        self._handle = None
        for timer in self._wheel.advance(self._clock.monotonic_ms()):
            parking = timer.payload
            assert isinstance(parking, Parking)
            operation = parking.operation
            if operation is None:
                continue
            self._leave(parking)
            self._expired_count += 1
            try:
                operation.expire()
            except Exception as error:  # one broken operation must not keep the others from expiring
                log.error("waiting request failed", exc_info=error)
        if self._handle is None:
            deadline_ms = self._wheel.deadline_ms()
            if deadline_ms is not None:
                self._arm(deadline_ms)

    def statistics(self) -> dict[str, int]:
        """Counts of now (`parked`, `watched_keys`) and since the start (`completed`, `expired`)."""
        return {
            "parked": len(self._wheel),
            "watched_keys": len(self._watchers),
            "completed": self._completed_count,
            "expired": self._expired_count,
        }

    def close(self) -> None:
        """Disarm the timer. Requests that still wait get no response: their connections are closing."""
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _leave(self, parking: Parking) -> None:
        if parking.is_over:
            return
        parking.operation = None
        for key in parking.keys:
            watchers = self._watchers[key]
            del watchers[parking]
            if not watchers:
                del self._watchers[key]
        assert parking._timer is not None
        self._wheel.cancel(parking._timer)
        parking._timer = None

    def _arm(self, deadline_ms: int) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._armed_for_ms = deadline_ms
        delay_ms = max(deadline_ms - self._clock.monotonic_ms(), 0)
        self._handle = self._call_later(delay_ms / 1000, self.expire_due)
