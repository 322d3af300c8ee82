"""Schedules the compaction of a node's logs (`LogCleaner.java`, `LogCleanerManager.java`). `storage.cleaner` decides what to keep.

Up to `log.cleaner.threads` logs are cleaned at a time, the dirtiest first, each under an exclusive lease (`storage.log.owner`). The reading
and writing happens in a separate process, or in a thread if the files exist only in memory. The event loop only plans the cleaning and
swaps in each new segment.

A log with a damaged segment is marked uncleanable and reported, and the other logs continue. A failed disk takes its log directory
offline. On a full disk, the log is retried when there is more space (`cleaner_space`).
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.errors import OdradekError, OversizedRecord, StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.broker.background import Tasks
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.cleaner_pace import CleanerEnded, CleanerPace, CleaningStopped, IoThrottle
from odradek.broker.logs.cleaner_peers import CleanerPeers
from odradek.broker.logs.cleaner_progress import Progress
from odradek.broker.logs.cleaner_space import SpaceWait, is_out_of_space, next_wait, usable_bytes_of
from odradek.broker.logs.cleaner_thread import in_thread
from odradek.broker.logs.coordinator_segments import roll_if_mostly_history
from odradek.broker.logs.leases import POLL_INTERVAL_S, wait_for_grant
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
from odradek.storage.cleaner.tombstone_expiry import TombstoneExpiry
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.errors import NoRoom, is_shortage
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease, Revocation, Work

if TYPE_CHECKING:
    from odradek.broker.logs.cleaner_runner import CleanerRunner

log = logging.getLogger(__name__)

# A hard limit on the number of threads, regardless of the setting.
THREADS_MAX: Final = 64
# The number of logs scanned per turn of the event loop.
LOGS_PER_TURN: Final = 32
# How long the cleaner processes are kept after the last compaction.
PROCESS_IDLE_MS: Final = 60_000


@final
class LogCleaner:
    """The cleaner of one node. `statistics` describe the last cleaning, and `dirtiest_ratio` the last scan of the logs."""

    def __init__(
        self,
        logs: LogDirectories,
        configuration: DynamicConfiguration,
        clock: Clock,
        rng: random.Random,
        tasks: Tasks,
        given: Executor | None = None,
        *,
        peers: CleanerPeers,
    ) -> None:
        """If `given` is set, all work runs in that pool and the throttle never sleeps."""
        self.peers = peers
        self._logs = logs
        self._configuration = configuration
        self._clock = clock
        self._rng = rng
        self._tasks = tasks
        self._threads = given or ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="odradek-cleaner")
        self._owns_threads = given is None
        self._sleep: Callable[[float], None] = time.sleep if given is None else _do_not_sleep
        self._throttle = IoThrottle(lambda: configuration[LOG_CLEANER_IO_MAX_BYTES_PER_SECOND], lambda: clock.monotonic_ms() / 1000)
        self._runner: CleanerRunner | None = None
        self._wake = asyncio.Event()
        # Keyed by partition, not by log: the cleaner of a deleted log may still write to the directory name that a new log now has.
        self._leases: dict[TopicPartition, Lease] = {}
        self._uncleanable: dict[TopicPartition, Log] = {}
        # For the uncleanable logs that have an oversized record: the `max.decompressed.message.bytes` that it exceeded.
        self._exceeded_limits: dict[TopicPartition, int] = {}
        # When to retry logs whose cleaning ran out of disk space or was abandoned.
        self._postponed_ms: dict[TopicPartition, int] = {}
        self._space_waits: dict[Log, SpaceWait] = {}
        self._expiries: dict[Log, TombstoneExpiry] = {}
        self.statistics = CleaningStatistics()
        self.dirtiest_ratio = 0.0
        self.delay_ms_max = 0
        self.last_look_ms = clock.monotonic_ms()
        self.last_duration_ms = 0
        self._peers_due_ms = 0
        self._processes_kept_until_ms = 0

    async def run(self) -> None:
        """Clean what is due until cancelled."""
        while True:
            self._wake.clear()
            await self._check_peers()
            if self._has_thread_to_spare():
                dirty = await self._look()
                if dirty is not None:
                    self._begin(dirty.log)
                    continue
            await self._back_off()

    async def _back_off(self) -> None:
        """Wait until the next scan is due. Meanwhile, stop the processes that have been idle for too long."""
        backoff_ms = self._configuration[LOG_CLEANER_BACKOFF_MS]
        kept_ms = max(self._processes_kept_until_ms - self._clock.monotonic_ms(), 0)
        if kept_ms <= backoff_ms:
            if kept_ms > 0 and await self._is_woken_within(kept_ms):
                return
            await self._end_idle_processes()
            backoff_ms -= kept_ms
        await self._is_woken_within(backoff_ms)

    async def _is_woken_within(self, timeout_ms: int) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_ms / 1000):
                await self._wake.wait()
        return self._wake.is_set()

    async def close(self) -> None:
        """Abort the running cleanings, which loses only time. `run` has already been cancelled."""
        while self._leases:
            for lease in self._leases.values():
                lease.revoke(Revocation.PREEMPTED)
            await asyncio.sleep(POLL_INTERVAL_S)
        await self._end_idle_processes()
        if self._owns_threads:
            self._threads.shutdown(wait=False)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Scan the logs again when topic settings change, because a cleaning may be due now."""
        if any(resource.type == ResourceType.TOPIC for resource in delta.configs.changed):
            self._wake.set()

    def uncleanable(self) -> Iterator[Log]:
        """The logs that are marked uncleanable."""
        for partition, held in list(self._uncleanable.items()):
            limit = self._exceeded_limits.get(partition)
            is_limit_raised = limit is not None and held.configuration.max_decompressed_message_bytes > limit
            if self._logs.get(partition) is held and not is_limit_raised:
                yield held
            else:
                self.retry(held)

    def retry(self, held: Log) -> None:
        """Clean a log again that has been repaired."""
        self._uncleanable.pop(held.topic_partition, None)
        self._exceeded_limits.pop(held.topic_partition, None)

    def progress_of(self, topic_id: bytes, index: int) -> Progress | None:
        """The report for another broker's cleaner."""
        return self.peers.progress_of(topic_id, index, self._can_compact)

    def _can_compact(self, held: Log) -> bool:
        is_running = self._configuration[LOG_CLEANER_ENABLE] and self._configuration[LOG_CLEANER_THREADS] > 0
        has_failed = held.topic_partition in self._uncleanable or held.topic_partition in self._postponed_ms
        return is_running and not has_failed and _is_compactable(held)

    async def _check_peers(self) -> None:
        """Once per backoff, find the logs whose expired tombstones the other replicas no longer need."""
        if self._clock.monotonic_ms() < self._peers_due_ms:
            return
        for release in await self.peers.released_logs([held for held in self._logs if held.configuration.is_compacted]):
            self._expiry_of(release.log).on_released(self._clock.now_ms(), was_blocked=release.was_blocked)
        self._peers_due_ms = self._clock.monotonic_ms() + self._configuration[LOG_CLEANER_BACKOFF_MS]

    async def _end_idle_processes(self) -> None:
        if self._runner is not None and self._runner.processes.has_idle():
            await asyncio.get_running_loop().run_in_executor(self._threads, self._runner.processes.end_idle)

    def _has_thread_to_spare(self) -> bool:
        threads = self._configuration[LOG_CLEANER_THREADS] if self._configuration[LOG_CLEANER_ENABLE] else 0
        return len(self._leases) < min(threads, THREADS_MAX)

    async def _look(self) -> DirtyLog | None:
        """The log to clean next."""
        found: list[DirtyLog] = []
        self.last_look_ms = self._clock.monotonic_ms()
        now_ms = self._clock.now_ms()
        uncleanable = {held.topic_partition for held in self.uncleanable()}
        self._expiries = {held: one for held, one in self._expiries.items() if self._logs.get(held.topic_partition) is held}
        self._space_waits = {held: wait for held, wait in self._space_waits.items() if self._logs.get(held.topic_partition) is held}
        for number, held in enumerate(self._logs):
            if number % LOGS_PER_TURN == LOGS_PER_TURN - 1:
                await asyncio.sleep(0)
            partition = held.topic_partition
            if not _can_be_cleaned(held) or partition in uncleanable:
                continue
            if partition in self._leases or self._postponed_ms.get(partition, 0) > self.last_look_ms:
                continue
            try:
                roll_if_overdue(held, now_ms)
                roll_if_mostly_history(held)
                expiry = self._expiry_of(held)
                expiry.mark_dirty_if_due(now_ms)
                # The active segment is never cleaned, and most partitions of the internal topics have no other.
                if held.segments.first is not held.segments.active:
                    found.append(dirty_log(held, now_ms, expiry.expired_bytes(now_ms)))
            except Exception as error:  # an error in one log must not stop the cleaning of the others
                self._failed(held, error)
        self.dirtiest_ratio = max((dirty.dirty_ratio for dirty in found), default=0.0)
        self.delay_ms_max = max((dirty.delay_ms for dirty in found), default=0)
        return dirtiest(dirty for dirty in found if _can_be_cleaned(dirty.log) and not self._waits_for_space(dirty.log))

    def _waits_for_space(self, held: Log) -> bool:
        wait = self._space_waits.get(held)
        return wait is not None and not wait.is_over(held, self._clock.monotonic_ms())

    def _expiry_of(self, held: Log) -> TombstoneExpiry:
        if held not in self._expiries:
            self._expiries[held] = TombstoneExpiry(held, self._clock.now_ms())
        return self._expiries[held]

    def _begin(self, held: Log) -> None:
        lease = self._leases[held.topic_partition] = held.owner.request(Work.CLEANING)
        pace = CleanerPace(self._throttle, self._sleep)
        lease.listeners.append(lambda _: pace.stop())
        self._tasks.create_task(self._clean(held, lease, pace), name="compaction of a log")

    async def _clean(self, held: Log, lease: Lease, pace: CleanerPace) -> None:
        record_bytes_max = held.configuration.max_decompressed_message_bytes
        # Replaced segments can still take space after a failure, and their deletion is no reason for another attempt.
        usable_bytes = usable_bytes_of(held) if held in self._space_waits else 0
        try:
            if not await wait_for_grant(lease):
                raise CleaningStopped
            begun_ms = self._clock.monotonic_ms()
            # Retention or a truncation may have changed the log since it was selected.
            dirty = dirty_log(held, self._clock.now_ms())
            await self._make_durable(held, dirty.end_offset, pace)
            runner = await self._load_runner(pace)
            bounds = await self.peers.begin_cleaning(held, dirty.end_offset)
            if lease.is_revoked:
                raise CleaningStopped
            cleaned = await runner.clean(dirty, lease, self._clock.now_ms(), self._rng.getrandbits(128), pace, bounds=bounds)
            if cleaned is None:
                self._postpone(held)
            else:
                self.last_duration_ms = self._clock.monotonic_ms() - begun_ms
                self._note_cleaned(dirty, *cleaned)
                await self._write_checkpoint(Checkpoint.FIRST_DIRTY_OFFSETS)
        except CleaningStopped:
            log.debug("compaction was stopped", extra={"partition": str(held.topic_partition)})
        except OversizedRecord as error:
            self._uncleanable[held.topic_partition] = held
            self._exceeded_limits[held.topic_partition] = record_bytes_max
            extra = {"partition": str(held.topic_partition), "reason": str(error)}
            log.error(
                "log is not compacted until max.decompressed.message.bytes is raised",
                extra={
                    **extra,
                    "help": "raise the topic's limit to the size in the reason; until then, timestamp lookups in that batch fail too",
                },
            )
        except Exception as error:  # an error in one log must not stop the cleaning of the others
            self._failed(held, error)
            if is_out_of_space(error):
                backoff_ms = self._configuration[LOG_CLEANER_BACKOFF_MS]
                self._space_waits[held] = next_wait(self._space_waits.get(held), held, usable_bytes, backoff_ms, self._clock.monotonic_ms())
        finally:
            self._leases.pop(held.topic_partition).release()
            self._processes_kept_until_ms = self._clock.monotonic_ms() + PROCESS_IDLE_MS
            self._wake.set()

    async def _make_durable(self, held: Log, end_offset: int, pace: CleanerPace) -> None:
        """Flush the range to be cleaned. Cleaning leaves offset gaps, and recovery treats a gap past the recovery point as lost records.

        Raises:
            StorageFailure: the disk failed, or the log was deleted in the meantime.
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

    async def _load_runner(self, pace: CleanerPace) -> CleanerRunner:
        """Import the cleaning code on first use, because most nodes never need it."""
        if self._runner is None:
            runner = await in_thread(self._threads, pace, _runner_type)
            self._runner = self._runner or runner(self._threads, self._configuration)
        return self._runner

    async def _write_checkpoint(self, checkpoint: Checkpoint) -> None:
        work = self._logs.checkpoints.begin(checkpoint)
        await asyncio.get_running_loop().run_in_executor(self._threads, work.run)
        self._logs.checkpoints.end(work)

    def _note_cleaned(self, dirty: DirtyLog, end_offset: int, statistics: CleaningStatistics) -> None:
        dirty.log.first_dirty_offset = end_offset
        self._expiry_of(dirty.log).on_cleaned(end_offset, self._clock.now_ms(), statistics)
        self.peers.end_cleaning(dirty.log, statistics.withheld_records, statistics.awaited_records)
        self._postponed_ms.pop(dirty.log.topic_partition, None)
        self._space_waits.pop(dirty.log, None)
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
            log.warning(
                "compaction is postponed until there is disk space for another segment",
                extra={
                    **extra,
                    "help": (
                        "free up to segment.bytes of disk space; "
                        "compaction is retried when the free space has grown or the topic's settings change"
                    ),
                },
            )
            self._postpone(held)
        elif isinstance(error, CleanerEnded):
            log.warning(
                "compaction is postponed because the cleaner process exited",
                extra={**extra, "help": "SIGKILL suggests that the machine ran out of memory"},
            )
            self._postpone(held)
        elif isinstance(error, OSError):
            log.error("compaction failed because of a disk error", extra=extra)
            held.location.disk.on_failure(error)
        else:
            self._set_aside(held, error)

    def _postpone(self, held: Log) -> None:
        self._postponed_ms[held.topic_partition] = self._clock.monotonic_ms() + self._configuration[LOG_CLEANER_BACKOFF_MS]

    def _set_aside(self, held: Log, error: Exception) -> None:
        self._uncleanable[held.topic_partition] = held
        held.suspect()
        log.error(
            "log is marked uncleanable until the next restart and will keep growing",
            extra={"partition": str(held.topic_partition), "reason": str(error)},
            # Corruption is a disk problem. Any other error is a bug and gets a traceback.
            exc_info=None if isinstance(error, OdradekError) else error,
        )


def _can_be_cleaned(held: Log) -> bool:
    """Retention is over soon and worth waiting for. A move or an upload could block a cleaner thread for hours."""
    is_free = all(lease.work is Work.RETENTION for lease in held.owner.leases)
    return is_free and _is_compactable(held)


def _is_compactable(held: Log) -> bool:
    # Recovery rescans a log from an unresolved gap on, and would mistake the cleaner's gaps for lost records.
    is_intact = held.hole_offset is None and not held.known_damage()
    return held.configuration.is_compacted and not held.is_offline and is_intact


def _runner_type() -> type[CleanerRunner]:
    from odradek.broker.logs.cleaner_runner import CleanerRunner

    return CleanerRunner


def _do_not_sleep(seconds: float) -> None:
    return
