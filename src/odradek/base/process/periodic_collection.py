"""Bounds how long a service keeps reference cycles that have become garbage.

Python starts a full collection only after the number of long-lived objects has grown by a quarter, and it does not count strings, bytes or
buffers. For example, a finished task that is part of a cycle and holds 30 MB in one dictionary counts as a handful of objects. A steady
service could keep any number of those. So each service also runs full collections on a timer.

The interval follows their cost, because garbage accumulates quickly: a secured service verifies each login on a new TLS connection every
ten seconds, which leaves up to 1 MB. After a collection of 50 ms, the next one is due in 50 s.
"""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

INTERVAL_S_MIN: Final = 20.0
INTERVAL_S_MAX: Final = 600.0
# The share of a core that the collections may use, unless the longest interval needs more.
CPU_RATIO: Final = 0.001


@contextmanager
def periodic_collection(cpu_s: Callable[[], float] = time.thread_time) -> Iterator[None]:
    """Enter this in the event loop of a process that belongs to the service. Frozen objects are not scanned."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def collect() -> None:
        nonlocal timer
        started_s = cpu_s()
        gc.collect()
        interval_s = (cpu_s() - started_s) / CPU_RATIO
        timer = loop.call_later(min(max(interval_s, INTERVAL_S_MIN), INTERVAL_S_MAX), collect)

    timer = loop.call_later(INTERVAL_S_MIN, collect)
    try:
        yield
    finally:
        timer.cancel()
