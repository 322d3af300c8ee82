"""A clock for a node in this process whose short session, lock or transaction timeout must not expire because the machine is slow.

A thread extends the clock by one step each time it gets to run. A stall of the process therefore counts as one step, however long it is.
A client that stops sending heartbeats still times out.
"""

import asyncio
import threading
import time

from tests.support.polling import TIMEOUT_S

STEP_S = 0.05


class TickingClock:
    """An `odradek.base.clock.Clock` that runs during its `with` block."""

    def __init__(self, system_s=time.monotonic):
        self._system_s = system_s
        self._epoch_s = time.time() - system_s()
        # This clock's time and the system's at the last tick. Other threads read them together.
        self._last_tick = (system_s(), system_s())
        self._is_closed = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._is_closed.set()
        self._thread.join()

    def monotonic_s(self):
        own_s, system_s = self._last_tick
        return own_s + min(self._system_s() - system_s, STEP_S)

    def monotonic_ms(self):
        return int(self.monotonic_s() * 1000)

    def now_ms(self):
        return int((self._epoch_s + self.monotonic_s()) * 1000)

    def tick(self):
        self._last_tick = (self.monotonic_s(), self._system_s())

    def run(self, coroutine):
        """Run a client on this clock too."""
        with asyncio.Runner() as runner:
            runner.get_loop().time = self.monotonic_s
            return runner.run(asyncio.wait_for(coroutine, TIMEOUT_S))

    def _run(self):
        while not self._is_closed.wait(STEP_S):
            self.tick()
