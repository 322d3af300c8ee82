"""Copies the closed segments of partitions that this node leads to the remote store, in order (`RemoteLogManager.RLMCopyTask`).

The start of a copy is first recorded in `__remote_log_metadata`, so that any uploaded object can be found and removed. The upload is then
retried until the store confirms it. The segment counts as copied, and may leave the local disk, only after its completion is recorded.
Retries use the same object names however long they take, so they leave no duplicates.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.broker.tiering.parts import Leadership, TieringParts
from odradek.broker.tiering.slots import Slots
from odradek.config.broker.remote_settings import (
    REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE,
    REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND,
    REMOTE_LOG_MANAGER_COPY_QUOTA_WINDOW_NUM,
    REMOTE_LOG_MANAGER_COPY_QUOTA_WINDOW_SIZE_SECONDS,
)
from odradek.replication.quota import RateLimit
from odradek.storage.log.owner import Lease, Work
from odradek.storage.log.segment_times import omitted_timestamp, scan
from odradek.storage.tiered.copying import Candidate, SegmentSources, candidates, describe, open_sources
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState
from odradek.storage.tiered.store import ReadableFile, StoreError, StoreUnavailable

log = logging.getLogger(__name__)

# The interval at which a throttled copy rechecks the quota.
QUOTA_PAUSE_S: Final = 0.2
_FAILED_COPY_HELP: Final = "check the store, the credentials and the bucket's permissions; the local disk fills up meanwhile"


@final
class SegmentCopier:
    """Copies segments for all partitions of the node, up to `remote.log.manager.copier.thread.pool.size` at a time."""

    __slots__ = ("_parts", "_rate", "_slots")

    def __init__(self, parts: TieringParts) -> None:
        configuration = parts.configuration
        self._parts = parts
        self._slots = Slots(lambda: configuration[REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE])
        self._rate = RateLimit(
            configuration[REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND],
            windows_max=configuration[REMOTE_LOG_MANAGER_COPY_QUOTA_WINDOW_NUM],
            window_ms=1_000 * configuration[REMOTE_LOG_MANAGER_COPY_QUOTA_WINDOW_SIZE_SECONDS],
        )

    async def copy_all(self, leadership: Leadership) -> None:
        """Copy all eligible segments of one partition.

        Raises:
            MetadataUnavailable: the copy could not be recorded.
        """
        held = leadership.partition.log
        clock = self._parts.clock
        while leadership.holds and held.configuration.is_copied_to_remote and (found := candidates(held, clock.now_ms())):
            with held.owner.request(Work.TIERING) as lease:
                if not lease.is_granted:
                    # A cleaning from before the topic was tiered is still replacing segments. The next interval retries.
                    return
                await self._copy(leadership, lease, found[0])

    async def _copy(self, leadership: Leadership, lease: Lease, candidate: Candidate) -> None:
        parts, held = self._parts, leadership.partition.log
        if omitted_timestamp(held, candidate.segment) is None:
            # After a failure the copy is not marked as checked, which is safe. The upload reports a disk error.
            with suppress(CorruptRecords, OSError):
                await scan(held, candidate.segment, parts.in_thread)
            if not leadership.holds or lease.is_revoked or held.segments.floor(candidate.segment.base_offset) is not candidate.segment:
                return
        segment = describe(held, candidate, broker_id=parts.node_id, now_ms=parts.clock.now_ms(), rng=parts.rng)
        parts.being_copied.add(segment.segment_id)
        try:
            await parts.metadata.publish(segment.record())
            is_copied, custom_metadata = await self._until_copied(leadership, candidate, segment)
            if not is_copied or lease.is_revoked:
                # The copy was never recorded as finished, so the partition's leader deletes whatever was uploaded.
                return
            record = segment.update_record(
                SegmentState.COPY_FINISHED, broker_id=parts.node_id, now_ms=parts.clock.now_ms(), custom_metadata=custom_metadata
            )
            await parts.metadata.publish(record)
        finally:
            parts.being_copied.discard(segment.segment_id)
        if leadership.holds and not lease.is_revoked and held.configuration.remote_storage_enable:
            held.highest_remote_offset = max(held.highest_remote_offset, segment.end_offset)
        parts.counts.copied_bytes[segment.topic_partition.topic] += segment.size
        log.info("copied segment to the remote store", extra={"segment": str(segment), "bytes": segment.size})

    async def _until_copied(self, leadership: Leadership, candidate: Candidate, segment: RemoteSegment) -> tuple[bool, bytes | None]:
        """Retry the upload while the segment is still eligible. Return whether it succeeded, and the store's custom metadata."""
        failures_count = 0
        held, topic = leadership.partition.log, segment.topic_partition.topic
        while leadership.holds and segment.end_offset >= held.log_start_offset and held.configuration.is_copied_to_remote:
            try:
                async with self._slots.take():
                    await self._wait_for_quota(segment.size)
                    if held.segments.floor(candidate.segment.base_offset) is not candidate.segment:
                        # A former leader's copy has finished, and local retention has deleted the files. Their indexes would read as empty.
                        break
                    self._parts.counts.copies[topic] += 1
                    custom_metadata = await self._copy_once(segment, open_sources(held, candidate))
            except (StoreError, OSError) as error:
                failures_count += 1
                self._parts.counts.failed_copies[topic] += 1
                self._report(segment, error, failures_count)
                await self._parts.back_off(failures_count)
            else:
                return True, custom_metadata
        return False, None

    async def _copy_once(self, segment: RemoteSegment, sources: SegmentSources) -> bytes | None:
        batches = _Batches(sources.log)

        def copy() -> bytes | None:
            return self._parts.store.copy(segment, sources._replace(log=batches).read())

        try:
            return await self._parts.in_thread(copy)
        except asyncio.CancelledError:
            # The thread would otherwise keep running and delay the shutdown.
            batches.is_closed = True
            raise

    def _report(self, segment: RemoteSegment, error: Exception, failures_count: int) -> None:
        """Log only the first, second, fourth, eighth, ... failure, so that a long outage does not flood the log."""
        if failures_count & (failures_count - 1) == 0:
            extra = {"segment": str(segment), "attempts": failures_count, "reason": str(error)}
            if isinstance(error, StoreUnavailable | OSError):
                log.warning("failed to copy a segment to the remote store; retrying", extra={**extra, "help": _FAILED_COPY_HELP})
            else:
                log.error(
                    "remote store rejected a segment, which stays on the local disk until the cause is fixed",
                    extra={**extra, "help": _FAILED_COPY_HELP},
                )

    async def _wait_for_quota(self, size: int) -> None:
        clock = self._parts.clock
        self._rate.limit = self._parts.configuration[REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND]
        while self._rate.is_exceeded(clock.monotonic_ms()):
            await asyncio.sleep(QUOTA_PAUSE_S)
            self._rate.limit = self._parts.configuration[REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND]
        self._rate.record(size, clock.monotonic_ms())


@final
class _Batches:
    """A segment file whose reads fail once the copy is cancelled."""

    __slots__ = ("_file", "is_closed")

    def __init__(self, file: ReadableFile) -> None:
        self._file = file
        self.is_closed = False

    def pread(self, size: int, position: int) -> bytes:
        if self.is_closed:
            raise StoreUnavailable("the copy was abandoned")
        return self._file.pread(size, position)
