"""An event loop for tests in which a short client timeout must expire, but only after other requests have succeeded.

Its clock advances by the loop's own CPU time, and while the whole process is idle. It stops while the loop waits for a CPU and, on Linux,
while another thread works, such as a node in this process. A loaded machine therefore delays a timeout as much as the response.
"""

import asyncio
import selectors
import threading
import time
from contextlib import suppress
from pathlib import Path

from tests.support.polling import TIMEOUT_S

STEP_S = 0.01
# Runnable, or waiting for a disk.
BUSY_STATES = ("R", "D")


def _is_another_thread_busy():
    for thread in set(threading.enumerate()) - {threading.current_thread()}:
        with suppress(OSError):
            if Path(f"/proc/self/task/{thread.native_id}/stat").read_text().rpartition(") ")[2].startswith(BUSY_STATES):
                return True
    return False


class _IdleCounter(selectors.DefaultSelector):
    idle_s = 0.0

    def select(self, timeout=None):
        step_s = STEP_S if timeout is None else min(timeout, STEP_S)
        events = super().select(step_s)
        if step_s and not events and not _is_another_thread_busy():
            self.idle_s += step_s
        return events


class PatientLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        self._counter = _IdleCounter()
        self._start_s = time.monotonic()
        super().__init__(self._counter)

    def time(self):
        return self._start_s + self._counter.idle_s + time.thread_time()


def run_patiently(coroutine):
    with asyncio.Runner(loop_factory=PatientLoop) as runner:
        return runner.run(asyncio.wait_for(coroutine, TIMEOUT_S))
