"""Flushes the metadata log, one fsync at a time. Records appended during a flush share the next one.

Appended records can no longer be rejected, so a flush that cannot get a file descriptor retries until it can. If the log is truncated
during a flush, its result is ignored (`raft.log_cuts`) and another flush follows.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import AbstractContextManager
from typing import Final, final

from odradek.raft.log_cuts import LogCuts
from odradek.raft.metadata_log import MetadataLog
from odradek.storage.errors import NoDescriptors

log = logging.getLogger(__name__)

# The retry backoff when file descriptors run out.
SHORTAGE_RETRY_S: Final = 0.2


@final
class MetadataFlush:
    """`on_flushed` receives the offset up to which the log is durable. Disk errors are raised inside `failing()`."""

    __slots__ = ("_cuts", "_failing", "_is_closed", "_is_flushing", "_log", "_loop", "_on_flushed", "_pool")

    def __init__(
        self,
        metadata_log: MetadataLog,
        pool: Executor,
        cuts: LogCuts,
        *,
        on_flushed: Callable[[int], None],
        failing: Callable[[], AbstractContextManager[None]],
    ) -> None:
        self._log = metadata_log
        self._pool = pool
        self._cuts = cuts
        self._loop = asyncio.get_running_loop()
        self._on_flushed = on_flushed
        self._failing = failing
        self._is_flushing = False
        self._is_closed = False

    def begin(self) -> None:
        """Flush all appended records, after the flush in progress if there is one."""
        if not self._is_flushing:
            self._flush()

    def close(self) -> None:
        """Ignore the results of flushes from now on."""
        self._is_closed = True

    def _flush(self) -> None:
        self._is_flushing = True
        end_offset, cut_count = self._log.end_offset, self._cuts.count
        try:
            work = self._log.begin_flush()
        except NoDescriptors as error:
            self._flush_later(error)
            return
        if work is None:
            self._end(end_offset, cut_count)
            return

        def done(task: asyncio.Future[None]) -> None:
            if self._is_closed:
                return
            with self._failing():
                try:
                    task.result()
                    self._log.end_flush(work)
                    self._end(end_offset, cut_count)
                except NoDescriptors as error:
                    self._flush_later(error)

        self._loop.run_in_executor(self._pool, work.run).add_done_callback(done)

    def _flush_later(self, error: NoDescriptors) -> None:
        log.warning(
            "metadata log is waiting for a free file descriptor",
            extra={"reason": str(error), "help": "raise the limit (ulimit -n, LimitNOFILE=), or lower max.connections"},
        )
        self._loop.call_later(SHORTAGE_RETRY_S, self._flush_again)

    def _flush_again(self) -> None:
        if not self._is_closed:
            with self._failing():
                self._flush()

    def _end(self, end_offset: int, cut_count: int) -> None:
        self._is_flushing = False
        is_current = self._cuts.is_current(cut_count)
        if is_current:
            self._on_flushed(end_offset)
        if self._is_flushing or self._cuts.is_pending:
            # A pending truncation starts its own flush.
            return
        if not is_current or self._log.end_offset > end_offset:
            self._flush()
