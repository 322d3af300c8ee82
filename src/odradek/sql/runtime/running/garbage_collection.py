"""Tunes the garbage collector of a server's process. Every query and every read waits for a collection.

As in the broker, full collections start early and freeze their survivors, so each scans only what was allocated since the previous one.
The youngest generation keeps the large threshold of Streams, which lets the objects of a batch die without being scanned.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from odradek.broker.spare_memory import BROKER_GC_THRESHOLDS, BROKER_LONG_COLLECTION_S, FrozenGarbage, SurvivorFreezer
from odradek.sql.runtime.running.spare_memory import SpareMemory
from odradek.streams.runtime.launcher import tune_garbage_collector

_GROWTH_CHECK_S: Final = 60.0
# A frozen cycle can hold Arrow buffers, which the check for growth does not count.
_CHECKS_PER_SCAN: Final = 60


@contextmanager
def tuned_garbage_collector() -> Iterator[None]:
    """Enter this in the event loop, after startup."""
    thresholds = gc.get_threshold()
    tune_garbage_collector()
    gc.set_threshold(gc.get_threshold()[0], *BROKER_GC_THRESHOLDS[1:])
    freezer = SurvivorFreezer(long_s=BROKER_LONG_COLLECTION_S)
    gc.callbacks.append(freezer)
    scanning = asyncio.create_task(_bound_frozen_garbage(), name="sql frozen garbage")
    returning = asyncio.create_task(SpareMemory().run(), name="sql spare memory")
    try:
        yield
    finally:
        scanning.cancel()
        returning.cancel()
        gc.callbacks.remove(freezer)
        gc.set_threshold(*thresholds)


def collect_garbage() -> None:
    """Run a full collection. In a tuned process it includes the frozen objects, and the survivors are frozen again."""
    if any(isinstance(callback, SurvivorFreezer) for callback in gc.callbacks):
        gc.unfreeze()
    gc.collect()


async def _bound_frozen_garbage() -> None:
    while True:
        frozen_garbage = FrozenGarbage()
        for _ in range(_CHECKS_PER_SCAN):
            await asyncio.sleep(_GROWTH_CHECK_S)
            frozen_garbage.check()
        collect_garbage()
