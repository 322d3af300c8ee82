"""Runs a connector's class methods in a separate thread and event loop, because they may query external systems and hang."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from odradek.connect.worker.recent_logs import THREAD_PREFIX

Result = TypeVar("Result")


async def isolated(call: Callable[[], Coroutine[Any, Any, Result]], timeout_s: float, connector: str) -> Result:
    """Run a coroutine in a new thread on behalf of a connector, and return its result. Its exceptions propagate.

    Raises:
        TimeoutError: the call took too long. Its thread is abandoned.
    """
    loop = asyncio.get_running_loop()
    result: asyncio.Future[Result] = loop.create_future()

    def settle(value: Result | None, error: BaseException | None) -> None:
        if result.done():
            return
        if error is not None:
            result.set_exception(error)
        else:
            result.set_result(value)  # type: ignore[arg-type]

    def run() -> None:
        value, error = None, None
        try:
            value = asyncio.run(call())
        except BaseException as raised:
            # A future rejects StopIteration, and a connector's SystemExit must not stop the worker.
            error = raised if isinstance(raised, Exception) and not isinstance(raised, StopIteration) else RuntimeError(repr(raised))
        if not loop.is_closed():
            loop.call_soon_threadsafe(settle, value, error)

    # At shutdown, this name identifies an abandoned call that may have left threads for which Python would wait.
    threading.Thread(target=run, name=f"{THREAD_PREFIX}{connector}-call", daemon=True).start()
    async with asyncio.timeout(timeout_s):
        return await result
