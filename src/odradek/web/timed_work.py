"""Runs CPU-bound work in threads with a time limit, so that other requests are served in the meantime.

A schema can be crafted so that comparing it never finishes. A thread that exceeds the limit is interrupted by an exception at its next
bytecode. C code, such as a single regular expression search, cannot be interrupted and runs to completion.
The work must be pure, so that an interruption leaves no state.
"""

from __future__ import annotations

import asyncio
import ctypes
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from threading import Lock, get_ident
from typing import Final, Generic, TypeVar, final

Result = TypeVar("Result")

THREADS: Final = 4


class WorkTookTooLong(Exception):
    """The work exceeded its time limit and was abandoned."""


class _Stopped(BaseException):
    """Raised in a thread that has exceeded its limit. It is a BaseException so that `except Exception` does not catch it."""


@final
class TimedWork:
    """The server's thread pool for CPU-bound work. `close` does not wait for the threads."""

    def __init__(self, timeout_s: float, *, threads: int = THREADS) -> None:
        self.timeout_s = timeout_s
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="schemas")

    async def run(self, work: Callable[[], Result]) -> Result:
        """Run `work` and return its result. It must not access mutable shared state.

        Raises:
            WorkTookTooLong: the work exceeded the time limit.
        """
        job = _Job(work)
        running = asyncio.get_running_loop().run_in_executor(self._pool, job.run)
        try:
            done, _ = await asyncio.wait([running], timeout=self.timeout_s)
        except asyncio.CancelledError:
            # Nothing else would stop the job, and a process cannot exit while its threads run.
            job.stop()
            running.add_done_callback(_forget)
            raise
        if not done:
            job.stop()
            running.add_done_callback(_forget)
            raise WorkTookTooLong(f"not done within {self.timeout_s:g} s")
        return running.result()

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)


@final
class _Job(Generic[Result]):
    def __init__(self, work: Callable[[], Result]) -> None:
        self._work = work
        self._lock = Lock()
        self._thread_id: int | None = None
        self._is_stopped = False

    def run(self) -> Result:
        with self._lock:
            if self._is_stopped:
                raise WorkTookTooLong("it timed out before it started")
            self._thread_id = get_ident()
        try:
            return self._work()
        except _Stopped:
            raise WorkTookTooLong("stopped") from None
        finally:
            self._end()

    def _end(self) -> None:
        """Detach the thread from this job. The empty loop receives a pending exception, so that it does not hit the next job."""
        try:
            with self._lock:
                self._thread_id = None
            for _ in range(2):
                pass
        except _Stopped:
            self._thread_id = None

    def stop(self) -> None:
        with self._lock:
            self._is_stopped = True
            if self._thread_id is not None:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self._thread_id), ctypes.py_object(_Stopped))


def _forget(running: asyncio.Future[Result]) -> None:
    """Discard the outcome of abandoned work."""
    if not running.cancelled():
        running.exception()
