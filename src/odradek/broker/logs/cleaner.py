"""Compacts the logs of a node whose `cleanup.policy` says so, as long as it runs (`LogCleaner.java`, `LogCleanerManager.java`).

`storage.cleaner` knows what to clean and how; this is when. `log.cleaner.threads` logs are cleaned at a time, the dirtiest first. A
cleaning reads and writes in a process of its own, for which a thread waits, or in that thread where nobody else can see the files. The
loop only says what there is, and puts each new segment into its place.

A log that cannot be cleaned, because a segment is damaged, is set aside and logged; the others go on. A disk that fails takes its
directory offline, and one without room has the log tried again later.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.errors import OdradekError, StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.broker.background import Tasks
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.cleaner_pace import CleanerEnded, CleanerPace, CleaningStopped, IoThrottle
from odradek.broker.logs.cleaner_thread import in_thread
from odradek.config.broker.log_settings import (
    LOG_CLEANER_BACKOFF_MS,
    LOG_CLEANER_ENABLE,
    LOG_CLEANER_IO_MAX_BYTES_PER_SECOND,
    LOG_CLEANER_THREADS,
)
from odradek.config.resource_type import ResourceType
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.storage.cleaner.cleanable import DirtyLog, dirtiest, dirty_log, roll_if_overdue
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.errors import NoRoom, is_shortage
from odradek.storage.log.log import Log

if TYPE_CHECKING:
    from odradek.broker.logs.cleaner_runner import Workshop

log = logging.getLogger("odradek.broker.log_cleaner")

# No more threads than this are ever made, whatever is set.
THREADS_MAX: Final = 64
# Logs that are looked at in one turn of the loop.
LOGS_PER_TURN: Final = 32
# Who waits for the end of a cleaning looks this often.
STOP_LOOK_S: Final = 0.01


@final
class LogCleaner:
    """The cleanings of one node. `statistics` are of the last one, `dirtiest_ratio` is of the last look."""

    def __init__(
        self,
        logs: LogDirectories,
        configuration: DynamicConfiguration,
        clock: Clock,
        rng: random.Random,
        tasks: Tasks,
        given: Executor | None = None,
    ) -> None:
        """With `given`, a pool that somebody gave to the node, everything is done there, and nobody sleeps."""
        self._logs = logs
        self._configuration = configuration
        self._clock = clock
        self._rng = rng
        self._tasks = tasks
        self._threads = given or ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="odradek-cleaner")
        self._owns_threads = given is None
        self._sleep: Callable[[float], None] = time.sleep if given is None else _do_not_sleep
        self._throttle = IoThrottle(lambda: configuration[LOG_CLEANER_IO_MAX_BYTES_PER_SECOND], lambda: clock.monotonic_ms() / 1000)
        self._workshop: Workshop | None = None
        self._wake = asyncio.Event()
        self._paces: dict[TopicPartition, CleanerPace] = {}
        self._paused: set[TopicPartition] = set()
        self._uncleanable: dict[TopicPartition, Log] = {}
        # When logs are tried again for which there was no room, or that were cut meanwhile.
        self._postponed_ms: dict[TopicPartition, int] = {}
        self.statistics = CleaningStatistics()
        self.dirtiest_ratio = 0.0
        self.delay_ms_max = 0
        self.last_look_ms = clock.monotonic_ms()
        self.last_duration_ms = 0

    async def run(self) -> None:
        """Clean what is due until cancelled."""
        while True:
            self._wake.clear()
            if self._has_thread_to_spare():
                dirty = await self._look()
                if dirty is not None:
                    self._begin(dirty)
                    continue
            await self._end_idle_processes()
            try:
                async with asyncio.timeout(self._configuration[LOG_CLEANER_BACKOFF_MS] / 1000):
                    await self._wake.wait()
            except TimeoutError:
                continue

    async def close(self) -> None:
        """End what is under way; nothing is lost of it but time. `run` has been cancelled."""
        while self._paces:
            for pace in self._paces.values():
                pace.is_stopped = True
            await asyncio.sleep(STOP_LOOK_S)
        await self._end_idle_processes()
        if self._owns_threads:
            self._threads.shutdown(wait=False)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """A topic's settings may ask for a cleaning now."""
        if any(resource.type == ResourceType.TOPIC for resource in delta.configs.changed):
            self._wake.set()

    def uncleanable(self) -> Iterator[Log]:
        """The logs that were set aside."""
        for partition, held in list(self._uncleanable.items()):
            if self._logs.get(partition) is held:
                yield held
            else:
                del self._uncleanable[partition]

    @asynccontextmanager
    async def paused(self, partition: TopicPartition) -> AsyncIterator[None]:
        """Nobody replaces segments of the log meanwhile. A cleaning under way is given up."""
        self._paused.add(partition)
        try:
            while partition in self._paces:
                self._paces[partition].is_stopped = True
                await asyncio.sleep(STOP_LOOK_S)
            yield
        finally:
            self._paused.discard(partition)

    async def _end_idle_processes(self) -> None:
        if self._workshop is not None and self._workshop.processes.has_idle():
            await asyncio.get_running_loop().run_in_executor(self._threads, self._workshop.processes.end_idle)

    def _has_thread_to_spare(self) -> bool:
        threads = self._configuration[LOG_CLEANER_THREADS] if self._configuration[LOG_CLEANER_ENABLE] else 0
        return len(self._paces) < min(threads, THREADS_MAX)

    async def _look(self) -> DirtyLog | None:
        """The log to clean next."""
        found: list[DirtyLog] = []
        self.last_look_ms = self._clock.monotonic_ms()
        now_ms = self._clock.now_ms()
        uncleanable = {held.topic_partition for held in self.uncleanable()}
        for number, held in enumerate(self._logs):
            if number % LOGS_PER_TURN == LOGS_PER_TURN - 1:
                await asyncio.sleep(0)
            partition = held.topic_partition
            if not held.configuration.is_compacted or held.is_offline or partition in uncleanable:
                continue
            if partition in self._paces or partition in self._paused or self._postponed_ms.get(partition, 0) > self.last_look_ms:
                continue
            try:
                roll_if_overdue(held, now_ms)
                found.append(dirty_log(held, now_ms))
            except Exception as error:  # what is wrong with one log must not keep the others from being cleaned
                self._failed(held, error)
        self.dirtiest_ratio = max((dirty.dirty_ratio for dirty in found), default=0.0)
        self.delay_ms_max = max((dirty.delay_ms for dirty in found), default=0)
        return dirtiest(dirty for dirty in found if not dirty.log.is_offline)

    def _begin(self, dirty: DirtyLog) -> None:
        pace = CleanerPace(self._throttle, self._sleep)
        self._paces[dirty.log.topic_partition] = pace
        self._tasks.create_task(self._clean(dirty, pace), name="compaction of a log")

    async def _clean(self, dirty: DirtyLog, pace: CleanerPace) -> None:
        held = dirty.log
        begun_ms = self._clock.monotonic_ms()
        try:
            await self._make_durable(held, dirty.end_offset, pace)
            workshop = await self._open_workshop(pace)
            cleaned = await workshop.clean(dirty, self._clock.now_ms(), self._rng.getrandbits(128), pace)
            if cleaned is None:
                self._postpone(held)
            else:
                self.last_duration_ms = self._clock.monotonic_ms() - begun_ms
                self._note_cleaned(dirty, *cleaned)
                await self._write_checkpoint(Checkpoint.FIRST_DIRTY_OFFSETS)
        except CleaningStopped:
            log.debug("compaction was stopped", extra={"partition": str(held.topic_partition)})
        except Exception as error:  # what is wrong with one log must not keep the others from being cleaned
            self._failed(held, error)
        finally:
            del self._paces[held.topic_partition]
            self._wake.set()

    async def _make_durable(self, held: Log, end_offset: int, pace: CleanerPace) -> None:
        """A start after a crash takes gaps behind the recovery point for records that were lost, and a cleaner makes gaps.

        Raises:
            StorageFailure: the disk refused, or the log was cut or deleted meanwhile.
        """
        work = held.begin_flush(end_offset)
        if work is not None:
            try:
                await in_thread(self._threads, pace, work.run)
            except StorageFailure as failure:
                held.flush_failed(failure)
                raise
            held.end_flush(work)
            if held.recovery_point < end_offset:
                raise CleaningStopped
        await self._write_checkpoint(Checkpoint.RECOVERY_POINTS)

    async def _open_workshop(self, pace: CleanerPace) -> Workshop:
        """The machinery, which most nodes never need, is loaded for the first cleaning."""
        if self._workshop is None:
            workshop = await in_thread(self._threads, pace, _workshop_type)
            self._workshop = self._workshop or workshop(self._threads, self._configuration)
        return self._workshop

    async def _write_checkpoint(self, checkpoint: Checkpoint) -> None:
        work = self._logs.checkpoints.begin(checkpoint)
        await asyncio.get_running_loop().run_in_executor(self._threads, work.run)
        self._logs.checkpoints.end(work)

    def _note_cleaned(self, dirty: DirtyLog, end_offset: int, statistics: CleaningStatistics) -> None:
        dirty.log.first_dirty_offset = end_offset
        self.statistics = statistics
        log.info(
            "compacted log",
            extra={
                "partition": str(dirty.log.topic_partition),
                "first_offset": dirty.first_dirty_offset,
                "end_offset": end_offset,
                "records_before": statistics.read_records,
                "records_after": statistics.kept_records,
                "bytes_before": statistics.cleaned_bytes,
                "bytes_after": statistics.written_bytes,
                "milliseconds": self.last_duration_ms,
            },
        )

    def _failed(self, held: Log, error: Exception) -> None:
        extra = {"partition": str(held.topic_partition), "reason": str(error)}
        if held.is_offline:
            return
        if isinstance(error, NoRoom) or (isinstance(error, OSError) and is_shortage(error)):
            log.warning("log is compacted later, when there is room for a segment more", extra=extra)
            self._postpone(held)
        elif isinstance(error, CleanerEnded):
            log.warning("log is compacted later, because its cleaner has ended", extra=extra)
            self._postpone(held)
        elif isinstance(error, OSError):
            log.error("log could not be compacted because its disk has failed", extra=extra)
            held.location.disk.on_failure(error)
        else:
            self._set_aside(held, error)

    def _postpone(self, held: Log) -> None:
        self._postponed_ms[held.topic_partition] = self._clock.monotonic_ms() + self._configuration[LOG_CLEANER_BACKOFF_MS]

    def _set_aside(self, held: Log, error: Exception) -> None:
        self._uncleanable[held.topic_partition] = held
        log.error(
            "log cannot be compacted and is set aside until the next start: it grows",
            extra={"partition": str(held.topic_partition), "reason": str(error)},
            # Damage is a matter of the disk, anything else one of the program.
            exc_info=None if isinstance(error, OdradekError) else error,
        )


def _workshop_type() -> type[Workshop]:
    from odradek.broker.logs.cleaner_runner import Workshop

    return Workshop


def _do_not_sleep(seconds: float) -> None:
    return
