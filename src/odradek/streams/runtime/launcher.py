"""Runs an instance as the main activity of a program, until it fails or receives SIGINT or SIGTERM."""

from __future__ import annotations

import asyncio
import gc
from functools import partial
from typing import Final

from odradek.base.process.stop_signals import stop_signals
from odradek.services.programs import prepare_to_run
from odradek.streams.runtime.instance import CLOSE_TIMEOUT_S, Instance
from odradek.streams.settings import NUM_STREAM_THREADS

# A batch allocates thousands of short-lived objects, which the default threshold of 700 would have the collector scan repeatedly.
_YOUNG_OBJECTS_MAX: Final = 50_000


def run(instance: Instance) -> None:
    """The first signal starts a graceful shutdown. A second one, or `CLOSE_TIMEOUT_S`, ends it without a commit.

    A program that has not set up logging gets INFO lines on standard error.
    """
    prepare_to_run("odradek.streams", "async with app.start() as instance")
    tune_garbage_collector()
    if instance.settings[NUM_STREAM_THREADS] > 1:
        instance.fork_workers()
    asyncio.run(_run(instance))


def tune_garbage_collector() -> None:
    """Call this after startup, in a process whose main activity is to run tasks."""
    # Frozen objects are never scanned again, which also keeps their pages shared with the worker processes.
    gc.freeze()
    if gc.get_threshold()[0] < _YOUNG_OBJECTS_MAX and gc.isenabled():
        gc.set_threshold(_YOUNG_OBJECTS_MAX)


async def _run(instance: Instance) -> None:
    loop = asyncio.get_running_loop()
    closers: list[asyncio.Task[None]] = []

    def close(timeout_s: float) -> None:
        closers.append(loop.create_task(instance.close(timeout_s=timeout_s)))

    with stop_signals(partial(loop.call_soon_threadsafe, close, CLOSE_TIMEOUT_S), partial(loop.call_soon_threadsafe, close, 0)):
        try:
            async with instance:
                await instance.wait()
        finally:
            await asyncio.gather(*closers, return_exceptions=True)
