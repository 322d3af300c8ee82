"""Runs a writer's expiry (`expiry.py`) in the background. No failure of it delays a point.

A bucket with a retention policy can reject deletions for weeks. Each run lists the whole bucket, so only the one rejected deletion is
retried, and the next run follows once that has succeeded, or after the next base.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import suppress
from typing import Final, final

from odradek.backup.errors import BackupError, DeletionFailed
from odradek.backup.expiry import expire, first_needed_base
from odradek.backup.names import ObjectName
from odradek.backup.reader import HistoryReader
from odradek.backup.trouble import NO_TROUBLE, Trouble
from odradek.backup.window import WINDOW_MS_DEFAULT
from odradek.base.backoff import Backoff
from odradek.buckets.bucket import Bucket
from odradek.protocol.standby import BACKUP_NOT_EXPIRING
from odradek.storage.tiered.store import StoreError

RETRY_S: Final = Backoff(0.25, 3_600.0)


@final
class Expirer:
    """`list_history` blocks, and lists the bucket at `url`."""

    def __init__(self, url: str, bucket: Bucket, threads: Executor, list_history: Callable[[], HistoryReader]) -> None:
        self._url = url
        self._bucket = bucket
        self._threads = threads
        self._list_history = list_history
        self._current_base: ObjectName | None = None
        self._is_due = asyncio.Event()
        self._failures_count = 0
        self.window_ms = WINDOW_MS_DEFAULT
        # Expiry waits until this time on the event loop's clock, so that an operator can undo a shorter window.
        self.held_until_s = 0.0
        self.trouble = NO_TROUBLE
        # The oldest base that the last run has kept for the window. If it is gone, something else has deleted it.
        self.first_base: ObjectName | None = None
        self._missing_base: ObjectName | None = None

    def request(self, current_base: ObjectName) -> None:
        """Call it after each base, and after each change of the window."""
        self._current_base = current_base
        self._is_due.set()

    async def run(self) -> None:
        """Run until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            await self._is_due.wait()
            while (held_s := self.held_until_s - loop.time()) > 0:
                await asyncio.sleep(max(held_s, 0.001))
            self._is_due.clear()
            try:
                await loop.run_in_executor(self._threads, self._expire, self.window_ms)
            except DeletionFailed as failure:
                remedy = "Allow the service to delete objects, or set a window that is longer than the bucket's retention policy"
                self.trouble = Trouble(f"a deletion has failed: {failure}. {remedy}", BACKUP_NOT_EXPIRING)
                await self._retry_deletion(failure.name)
            except BackupError as error:
                text = f"{error}. A damaged object blocks expiry until it has left the window"
                self.trouble = Trouble(text, BACKUP_NOT_EXPIRING, ("backup", "verify", self._url))
            except StoreError as error:
                self.trouble = Trouble(str(error), BACKUP_NOT_EXPIRING)
                await self._back_off()
                self._is_due.set()
            else:
                self.trouble, self._failures_count = NO_TROUBLE, 0

    def _expire(self, started_with_ms: int) -> None:
        """The call blocks. It must use neither a window that is still held, nor one that was lengthened during the listing."""
        current_base = self._current_base
        assert current_base is not None
        reader = self._list_history()
        window_ms = max(started_with_ms, self.window_ms)
        # A missing base stays for one more run, so that the watch reports it.
        is_newly_missing = self.first_base not in (None, self._missing_base, *reader.history.bases)
        if is_newly_missing:
            self._missing_base = self.first_base
        else:
            self.first_base = first_needed_base(reader.history, window_ms)
        expire(reader, window_ms, current_base)

    async def _retry_deletion(self, name: str) -> None:
        """A new request ends this, because the window may have grown."""
        await self._back_off()
        while not self._is_due.is_set():
            try:
                await asyncio.get_running_loop().run_in_executor(self._threads, self._bucket.delete, [name])
                self._is_due.set()
            except StoreError:
                await self._back_off()

    async def _back_off(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(RETRY_S.delay(self._failures_count)):
                await self._is_due.wait()
        self._failures_count += 1
