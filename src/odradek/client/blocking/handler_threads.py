"""Runs the blocking `Consumer.process`: the asyncio consumer schedules the records, and `processing/thread_runner.py` runs the handler."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from odradek.client.blocking.call_bridge import CallBridge
from odradek.client.consumer.consumer import Consumer
from odradek.client.processing.core.options import ProcessOptions

Handler = Callable[[Any], object]


def process_in_threads(consumer: Consumer[Any, Any], bridge: CallBridge, handler: Handler, options: ProcessOptions) -> None:
    """The calling thread waits, and runs the rebalance callbacks."""
    # The task outlives an interrupted wait. It returns its error, because a SystemExit that left a task would end the event loop.
    runs: list[asyncio.Task[BaseException | None]] = []

    async def process() -> BaseException | None:
        try:
            await consumer._process(handler, options, is_threaded=True)
        except asyncio.CancelledError, GeneratorExit:
            raise
        except BaseException as error:
            return error
        return None

    async def start_and_wait() -> BaseException | None:
        runs.append(asyncio.create_task(process(), name="process records"))
        return await asyncio.shield(runs[0])

    async def stop_and_wait() -> None:
        if runs and not runs[0].done():
            consumer.stop()
            # If this wait is interrupted too, the run is cancelled with it.
            await runs[0]

    try:
        error = bridge.run(start_and_wait, runs_callbacks=True)
    except KeyboardInterrupt, SystemExit:
        bridge.run(stop_and_wait, runs_callbacks=True)
        raise
    except BaseException:
        # A signal handler, or a timeout of gevent, has ended the wait.
        for run in runs:
            bridge.post(_cancel, run)
        raise
    if error is not None:
        raise error


def _cancel(task: asyncio.Task[Any]) -> None:
    task.cancel()
