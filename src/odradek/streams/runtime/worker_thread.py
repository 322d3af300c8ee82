"""Runs a worker on its own thread and event loop, so that a costly record does not block the program that embeds the instance."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, final

from odradek.streams.runtime.status import State
from odradek.streams.runtime.worker_supervisor import WorkerSupervisor


@final
class WorkerThread:
    """The instance's side. It has the interface of `WorkerSupervisor`, which does the work in the thread."""

    def __init__(self, supervisor: WorkerSupervisor) -> None:
        self.state = State.CREATED
        self.on_state: Callable[[], None] = lambda: None
        self._supervisor = supervisor
        self._loop = asyncio.new_event_loop()
        self._work = self._loop.create_task(supervisor.run(), name="streams worker")
        self._finished: Future[None] = Future()
        self._ended = asyncio.wrap_future(self._finished)

    async def run(self) -> None:
        """Wait until the worker has ended, and raise its error. Cancelling this cancels the worker, and waits for its cleanup."""
        loop = asyncio.get_running_loop()

        def report_state() -> None:
            loop.call_soon_threadsafe(self._set_state, self._supervisor.state)

        self._supervisor.on_state = report_state
        threading.Thread(target=self._main, name="odradek streams worker", daemon=True).start()
        try:
            await asyncio.wait([self._ended])
        except asyncio.CancelledError:
            self._schedule(self._work.cancel)
            await asyncio.wait([self._ended])
            raise
        self._work.result()

    def _main(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(asyncio.wait([self._work]))
        finally:
            self._finished.set_result(None)

    def _set_state(self, state: State) -> None:
        self.state = state
        self.on_state()

    def _schedule(self, action: Callable[[], object]) -> None:
        # The loop is closed once the worker has ended.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(action)

    def stop(self) -> None:
        self._schedule(self._supervisor.stop)

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Return `function(worker, *arguments)`, which runs in the worker's thread unless that has ended."""
        result: Future[Any] = Future()

        def run() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(function(self._supervisor.worker, *arguments))
                except Exception as error:  # raised in the caller
                    result.set_exception(error)

        waiting = asyncio.wrap_future(result)
        self._schedule(run)
        try:
            await asyncio.wait([waiting, self._ended], return_when=asyncio.FIRST_COMPLETED)
            if not result.done():
                run()
            return await waiting
        finally:
            waiting.cancel()
