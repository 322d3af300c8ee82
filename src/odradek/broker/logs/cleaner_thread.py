"""Runs a cleaner step in a thread on behalf of the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from typing import TypeVar

from odradek.broker.logs.cleaner_pace import CleanerPace

Outcome = TypeVar("Outcome")


async def in_thread(threads: Executor, pace: CleanerPace, work: Callable[[], Outcome]) -> Outcome:
    """Run `work` in a thread. Cancellation, as at shutdown, also stops the thread through `pace`."""
    try:
        return await asyncio.get_running_loop().run_in_executor(threads, work)
    except asyncio.CancelledError:
        pace.is_stopped = True
        raise
