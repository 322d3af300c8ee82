"""Periodic log maintenance: flushing rolled segments, retention, checkpoints, and the removal of deleted files.

`LogDirectories` implements the operations, and this module schedules them at Kafka's intervals (`LogManager.startup`). Blocking disk I/O
runs in the pool. A single task sleeps until the next chore is due, so an idle node does no work in between.

On a full disk, space is freed as far as the settings allow: retention runs early, and deleted files are removed without their delay.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from contextlib import ExitStack
from functools import partial

from odradek.base.clock import Clock
from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.base.quick_dataclass import dataclass
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.disk_pool import run_in_pool
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.broker.table import (
    LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS,
    LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS,
    LOG_INITIAL_TASK_DELAY_MS,
    LOG_RETENTION_CHECK_INTERVAL_MS,
    PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS,
    REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS,
)
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.errors import EpochsUnwritten, NoRoom
from odradek.storage.log.flush_work import FlushWork, run_all
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease, Work
from odradek.storage.log.retention import (
    Reason,
    advance_log_start,
    directory_sync,
    drop_old_segments,
    make_way,
    old_segments,
    roll_if_always_written,
    segments_below_log_start,
    segments_to_scan,
)
from odradek.storage.log.segment_times import scan

log = logging.getLogger(__name__)

# The interval for checking for rolled segments and deleted files. A check that finds nothing takes microseconds.
LOOK_INTERVAL_MS = 1000
# The retention interval while a directory is full.
RETENTION_WITHOUT_ROOM_INTERVAL_MS = 5_000
# After a crash, the first timestamp lookup scans the records that were written since this checkpoint.
TIMESTAMP_CHECKPOINT_INTERVAL_MS = 60_000
# The delay before a failed removal is retried.
REMOVAL_RETRY_MS = 60_000
# This many logs are synced together before their segments are deleted. Usually only the first fsync is slow.
LOGS_PER_WAIT_MAX = 64
# A backlog is flushed in portions of this many segments, so that the recovery point advances and the other chores run in between.
SEGMENTS_PER_FLUSH_MAX = 256


@dataclass(slots=True)
class Chore:
    """A task that runs every `interval_ms`, next at `due_ms` on the monotonic clock. With an interval of 0 it runs once."""

    name: str
    interval_ms: int
    due_ms: int
    do: Callable[[], Awaitable[None]]


class LogHousekeeping:
    """The chores of one node's logs."""

    def __init__(
        self, logs: LogDirectories, partitions: PartitionRegistry, configuration: DynamicConfiguration, clock: Clock, pool: Executor
    ) -> None:
        self._logs = logs
        self._partitions = partitions
        self._configuration = configuration
        self._clock = clock
        self._pool = pool
        self._removal: asyncio.Future[list[tuple[str, bool, OSError]]] | None = None
        # These receive the path of each deleted file or log directory that is about to be removed.
        self.removal_listeners: list[Callable[[str], None]] = []
        self._last_retention_ms: int | None = None
        # Logs that were being cleaned when retention was due. Their leases keep the next cleaning from starting first.
        self._awaiting_retention: dict[Log, Lease] = {}
        now_ms = clock.monotonic_ms()
        from_the_start = (
            ("room", LOOK_INTERVAL_MS, self._make_room),
            # This precedes the chores that wait for a disk, because it frees space on a full one.
            ("leftovers", LOOK_INTERVAL_MS, self._remove_leftovers),
            ("flush", LOOK_INTERVAL_MS, self._flush_due),
            ("deferred retention", LOOK_INTERVAL_MS, self._resume_retention),
            ("gone logs", LOOK_INTERVAL_MS, self._forget_gone_logs),
            (
                "high watermarks",
                configuration[REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS],
                partial(self._write_checkpoint, Checkpoint.HIGH_WATERMARKS),
            ),
            ("producers", configuration[PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS], self._remove_expired_producers),
        )
        after_delay = (
            ("retention", configuration[LOG_RETENTION_CHECK_INTERVAL_MS], self._drop_old_segments),
            (
                "recovery points",
                configuration[LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS],
                partial(self._write_checkpoint, Checkpoint.RECOVERY_POINTS),
            ),
            ("checked timestamps", TIMESTAMP_CHECKPOINT_INTERVAL_MS, partial(self._write_checkpoint, Checkpoint.CHECKED_TIMESTAMPS)),
            (
                "log starts",
                configuration[LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS],
                partial(self._write_checkpoint, Checkpoint.LOG_STARTS),
            ),
        )
        first_ms = now_ms + configuration[LOG_INITIAL_TASK_DELAY_MS]
        self._chores = [Chore(name, interval_ms, now_ms + interval_ms, do) for name, interval_ms, do in from_the_start]
        self._chores += [Chore(name, interval_ms, first_ms, do) for name, interval_ms, do in after_delay]

    async def run(self) -> None:
        """Run the due chores until cancelled. A failed chore is logged and retried at its next interval."""
        while True:
            now_ms = self._clock.monotonic_ms()
            for chore in self._chores:
                if chore.due_ms <= now_ms:
                    chore.due_ms = now_ms + chore.interval_ms if chore.interval_ms > 0 else LONG_MAX
                    await self._do(chore)
            delay_ms = min(chore.due_ms for chore in self._chores) - self._clock.monotonic_ms()
            await asyncio.sleep(max(delay_ms, 0) / 1000)

    async def _do(self, chore: Chore) -> None:
        try:
            await chore.do()
        except Exception as error:  # a failure must not affect the other chores or the next run
            log.error("housekeeping failed", extra={"chore": chore.name}, exc_info=error)

    async def _flush_due(self) -> None:
        has_flushed = False
        for held in self._logs.logs_to_flush():
            portion_end = _end_of_portion(held)
            has_more = portion_end < held.segments.active.base_offset
            if await self._flush_up_to(held, portion_end):
                has_flushed = True
                if has_more:
                    self._make_due(self._flush_due)
        if has_flushed:
            # Kafka checkpoints once a minute, so after a crash it rescans durable segments that were rolled since then.
            await self._write_checkpoint(Checkpoint.RECOVERY_POINTS)

    async def _flush_rolled(self, logs: list[Log]) -> None:
        """Make all segments durable that `logs` have rolled so far."""
        for held in logs:
            end_offset = held.segments.active.base_offset
            while await self._flush_up_to(held, min(end_offset, _end_of_portion(held))):
                pass

    async def _flush_up_to(self, held: Log, up_to: int) -> bool:
        """Flush one log. Returns False if there was nothing to flush, or the flush failed."""
        if held.is_offline:
            return False
        try:
            work = held.begin_flush(up_to)
        except NoRoom:
            # The shortage is logged for the directory, and `FlushWatch` reports the log if it lasts.
            return False
        except StorageFailure as error:
            log.error("flush failed", extra={"partition": str(held.topic_partition), "reason": str(error)})
            return False
        return work is not None and await self._flush(held, work)

    def _make_due(self, do: Callable[[], Awaitable[None]]) -> None:
        """Run a chore again without waiting for its interval."""
        for chore in self._chores:
            if chore.do == do:
                chore.due_ms = self._clock.monotonic_ms()

    async def _flush(self, held: Log, work: FlushWork) -> bool:
        try:
            await asyncio.get_running_loop().run_in_executor(self._pool, work.run)
        except EpochsUnwritten:
            return False
        except StorageFailure as error:
            held.flush_failed(error)
            log.error("flush failed", extra={"partition": str(held.topic_partition), "reason": str(error)})
            return False
        held.end_flush(work)
        partition = self._partition_of(held)
        if partition is not None and partition.high_watermark < held.log_end_offset:
            partition.after_append()
        return True

    async def _drop_old_segments(self) -> None:
        """Delete the segments that retention no longer keeps."""
        self._last_retention_ms = self._clock.monotonic_ms()
        await self._apply_retention(list(self._logs))

    async def _resume_retention(self) -> None:
        """Apply retention to the logs whose cleaning has ended since the last retention check."""
        await self._apply_retention([held for held, lease in self._awaiting_retention.items() if lease.is_granted])

    async def _apply_retention(self, logs: list[Log]) -> None:
        now_ms = self._clock.now_ms()
        for first in range(0, len(logs), LOGS_PER_WAIT_MAX):
            with ExitStack() as leases:
                granted = []
                for held in logs[first : first + LOGS_PER_WAIT_MAX]:
                    lease = self._awaiting_retention.pop(held, None) or held.owner.request(Work.RETENTION)
                    if lease.is_granted:
                        leases.enter_context(lease)
                        granted.append(held)
                    else:
                        self._awaiting_retention[held] = lease
                await self._drop_from(granted, now_ms)

    async def _drop_from(self, logs: list[Log], now_ms: int) -> None:
        """Delete the old segments of logs that are leased for it, yielding to the event loop between logs."""
        works: list[tuple[Log, FlushWork]] = []
        shrinking: list[Log] = []
        for held in logs:
            await self._scan_timestamps(held, now_ms)
            if self._make_way(held, now_ms, works):
                shrinking.append(held)
            await asyncio.sleep(0)
        if not shrinking:
            return
        if works:
            await self._wait_for_all(works)
        # If the first segment starts past the checkpointed recovery point, recovery concludes that a power loss took the earlier ones.
        await self._flush_rolled(shrinking)
        await self._write_checkpoint(Checkpoint.RECOVERY_POINTS)
        reasons = await self._advance_log_starts(shrinking, now_ms)
        for held in reasons:
            if held.configuration.remote_storage_enable:
                await run_in_pool(held.epoch_steps(), self._pool)
        dropped_counts = await self._drop_in_rounds(list(reasons), now_ms)
        for held, count in dropped_counts.items():
            _report_dropped(held, count, reasons[held])

    async def _advance_log_starts(self, logs: list[Log], now_ms: int) -> dict[Log, Reason]:
        """Move the log starts past the expired segments and checkpoint them. Returns why each log's segments have expired.

        The checkpoint precedes the deletion, because the topic can become tiered after a crash. Recovery would then take the deleted
        segments for remote ones.
        """
        reasons: dict[Log, Reason] = {}
        for held in logs:
            try:
                if not held.is_offline:
                    reasons[held] = advance_log_start(held, now_ms)
            except (StorageFailure, OSError) as error:
                log.error("failed to delete old segments", extra={"partition": str(held.topic_partition), "reason": str(error)})
            await asyncio.sleep(0)
        if any(not held.configuration.is_copied_to_remote for held in reasons):
            await self._write_checkpoint(Checkpoint.LOG_STARTS)
        return reasons

    async def _drop_in_rounds(self, shrinking: list[Log], now_ms: int) -> Counter[Log]:
        """Delete the old segments, and return their number for each log that had any."""
        dropped_counts: Counter[Log] = Counter()
        # Segments that are rolled meanwhile wait for the next check, so that a fast producer cannot starve the other chores.
        rounds_left = max((len(held.segments) for held in shrinking), default=0)
        while shrinking and rounds_left:
            rounds_left -= 1
            # One segment per log and directory sync, so that a power loss cannot leave a gap. The logs share the wait.
            failed = await self._wait_for_all([(held, directory_sync(held)) for held in shrinking])
            remaining = []
            for held in shrinking:
                if held not in failed and self._drop_oldest(held, now_ms, dropped_counts):
                    remaining.append(held)
                await asyncio.sleep(0)
            shrinking = remaining
        return dropped_counts

    async def _scan_timestamps(self, held: Log, now_ms: int) -> None:
        try:
            for segment in () if held.is_offline else segments_to_scan(held, now_ms):
                if not held.is_offline and held.segments.floor(segment.base_offset) is segment:
                    await scan(held, segment, partial(asyncio.get_running_loop().run_in_executor, self._pool))
        except (CorruptRecords, StorageFailure, OSError) as error:
            log.error("failed to delete old segments", extra={"partition": str(held.topic_partition), "reason": str(error)})

    def _make_way(self, held: Log, now_ms: int, works: list[tuple[Log, FlushWork]]) -> bool:
        """Whether the log has segments to delete. Adds to `works` what must be durable before they are deleted."""
        try:
            if not held.is_offline:
                roll_if_always_written(held, now_ms)
            if held.is_offline or not old_segments(held, now_ms).segments:
                return False
            work = make_way(held, now_ms)
        except (StorageFailure, OSError) as error:
            log.error("failed to delete old segments", extra={"partition": str(held.topic_partition), "reason": str(error)})
            return False
        if work is not None:
            works.append((held, work))
        return True

    async def _wait_for_all(self, works: list[tuple[Log, FlushWork]]) -> set[Log]:
        """Run the works in one thread. Returns the logs whose work failed."""
        failed = await asyncio.get_running_loop().run_in_executor(self._pool, run_all, [work for _, work in works])
        for held, work in works:
            error = failed.get(work)
            if error is not None:
                held.flush_failed(error)
                log.error("flush failed", extra={"partition": str(held.topic_partition), "reason": str(error)})
        return {held for held, work in works if work in failed}

    def _drop_oldest(self, held: Log, now_ms: int, dropped_counts: Counter[Log]) -> bool:
        """Delete and count the oldest segment if it has expired. Returns whether the next one can be deleted too."""
        if held.is_offline:
            return False
        try:
            if not _is_oldest_due(held, now_ms) or not drop_old_segments(held, now_ms, 1).segments:
                return False
            dropped_counts[held] += 1
            partition = self._partition_of(held)
            if partition is not None:
                partition.log_start_moved()
            return _is_oldest_due(held, now_ms)
        except (StorageFailure, OSError) as error:
            log.error("failed to delete old segments", extra={"partition": str(held.topic_partition), "reason": str(error)})
            return False

    def _partition_of(self, held: Log) -> Partition | None:
        partition = self._partitions.get(held.topic_partition.topic, held.topic_partition.partition)
        return partition if partition is not None and partition.log is held else None

    async def _make_room(self) -> None:
        """Free space in directories that recently ran out of it, and retry opening the logs that are waiting for space."""
        self._partitions.open_waiting()
        full = self._logs.directories.without_room()
        if not full:
            return
        for directory in full:
            self._logs.deletions.hasten(directory.path, self._clock.monotonic_ms())
        now_ms = self._clock.monotonic_ms()
        if self._last_retention_ms is None or now_ms - self._last_retention_ms >= RETENTION_WITHOUT_ROOM_INTERVAL_MS:
            self._make_due(self._drop_old_segments)
        full_paths = {directory.path for directory in full}
        for held in self._awaiting_retention:
            if (
                not held.is_offline
                and held.directory.rpartition("/")[0] in full_paths
                and old_segments(held, self._clock.now_ms()).segments
            ):
                held.owner.preempt_cleaning()

    async def _remove_leftovers(self) -> None:
        """Remove the files whose `file.delete.delay.ms` has expired. Large files are slow to remove, so this does not wait for the pool."""
        if self._removal is not None:
            return
        due = self._logs.deletions.take_due(self._clock.monotonic_ms())
        for path, _ in due:
            for listener in self.removal_listeners:
                listener(path)
        if due:
            self._removal = asyncio.get_running_loop().run_in_executor(self._pool, self._remove_all, due)
            self._removal.add_done_callback(self._on_removed)

    def _remove_all(self, due: list[tuple[str, bool]]) -> list[tuple[str, bool, OSError]]:
        """Remove the paths in a pool thread, and return the failures."""
        left = []
        for path, is_directory in due:
            try:
                self._logs.deletions.remove(path, is_directory=is_directory)
            except OSError as error:
                left.append((path, is_directory, error))
        return left

    def _on_removed(self, removal: asyncio.Future[list[tuple[str, bool, OSError]]]) -> None:
        self._removal = None
        if removal.cancelled():
            return
        for path, is_directory, error in removal.result():
            log.warning(
                "failed to remove deleted files; retrying", extra={"path": path, "reason": str(error), "help": "check the file permissions"}
            )
            self._logs.deletions.add_again(path, self._clock.monotonic_ms() + REMOVAL_RETRY_MS, is_directory=is_directory)

    async def _forget_gone_logs(self) -> None:
        """Rewrite the checkpoints that still list deleted logs, so that recreating a topic does not have to wait for the disk."""
        await run_in_pool(self._logs.checkpoints.forget_gone(), self._pool)

    async def _write_checkpoint(self, checkpoint: Checkpoint) -> None:
        work = self._logs.checkpoints.begin(checkpoint)
        await asyncio.get_running_loop().run_in_executor(self._pool, work.run)
        self._logs.checkpoints.end(work)

    async def _remove_expired_producers(self) -> None:
        self._logs.remove_expired_producers(self._clock.now_ms())


def _end_of_portion(held: Log) -> int:
    """The offset up to which the next flush of rolled segments goes."""
    rolled_end = held.segments.active.base_offset
    unflushed = held.segments.between(held.recovery_point, rolled_end)
    return unflushed[SEGMENTS_PER_FLUSH_MAX].base_offset if len(unflushed) > SEGMENTS_PER_FLUSH_MAX else rolled_end


def _is_oldest_due(held: Log, now_ms: int) -> bool:
    """Whether this retention check deletes the oldest segment. One whose deletion would move the log start again waits for the next."""
    if held.configuration.is_copied_to_remote:
        return bool(old_segments(held, now_ms, 1).segments)
    return bool(segments_below_log_start(held, 1))


def _report_dropped(held: Log, count: int, reason: Reason) -> None:
    log.info(
        "deleted old segments",
        extra={
            "partition": str(held.topic_partition),
            "segments": count,
            "log_start_offset": held.log_start_offset,
            "reason": reason.value,
        },
    )
