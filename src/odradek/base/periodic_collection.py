"""Bounds how long a service keeps reference cycles that have become garbage.

Python starts a full collection only after the number of long-lived objects has grown by a quarter, and it does not count strings, bytes or
buffers. For example, a finished task that is part of a cycle and holds 30 MB in one dictionary counts as a handful of objects. A steady
service could keep any number of those. So each service also runs a full collection at a fixed interval.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

COLLECTION_INTERVAL_S: Final = 600.0


@contextmanager
def periodic_collection() -> Iterator[None]:
    """Enter this in the event loop of a process that belongs to the service. Frozen objects are not scanned."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def collect() -> None:
        nonlocal timer
        timer = loop.call_later(COLLECTION_INTERVAL_S, collect)
        gc.collect()

    timer = loop.call_later(COLLECTION_INTERVAL_S, collect)
    try:
        yield
    finally:
        timer.cancel()
