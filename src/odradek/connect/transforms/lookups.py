"""Lets a transformation query a server without blocking the worker's event loop. Only source connectors support this."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar

from odradek.base.errors import OdradekError

Result = TypeVar("Result")


class LookupNeeded(OdradekError):
    """Raised by `apply`. The task calls `load` in a thread and transforms the record again; an error from `load` fails the task."""

    def __init__(self, load: Callable[[], None]) -> None:
        super().__init__("the transformation must query its server first")
        self.load = load


async def after_lookups(attempt: Callable[[], Result], error: Exception) -> Result | Exception:
    """Perform the lookups that `attempt` needs, after it raised `error`. Return its result, or its first other error."""
    while isinstance(error, LookupNeeded):
        await asyncio.to_thread(error.load)
        try:
            return attempt()
        except Exception as next_error:  # any converter or transformation error
            error = next_error
    return error
