"""Cancels what a task is waiting for when the task is stopped.

The work runs in the caller's asyncio task. So work that does not wait costs no iteration of the event loop, and a poll's records are still
unsent when their offsets follow: both share one Produce request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from dataclasses import dataclass
from typing import Any, final


@final
@dataclass(slots=True)
class Finished[T]:
    result: T


@final
class Stoppable:
    """It runs one piece of work at a time."""

    def __init__(self, stopped: asyncio.Future[Any]) -> None:
        self._stopped = stopped
        self._scope: asyncio.Timeout | None = None
        stopped.add_done_callback(self._cancel)

    async def run[T](self, work: Awaitable[T]) -> Finished[T] | None:
        """Return None if a stop has cancelled the work. Raises the errors of work that was not cancelled."""
        scope = self._scope = asyncio.timeout(0 if self._stopped.done() else None)
        try:
            async with scope:
                result = await work
        except Exception:
            if not scope.expired():
                raise
            return None
        finally:
            self._scope = None
        return None if scope.expired() else Finished(result)

    def _cancel(self, _: object) -> None:
        if self._scope is not None and not self._scope.expired():
            self._scope.reschedule(0)
