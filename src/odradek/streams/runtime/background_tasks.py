"""The asyncio tasks that run alongside a worker's main loop. The failure of any of them fails the worker."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from typing import final


@final
class BackgroundTasks:
    def __init__(self, worker_name: str) -> None:
        self._name = f"{worker_name} background"
        self._tasks: list[asyncio.Task[None]] = []

    def spawn(self, stack: AsyncExitStack, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Run `work` until the stack closes."""
        task = asyncio.create_task(work, name=self._name)
        self._tasks.append(task)
        stack.push_async_callback(cancel_and_wait, task)
        return task

    def raise_failure(self) -> None:
        for task in self._tasks:
            if task.done():
                task.result()

    async def while_healthy(self, work: Coroutine[object, object, None]) -> None:
        """Wait for `work`, unless a background task fails first."""
        task = asyncio.create_task(work)
        try:
            await asyncio.wait([task, *self._tasks], return_when=asyncio.FIRST_COMPLETED)
            self.raise_failure()
            task.result()
        finally:
            await cancel_and_wait(task)


async def cancel_and_wait(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
