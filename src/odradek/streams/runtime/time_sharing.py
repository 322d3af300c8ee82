"""Divides a process's time among the applications of one event loop, and keeps most of the loop's own time for its other work.

Operators run in threads (`task_thread`), in time slices. A short call runs immediately while the loop waits for it, which is as cheap and
as atomic as a call on the loop. Long work takes turns, because each further running thread would take a share of the interpreter from the
loop. The application that has recently used the least time goes next, so a busy one delays a quieter one by one slice at a time.
"""

from __future__ import annotations

import asyncio
import math
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Final, final

# Used time counts for less than half after this long.
_MEMORY_S: Final = 2.0
# The loop releases the GIL in each system call and SQLite step. By default, a computing thread then keeps it for 5 ms.
_SWITCH_INTERVAL_S: Final = 0.0005


@contextmanager
def quick_thread_switches() -> Iterator[None]:
    """This changes a setting of the whole process."""
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(min(interval_s, _SWITCH_INTERVAL_S))
    try:
        yield
    finally:
        sys.setswitchinterval(interval_s)


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeBudgets:
    # How long the loop waits for one call, and how much of one of its iterations the applications may start to use.
    loop_s: float = 0.003
    # A longer call pauses at its first opportunity after this time.
    slice_s: float = 0.02
    # A slice that has found no such opportunity loses its turn after this time, and continues alongside the next one.
    turn_s: float = 0.05


@final
class TimeAccount:
    """What one application has used. It outlives the application's instances."""

    def __init__(self, sharing: TimeSharing) -> None:
        self.sharing = sharing
        self.cpu_s = 0.0
        self._recent_s = self._charged_s = 0.0

    def charge(self, elapsed_s: float, cpu_s: float) -> None:
        now_s = self.sharing.clock()
        self.cpu_s += cpu_s
        self._recent_s = self.recent_s(now_s) + elapsed_s
        self._charged_s = now_s

    def recent_s(self, now_s: float) -> float:
        return self._recent_s * math.exp(min(self._charged_s - now_s, 0.0) / _MEMORY_S)


@final
class TimeSharing:
    """All methods must run on the event loop. `cpu_clock` returns the CPU time of the calling thread."""

    def __init__(
        self,
        budgets: TimeBudgets | None = None,
        clock: Callable[[], float] = time.monotonic,
        cpu_clock: Callable[[], float] = time.thread_time,
    ) -> None:
        self.budgets = budgets or TimeBudgets()
        self.clock = clock
        self.cpu_clock = cpu_clock
        # How long the applications have held the loop in its current iteration.
        self._held_s = 0.0
        self._loop_queue = asyncio.Lock()
        # Each turn is a future, which is resolved when the turn starts.
        self._current: asyncio.Future[None] | None = None
        self._waiting: dict[asyncio.Future[None], TimeAccount] = {}

    async def wait_for_loop(self) -> None:
        """Return in an iteration of the loop whose budget is not used up. The callers are served in order."""
        async with self._loop_queue:
            while self._held_s > self.budgets.loop_s:
                await asyncio.sleep(0)

    def note_held(self, elapsed_s: float) -> None:
        if elapsed_s > 0 and not self._held_s:
            asyncio.get_running_loop().call_soon(self._renew_loop_budget)
        self._held_s += elapsed_s

    def use_up_loop_budget(self) -> None:
        self.note_held(math.inf)

    def _renew_loop_budget(self) -> None:
        self._held_s = 0.0

    @asynccontextmanager
    async def turn(self, account: TimeAccount) -> AsyncIterator[None]:
        """Wait until the application may run one slice of long work."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()
        self._waiting[turn] = account
        self._start_next_turn()
        expiry = None
        try:
            await turn
            expiry = loop.call_later(self.budgets.turn_s, self._end_turn, turn)
            yield
        finally:
            if expiry is not None:
                expiry.cancel()
            self._end_turn(turn)

    def _end_turn(self, turn: asyncio.Future[None]) -> None:
        self._waiting.pop(turn, None)
        if self._current is turn:
            self._current = None
            self._start_next_turn()

    def _start_next_turn(self) -> None:
        waiting = [turn for turn in self._waiting if not turn.cancelled()]
        if self._current is None and waiting:
            now_s = self.clock()
            self._current = min(waiting, key=lambda turn: self._waiting[turn].recent_s(now_s))
            del self._waiting[self._current]
            self._current.set_result(None)
