"""Lets `Consumer.close` end requests that other tasks are waiting for."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar, final

from odradek.client.consumer.errors import ConsumerClosed

Result = TypeVar("Result")


@final
class ExpiringCalls:
    """Calls that raise ConsumerClosed at a common deadline, which can be set while they run."""

    def __init__(self) -> None:
        self._deadline_s: float | None = None
        self._scopes: dict[asyncio.Timeout, None] = {}

    async def run(self, work: Coroutine[Any, Any, Result]) -> Result:
        """Run `work` in the caller's task."""
        if self._deadline_s is not None and self._deadline_s <= asyncio.get_running_loop().time():
            work.close()
            raise ConsumerClosed
        scope = asyncio.timeout_at(self._deadline_s)
        try:
            async with scope:
                self._scopes[scope] = None
                return await work
        except TimeoutError:
            if scope.expired():
                raise ConsumerClosed("the consumer was closed before the broker responded") from None
            raise
        finally:
            self._scopes.pop(scope, None)

    def expire_at(self, deadline_s: float) -> None:
        """Set the deadline, in the time of the running loop, for running and future calls."""
        self._deadline_s = deadline_s
        for scope in self._scopes:
            if not scope.expired():
                scope.reschedule(deadline_s)

    async def end(self) -> None:
        """End all calls now, and give them a turn to unwind."""
        self.expire_at(asyncio.get_running_loop().time())
        if self._scopes:
            await asyncio.sleep(0)
