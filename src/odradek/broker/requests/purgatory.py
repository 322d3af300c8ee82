"""The purgatory: requests that wait for a change to a partition or for their timeout.

A request is parked once, under every key that it waits for. Code that changes a key's state calls `complete(key)`, which retries only the
requests under that key. Nothing is polled: one timer is armed for the earliest deadline, and none if nothing is parked. A completed request
is removed from all its watch lists immediately (`DelayedOperationPurgatory.java` instead purges them every thousand completions).

A `Watcher` is notified of the next change of a key without being a request: it has no deadline. Idle partitions of fetch sessions use this.

Keys are compared as dictionary keys; a partition's key is the `Partition` object itself. Deadlines use the monotonic clock.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Iterable
from typing import Protocol, final

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.broker.requests.timer_wheel import Timer, TimerWheel

log = logging.getLogger(__name__)

# Each connection has one request in progress, so this also limits waiting connections. A full purgatory takes about 60 MB.
PARKED_MAX_DEFAULT = 100_000


class ParkedOperation(Protocol):
    """A delayed operation. It sends its own response from one of the two methods, and is not called again afterwards."""

    def try_complete(self, key: Hashable) -> bool:
        """Called when `key` has changed. Respond and return True, or return False to keep waiting."""
        ...

    def expire(self) -> None:
        """Called at the deadline. Respond with what is available."""
        ...


class Watcher(Protocol):
    """Is notified once, of the next change of a key."""

    def on_change(self) -> None: ...


class Cancellable(Protocol):
    """An `asyncio` timer handle."""

    def cancel(self) -> None: ...


@final
class _Waiters:
    """What waits for one key: a linked list of parked operations in arrival order, and the watchers."""

    __slots__ = ("first", "is_dropped", "key", "last", "watchers")

    def __init__(self, key: Hashable) -> None:
        self.key = key
        self.first: _Link | None = None
        self.last: _Link | None = None
        self.watchers: dict[Watcher, None] | None = None
        self.is_dropped = False

    def append(self, link: _Link) -> None:
        last = self.last
        if last is None:
            self.first = link
        else:
            last.following = link
            link.previous = last
        self.last = link

    def remove(self, link: _Link) -> None:
        previous, following = link.previous, link.following
        if previous is None:
            self.first = following
        else:
            previous.following = following
        if following is None:
            self.last = previous
        else:
            following.previous = previous

    def parkings(self) -> list[Parking]:
        parkings: list[Parking] = []
        link = self.first
        while link is not None:
            parkings.append(link.parking)
            link = link.following
        return parkings


@final
class _Link:
    """A parking's entry under one key. `sibling` is its entry under another key."""

    __slots__ = ("following", "parking", "previous", "sibling", "waiters")

    def __init__(self, parking: Parking, waiters: _Waiters, sibling: _Link | None) -> None:
        self.parking = parking
        self.waiters = waiters
        self.sibling = sibling
        self.previous: _Link | None = None
        self.following: _Link | None = None


@final
class Parking:
    """The handle of a parked operation."""

    __slots__ = ("_link", "_purgatory", "_timer", "operation")

    def __init__(self, purgatory: Purgatory, operation: ParkedOperation) -> None:
        self._purgatory = purgatory
        self._timer: Timer | None = None
        # Cleared on completion: the operation references its parking, and the cycle would survive until a garbage collection.
        self.operation: ParkedOperation | None = operation
        self._link: _Link | None = None

    @property
    def is_over(self) -> bool:
        """Whether it has left the purgatory."""
        return self.operation is None

    def add_key(self, key: Hashable) -> None:
        """Also wait for `key`, which must not be one of the operation's keys yet. Does nothing if the operation is done."""
        if self.operation is None:
            return
        waiters = self._purgatory._waiters_of(key)
        last = waiters.last
        # `park` accepts repeated keys.
        if last is None or last.parking is not self:
            link = _Link(self, waiters, self._link)
            self._link = link
            waiters.append(link)

    def cancel(self) -> None:
        """Remove the operation without a response. Does nothing if it has completed."""
        self._purgatory._leave(self)


