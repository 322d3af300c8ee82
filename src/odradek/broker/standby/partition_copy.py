"""Applies the primary's fetch results to one partition that this broker leads in a standby.

The batches are appended as a follower appends them. Unlike a follower, a copy never gives up records of the consistent point: it
continues after a gap if the primary has deleted what comes next, and stops if the primary has lost records of the point.

A log that continues after the point gets no records until the primary has accepted its last epoch, and has returned the same last batch
(`standby/log_comparison.py`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, final

from odradek.base.identifiers import NO_LEADER_EPOCH
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.batch_lookup import first_local_batch, has_records_in
from odradek.broker.standby.parts import StandbyParts
from odradek.broker.standby.roles import ReplicaRoles
from odradek.broker.standby.saved_records import save_from
from odradek.metadata.standby_state import standby_state
from odradek.records.header import BatchHeader, batch_size_at, parse_header
from odradek.standby.log_comparison import Comparison, Gap, compare_batches
from odradek.standby.progress import AHEAD, COPYING, FOREIGN, LOST, UNVERIFIED
from odradek.standby.snapshot import PartitionKey
from odradek.storage.cleaner.cleanable import first_dirty_offset_of
from odradek.storage.errors import NoRoom

log = logging.getLogger(__name__)

DISK_FULL: Final = "the disk is full"


@final
class PartitionCopy:
    """One leadership of `partition`. `on_disruption` is called before the log gets a gap or is truncated (`standby.candidates`).

    `on_change` is called when the condition or the error has changed. The methods that use the log raise one of `LOG_ERRORS`.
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
        self.last_fetched_bytes = 0
        # The primary's log start offset, if that is past this log's end.
        self._resume_offset = 0
        self.is_compared = False
        # While it is fetched again, the log's last batch, and the epoch of the primary's leader that has accepted the batch's epoch.
        self._last_batch: tuple[BatchHeader, int] | None = None
        # The primary's gaps in which this log has no records.
        self.checked_gaps: set[Gap] = set()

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
        is_interrupted = partition.log.is_half_cut and not partition.log.is_truncating
        is_writable = partition.is_leader and partition.is_copy and (not partition.log.is_offline or is_interrupted)
        return is_writable and not self.is_stopped and self.condition in (UNVERIFIED, COPYING)

    @property
    def position(self) -> tuple[int, int]:
        """The offset to fetch, and the leader epoch of the record before it."""
        held = self.partition.log
        if self._last_batch is not None:
            return held.log_end_offset - 1, NO_LEADER_EPOCH
        if self._resume_offset > held.log_end_offset:
            return self._resume_offset, NO_LEADER_EPOCH
        return held.log_end_offset, held.leader_epochs.latest_epoch

    @property
    def awaits_last_batch(self) -> bool:
        return self._last_batch is not None

    async def compare(self, records: bytes, leader_epoch: int) -> None:
        """Like `append`, until the log `is_compared`. The records come from the primary's leader in `leader_epoch`.

        While the log `awaits_last_batch`, no records mean that the primary has no batch from that offset on.
        """
        held = self.partition.log
        if self._last_batch is None:
            if not self._continues_after_point:
                self.is_compared = True
                self.append(records)
            elif (last_batch := first_local_batch(held, held.log_end_offset - 1)) is not None:
                self._last_batch = (last_batch, leader_epoch)
            else:
                await self._continue_uncompared()
                if self.is_compared:
                    self.append(records)
            return
        last_batch, accepting_epoch = self._last_batch
        if accepting_epoch != leader_epoch:
            # After an unclean election, another batch at that offset is an ordinary divergence.
            self._last_batch = None
            return
        size = int(batch_size_at(records, 0, len(records)))
        self._last_batch = None
        comparison = compare_batches(last_batch, parse_header(records, 0)) if size > 0 else Comparison.UNKNOWN
        if comparison is Comparison.SAME:
            self.is_compared = True
            self.append(records[size:])
        elif comparison is Comparison.UNKNOWN:
            await self._continue_uncompared()
        else:
            await self._reject(held.log_start_offset, FOREIGN)

    @property
    def _continues_after_point(self) -> bool:
        held, point = self.partition.log, self._roles.point_of(self.partition)
        return held.log_end_offset > max(held.log_start_offset, 0 if point is None else point.end)

    async def _continue_uncompared(self) -> None:
        """The last batch is gone in one of the clusters. Records that this cluster wrote would have another epoch than the point."""
        point = self._roles.point_of(self.partition)
        self._last_batch = None
        if point is not None and self._continues_after_point and self.partition.log.leader_epochs.latest_epoch != point.epoch:
            await self.truncate(point.end)
        else:
            self.is_compared = True

    async def check_gap(self, gap: Gap) -> None:
        """Stop copying if the log has records in a gap of the primary's."""
        if await has_records_in(self._parts, self.partition, gap):
            await self._reject(gap.first_offset, AHEAD)
        else:
            self.checked_gaps.add(gap)
            self._on_change(self.partition)

    async def _reject(self, first_offset: int, halting_condition: str) -> None:
        """The primary lacks records from `first_offset` on. A standby with a point halts. Any other saves them and empties the log."""
        if standby_state(self._parts.image).has_point:
            self.condition = halting_condition
        else:
            await save_from(self._parts, self.partition, first_offset)
            self.condition = LOST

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
        self._last_batch = None
        held, position = self.partition.log, self.position
        batch = first_local_batch(held, end_offset)
        if batch is not None and batch.base_offset < end_offset and not self._is_in_point(batch.base_offset):
            # The primary's epoch can end inside a batch that this cluster wrote. That batch is saved and removed whole.
            end_offset = batch.base_offset
        if not self.is_compared and self._is_compacted_after_point(end_offset):
            self.condition = FOREIGN
            return
        if not self._is_in_point(end_offset):
            await save_from(self._parts, self.partition, end_offset)
        if not self.is_active or self.position != position:
            return
        if self._is_in_point(end_offset):
            self.condition = AHEAD
            return
        self._on_disruption()
        self._resume_offset = 0
        if held.truncate_to(end_offset, is_waiting=False):
            self.partition.last_truncation = (position[0], end_offset)
        self.partition.after_leader_truncation()

    async def skip_to(self, start_offset: int) -> None:
        """Continue at the primary's log start offset, which is past `position`."""
        held = self.partition.log
        if not self.is_compared:
            await self._continue_uncompared()
        elif self._is_in_point(held.log_end_offset):
            self.condition = LOST
        elif self._roles.point_of(self.partition) is not None:
            extra = {"partition": str(self.partition.topic_partition), "from": held.log_end_offset, "to": start_offset}
            log.info("the primary has deleted records before this standby copied them", extra=extra)
            self._resume_offset = start_offset
        else:
            self._on_disruption()
            held.truncate_fully_and_start_at(start_offset, is_waiting=False)
            self.partition.after_leader_truncation()

    def _is_compacted_after_point(self, offset: int) -> bool:
        """Whether records after the point and from `offset` on may have replaced earlier ones. A standby's own cleaner never reads them."""
        held, point = self.partition.log, self._roles.point_of(self.partition)
        return point is not None and held.configuration.is_compacted and first_dirty_offset_of(held) > max(offset, point.end)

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
