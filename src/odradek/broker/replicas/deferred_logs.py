"""Creates and deletes the logs that the partition registry has deferred, a few in each turn, so that other clients are served."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import final

from odradek.broker.replicas.registry import PartitionRegistry


@final
class DeferredLogs:
    """The registry defers logs only while `run` is running."""

    __slots__ = ("_created", "_forget_former_logs", "_partitions", "_work")

    def __init__(self, partitions: PartitionRegistry, forget_former_logs: Callable[[], Awaitable[None]]) -> None:
        """`forget_former_logs` runs `LogDirectories.forget_former_logs` in a pool."""
        self._forget_former_logs = forget_former_logs
        self._partitions = partitions
        self._work = asyncio.Event()
        self._created = asyncio.Event()

    async def run(self) -> None:
        """Create deferred logs until cancelled. Logs that are left then are created at the next start."""
        self._partitions.on_deferred = self._work.set
        try:
            while True:
                self._work.clear()
                while self._partitions.deferred_count or self._partitions.has_deferred_deletions:
                    await asyncio.sleep(0)
                    # Deletions come first, so that the logs that reuse their names share one rewrite of the checkpoints.
                    if self._partitions.has_deferred_deletions:
                        self._partitions.delete_deferred()
                        continue
                    if self._partitions.is_next_blocked:
                        # If the disk is full, the creation fails and is retried like any other.
                        await self._forget_former_logs()
                    self._partitions.create_deferred()
                    self._notify()
                await self._work.wait()
        finally:
            self._partitions.on_deferred = None
            # An offline log would prevent a clean shutdown.
            while self._partitions.has_deferred_deletions:
                self._partitions.delete_deferred()
            self._notify()

    async def wait(self) -> None:
        """Wait for the logs that are deferred now. Logs that are deferred later do not prolong the wait."""
        partitions = self._partitions
        target = partitions.undeferred_total + partitions.deferred_count
        while partitions.undeferred_total < target and partitions.on_deferred is not None:
            await self._created.wait()

    def _notify(self) -> None:
        self._created.set()
        self._created.clear()