@final
class Purgatory:
    """The waiting requests of one node."""

    __slots__ = (
        "_armed_for_ms",
        "_call_later",
        "_clock",
        "_completed_count",
        "_deferrals_count",
        "_deferred",
        "_expired_count",
        "_handle",
        "_parked_max",
        "_waiters_by_key",
        "_wheel",
    )

    def __init__(
        self,
        clock: Clock,
        call_later: Callable[[float, Callable[[], None]], Cancellable],
        *,
        parked_max: int = PARKED_MAX_DEFAULT,
    ) -> None:
        """`call_later(delay_s, callback)` is the event loop's method. At most `parked_max` operations are parked."""
        self._clock = clock
        self._call_later = call_later
        self._wheel = TimerWheel(clock.monotonic_ms())
        self._waiters_by_key: dict[Hashable, _Waiters] = {}
        self._parked_max = parked_max
        self._handle: Cancellable | None = None
        self._armed_for_ms = 0
        self._completed_count = 0
        self._expired_count = 0
        self._deferrals_count = 0
        self._deferred: list[Hashable] = []

    def park(self, operation: ParkedOperation, keys: Iterable[Hashable], deadline_ms: int, *, is_limited: bool = True) -> Parking:
        """Park `operation` under `keys` until `deadline_ms` on the monotonic clock.

        The caller must already have tried to complete it. If the purgatory is full, the operation expires immediately: the client sees a
        short wait, and the node's memory stays bounded. Pass `is_limited=False` for operations that are bounded elsewhere and would
        immediately park again.
        """
        parking = Parking(self, operation)
        if is_limited and len(self._wheel) >= self._parked_max:
            parking.operation = None
            self._expired_count += 1
            operation.expire()
            return parking
        for key in keys:
            parking.add_key(key)
        parking._timer = self._wheel.add(deadline_ms, parking, monotonic_ms_of(self._clock))
        if self._handle is None or deadline_ms < self._armed_for_ms:
            self._arm(deadline_ms)
        return parking

    def watch(self, key: Hashable, watcher: Watcher) -> None:
        """Notify `watcher` of the next change of `key`, before the parked operations are tried."""
        waiters = self._waiters_of(key)
        watchers = waiters.watchers
        if watchers is None:
            waiters.watchers = {watcher: None}
        else:
            watchers[watcher] = None

    def unwatch(self, key: Hashable, watcher: Watcher) -> None:
        """Undo `watch`. Does nothing if the watcher has been notified."""
        waiters = self._waiters_by_key.get(key)
        watchers = None if waiters is None else waiters.watchers
        if waiters is not None and watchers is not None:
            watchers.pop(watcher, None)
            if not watchers:
                waiters.watchers = None
                self._drop_if_empty(waiters)

    def defer(self) -> None:
        """Try no parked operation until `resume`, so that one response covers all the partitions that are about to change."""
        self._deferrals_count += 1

    def resume(self) -> None:
        """End one `defer`. The last one tries the operations under the keys that have changed meanwhile."""
        self._deferrals_count -= 1
        if self._deferrals_count == 0 and self._deferred:
            keys, self._deferred = self._deferred, []
            for key in keys:
                self._try_parked(self._waiters_by_key.get(key))

    def complete(self, key: Hashable) -> int:
        """`key` has changed: notify its watchers and try its parked operations. Returns how many operations completed."""
        waiters = self._waiters_by_key.get(key)
        watchers = None if waiters is None else waiters.watchers
        if waiters is not None and watchers is not None:
            waiters.watchers = None
            try:
                for watcher in watchers:
                    watcher.on_change()
            finally:
                self._drop_if_empty(waiters)
            if waiters.is_dropped:
                # A watcher may have parked an operation after that.
                waiters = self._waiters_by_key.get(key)
        return self._try_parked(waiters)

    def _waiters_of(self, key: Hashable) -> _Waiters:
        waiters = self._waiters_by_key.get(key)
        if waiters is None:
            waiters = self._waiters_by_key[key] = _Waiters(key)
        return waiters

    def _drop_if_empty(self, waiters: _Waiters) -> None:
        if waiters.first is None and waiters.watchers is None and not waiters.is_dropped:
            waiters.is_dropped = True
            del self._waiters_by_key[waiters.key]

    def _try_parked(self, waiters: _Waiters | None) -> int:
        if waiters is None or waiters.first is None:
            return 0
        key = waiters.key
        if self._deferrals_count:
            self._deferred.append(key)
            return 0
        completed_count = 0
        # Iterate over a copy: a response may close its connection, which cancels other parkings, or park the next request.
        for parking in waiters.parkings():
            operation = parking.operation
            if operation is None:
                continue
            try:
                is_done = operation.try_complete(key)
            except Exception as error:  # as in `expire_due`; the operation is not retried
                log.error("waiting request failed", exc_info=error)
                is_done = True
            if is_done:
                self._leave(parking)
                completed_count += 1
        self._completed_count += completed_count
        return completed_count

    def expire_due(self) -> None:
        """Expire the operations that are due, and arm the timer for the next deadline."""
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
        # An operation that parked while it expired has armed the timer for its own deadline, which need not be the earliest.
        deadline_ms = self._wheel.deadline_ms()
        if deadline_ms is not None:
            self._arm(deadline_ms)

    def statistics(self) -> dict[str, int]:
        """Return the gauges `parked` and `watched_keys` and the counters `completed` and `expired`."""
        return {
            "parked": len(self._wheel),
            "watched_keys": sum([1 for waiters in self._waiters_by_key.values() if waiters.first is not None]),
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
        link = parking._link
        parking._link = None
        while link is not None:
            link.waiters.remove(link)
            self._drop_if_empty(link.waiters)
            # Unchain the entries, so that freeing thousands of them does not recurse.
            sibling = link.sibling
            link.sibling = None
            link = sibling
        assert parking._timer is not None
        self._wheel.cancel(parking._timer)
        parking._timer = None

    def _arm(self, deadline_ms: int) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._armed_for_ms = deadline_ms
        delay_ms = max(deadline_ms - self._clock.monotonic_ms(), 0)
        self._handle = self._call_later(delay_ms / 1000, self.expire_due)
