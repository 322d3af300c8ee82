"""Deletes remote segments: the expired ones of a partition, or all of them when the topic is deleted or its tiering is disabled.

Each deletion is recorded before it starts and after it ends (`RemoteLogManager.RLMExpirationTask`), so any broker can resume it.
The deletion of a segment that the cluster does not own is recorded too, which hides it from readers, but it waits for a claim.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import final

from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.broker.tiering.metadata_topic import Identity
from odradek.broker.tiering.parts import Leadership, TieringParts
from odradek.broker.tiering.segment_owner import SegmentOwner
from odradek.broker.tiering.slots import Slots
from odradek.config.broker.own_settings import REMOTE_TRUST_TIMESTAMPS
from odradek.config.broker.remote_settings import REMOTE_LOG_MANAGER_EXPIRATION_THREAD_POOL_SIZE
from odradek.config.topic.log_configuration import NO_LIMIT
from odradek.storage.log.log import Log
from odradek.storage.tiered.copying import only_local_sizes
from odradek.storage.tiered.expiration import Expiry, LogState, expire
from odradek.storage.tiered.ownership import CLAIM_REMEDY
from odradek.storage.tiered.reconciliation import find_log_start
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState
from odradek.storage.tiered.store import StoreError

log = logging.getLogger(__name__)


@final
class SegmentExpirer:
    """Deletes segments for all partitions of the node, up to `remote.log.manager.expiration.thread.pool.size` at a time."""

    __slots__ = ("_owner", "_parts", "_reported_gaps", "_reported_inherited", "_slots")

    def __init__(self, parts: TieringParts, owner: SegmentOwner) -> None:
        self._parts = parts
        self._owner = owner
        self._reported_inherited: set[Uuid] = set()
        self._reported_gaps: set[Identity] = set()
        self._slots = Slots(lambda: parts.configuration[REMOTE_LOG_MANAGER_EXPIRATION_THREAD_POOL_SIZE])

    async def expire(self, leadership: Leadership, remote: RemoteLog) -> None:
        """Enforce the retention limits of one partition.

        Raises:
            MetadataUnavailable: the deletion could not be recorded.
            StoreError: the store did not delete a segment.
        """
        parts, partition = self._parts, leadership.partition
        held = partition.log
        self._reconcile_log_start(partition, remote)
        found = expire(remote, _state_of(held, parts), parts.clock.now_ms(), parts.being_copied)
        if found.log_start_offset is not None:
            # The log start moves first, so that no reader is sent to a deleted segment.
            partition.delete_records_before(min(found.log_start_offset, held.high_watermark))
        for segment, reason in found.segments:
            if not leadership.holds:
                return
            await self._delete(segment, reason.value)

    def _reconcile_log_start(self, partition: Partition, remote: RemoteLog) -> None:
        """Advance the log start over recorded deletions, and report offsets that are missing without one."""
        held = partition.log
        start = find_log_start(remote, held.leader_epochs, held.log_start_offset, held.local_log_start_offset)
        if held.log_start_offset < start.recorded <= held.high_watermark:
            partition.delete_records_before(start.recorded)
        identity = (partition.topic_id, partition.index)
        if start.recorded == start.readable:
            self._reported_gaps.discard(identity)
        elif identity not in self._reported_gaps:
            self._reported_gaps.add(identity)
            log.error(
                "remote log metadata has no segments for offsets that were never deleted; the log start and the remote store are kept",
                extra={
                    "partition": str(partition.topic_partition),
                    "first_offset": start.recorded,
                    "end_offset": start.readable,
                    "help": (
                        "__remote_log_metadata has lost records, and reads of these offsets get UNKNOWN_SERVER_ERROR; "
                        "to discard them, run DeleteRecords up to end_offset"
                    ),
                },
            )

    async def delete_all(self, remote: RemoteLog, reason: Callable[[], str | None]) -> None:
        """Delete all segments of a partition while `reason` returns one. Without a reason, only resume recorded deletions.

        All deletions are recorded before the first starts. The reason may be forgotten by the time an unreachable store is back.

        Raises:
            MetadataUnavailable: the deletion could not be recorded.
            StoreError: the store did not delete a segment.
        """
        for segment in remote.segments():
            if segment.state is not SegmentState.DELETE_STARTED and reason() is not None:
                await self._note(segment, SegmentState.DELETE_STARTED)
        for segment in remote.segments():
            if segment.state is SegmentState.DELETE_STARTED:
                await self._delete(segment, reason() or Expiry.NOT_DELETED.value)

    async def _delete(self, segment: RemoteSegment, reason: str) -> None:
        """Record the deletion of one segment, and remove it from the store if this cluster owns it."""
        parts, topic = self._parts, segment.topic_partition.topic
        async with self._slots.take():
            if segment.state is not SegmentState.DELETE_STARTED:
                await self._note(segment, SegmentState.DELETE_STARTED)
            if not await self._owner.owns(segment):
                self._report_inherited(segment)
                return
            parts.counts.deletions[topic] += 1
            try:
                await parts.in_thread(parts.store.delete, segment)
            except StoreError:
                parts.counts.failed_deletions[topic] += 1
                raise
            await self._note(segment, SegmentState.DELETE_FINISHED)
        log.info("deleted remote segment", extra={"segment": str(segment), "reason": reason})

    def _report_inherited(self, segment: RemoteSegment) -> None:
        if segment.topic_id not in self._reported_inherited:
            self._reported_inherited.add(segment.topic_id)
            log.warning(
                "remote segments from before a restore or a fork are kept, because the original cluster may need them",
                extra={"topic": segment.topic_partition.topic, "remedy": CLAIM_REMEDY},
            )

    async def _note(self, segment: RemoteSegment, state: SegmentState) -> None:
        await self._parts.metadata.publish(segment.update_record(state, broker_id=self._parts.node_id, now_ms=self._parts.clock.now_ms()))


def _state_of(held: Log, parts: TieringParts) -> LogState:
    configuration = held.configuration
    is_limited = configuration.is_deleted_by_retention and not held.is_retention_paused
    return LogState(
        node_id=parts.node_id,
        epochs=held.leader_epochs.entries,
        log_start_offset=held.log_start_offset,
        local_log_start_offset=held.local_log_start_offset,
        log_end_offset=held.log_end_offset,
        only_local_bytes=sum(only_local_sizes(held)),
        retention_ms=configuration.retention_ms if is_limited else NO_LIMIT,
        retention_bytes=configuration.retention_bytes if is_limited else NO_LIMIT,
        trusts_timestamps=parts.configuration[REMOTE_TRUST_TIMESTAMPS],
    )
