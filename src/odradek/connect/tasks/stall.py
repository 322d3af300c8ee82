"""Shows in a task's status that it is retrying and makes no progress."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.client.errors import ClientError
from odradek.connect.tasks.host import Host

# A single failure, such as a connection that the server has closed, is not worth two status records.
FAILURES_MIN: Final = 2
INTERVAL_S_MIN: Final = 0.1
HEARTBEAT_S: Final = 5.0
# An unreachable cluster must not delay the report for long.
RECREATION_S_MAX: Final = 3.0


@final
class Stall:
    """Counts consecutive transient failures, and sends heartbeats, because a task that hangs cannot report anything itself."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.failures = 0
        self._heartbeat_due_s = 0.0

    def on_turn(self) -> None:
        if (now_s := time.monotonic()) >= self._heartbeat_due_s:
            self._heartbeat_due_s = now_s + HEARTBEAT_S
            self._host.on_heartbeat()

    def on_failure(self, error: Exception) -> None:
        self.failures += 1
        # Each power of two refreshes the reason, so a long outage writes few status records.
        if self.failures >= FAILURES_MIN and self.failures.bit_count() == 1:
            self._host.on_stalled(str(error))

    def on_success(self) -> None:
        if self.failures >= FAILURES_MIN:
            self._host.on_stalled(None)
        self.failures = 0


async def watch_writes(
    pending: Callable[[], object], interval_s: float, host: Host, recreate_topics: Callable[[], Awaitable[None]]
) -> None:
    """Report a write that stays unacknowledged. A source's producer retries without limit, so no error would show it.

    The write may wait for a deleted topic, which a broker does not create automatically if it had its own settings.
    """
    stall, previous = Stall(host), None
    while True:
        await asyncio.sleep(max(interval_s, INTERVAL_S_MIN))
        if (current := pending()) is not None and current == previous:
            reason = "Kafka has not acknowledged its records; check the leaders and the ISR of its topics"
            try:
                async with asyncio.timeout(RECREATION_S_MAX):
                    await recreate_topics()
            except TimeoutError, ClientError:
                pass
            except OdradekError as error:
                reason = f"its records wait for a deleted topic, which it cannot create: {error}"
            stall.on_failure(TimeoutError(reason))
        else:
            stall.on_success()
        previous = current
