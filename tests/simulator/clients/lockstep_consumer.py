"""Runs the blocking consumer on virtual time, behind the interface of the asyncio one.

Each call runs in a real thread, but that thread and the event loop take turns, so a seed always gives the same run. Cancelling a call
raises KeyboardInterrupt where its thread waits, as Ctrl-C does.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any

from odradek.client import blocking
from odradek.client.blocking.call_bridge import CallBridge


class Interrupted(Exception):
    """A KeyboardInterrupt that a callback caught and a later call raised. The real one would stop the simulation."""


class _Turns:
    """One thread that runs only while the event loop waits for it."""

    def __init__(self, function: Callable[[], object]) -> None:
        self.has_mail = asyncio.Event()
        self.is_done = self.is_interrupted = False
        self.value: object = None
        self.error: BaseException | None = None
        self._thread_turn, self._loop_turn = threading.Semaphore(0), threading.Semaphore(0)
        threading.Thread(target=copy_context().run, args=(self._run, function), daemon=True).start()

    def _run(self, function: Callable[[], object]) -> None:
        self._thread_turn.acquire()
        _TURNS.set(self)
        try:
            self.value = function()
        except BaseException as error:
            self.error = error
        self.is_done = True
        self._loop_turn.release()

    def resume(self) -> None:
        self._thread_turn.release()
        self._loop_turn.acquire()

    def wait(self) -> None:
        self._loop_turn.release()
        self._thread_turn.acquire()
        if self.is_interrupted:
            self.is_interrupted = False
            raise KeyboardInterrupt


_TURNS: ContextVar[_Turns] = ContextVar("turns")


class _Mailbox:
    def __init__(self) -> None:
        self._turns = _TURNS.get()
        self._messages: deque[object] = deque()

    def put(self, message: object) -> None:
        self._messages.append(message)
        self._turns.has_mail.set()

    def get(self) -> object:
        while not self._messages:
            self._turns.wait()
        return self._messages.popleft()


async def in_thread(function: Callable[[], object]) -> Any:
    """The result of a blocking call."""
    turns, cancelled = _Turns(function), None
    turns.resume()
    while not turns.is_done:
        try:
            await turns.has_mail.wait()
        except asyncio.CancelledError as error:
            cancelled, turns.is_interrupted = error, True
        turns.has_mail.clear()
        turns.resume()
    if cancelled is not None:
        raise cancelled
    if turns.error is not None:
        raise Interrupted if isinstance(turns.error, KeyboardInterrupt) else turns.error
    return turns.value


class LockstepConsumer:
    """Callbacks run in the thread, and use `blocking` directly."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        loop = asyncio.get_running_loop()
        self.blocking = blocking.Consumer(*arguments, **options)
        self.blocking._bridge, self.blocking._clock = CallBridge(loop, _Mailbox), loop.time

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.blocking, name)
        if name in {"positions", "seek", "pause", "resume", "assignment"}:
            return found
        return lambda *arguments, **options: in_thread(partial(found, *arguments, **options))

    async def __aenter__(self) -> None:
        await in_thread(self.blocking.__enter__)

    async def __aexit__(self, *exception: Any) -> None:
        await in_thread(partial(self.blocking.__exit__, *exception))

    async def __aiter__(self) -> AsyncIterator[Any]:
        records = iter(self.blocking)
        while (record := await in_thread(partial(next, records, None))) is not None:
            yield record
