"""A service frees its reference cycles at an interval, however few objects it allocates."""

import asyncio
import gc
import weakref
from itertools import count

import pytest

from odradek.base.clock import ManualClock
from odradek.base.process.periodic_collection import INTERVAL_S_MIN, periodic_collection
from tests.simulator.machine.virtual_loop import run_in_virtual_time


class Cycle:
    def __init__(self):
        self.itself = self


@pytest.mark.parametrize(("cost_s", "interval_s"), [(0.001, 20), (0.05, 50), (2, 600)])
def test_cycles_are_freed_at_an_interval_that_follows_the_cost_until_the_service_stops(cost_s, interval_s):
    async def is_freed_after(seconds):
        garbage = weakref.ref(Cycle())
        await asyncio.sleep(seconds)
        return garbage() is None

    async def serve():
        with periodic_collection(count(0, cost_s).__next__):
            outcomes = [await is_freed_after(seconds) for seconds in (INTERVAL_S_MIN + 1, interval_s - 2, 2)]
        return [*outcomes, await is_freed_after(1_000)]

    gc.disable()
    try:
        assert run_in_virtual_time(ManualClock(), serve()) == [True, False, True, False]
    finally:
        gc.enable()
