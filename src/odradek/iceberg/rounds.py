"""Runs the rounds of a node's tables so that one that waits for an outside service delays no other.

Rounds take turns, because each can hold a whole commit in memory. A round that leaves the process idle is waiting for the catalog, the
warehouse or a broker. It passes its turn on, and continues in the background.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, final

# The most rounds that are in progress. Each needs a thread.
ROUNDS_MAX: Final = 32
# No further round starts while those that wait hold this much data.
HELD_BYTES_MAX: Final = 512 << 20
IDLE_CHECK_S: Final = 1.0
# The process is idle if it uses less than this share of a core.
IDLE_CPU_RATIO: Final = 0.05


@final
class Rounds:
    """A topic has at most one round. `held_bytes` returns the size of the records that all rounds hold."""

    def __init__(
        self,
        held_bytes: Callable[[], int],
        cpu_s: Callable[[], float] = time.process_time,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._held_bytes = held_bytes
        self._cpu_s = cpu_s
        self._now_s = now_s
        self._turn = asyncio.Lock()
        self._tasks: dict[str, asyncio.Task[None]] = {}
        # When each round in progress, and when any round, last completed a step.
        self._step_s: dict[str, float] = {}
        self._latest_step_s = now_s()

    def start(self, topic: str, work: Callable[[], Awaitable[None]]) -> None:
        """Queue a round, unless the topic has one. `work` must handle its own errors."""
        if topic not in self._tasks:
            self._tasks[topic] = asyncio.create_task(self._run(topic, work), name=f"table of {topic}")

    def on_step(self, topic: str) -> None:
        """The topic's round has made progress. Its thread may call this too."""
        self._step_s[topic] = self._latest_step_s = self._now_s()

    def waits_s(self) -> dict[str, float]:
        """For how long each round has made no progress. A queued round makes progress with those before it."""
        now_s = self._now_s()
        return {topic: now_s - self._step_s.get(topic, self._latest_step_s) for topic in self._tasks}

    async def _run(self, topic: str, work: Callable[[], Awaitable[None]]) -> None:
        try:
            async with self._turn:
                self.on_step(topic)
                running = asyncio.ensure_future(work())
                await self._hold_turn(running)
            await running
        finally:
            del self._tasks[topic]
            self._step_s.pop(topic, None)

    async def _hold_turn(self, running: asyncio.Future[None]) -> None:
        while not running.done():
            before_s = self._cpu_s()
            await asyncio.wait([running], timeout=IDLE_CHECK_S)
            is_idle = self._cpu_s() - before_s < IDLE_CPU_RATIO * IDLE_CHECK_S
            if is_idle and len(self._step_s) < ROUNDS_MAX and self._held_bytes() < HELD_BYTES_MAX:
                return
