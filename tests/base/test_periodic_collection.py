"""A service frees its reference cycles at an interval, however few objects it allocates."""

import asyncio
import gc
import weakref

from odradek.base.clock import ManualClock
from odradek.base.periodic_collection import COLLECTION_INTERVAL_S, periodic_collection
from tests.simulator.machine.virtual_loop import run_in_virtual_time


class Cycle:
    def __init__(self):
        self.itself = self


def test_cycles_are_freed_at_each_interval_until_the_service_stops():
    async def is_freed():
        garbage = weakref.ref(Cycle())
        await asyncio.sleep(COLLECTION_INTERVAL_S + 1)
        return garbage() is None

    async def serve():
        with periodic_collection():
            outcomes = [await is_freed(), await is_freed()]
        return [*outcomes, await is_freed()]

    gc.disable()
    try:
        assert run_in_virtual_time(ManualClock(), serve()) == [True, True, False]
    finally:
        gc.enable()
