"""Runs long work in time slices, between which the event loop serves its sockets and timers.

The first slice runs immediately, so short work needs no task. Later slices of all jobs take turns, one per pass of the loop. Any state of
the node can change between two slices.
"""

from __future__ import annotations

import asyncio
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from inspect import isawaitable
from typing import Any, Final, cast, final

from odradek.base.steps import Result, Steps
from odradek.net.scheduler import stopped_clock

SLICE_S: Final = 0.002
# A slice grows to the length of the turn before it, so that long work also makes progress on a saturated node.
SLICE_S_MAX: Final = 0.008


@final
class Slices:
    """The queue of one node's long jobs."""

    __slots__ = ("_queue", "now_s")

    def __init__(self, now_s: Callable[[], float] = stopped_clock) -> None:
        self.now_s = now_s
        self._queue = asyncio.Lock()

    def run(self, steps: Steps[Result | Awaitable[Result]]) -> Result | Awaitable[Result]:
        """Return the result of `steps` if one slice is enough, and otherwise an awaitable of it. Handlers may return either."""
        try:
            self._advance(steps, self.now_s() + SLICE_S)
        except StopIteration as end:
            return cast(Result, end.value)
        return self._continue(steps)

    async def finish(self, steps: Steps[Result]) -> Result:
        """Like `run`, for a coroutine."""
        outcome = self.run(steps)
        return cast(Result, await outcome if isawaitable(outcome) else outcome)

    async def next_slice(self) -> float:
        """Wait for the caller's next slice, and return the time at which it ends."""
        async with self._queue:
            paused_s = self.now_s()
            await asyncio.sleep(0)
        now_s = self.now_s()
        return now_s + min(max(SLICE_S, now_s - paused_s), SLICE_S_MAX)

    async def _continue(self, steps: Steps[Result | Awaitable[Result]]) -> Result:
        try:
            while True:
                self._advance(steps, await self.next_slice())
        except StopIteration as end:
            outcome = end.value
        return cast(Result, await outcome if isawaitable(outcome) else outcome)

    def _advance(self, steps: Steps[object], deadline_s: float) -> None:
        """Raises StopIteration with the result."""
        now_s = self.now_s
        next(steps)
        while now_s() < deadline_s:
            next(steps)


@final
class Pacer:
    """The slices of a coroutine that also awaits other things."""

    __slots__ = ("_deadline_s", "_slices")

    def __init__(self, slices: Slices) -> None:
        self._slices = slices
        self._deadline_s = slices.now_s() + SLICE_S

    async def pause_if_due(self) -> None:
        if self._slices.now_s() >= self._deadline_s:
            self._deadline_s = await self._slices.next_slice()


async def timed(work: Coroutine[Any, None, Result], now_s: Callable[[], float], on_ran: Callable[[float], None]) -> Result:
    """Await `work`, and pass `on_ran` the duration of each stretch for which it holds the event loop."""
    return await _timed(work, now_s, on_ran)


@types.coroutine
def _timed(work: Coroutine[Any, None, Result], now_s: Callable[[], float], on_ran: Callable[[float], None]) -> Generator[Any, None, Result]:
    failure: BaseException | None = None
    while True:
        started_s = now_s()
        try:
            awaited = work.send(None) if failure is None else work.throw(failure)
        except StopIteration as end:
            return cast(Result, end.value)
        finally:
            failure = None
            on_ran(now_s() - started_s)
        try:
            yield awaited
        except BaseException as error:  # such as a cancellation, which `work` must see
            failure = error
