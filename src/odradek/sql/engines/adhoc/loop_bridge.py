"""Lets a query's thread wait for work on the event loop, and stop waiting when the query is cancelled."""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import suppress
from typing import Any, Final, TypeVar, final

from odradek.sql.engines.adhoc.run import Run

T = TypeVar("T")

_CHECK_INTERVAL_S: Final = 0.1


@final
class LoopBridge:
    def __init__(self, loop: asyncio.AbstractEventLoop, run: Run) -> None:
        self._loop = loop
        self._run = run
        self._readers: set[concurrent.futures.Future[None]] = set()

    def call(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the loop and return its result. Raises QueryCancelled."""
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            while not concurrent.futures.wait([future], _CHECK_INTERVAL_S).done:
                self._run.check()
            return future.result()
        finally:
            self._cancel(future)

    def iterate(self, start: Callable[[], AsyncIterator[T]]) -> Iterator[T]:
        """Yield the items of an asynchronous iterator, which `start` creates on the loop. It runs at most two items ahead."""
        # A list holds an item, and an empty one marks the end.
        queue: asyncio.Queue[list[T] | Exception] = asyncio.Queue(1)

        async def read() -> None:
            try:
                items = start()
                try:
                    async for item in items:
                        await queue.put([item])
                finally:
                    if hasattr(items, "aclose"):
                        await items.aclose()
            except Exception as error:
                await queue.put(error)
            else:
                await queue.put([])

        reader = asyncio.run_coroutine_threadsafe(read(), self._loop)
        self._readers.add(reader)
        try:
            while received := self.call(queue.get()):
                if isinstance(received, Exception):
                    raise received
                yield received[0]
        finally:
            self._readers.discard(reader)
            self._cancel(reader)

    def close(self) -> None:
        """Stop the iterators that were left unfinished."""
        for reader in list(self._readers):
            self._cancel(reader)

    def _cancel(self, future: concurrent.futures.Future[Any]) -> None:
        # The loop may have been closed, which has cancelled its tasks already.
        with suppress(RuntimeError):
            future.cancel()
