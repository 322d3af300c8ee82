"""Runs several attempts of a request that is safe to repeat, and takes the earliest result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import TypeVar

Result = TypeVar("Result")
Attempt = Callable[[], Coroutine[object, object, Result]]


async def hedged(first: Attempt[Result], second: Attempt[Result], overdue_s: float) -> Result:
    """Run `first`, and also `second` once `overdue_s` has passed. Return the earliest result. If both fail, raise the error of `first`."""
    attempts = [asyncio.create_task(first())]
    try:
        done, _ = await asyncio.wait(attempts, timeout=overdue_s)
        if not done:
            attempts.append(asyncio.create_task(second()))
        return await _earliest_result(attempts, lambda _: True)
    finally:
        _cancel(attempts)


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
