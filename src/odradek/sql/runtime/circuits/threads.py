"""Runs the blocking work of circuits. A call may never return, so the threads are daemons, and a new one starts whenever none is idle."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Final, TypeVar, final

from odradek.sql.engines.columnar.thread_memory import returning_memory
from odradek.streams.processors.pacer import Pacer

T = TypeVar("T")

_IDLE_S_MAX: Final = 60.0


class Cancelled(BaseException):
    """Ends work whose result is no longer needed."""


@final
class Cancellation(Pacer):
    """Any thread may call `cancel`. The work ends where it next offers a pause."""

    def cancel(self) -> None:
        self.is_due = True

    def pause(self) -> None:
        raise Cancelled


@final
class Threads:
    def __init__(self) -> None:
        self._calls: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        # It counts the idle threads.
        self._idle = threading.Semaphore(0)

    def run(self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Call this in the event loop. Cancelling the future does not stop the work."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._serve, name="sql circuit", daemon=True).start()
        self._calls.put(partial(self._call, work, future))
        return future

    def close(self) -> None:
        """End the idle threads."""
        while self._idle.acquire(blocking=False):
            self._calls.put(None)

    def _call(self, work: Callable[[], T], future: asyncio.Future[T]) -> None:
        """The thread counts as idle before the caller gets the result, so that the next call needs no other thread."""
        try:
            with returning_memory():
                report = partial(future.set_result, work())
        except BaseException as error:
            report = partial(future.set_exception, error)
        self._idle.release()
        # The loop may have been closed meanwhile.
        with suppress(RuntimeError):
            future.get_loop().call_soon_threadsafe(lambda: future.cancelled() or report())

    def _serve(self) -> None:
        while self._serve_next():
            pass

    def _serve_next(self) -> bool:
        try:
            call = self._calls.get(timeout=_IDLE_S_MAX)
        except Empty:
            return not self._idle.acquire(blocking=False)
        if call is not None:
            call()
        return call is not None
