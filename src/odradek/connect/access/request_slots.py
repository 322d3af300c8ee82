"""Limits the costly requests that one user has in progress."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, final

from odradek.web.refusal import HttpRefusal

# Tools such as Terraform submit ten connectors concurrently, so some requests may wait.
WAITING_MAX: Final = 16


@final
class RequestSlots:
    def __init__(self, running_max: int) -> None:
        self._running_max = running_max
        self._slots: dict[str, asyncio.Semaphore] = {}
        self._counts: Counter[str] = Counter()

    @asynccontextmanager
    async def held(self, principal: str) -> AsyncIterator[None]:
        """Raises HttpRefusal if too many requests of this user are waiting."""
        if self._counts[principal] >= self._running_max + WAITING_MAX:
            message = f"This user has too many requests in progress (user.requests.max={self._running_max}); retry when they have ended"
            raise HttpRefusal(429, message, headers={"Retry-After": "1"})
        self._counts[principal] += 1
        try:
            async with self._slots.setdefault(principal, asyncio.Semaphore(self._running_max)):
                yield
        finally:
            self._counts[principal] -= 1
            if not self._counts[principal]:
                del self._counts[principal], self._slots[principal]
