"""Runs disk work that blocks all later Raft effects on the thread pool, so that the event loop keeps serving."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import AbstractContextManager
from functools import partial
from typing import Final, TypeVar, final

from odradek.storage.errors import is_shortage

Result = TypeVar("Result")

# The retry backoff when disk space or file descriptors run out.
SHORTAGE_PAUSE_S: Final = 0.1


@final
class DiskWork:
    """Runs one job at a time and calls `go_on` after each. Disk errors are raised inside `failing()`."""

    __slots__ = ("_failing", "_go_on", "_is_closed", "_loop", "_pool", "is_under_way")

    def __init__(self, pool: Executor, *, go_on: Callable[[], None], failing: Callable[[], AbstractContextManager[None]]) -> None:
        self._pool = pool
        self._loop = asyncio.get_running_loop()
        self._go_on = go_on
        self._failing = failing
        self._is_closed = False
        self.is_under_way = False

    def do(self, work: Callable[[], Result], then: Callable[[Result], None], *, is_patient: bool = False) -> None:
        """Run `work` and pass its result to `then`. With `is_patient`, retry when disk space or file descriptors run out."""
        if not self._is_closed:
            self.is_under_way = True
            self._loop.run_in_executor(self._pool, work).add_done_callback(partial(self._on_done, work, then, is_patient))

    def close(self) -> None:
        """Stop running jobs and callbacks."""
        self._is_closed = True

    def _on_done(self, work: Callable[[], Result], then: Callable[[Result], None], is_patient: bool, task: asyncio.Future[Result]) -> None:
        if self._is_closed:
            return
        error = task.exception()
        if is_patient and isinstance(error, OSError) and is_shortage(error):
            self._loop.call_later(SHORTAGE_PAUSE_S, partial(self.do, work, then, is_patient=True))
            return
        with self._failing():
            result = task.result()
            self.is_under_way = False
            then(result)
            self._go_on()
