"""Applies the primary's fetch results to one partition that this broker leads in a standby.

The batches are appended as a follower appends them. Unlike a follower, a copy never gives up records of the consistent point: it
continues after a gap if the primary has deleted what comes next, and stops if the primary has lost records of the point.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, final

from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.base.identifiers import NO_LEADER_EPOCH
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.parts import StandbyParts
from odradek.broker.standby.roles import ReplicaRoles
from odradek.broker.standby.saved_records import save_from
from odradek.records.header import batch_size_at, parse_header
from odradek.standby.progress import AHEAD, COPYING, LOST, UNVERIFIED
from odradek.standby.snapshot import PartitionKey
from odradek.storage.errors import NoRoom, UnexpectedOffset
from odradek.storage.tiered.store import StoreError

log = logging.getLogger("odradek.broker.standby")

# What the methods that change the log can raise.
LOG_ERRORS: Final = (OSError, StorageFailure, StoreError, CorruptRecords, UnexpectedOffset)
DISK_FULL: Final = "the disk is full"


@final
class PartitionCopy:
    """One leadership of `partition`. `on_disruption` is called before the log gets a gap or is truncated (`standby.candidates`).

    `on_change` is called when the condition or the error has changed.
    """

    def __init__(
        self,
        parts: StandbyParts,
        roles: ReplicaRoles,
        partition: Partition,
        on_disruption: Callable[[], None],
        on_change: Callable[[Partition], None],
    ) -> None:
        self._on_change = on_change
        self._parts = parts
        self._roles = roles
        self._on_disruption = on_disruption
        self.partition = partition
        self.key: PartitionKey = (partition.topic_id, partition.index)
        self._condition = UNVERIFIED
        self._error = ""
        self.is_stopped = False
        # The primary's log start offset, if that is past this log's end.
        self._resume_offset = 0

    @property
    def condition(self) -> str:
        return self._condition

    @condition.setter
    def condition(self, condition: str) -> None:
        if condition != self._condition:
            self._condition = condition
            self._on_change(self.partition)

    @property
    def error(self) -> str:
        return self._error

    @error.setter
    def error(self, error: str) -> None:
        if error != self._error:
            self._error = error
            self._on_change(self.partition)

    @property
    def is_active(self) -> bool:
        partition = self.partition
        is_writable = partition.is_leader and partition.is_copy and (not partition.log.is_offline or partition.log.is_half_cut)
        return is_writable and not self.is_stopped and self.condition in (UNVERIFIED, COPYING)

    @property
    def position(self) -> tuple[int, int]:
        """The offset to fetch, and the leader epoch of the record before it."""
        held = self.partition.log
        if self._resume_offset > held.log_end_offset:
            return self._resume_offset, NO_LEADER_EPOCH
        return held.log_end_offset, held.leader_epochs.latest_epoch

    def append(self, records: bytes) -> None:
        """Append what the primary has returned for `position`."""
        partition, held = self.partition, self.partition.log
        self.condition = COPYING
        if not records:
            return
        if not partition.admit_write(len(records)):
            raise NoRoom(DISK_FULL)
        gap_offset = _first_gap(records, held.log_end_offset)
        if gap_offset is not None:
            if self._is_in_point(gap_offset):
                self.condition = LOST
                return
            self._on_disruption()
        try:
            held.append_as_follower(records)
        finally:
            partition.after_append()

    async def diverge(self, epoch: int, primary_end_offset: int) -> None:
        """Truncate the log, because `epoch` ends at that offset on the primary (KIP-595)."""
        _, own_end_offset = self.partition.end_of_epoch(epoch)
        await self.truncate(primary_end_offset if own_end_offset < 0 else min(own_end_offset, primary_end_offset))

    async def truncate(self, end_offset: int) -> None:
        """Save and remove the records from `end_offset` on."""
        held, position = self.partition.log, self.position
        if not self._is_in_point(end_offset):
            await save_from(self._parts, self.partition, end_offset)
        if not self.is_active or self.position != position:
            return
        if self._is_in_point(end_offset):
            self.condition = AHEAD
            return
        self._on_disruption()
        self._resume_offset = 0
        if held.truncate_to(end_offset):
            self.partition.last_truncation = (position[0], held.log_end_offset)
        self.partition.after_leader_truncation()

    def skip_to(self, start_offset: int) -> None:
        """Continue at the primary's log start offset, which is past this log's end."""
        held = self.partition.log
        if self._is_in_point(held.log_end_offset):
            self.condition = LOST
        elif self._roles.point_of(self.partition) is not None:
            extra = {"partition": str(self.partition.topic_partition), "from": held.log_end_offset, "to": start_offset}
            log.info("the primary has deleted records before this standby copied them", extra=extra)
            self._resume_offset = start_offset
        else:
            self._on_disruption()
            held.truncate_fully_and_start_at(start_offset)
            self.partition.after_leader_truncation()

    def _is_in_point(self, offset: int) -> bool:
        """Whether the point has records from `offset` on."""
        point = self._roles.point_of(self.partition)
        return point is not None and not point.is_empty and offset < point.end


def _first_gap(records: bytes, next_offset: int) -> int | None:
    """The first offset from `next_offset` on whose record the batches lack, or the start of the batch that lacks it."""
    position = 0
    while (size := int(batch_size_at(records, position, len(records)))) > 0:
        header = parse_header(records, position)
        if header.base_offset > next_offset or header.record_count <= header.last_offset_delta:
            return next_offset
        next_offset = int(header.last_offset()) + 1
        position += size
    return None
