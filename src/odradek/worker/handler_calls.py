"""Wraps a worker's handler, so that a call ends only when the work that it has returned and the records that it has sent are finished."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, final

from odradek.client.processing.returned_work import await_returned, wait_for_returned
from odradek.client.producer.delivery import Delivery
from odradek.client.serialization import PairSerializer
from odradek.worker.django_connections import DjangoConnections
from odradek.worker.outputs import CALL_OUTPUTS, CallOutputs, OutputWriter

_CANCELLATION_TIMEOUT_S: Final = 1.0


@final
class HandlerCalls:
    """Create this in the event loop of the worker's `lifespan`, which also runs the coroutines that a plain function returns."""

    def __init__(self, handler: Callable[[Any], Any], serialize: PairSerializer, writer: OutputWriter, timeout_s: float | None) -> None:
        self._handler = handler
        self._serialize = serialize
        self._writer = writer
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._django = DjangoConnections()
        # The tasks for which threads wait.
        self._tasks: set[asyncio.Task[Any]] = set()
        self._is_closed = False

    async def call_in_loop(self, argument: object) -> object:
        outputs = CallOutputs(self._serialize)
        # Each call has its own context, so the variable needs no reset.
        CALL_OUTPUTS.set(outputs)
        try:
            if self._django.failure_count:
                await self._django.check_in_loop()
            returned = await self._handler(argument)
            if returned is not None:
                returned = await await_returned(returned)
        except Exception:
            self._django.on_failure()
            raise
        finally:
            outputs.is_open = False
        if outputs.records:
            await self._writer.write(outputs.records)
        return returned

    def call_in_thread(self, argument: object) -> object:
        outputs = CallOutputs(self._serialize)
        CALL_OUTPUTS.set(outputs)
        try:
            if self._django.failure_count:
                self._django.check_in_thread()
            returned = self._handler(argument)
            if returned is not None:
                returned = wait_for_returned(returned, self._run_in_loop)
        except Exception:
            self._django.on_failure()
            raise
        finally:
            outputs.is_open = False
        if outputs.records:
            self._run_in_loop(self._writer.write(outputs.records))
        return returned

    def _run_in_loop(self, work: Awaitable[object]) -> object:
        if isinstance(work, Delivery):
            # The asyncio producer is not thread-safe. `process` rejects a result that is unfinished.
            return work
        return asyncio.run_coroutine_threadsafe(self._finish(work), self._loop).result()

    async def _finish(self, work: Awaitable[object]) -> object:
        if self._is_closed:
            raise asyncio.CancelledError
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        async with asyncio.timeout(self._timeout_s) as timeout:
            await self._django.check_in_loop()
            returned = await await_returned(work)
        if timeout.expired():
            raise TimeoutError("the handler suppressed its cancellation after timeout_s")
        return returned

    async def close(self) -> None:
        """Cancel the work of abandoned calls, before `lifespan` closes the resources that it uses."""
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=_CANCELLATION_TIMEOUT_S)
        await self._writer.close()
