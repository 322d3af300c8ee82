"""The time budget of a turn, so that a burst of requests delays only the requests of its lane (`net.lanes`).

Work runs immediately while its lane has time left in this turn and nothing queued. Otherwise it joins the lane's queue, which continues
after the event loop has polled its sockets and timers. Every lane makes progress in every turn, so none can starve another. Work is never
interrupted: a single long request divides itself (`broker.requests.slices`), and a turn that overruns anyway is reported.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Final, final

from odradek.net.lanes import BUDGETS_S

log = logging.getLogger("odradek.net")

OVERRUN_S: Final = 0.05
# A shorter request is not worth naming as the cause of an overrun.
NOTABLE_S: Final = 0.001


def stopped_clock() -> float:
    """The clock of a node that real time must not influence. No budget ever runs out."""
    return 0.0


@final
class RequestOrigin:
    """Identifies a request in the report of an overrun. `api_key` is -1 if the frame has no valid header."""

    __slots__ = ("address", "api_key", "client_id", "principal")

    def __init__(self, api_key: int, client_id: str | None, address: str, principal: str) -> None:
        self.api_key = api_key
        self.client_id = client_id
        self.address = address
        self.principal = principal


@final
class Lane:
    """The time that one class of requests has left in this turn, and its queue."""

    __slots__ = ("budget_s", "has_queue", "left_s", "queue")

    def __init__(self, budget_s: float) -> None:
        self.budget_s = budget_s
        self.left_s = budget_s
        self.queue: deque[Callable[[], None]] = deque()
        self.has_queue = False

    def is_open(self) -> bool:
        """Whether new work may run immediately."""
        return self.left_s > 0 and not self.has_queue


@final
class Scheduler:
    """The lanes of one event loop. The caller that runs work subtracts its duration from `Lane.left_s`."""

    __slots__ = ("_call_soon", "_is_scheduled", "_longest", "is_timed_by_poller", "lanes", "longest_s", "now_s", "on_overrun")

    def __init__(self, call_soon: Callable[[Callable[[], None]], object], now_s: Callable[[], float] = stopped_clock) -> None:
        self._call_soon = call_soon
        self._is_scheduled = False
        self.now_s = now_s
        self.lanes = [Lane(budget_s) for budget_s in BUDGETS_S]
        self._longest: RequestOrigin | None = None
        self.longest_s = NOTABLE_S
        # Whether the poller calls `review` with the time between two polls. Otherwise only the time of requests is known.
        self.is_timed_by_poller = False
        # Receives the duration of the turn, its longest request, and the duration of that request.
        self.on_overrun: Callable[[float, RequestOrigin | None, float], None] | None = None

    def enqueue(self, lane: Lane, work: Callable[[], None]) -> None:
        """Run `work` in a later turn, after the work that is already queued in `lane`."""
        lane.queue.append(work)
        lane.has_queue = True
        self._schedule()

    def submit(self, lane: Lane, work: Callable[[], None]) -> None:
        """Run `work` now or later, and charge its duration to `lane`."""

        def charged() -> None:
            started_s = self.now_s()
            work()
            lane.left_s -= self.now_s() - started_s

        if lane.is_open():
            charged()
        else:
            self.enqueue(lane, charged)

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._call_soon(self._serve_queues)

    def _serve_queues(self) -> None:
        self._is_scheduled = False
        self.renew()
        for lane in self.lanes:
            while lane.has_queue and lane.left_s > 0:
                work = lane.queue.popleft()
                lane.has_queue = bool(lane.queue)
                try:
                    work()
                except Exception:
                    log.exception("a connection failed unexpectedly")
        if any(lane.has_queue for lane in self.lanes):
            self._schedule()

    def renew(self) -> None:
        """Give every lane the budget of a new turn."""
        spent_s = 0.0
        for lane in self.lanes:
            spent_s += lane.budget_s - lane.left_s
            lane.left_s = lane.budget_s
        if not self.is_timed_by_poller:
            self.review(spent_s if spent_s > self.longest_s else self.longest_s)

    def note_longest(self, origin: RequestOrigin, duration_s: float) -> None:
        """Record a request that took longer than `longest_s`."""
        self._longest = origin
        self.longest_s = duration_s

    def review(self, duration_s: float) -> None:
        """Report the turn that has just ended, if it overran."""
        if duration_s >= OVERRUN_S and self.on_overrun is not None:
            self.on_overrun(duration_s, self._longest, self.longest_s)
        self._longest = None
        self.longest_s = NOTABLE_S
