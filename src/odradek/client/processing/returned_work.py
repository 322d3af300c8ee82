"""Waits for the work that a handler returns, such as the delivery of a record. Its failure is the handler's failure."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from concurrent.futures import Future


def is_pending(returned: object) -> bool:
    return isinstance(returned, Future) or inspect.isawaitable(returned)


async def await_returned(returned: object) -> object:
    """Await an awaitable, a future, or those in a list or tuple, and then whatever they return."""
    while is_pending(returned):
        if isinstance(returned, Future):
            returned = await asyncio.wrap_future(returned)
        elif inspect.isawaitable(returned):
            returned = await returned
    if isinstance(returned, list | tuple):
        for part in filter(is_pending, returned):
            await await_returned(part)
    return returned


def wait_for_returned(returned: object, run: Callable[[Awaitable[object]], object] | None = None) -> object:
    """The same in a thread, where only `run` can finish an awaitable. Return the first one that is unfinished, if there is one."""
    while isinstance(returned, Future):
        returned = returned.result()
    if run is not None and inspect.isawaitable(returned):
        return run(returned)
    if isinstance(returned, list | tuple):
        for part in filter(is_pending, returned):
            if is_pending(result := wait_for_returned(part, run)):
                return result
    return returned
