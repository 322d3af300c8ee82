"""Runs handler calls in threads, for the blocking consumer.

Calls go to the threads through one queue, without a task or a future. Their outcomes return through another, and all outcomes that
arrive before the event loop runs share one wake-up. The threads are daemons, so a handler that hangs cannot keep the program from exiting.
"""

from __future__ import annotations

import asyncio
import queue
import threading
from collections import deque
from contextlib import suppress
from contextvars import Context
from typing import TYPE_CHECKING, Final, final

from odradek.client.processing.core.dispatcher import Call
from odradek.client.processing.handler import Handler
from odradek.client.processing.returned_work import wait_for_returned
from odradek.client.processing.task_runner import TURN_S
from odradek.client.serialization import WouldWait

if TYPE_CHECKING:
    from odradek.client.processing.workers import Workers

# In place of an argument that the thread has to deserialize.
_NOT_DESERIALIZED: Final = object()


@final
class ThreadRunner:
    """Implements `CallRunner`. A thread is added when a call finds none free. Each call runs in a copy of `context`."""

    def __init__(self, workers: Workers, handler: Handler, context: Context) -> None:
        self._workers = workers
        self._dispatcher = workers.dispatcher
        self._handler = handler
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._calls: queue.SimpleQueue[tuple[Call, Context, object] | None] = queue.SimpleQueue()
        # Each call that has ended, with what it returned or raised, and the time.
        self._outcomes: deque[tuple[Call, object, BaseException | None, float]] = deque()
        self._is_collection_due = False
        self._thread_count = 0
        self._is_closed = False

    # In the event loop

    def start_calls(self, now_s: float) -> None:
        workers, dispatcher, clock = self._workers, self._dispatcher, self._loop.time
        turn_end_s = now_s + TURN_S
        while not workers.is_halted and (call := dispatcher.start_next(now_s)) is not None:
            if workers.needs_timeout_timer:
                workers.start_timeout_timer(now_s)
            self._submit(call)
            now_s = clock()
            if now_s > turn_end_s:
                self._loop.call_soon(workers.wake)
                break
        workers.schedule_wake(now_s)

    def _submit(self, call: Call) -> None:
        context = self._context.copy()
        try:
            # Deserializers run here if they can, so they need not be thread-safe.
            argument = context.run(self._handler.argument_in_loop, call)
        except WouldWait:
            call.is_deserializing = True
            argument = _NOT_DESERIALIZED
        except BaseException as error:  # from the application's code
            self._workers.on_error(call, error)
            return
        if len(self._dispatcher.running) > self._thread_count:
            self._add_thread()
        if self._thread_count:
            self._calls.put((call, context, argument))
        else:
            self._workers.abort(call, RuntimeError("no thread can be started for the handler; raise the system's limit on threads"))

    def _add_thread(self) -> None:
        # If the system allows no more threads, the call waits for one of the others.
        with suppress(RuntimeError):
            threading.Thread(target=self._serve, name=f"odradek handler {self._thread_count}", daemon=True).start()
            self._thread_count += 1

    def _collect(self) -> None:
        # This comes first, so that an outcome that arrives during the loop is either seen or causes another collection.
        self._is_collection_due = False
        workers, outcomes = self._workers, self._outcomes
        while outcomes:
            call, returned, error, ended_s = outcomes.popleft()
            if error is None:
                workers.on_return(call, returned, ended_s)
            else:
                workers.on_error(call, error)
        workers.wake()

    def close(self) -> None:
        self._is_closed = True
        for _ in range(self._thread_count):
            self._calls.put(None)

    # In the handler threads

    def _serve(self) -> None:
        thread_id = threading.get_ident()
        handler, clock = self._handler, self._loop.time
        while (item := self._calls.get()) is not None and not self._is_closed:
            call, context, argument = item
            call.runner = thread_id
            returned = failure = None
            try:
                if argument is _NOT_DESERIALIZED or handler.span is not None:
                    returned = context.run(self._call_with_options, call, argument)
                else:
                    returned = context.run(handler.function, argument)
                if returned is not None:
                    returned = wait_for_returned(returned)
            except BaseException as error:  # `process` decides what happens
                failure = error
            call.runner = None
            self._outcomes.append((call, returned, failure, clock()))
            if not self._is_collection_due:
                self._is_collection_due = True
                with suppress(RuntimeError):  # the loop is closed
                    self._loop.call_soon_threadsafe(self._collect)

    def _call_with_options(self, call: Call, argument: object) -> object:
        if argument is _NOT_DESERIALIZED:
            argument = self._handler.argument(call)
            call.started_s = self._loop.time()
            call.is_deserializing = False
        with self._handler.traced(call):
            return self._handler.function(argument)
