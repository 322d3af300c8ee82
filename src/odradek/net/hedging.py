"""Runs several attempts of a request that is safe to repeat, and takes the earliest result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import TypeVar

Result = TypeVar("Result")
Attempt = Callable[[], Coroutine[object, object, Result]]


async def hedged(first: Attempt[Result], second: Attempt[Result], overdue_s: float) -> Result:
    """Run `first`, and also `second` once `overdue_s` has passed. Return the earliest result. If both fail, raise the error of `first`."""
    loop = asyncio.get_running_loop()
    # `first` runs in the caller's task, because it is nearly always in time. A successful `second` interrupts it.
    interruption = asyncio.timeout(None)
    is_first_running = True
    repetitions: list[asyncio.Task[Result]] = []

    def on_repeated(repetition: asyncio.Task[Result]) -> None:
        if is_first_running and not repetition.cancelled() and repetition.exception() is None:
            interruption.reschedule(loop.time())

    def repeat() -> None:
        repetitions.append(asyncio.create_task(second()))
        repetitions[0].add_done_callback(on_repeated)

    timer = loop.call_later(overdue_s, repeat)
    try:
        async with interruption:
            try:
                return await first()
            finally:
                is_first_running = False
                timer.cancel()
    except Exception:
        if not repetitions:
            raise
        await asyncio.wait(repetitions)
        if repetitions[0].exception() is not None:
            raise
        return repetitions[0].result()
    finally:
        _cancel(repetitions)


async def raced(attempts: Sequence[Attempt[Result]], is_wanted: Callable[[Result], bool]) -> Result:
    """Run all attempts concurrently, and return the earliest wanted result. If there is none, the first attempt's outcome counts."""
    tasks = [asyncio.create_task(attempt()) for attempt in attempts]
    try:
        return await _earliest_result(tasks, is_wanted)
    finally:
        _cancel(tasks)


async def _earliest_result(attempts: Sequence[asyncio.Task[Result]], is_wanted: Callable[[Result], bool]) -> Result:
    while True:
        for attempt in attempts:
            if attempt.done() and attempt.exception() is None and is_wanted(attempt.result()):
                return attempt.result()
        pending = [attempt for attempt in attempts if not attempt.done()]
        if not pending:
            return attempts[0].result()
        await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)


def _cancel(attempts: Sequence[asyncio.Task[Result]]) -> None:
    for attempt in attempts:
        # This also marks an unused error as retrieved.
        attempt.cancel()
