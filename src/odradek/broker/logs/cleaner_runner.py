"""One cleaning of one log after another, from the plan to the new segments in their places. Loaded when there is something to compact."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager
from functools import partial
from typing import Final, NamedTuple, final

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.cleaner_pace import CleanerPace, CleaningStopped
from odradek.broker.logs.cleaner_process import CleanerProcesses, CleaningElsewhere
from odradek.broker.logs.cleaner_thread import Outcome, in_thread
from odradek.config.broker.log_settings import (
    LOG_CLEANER_DEDUPE_BUFFER_SIZE,
    LOG_CLEANER_IO_BUFFER_LOAD_FACTOR,
    LOG_CLEANER_IO_BUFFER_SIZE,
    LOG_CLEANER_THREADS,
)
from odradek.storage.cleaner.cleanable import DirtyLog
from odradek.storage.cleaner.cleaning import CleanerMemory, Cleaning, discard
from odradek.storage.cleaner.plan import CleaningPlan, plan_cleaning
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.errors import is_shortage
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.log.log import Log
from odradek.storage.log.replacement import SegmentReplacement, begin_replacement

# Blocks are no smaller, whatever the buffers of all threads come to.
BLOCK_BYTES_MIN: Final = 64 << 10
# When a step that cannot be left out finds no room, it is tried again after this time.
RETRY_S: Final = 1.0


class Cleaned(NamedTuple):
    """Up to where the log is clean."""

    end_offset: int
    statistics: CleaningStatistics


@final
class Workshop:
    """That of one node."""

    def __init__(self, threads: Executor, configuration: DynamicConfiguration) -> None:
        self.processes = CleanerProcesses()
        self._threads = threads
        self._configuration = configuration

    async def clean(self, dirty: DirtyLog, now_ms: int, secret: int, pace: CleanerPace) -> Cleaned | None:
        """Clean a log; None if it has changed in a way that makes it useless.

        Raises:
            CleaningStopped: `pace` says so, or the log was cut, deleted or moved, or lost its disk.
            CorruptRecords, CorruptIndex: a segment is damaged.
            CleanerEnded: its process was killed.
            OSError, StorageFailure: the disk failed, or has no room.
        """
        plan = plan_cleaning(dirty, now_ms)
        try:
            with self._cleaning(plan, secret, pace) as cleaning:
                is_clean = await self._clean_all(dirty.log, plan, cleaning, pace)
        except Exception as error:
            if plan.is_outdated(dirty.log):
                raise CleaningStopped from error
            raise
        return Cleaned(cleaning.end_offset, cleaning.statistics) if is_clean else None

    @contextmanager
    def _cleaning(self, plan: CleaningPlan, secret: int, pace: CleanerPace) -> Iterator[Cleaning | CleaningElsewhere]:
        """In another process, where that can see the files."""
        if isinstance(plan.filesystem, RealFileSystem):
            with self.processes.lend() as process:
                yield CleaningElsewhere(process, plan, self._memory(), pace, secret)
        else:
            yield Cleaning(plan, self._memory(), pace, secret)

    async def _clean_all(self, held: Log, plan: CleaningPlan, cleaning: Cleaning | CleaningElsewhere, pace: CleanerPace) -> bool:
        """Both passes."""
        await self._in_thread(pace, cleaning.read_keys)
        if cleaning.end_offset <= plan.first_dirty_offset:
            return False
        for group in await self._in_thread(pace, cleaning.groups):
            made = await self._in_thread(pace, partial(cleaning.clean, group))
            sizes = {base_offset: plan.size_by_segment[base_offset] for base_offset in group}
            replacement: SegmentReplacement | None = None
            try:
                replacement = None if plan.is_outdated(held) else begin_replacement(held, made, sizes)
            finally:
                if replacement is None:
                    discard(made)
            if replacement is None or not await self._put_in_place(replacement, pace):
                return False
        return not plan.is_outdated(held)

    async def _put_in_place(self, replacement: SegmentReplacement, pace: CleanerPace) -> bool:
        """Let a new segment take its place; False if the log was cut meanwhile."""
        await self._surely(pace, replacement.sync)
        if not replacement.switch():
            return False
        await self._surely(pace, replacement.retire)
        replacement.name_batches()
        await self._surely(pace, replacement.sync)
        replacement.end()
        return True

    async def _surely(self, pace: CleanerPace, step: Callable[[], None]) -> None:
        """Do a step that others depend on, as soon as there is room for it."""
        while True:
            try:
                return await self._in_thread(pace, step)
            except OSError as error:
                if not is_shortage(error):
                    raise
            await asyncio.sleep(RETRY_S)

    async def _in_thread(self, pace: CleanerPace, work: Callable[[], Outcome]) -> Outcome:
        return await in_thread(self._threads, pace, work)

    def _memory(self) -> CleanerMemory:
        configuration = self._configuration
        threads = max(1, configuration[LOG_CLEANER_THREADS])
        return CleanerMemory(
            keys_bytes=configuration[LOG_CLEANER_DEDUPE_BUFFER_SIZE] // threads,
            load_factor=configuration[LOG_CLEANER_IO_BUFFER_LOAD_FACTOR],
            block_bytes=max(BLOCK_BYTES_MIN, configuration[LOG_CLEANER_IO_BUFFER_SIZE] // threads // 2),
        )
