"""Runs a service's periodic jobs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

log = logging.getLogger("odradek.web")


@asynccontextmanager
async def repeating(job: Callable[[], Awaitable[None]], interval_s: float, *, finishes_run: bool = False) -> AsyncIterator[None]:
    """Repeat `job` during the block. Its end cancels a run in progress, or with `finishes_run` waits for it."""
    ended = asyncio.get_running_loop().create_future()

    async def repeat() -> None:
        while not (await asyncio.wait([ended], timeout=interval_s))[0]:
            try:
                await job()
            except Exception:  # if this task ended, revoked passwords would stay valid
                log.exception("a background task of the service failed")

    task = asyncio.create_task(repeat())
    try:
        yield
    finally:
        ended.set_result(None)
        if not finishes_run:
            task.cancel()
        await asyncio.wait([task])
