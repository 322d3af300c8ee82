"""Runs each attempt of a handler in its own asyncio task.

A task takes its call only when it runs, so no handler starts after a stop or a revocation. Tasks are added a few at a time, so that few
of them find no call.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
from contextvars import Context
from types import CoroutineType
from typing import TYPE_CHECKING, Final, final

from odradek.client.processing.core.dispatcher import Call
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.handler import Handler, timeout_error
from odradek.client.processing.returned_work import await_returned
from odradek.client.serialization import WouldWait

if TYPE_CHECKING:
    from odradek.client.processing.workers import Workers

log = logging.getLogger("odradek.client")

# No more calls start in a turn of the event loop that has taken this long, so that heartbeats and polls continue.
TURN_S: Final = 0.02
# In place of the end of a turn in which no call has started.
_NO_TURN: Final = -math.inf
# A plain function that takes this long in the event loop defeats `concurrency` and `timeout_s`.
_BLOCKING_S: Final = 0.1
# Each task that starts a call may add this many, so that all slots are used after a few turns.
_TASKS_PER_START: Final = 2


@final
class TaskRunner:
    """Implements `CallRunner`. Each task starts with a copy of `context`."""

    def __init__(self, workers: Workers, handler: Handler, options: ProcessOptions, context: Context) -> None:
        self._workers = workers
        self._dispatcher = workers.dispatcher
        self._handler = handler
        self._timeout_s = options.timeout_s
        self._context = context
        self._loop = asyncio.get_running_loop()
        # The tasks that have not taken a call yet.
        self._idle: set[asyncio.Task[None]] = set()
        self._turn_end_s = _NO_TURN
        self._may_start_in_turn = True
        self._warns_of_blocking = options.concurrency > 1 or options.timeout_s is not None

    def start_calls(self, now_s: float) -> None:
        if self._idle:
            # The application may have cancelled a task before it ran.
            self._idle = {task for task in self._idle if not task.done()}
        self._add_tasks(1, now_s)

    def close(self) -> None:
        for task in self._idle:
            task.cancel()

    def _add_tasks(self, count_max: int, now_s: float) -> None:
        for _ in range(min(self._dispatcher.startable_count(now_s) - len(self._idle), count_max)):
            self._idle.add(self._loop.create_task(self._work(), name="record handler", context=self._context.copy()))
        self._workers.schedule_wake(now_s)

    def _is_turn_over(self, now_s: float) -> bool:
        if self._turn_end_s == _NO_TURN:
            self._turn_end_s = now_s + TURN_S
            self._may_start_in_turn = self._workers.may_start()
            self._loop.call_soon(self._end_turn)
        return now_s > self._turn_end_s

    def _end_turn(self) -> None:
        self._turn_end_s = _NO_TURN

    async def _work(self) -> None:
        """This is the cost per record, so its usual path has few calls."""
        task = asyncio.current_task()
        assert task is not None
        workers, dispatcher, clock = self._workers, self._dispatcher, self._loop.time
        # An eager task factory runs this before the task is registered.
        while task not in self._idle or self._is_turn_over(clock()):
            await asyncio.sleep(0)
        self._idle.remove(task)
        if not self._may_start_in_turn or workers.is_halted:
            return
        now_s = clock()
        call = dispatcher.start_next(now_s)
        if call is None:
            workers.schedule_wake(now_s)
            return
        if dispatcher.free_slots > len(self._idle):
            self._add_tasks(_TASKS_PER_START, now_s)
        if workers.needs_timeout_timer:
            workers.start_timeout_timer(now_s)
        call.runner = task
        try:
            returned = self._start(call)
            if type(returned) is CoroutineType:
                returned = await returned
            if returned is not None:
                returned = await await_returned(returned)
        except GeneratorExit:
            raise
        except BaseException as error:  # from the application's code; also SystemExit, which has to reach it through `process`
            workers.on_error(call, error)
        else:
            call.runner = None
            workers.on_return(call, returned, clock())
        if not workers.is_halted:
            self._add_tasks(1, clock())

    def _start(self, call: Call) -> object:
        """Return what the handler returns, or an awaitable of that."""
        handler = self._handler
        try:
            argument = handler.argument_in_loop(call)
        except WouldWait:
            return self._call_after_deserializing(call)
        if handler.span is not None:
            return self._call_in_span(call, argument)
        if self._warns_of_blocking:
            return self._call(argument)
        return handler.function(argument)

    async def _call_after_deserializing(self, call: Call) -> object:
        call.is_deserializing = True
        argument = await asyncio.to_thread(self._handler.argument, call)
        call.started_s = self._loop.time()
        call.is_deserializing = False
        return await self._call_in_span(call, argument)

    async def _call_in_span(self, call: Call, argument: object) -> object:
        with self._handler.traced(call):
            try:
                returned = self._call(argument)
                return await await_returned(returned)
            except asyncio.CancelledError as cancellation:
                if call.is_timed_out:
                    # The span records this error.
                    raise timeout_error(self._timeout_s) from cancellation
                raise

    def _call(self, argument: object) -> object:
        """Until a call has shown whether the handler is a plain function that blocks the event loop."""
        start_s = self._loop.time()
        returned = self._handler.function(argument)
        if returned is not None and inspect.isawaitable(returned):
            self._warns_of_blocking = False
        elif self._warns_of_blocking and self._loop.time() - start_s > _BLOCKING_S:
            self._warns_of_blocking = False
            log.warning(
                "the handler blocks the event loop, so concurrency and timeout_s have no effect; "
                "make it a coroutine function, or use odradek.client.blocking.Consumer, which runs handlers in threads"
            )
        return returned
