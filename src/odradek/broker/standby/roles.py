"""Applies the cluster's role and its consistent point to this broker's replicas.

Each replica acts on the metadata alone, so one that was down does the same when it returns: it empties a log that is to be copied again,
and after a promotion it returns to the point.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import final

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import NO_LEADER_EPOCH
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.accepted_gaps import AcceptedGaps
from odradek.broker.standby.changed_partitions import ChangedPartitions
from odradek.broker.standby.parts import StandbyParts
from odradek.broker.standby.saved_records import save_offline
from odradek.metadata import standby_state as stored
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.standby_offsets import EMPTY_POINT, PartitionPoint, changed_in_texts, point_of, point_texts
from odradek.metadata.standby_state import StandbyState, clearing_key, is_local_topic, standby_state, standby_values, unsaved_key
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)


@final
class ReplicaRoles:
    """`on_registration` is called before a copy gets a registration."""

    def __init__(self, parts: StandbyParts, on_registration: Callable[[Partition, PartitionRegistration], None]) -> None:
        self._parts = parts
        self._on_registration = on_registration
        self.gaps = AcceptedGaps(parts)
        self._applied_state: StandbyState | None = None
        self._applied_texts: Mapping[str, str] = {}
        self._changes = ChangedPartitions(parts)
        parts.partitions.before_apply = self._before_apply

    def on_metadata_update(self) -> None:
        """Called before the partition registry gets the update."""
        image = self._parts.image
        state, texts = standby_state(image), point_texts(image)
        if state == self._applied_state and texts == self._applied_texts:
            return
        moved = changed_in_texts(self._applied_texts, texts)
        self._applied_state, self._applied_texts = state, texts
        if moved is None:
            self._changes.mark_all()
        for topic_id, index in moved or ():
            if (partition := self._parts.partitions.by_id(topic_id, index)) is not None:
                self._changes.mark(partition)
        with self._changes.take() as changes:
            for partition in changes.partitions:
                self._apply_point(partition, state)

    def _apply_point(self, partition: Partition, state: StandbyState) -> None:
        topic = self._parts.image.topics.by_id.get(partition.topic_id)
        registration = None if topic is None else topic.partitions.get(partition.index)
        if registration is None or is_local_topic(partition.topic):
            return
        self._set_role(partition, registration, state)
        if partition.is_copy and registration.leader_epoch == partition.leader_epoch and not partition.log.is_offline:
            try:
                self._follow_log_start(partition, state)
            except StorageFailure:
                # The failure is reported for the log directory, and the next point repeats this.
                self._changes.mark_all()

    def is_being_cleared(self, partition: Partition) -> bool:
        return clearing_key(partition.topic_id, partition.index) in standby_values(self._parts.image)

    def point_of(self, partition: Partition) -> PartitionPoint | None:
        """The partition's part of the consistent point. None if the cluster has no point, or the partition is newer."""
        image = self._parts.image
        return point_of(image, partition.topic_id, partition.index) if standby_state(image).has_point else None

    def _before_apply(self, partition: Partition, registration: PartitionRegistration) -> None:
        """Each step that waits for a thread raises LogBusy. The call is then repeated, and finds that step done."""
        if is_local_topic(partition.topic):
            return
        state = standby_state(self._parts.image)
        self._set_role(partition, registration, state)
        self.gaps.before_registration(partition, registration.leader)
        if partition.is_copy:
            self._on_registration(partition, registration)
        if registration.leader_epoch == partition.leader_epoch:
            return
        held = partition.log
        if partition.is_copy and self.is_being_cleared(partition):
            if held.staged_end_offset > 0 or held.leader_epochs.latest_epoch != NO_LEADER_EPOCH:
                log.info("log is emptied, and copied again from the primary", extra={"partition": str(partition.topic_partition)})
                held.truncate_fully_and_start_at(0, is_waiting=False)
                held.require_idle()
            self.gaps.on_emptied(partition)
            return
        point = self.point_of(partition)
        if point is None:
            return
        is_from_primary = partition.is_copy or held.leader_epochs.latest_epoch < state.generation
        is_unsaved = unsaved_key(partition.topic_id, partition.index) in standby_values(self._parts.image)
        if is_unsaved and is_from_primary and not partition.is_copy:
            save_offline(self._parts.logs.filesystem, partition, point.end)
        if is_from_primary and held.configuration.is_compacted and _is_dispensable(partition.node_id, registration):
            # A deposed leader may have fetched the point's offsets after the primary compacted them, and no epoch would show that.
            held.truncate_to(held.high_watermark, is_waiting=False)
            held.require_idle()
        if not partition.is_copy:
            _discard_after(partition, point, state.generation)
            # The log may now end inside a gap.
            self.gaps.before_registration(partition, registration.leader)
        if registration.leader == partition.node_id and is_from_primary:
            _settle_on(held, point)
            held.require_idle()
        held.producers.forget_transactions_below(point.start)

    def _set_role(self, partition: Partition, registration: PartitionRegistration, state: StandbyState) -> None:
        held = partition.log
        is_before_promotion = state.role == stored.PROMOTING and registration.leader_epoch < state.generation
        partition.is_read_only = held.is_retention_paused = state.role != stored.PRIMARY
        partition.is_copy = state.role == stored.STANDBY or is_before_promotion
        if not partition.is_copy:
            held.point_stable_offset = None
            return
        offsets = point_of(self._parts.image, partition.topic_id, partition.index) or EMPTY_POINT
        # Without a point, only tiering proceeds, so that the first copy of a tiered topic fits on the disks.
        may_tier = not state.is_saving and not held.configuration.is_compacted
        held.point_stable_offset = offsets.stable if state.has_point or may_tier else 0
        partition.point_end_offset = offsets.end if state.has_point else 0

    def _follow_log_start(self, partition: Partition, state: StandbyState) -> None:
        """Delete what the primary had deleted at the point, and wake the consumers. Followers get the log start from their leader."""
        offsets = point_of(self._parts.image, partition.topic_id, partition.index)
        held = partition.log
        if offsets is not None and not state.is_saving and not self.is_being_cleared(partition):
            if partition.is_leader and state.has_point:
                _settle_on(held, offsets)
            elif partition.is_leader and offsets.start <= held.high_watermark:
                held.delete_records_before(offsets.start)
            held.producers.forget_transactions_below(offsets.start)
        partition.log_start_moved()


def _is_dispensable(node_id: int, registration: PartitionRegistration) -> bool:
    """Whether another replica leads, and no clean election can choose this one."""
    return registration.has_leader and node_id not in (*registration.isr, *registration.eligible_leader_replicas)


def _discard_after(partition: Partition, point: PartitionPoint, generation: int) -> None:
    """After a promotion, truncate a log to the point unless it already has the new history."""
    held = partition.log
    end_offset = held.staged_end_offset
    if NO_LEADER_EPOCH < held.leader_epochs.latest_epoch < generation and end_offset > point.end:
        held.truncate_to(point.end, is_waiting=False)
        partition.last_truncation = (end_offset, point.end)
        extra = {"partition": str(partition.topic_partition), "from": end_offset, "to": point.end}
        log.info("truncated the log to the consistent point", extra=extra)
        held.require_idle()


def _settle_on(held: Log, point: PartitionPoint) -> None:
    """Give a leader's log the point's log start. Its high watermark can pass the point's records, because the ISR had them all."""
    if point.is_empty and held.log_end_offset < point.start:
        held.truncate_fully_and_start_at(point.start, is_waiting=False)
    elif held.log_end_offset >= point.end:
        held.advance_high_watermark(point.end)
        held.delete_records_before(point.start)
