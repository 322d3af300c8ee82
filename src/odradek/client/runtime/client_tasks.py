"""The background tasks of a producer or consumer.

If a task fails unexpectedly, callers get its error instead of waiting forever.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, final

from odradek.client.errors import ClientError

log = logging.getLogger("odradek.client")


class ClientBroken(ClientError):
    """A bug in the client has stopped it. `__cause__` is the original error."""


def report_failure(task_name: str, error: BaseException) -> ClientBroken:
    """Log the unexpected error of a background task, and return the error for the application."""
    log.error("the client has failed", exc_info=error, extra={"task": task_name})
    failure = ClientBroken(f"the client has failed: its task {task_name!r} raised {type(error).__name__}: {error}")
    failure.__cause__ = error
    return failure


@final
class ClientTasks:
    """`on_failure` passes the error to waiting callers. `check` raises it for later ones."""

    __slots__ = ("_on_failure", "_tasks", "failure")

    def __init__(self, on_failure: Callable[[ClientError], None]) -> None:
        self._on_failure = on_failure
        # Tasks are cancelled in the order in which they were started.
        self._tasks: dict[asyncio.Task[None], None] = {}
        self.failure: ClientError | None = None

    def begin(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run `work` as a background task."""
        task = asyncio.create_task(work, name=name)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)
        return task

    def check(self) -> None:
        """Raises ClientBroken if a task has failed."""
        if self.failure is not None:
            raise self.failure

    async def end(self) -> None:
        """Cancel all tasks and wait for them to finish."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.pop(task, None)
        error = None if task.cancelled() else task.exception()
        if error is None or self.failure is not None:
            return
        self.failure = report_failure(task.get_name(), error)
        self._on_failure(self.failure)
