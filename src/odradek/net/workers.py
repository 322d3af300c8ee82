"""Worker threads for CPU-bound tasks that release the GIL: TLS, decompression and record validation (docs/internals/workers.md).

A task touches only the bytes and the TLS stream that it was given. Its callback runs on the event loop, which alone changes logs and
state. Tasks finish in any order, so a connection keeps its own order by waiting for each.

`ThreadPoolExecutor` and `call_soon_threadsafe` would cost the loop more than decompressing a batch. Workers therefore take tasks from a
plain queue, and report through a pipe that the loop polls with its sockets.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor
from queue import SimpleQueue
from typing import Final, final

from odradek.net.readiness import Readiness

log = logging.getLogger("odradek.net")

# What a handover costs in wakeups and waits for the GIL. Not even a saturated loop gains from handing over less.
HANDOVER_US: Final = 64
CALLBACKS_PER_TURN_MAX: Final = 16
# How long a stopping node waits for its workers, which may be reading from a stalled disk.
JOIN_S_MAX: Final = 5.0

# Receives what the task raised, if anything.
OnDone = Callable[[BaseException | None], None]


@final
class _Task:
    def __init__(self, pool: WorkerPool, work: Callable[[], object], on_done: OnDone) -> None:
        self._pool = pool
        self._work = work
        self._on_done = on_done
        self._error: BaseException | None = None

    def run(self) -> None:
        try:
            self._work()
        except BaseException as error:
            self._error = error

    def finish(self, future: asyncio.Future[None] | None = None) -> None:
        self._pool.pending_count -= 1
        if future is not None and future.cancelled():
            return
        # The traceback refers to this task.
        error, self._error = self._error, None
        try:
            self._on_done(error)
        except Exception:
            log.exception("a connection failed unexpectedly")


@final
class WorkerPool:
    """Up to `size` threads, which start when tasks wait for one."""

    def __init__(self, workers: Workers, name: str, size: int) -> None:
        self._workers = workers
        self.executor = workers.executor
        self.thread_type: type[threading.Thread] = threading.Thread
        self.name = name
        self.size = size
        self.threads_count = 0
        self.pending_count = 0
        self.tasks_count = 0
        # None ends one thread.
        self._tasks: SimpleQueue[_Task | None] = SimpleQueue()

    def wants(self, cost_us: int) -> bool:
        """Whether to hand over a task that would take the event loop about this long."""
        workers = self._workers
        return cost_us >= workers.task_us_min or (cost_us >= HANDOVER_US and workers.is_saturated())

    def submit(self, work: Callable[[], object], on_done: OnDone) -> None:
        """Run `work` in a thread, and then `on_done` on the event loop, never before this call returns."""
        workers = self._workers
        task = _Task(self, work, on_done)
        self.pending_count += 1
        self.tasks_count += 1
        if self.executor is not None:
            workers.loop.run_in_executor(self.executor, task.run).add_done_callback(task.finish)
            return
        if workers.is_closed:
            # No thread would take the task, and the pipe's descriptor may belong to another file by now.
            task.run()
            workers.loop.call_soon(task.finish)
            return
        if self.threads_count < min(self.size, self.pending_count) and workers.start_thread(self.name, self._serve, self.thread_type):
            self.threads_count += 1
        if self.threads_count:
            self._tasks.put(task)
        else:
            self._run(task)

    def resize(self, size: int) -> None:
        """Excess threads end after the tasks that are already queued."""
        self.size = size
        while self.threads_count > size:
            self.threads_count -= 1
            self._tasks.put(None)

    def _serve(self) -> None:
        # No variable keeps the last task, whose response may hold a deleted segment open.
        while self._run(self._tasks.get()):
            pass

    def _run(self, task: _Task | None) -> bool:
        if task is None:
            return False
        task.run()
        self._workers.report(task)
        return True


@final
class Workers:
    """The pools of one event loop. An `executor` replaces their threads, so that its owner controls the order of events."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        readiness: Readiness,
        is_saturated: Callable[[], bool],
        task_us_min: int,
        executor: Executor | None = None,
    ) -> None:
        """A task that is estimated to take `task_us_min` is handed over even if the loop is not saturated."""
        self.loop = loop
        self.is_saturated = is_saturated
        self.task_us_min = task_us_min
        self.executor = executor
        self.pools: list[WorkerPool] = []
        self._readiness = readiness
        self._threads: list[threading.Thread] = []
        self._finished: deque[_Task] = deque()
        self._is_signalled = False
        self.is_closed = False
        self._read_end = self._write_end = -1

    def open(self) -> None:
        """Create the pipe, before clients can use up the file descriptors."""
        if self.executor is None:
            self._read_end, self._write_end = os.pipe()
            os.set_blocking(self._read_end, False)
            self._readiness.add_reader(self._read_end, self._on_signal)

    def add_pool(self, name: str, size: int) -> WorkerPool:
        pool = WorkerPool(self, name, size)
        self.pools.append(pool)
        return pool

    def start_thread(self, name: str, serve: Callable[[], None], thread_type: type[threading.Thread]) -> bool:
        """Returns False if the system denies another thread."""
        thread = thread_type(target=serve, name=f"odradek-{name}", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            return False
        self._threads = [*filter(threading.Thread.is_alive, self._threads), thread]
        return True

    def report(self, task: _Task) -> None:
        """Pass a finished task to the event loop. Any thread may call this."""
        self._finished.append(task)
        self._signal()

    def _signal(self) -> None:
        if not self._is_signalled:
            self._is_signalled = True
            os.write(self._write_end, b"\0")

    def _on_signal(self) -> None:
        try:
            os.read(self._read_end, 1)
        except BlockingIOError:
            return
        # Reset first: a task that is appended from now on is either seen below or signals again.
        self._is_signalled = False
        for _ in range(min(len(self._finished), CALLBACKS_PER_TURN_MAX)):
            self._finished.popleft().finish()
        if self._finished:
            self._signal()

    def close(self) -> None:
        """End the threads and run the remaining callbacks. Close the connections first, which cancels their tasks."""
        if self._read_end < 0:
            return
        self.is_closed = True
        for pool in self.pools:
            pool.resize(0)
        deadline_s = time.monotonic() + JOIN_S_MAX
        for thread in self._threads:
            thread.join(max(0.0, deadline_s - time.monotonic()))
        while self._finished:
            self._finished.popleft().finish()
        self._readiness.remove_reader(self._read_end)
        # A late worker must not write to a descriptor that has been reused.
        if not any(thread.is_alive() for thread in self._threads):
            os.close(self._read_end)
            os.close(self._write_end)
        self._read_end = -1
