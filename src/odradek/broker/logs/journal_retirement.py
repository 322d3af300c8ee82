"""Decides when a journal's files are retired, and runs that in the disk pool (`storage.journal.retirement`)."""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.events import wait_for_event
from odradek.storage.journal.journal import Journal

RETIREMENT_AGE_MS: Final = 30_000
RETIREMENT_BYTES: Final = 64 << 20
# How often a journal checks for a full disk, and the pause before a retirement is retried.
CHECK_S: Final = 1.0
# Preparing a flush writes the log's index entries on the event loop.
LOGS_PER_TURN_MAX: Final = 16


@final
class JournalRetirement:
    """The retirements of one journal."""

    def __init__(self, journal: Journal, clock: Clock, pool: Executor) -> None:
        self._journal = journal
        self._clock = clock
        self._pool = pool
        self._is_large = asyncio.Event()
        self._has_removal = False
        # When the oldest content may have been written, on the monotonic clock. What a crash has left is overdue.
        self._started_ms = clock.monotonic_ms() - RETIREMENT_AGE_MS

    def check_size(self) -> None:
        """Call this after each round."""
        if self._journal.size >= RETIREMENT_BYTES:
            self._is_large.set()

    def note_removal(self, path: str) -> None:
        """A deleted segment or log is being removed. Its records may have been erased, so they must leave the journal too."""
        if path.startswith(f"{self._journal.directory.path}/"):
            self._has_removal = True

    async def run(self) -> None:
        """Retire the journal's files whenever that is due, until cancelled or the directory is offline."""
        journal = self._journal
        while journal.directory.is_online:
            now_ms = self._clock.monotonic_ms()
            if self._has_removal:
                self._has_removal = False
                self._started_ms = now_ms - RETIREMENT_AGE_MS
            is_due = now_ms - self._started_ms >= RETIREMENT_AGE_MS or journal.size >= RETIREMENT_BYTES or journal.needs_space
            if not journal.is_empty and is_due and not await self._retire():
                await asyncio.sleep(CHECK_S)
                continue
            if journal.is_empty or is_due:
                self._started_ms = now_ms
            self._is_large.clear()
            await wait_for_event(self._is_large, CHECK_S)

    async def _retire(self) -> bool:
        """Returns False if the files are still needed."""
        journal = self._journal
        if journal.unreplayed:
            return False
        loop = asyncio.get_running_loop()
        retirement = journal.begin_retirement()
        is_complete = True
        for count, backlog in enumerate(retirement.logs, 1):
            is_complete &= retirement.prepare(backlog)
            if count % LOGS_PER_TURN_MAX == 0:
                await asyncio.sleep(0)
        await loop.run_in_executor(self._pool, retirement.flushes.run)
        is_complete &= not retirement.flushes.end()
        if not is_complete or not journal.directory.is_online or not journal.release_files(retirement):
            return False
        try:
            await loop.run_in_executor(self._pool, retirement.remove)
        except OSError as error:
            journal.note_failed_removal(error)
            return False
        journal.end_retirement(retirement)
        return True
