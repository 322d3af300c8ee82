"""Runs one cleaning of a log, from the plan to the replaced segments. Imported when there is first something to compact."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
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
from odradek.storage.cleaner.removal_bounds import RemovalBounds
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.errors import is_shortage
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.files.guarded_filesystem import GuardedFileSystem
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease
from odradek.storage.log.replacement import SegmentReplacement, begin_replacement
from odradek.storage.segment.segment import Segment

# The smallest read buffer, however many threads share `log.cleaner.io.buffer.size`.
BLOCK_BYTES_MIN: Final = 64 << 10
# The delay before a step of a replacement is retried on a full disk.
RETRY_S: Final = 1.0


class Cleaned(NamedTuple):
    """The result of a cleaning: the log is clean up to `end_offset`."""

    end_offset: int
    statistics: CleaningStatistics


@final
class CleanerRunner:
    """Runs the cleanings of one node."""

    def __init__(self, threads: Executor, configuration: DynamicConfiguration) -> None:
        self.processes = CleanerProcesses()
        self._threads = threads
        self._configuration = configuration

    async def clean(
        self, dirty: DirtyLog, lease: Lease, now_ms: int, secret: int, pace: CleanerPace, *, bounds: RemovalBounds
    ) -> Cleaned | None:
        """Clean a log under a granted lease. Returns None if the cleaning made no progress or was abandoned.

        Raises:
            CleaningStopped: the lease was revoked.
            CorruptRecords, CorruptIndex: a segment is damaged.
            CleanerEnded: the cleaner process was killed.
            OSError, StorageFailure: the disk failed or is full.
        """
        plan = plan_cleaning(dirty, now_ms, bounds)
        with self._cleaning(plan, secret, pace) as cleaning:
            groups = await self._read_keys(lease, cleaning, pace)
            if cleaning.end_offset <= plan.first_dirty_offset:
                return None
            for group in groups:
                made = await self._read_log(lease, pace, partial(cleaning.clean, group))
                sizes = {base_offset: plan.size_by_segment[base_offset] for base_offset in group}
                if not await self._replace(dirty.log, lease, made, sizes, pace):
                    return None
        return None if lease.is_revoked else Cleaned(cleaning.end_offset, cleaning.statistics)

    @contextmanager
    def _cleaning(self, plan: CleaningPlan, secret: int, pace: CleanerPace) -> Iterator[Cleaning | CleaningElsewhere]:
        """Clean in a separate process, unless the files exist only in this one's memory."""
        filesystem = plan.filesystem.unguarded if isinstance(plan.filesystem, GuardedFileSystem) else plan.filesystem
        if isinstance(filesystem, RealFileSystem):
            with self.processes.lend() as process:
                yield CleaningElsewhere(process, plan, self._memory(), pace, secret)
        else:
            yield Cleaning(plan, self._memory(), pace, secret)

    async def _read_keys(self, lease: Lease, cleaning: Cleaning | CleaningElsewhere, pace: CleanerPace) -> Sequence[Sequence[int]]:
        """Run the first pass. Returns the groups of segments that the second pass rewrites."""
        await self._read_log(lease, pace, cleaning.read_keys)
        return await self._read_log(lease, pace, cleaning.groups)

    async def _read_log(self, lease: Lease, pace: CleanerPace, work: Callable[[], Outcome]) -> Outcome:
        """Run a step that opens segments by name. After a revocation they may be gone or shorter, which is no fault of the disk."""
        try:
            return await in_thread(self._threads, pace, work)
        except Exception as error:
            if lease.is_revoked:
                raise CleaningStopped from error
            raise

    async def _replace(self, held: Log, lease: Lease, made: Segment, size_by_segment: Mapping[int, int], pace: CleanerPace) -> bool:
        """Replace the old segments with `made`. Returns False if the log keeps its old segments."""
        replacement: SegmentReplacement | None = None
        try:
            replacement = begin_replacement(held, lease, made, size_by_segment)
        finally:
            if replacement is None:
                discard(made)
        if replacement is None:
            return False
        await self._complete(replacement.sync, pace)
        if not replacement.switch():
            return False
        await self._complete(replacement.retire, pace)
        await self._complete(replacement.name_batches)
        await self._complete(replacement.sync, pace)
        await self._complete(replacement.end)
        return True

    async def _complete(self, step: Callable[[], None], pace: CleanerPace | None = None) -> None:
        """Run a step of a replacement, retrying while the disk is full. The step runs in a thread if `pace` is given."""
        while True:
            try:
                return step() if pace is None else await in_thread(self._threads, pace, step)
            except OSError as error:
                if not is_shortage(error):
                    raise
            await asyncio.sleep(RETRY_S)

    def _memory(self) -> CleanerMemory:
        configuration = self._configuration
        threads = max(1, configuration[LOG_CLEANER_THREADS])
        return CleanerMemory(
            keys_bytes=configuration[LOG_CLEANER_DEDUPE_BUFFER_SIZE] // threads,
            load_factor=configuration[LOG_CLEANER_IO_BUFFER_LOAD_FACTOR],
            block_bytes=max(BLOCK_BYTES_MIN, configuration[LOG_CLEANER_IO_BUFFER_SIZE] // threads // 2),
        )
