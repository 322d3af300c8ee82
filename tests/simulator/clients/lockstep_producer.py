"""Runs the blocking producer on virtual time, behind the interface of the asyncio one. `lockstep_consumer` explains how."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from types import SimpleNamespace
from typing import Any

from odradek.client import blocking
from odradek.client.blocking.delivery_future import DeliveryFuture
from odradek.client.blocking.direct_send import DirectSend
from tests.simulator.clients.lockstep_consumer import _Mailbox, in_thread


class _VirtualLoopThread:
    """Replaces `LoopThread`. Threads take turns here, so the lock is never contended."""

    is_current = is_inside_send = is_inherited = False
    is_usable = True

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.lock = threading.RLock()
        self.post = self.loop.call_soon

    def check_not_forked(self) -> None:
        pass

    def unlocked(self, function: Callable[[], object]) -> None:
        function()

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        mailbox, task = _Mailbox(), self.loop.create_task(work)
        task.add_done_callback(mailbox.put)
        try:
            mailbox.get()
        except BaseException:
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
            self.loop.call_soon(task.cancel)
            raise
        return task.result()

    def finish(self, last: Callable[[], Coroutine[Any, Any, Any]]) -> None:
        self.run(last())


class _FutureDelivery:
    """Reports only what the future of the blocking `send` reports."""

    def __init__(self, future: Future[Any]) -> None:
        self._future = future

    @property
    def error(self) -> BaseException | None:
        return self._future.exception(0)

    def result(self) -> Any:
        return self._future.result(0)

    def when_done(self, listener: Callable[[], object]) -> None:
        self._future.add_done_callback(lambda _: listener())

    def __await__(self) -> Generator[Any, None, Any]:
        done = asyncio.Event()
        self.when_done(done.set)
        yield from done.wait().__await__()
        return self.result()


class LockstepProducer:
    """`send` runs in the loop's turn, so the buffer must not fill up."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._blocking: Any = blocking.Producer(*arguments, **options)
        self._blocking._thread = thread = _VirtualLoopThread()
        self._blocking._direct = DirectSend(self._blocking._client, thread, DeliveryFuture)
        # The program has one thread. The real ones that run its calls have ids that differ from run to run.
        self._blocking._flushing_threads = SimpleNamespace(flushing=nullcontext)

    async def __aenter__(self) -> LockstepProducer:
        await self._blocking._client.__aenter__()
        return self

    async def __aexit__(self, *exception: Any) -> None:
        await in_thread(partial(self._blocking.__exit__, *exception))

    def send(self, *arguments: Any, **options: Any) -> _FutureDelivery:
        return _FutureDelivery(self._blocking.send(*arguments, **options))

    async def flush(self) -> None:
        await in_thread(self._blocking.flush)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        block = self._blocking.transaction()
        await in_thread(block.__enter__)
        try:
            yield
        except BaseException as error:
            await in_thread(partial(block.__exit__, type(error), error, error.__traceback__))
            raise
        await in_thread(partial(block.__exit__, None, None, None))
