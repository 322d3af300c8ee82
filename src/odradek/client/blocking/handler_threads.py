"""Runs the blocking `Consumer.process`: the asyncio consumer schedules the records, and threads run the handler.

The threads are daemons, so that a handler that never returns cannot keep the program from exiting after its timeout.
"""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import Callable
from contextvars import Context, copy_context
from typing import Any, NamedTuple, final

from odradek.client.blocking.call_bridge import CallBridge
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.processing.core.options import ProcessOptions

Handler = Callable[[ConsumerRecord[Any, Any]], object]


def process_in_threads(consumer: Consumer[Any, Any], bridge: CallBridge, handler: Handler, options: ProcessOptions) -> None:
    """The calling thread waits, and runs the rebalance callbacks."""
    threads = _HandlerThreads(handler, bridge)
    # The task outlives an interrupted wait. It returns its error, because a SystemExit that left a task would end the event loop.
    runs: list[asyncio.Task[BaseException | None]] = []

    async def process() -> BaseException | None:
        try:
            await consumer._process(threads.submit, options, is_threaded=True)
        except (asyncio.CancelledError, GeneratorExit):
            raise
        except BaseException as error:
            return error
        finally:
            threads.close()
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
    except (KeyboardInterrupt, SystemExit):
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


class _Call(NamedTuple):
    record: ConsumerRecord[Any, Any]
    context: Context
    future: asyncio.Future[object]


@final
class _HandlerThreads:
    """A thread is added when a call finds none free. Apart from `_serve`, all methods run in the event loop."""

    def __init__(self, handler: Handler, bridge: CallBridge) -> None:
        self._handler = handler
        self._bridge = bridge
        self._calls: queue.SimpleQueue[_Call | None] = queue.SimpleQueue()
        self._thread_count = 0
        self._call_count = 0

    def submit(self, record: ConsumerRecord[Any, Any]) -> asyncio.Future[object]:
        if self._call_count >= self._thread_count:
            self._add_thread()
        future = asyncio.get_running_loop().create_future()
        self._call_count += 1
        self._calls.put(_Call(record, copy_context(), future))
        return future

    def _add_thread(self) -> None:
        try:
            threading.Thread(target=self._serve, name=f"odradek handler {self._thread_count}", daemon=True).start()
        except RuntimeError:
            # The system allows no more threads. That is not the record's fault, so its call waits for one of the others.
            if not self._thread_count:
                raise
        else:
            self._thread_count += 1

    def close(self) -> None:
        for _ in range(self._thread_count):
            self._calls.put(None)

    def _serve(self) -> None:
        while (call := self._calls.get()) is not None:
            try:
                returned = call.context.run(self._handler, call.record)
            except BaseException as error:  # `process` decides what happens
                self._bridge.post(self._finish, call.future, None, error)
            else:
                self._bridge.post(self._finish, call.future, returned, None)

    def _finish(self, future: asyncio.Future[object], returned: object, error: BaseException | None) -> None:
        self._call_count -= 1
        if error is None:
            future.set_result(returned)
        elif isinstance(error, StopIteration):
            # A future cannot hold this exception.
            wrapped = RuntimeError("the handler raised StopIteration")
            wrapped.__cause__ = error
            future.set_exception(wrapped)
        else:
            future.set_exception(error)
