"""Remembers the logs that a primary has continued with a gap, because their leader epochs do not show it.

A power loss can drop the end of one segment and keep the next. Suppose the primary loses the offsets 30 to 40 in that way, and its standby
has all records up to 42. A marker file in the log's directory then has the line `30 41`, until the log is emptied.
The broker also stores the gap in the metadata, because the other replicas copy it without a marker (`metadata/standby_gaps.py`).

The snapshots name that gap, so the standby halts (`standby/log_comparison.py`). If the standby has taken over instead, the rejoin copies
the marked log again. Otherwise a failback would lose those records.
"""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import pairwise
from typing import Final, cast, final

from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.batch_lookup import LOG_ERRORS, first_local_batch, has_records_in
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.metadata.partition_registration import NO_LEADER
from odradek.metadata.standby_gaps import GAPS_PER_COMMAND_MAX, has_partition
from odradek.metadata.standby_state import STANDBY, standby_state
from odradek.protocol import standby
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.standby.log_comparison import Gap, encode_gaps, stored_gaps
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import TEMPORARY_SUFFIX
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

MARKER: Final = "odradek-accepted-gap"
STORE_RETRY_S: Final = 0.5

# The first offset and the exclusive end offset of a gap.
_Range = tuple[int, int]


@final
class AcceptedGaps:
    """The methods that change the disk raise StorageFailure, or LogBusy until a thread has synced the change."""

    def __init__(self, parts: StandbyParts) -> None:
        self._parts = parts
        self._marked: dict[Partition, set[_Range]] = {}
        # The markers that this process has written. One that it has only read may not be durable.
        self._synced: dict[Partition, set[_Range]] = {}
        # The leader epoch in which each gap was last confirmed, and whether its offsets had left the disk then.
        self._confirmed: dict[Gap, tuple[int, bool]] = {}
        # The partitions and offsets of the gaps that have records here. If retention or compaction removes those, that is no loss.
        self._filled: set[tuple[Uuid, int, int, int]] = set()
        self._storing: asyncio.Task[None] | None = None

    def close(self) -> None:
        if self._storing is not None:
            self._storing.cancel()

    @property
    def copies(self) -> list[Partition]:
        """The marked replicas of a standby."""
        self._forget_removed()
        return sorted((marked for marked in self._marked if marked.is_copy), key=lambda marked: (marked.topic, marked.index))

    @property
    def marked(self) -> frozenset[Gap]:
        """The gaps that this broker has accepted, and those in the metadata. Another broker may lead those partitions now."""
        self._forget_removed()
        return stored_gaps(self._parts.image).union(*map(self._gaps_of, self._marked))

    def _gaps_of(self, partition: Partition) -> list[Gap]:
        epoch_for_offset = partition.log.leader_epochs.epoch_for_offset
        return [Gap(partition.topic_id, partition.index, first, end, epoch_for_offset(first - 1)) for first, end in self._marked[partition]]

    def _unstored(self) -> list[Gap]:
        """The accepted gaps that the metadata lacks. A log with a `hole_offset` may still get its records from another replica."""
        image = self._parts.image
        if standby_state(image).role == STANDBY:
            return []
        self._forget_removed()
        known = {gap[:4] for gap in stored_gaps(image)}
        accepted = [gap for marked in self._marked if marked.log.hole_offset is None for gap in self._gaps_of(marked)]
        return sorted(gap for gap in accepted if gap[:4] not in known and has_partition(image, *gap.key))

    async def _store(self) -> None:
        while gaps := self._unstored():
            request = standby.command_request({"op": standby.STORE_GAPS, "gaps": encode_gaps(gaps[:GAPS_PER_COMMAND_MAX])})
            try:
                response = await self._parts.link.decide(request, request.VERSION_MAX)
                await self._parts.wait_for_metadata(standby.command_offset(cast(IncrementalAlterConfigsResponse, response)))
            except CALL_ERRORS as error:
                log.debug("the gaps in the logs were not stored yet", extra={"reason": reason_of(error)})
                await asyncio.sleep(STORE_RETRY_S)

    def _forget_removed(self) -> None:
        by_id = self._parts.partitions.by_id
        self._marked = {marked: ranges for marked, ranges in self._marked.items() if by_id(marked.topic_id, marked.index) is marked}
        self._synced = {marked: ranges for marked, ranges in self._synced.items() if marked in self._marked}

    async def confirm(self, gaps: Iterable[Gap]) -> list[Gap]:
        """Those of `gaps` that are in a log which this broker leads. Another replica, or the remote store, may have kept the records."""
        confirmed = {}
        for gap in sorted(gaps):
            partition = self._parts.partitions.by_id(*gap.key)
            if partition is None or not partition.is_leader or partition.log.log_end_offset < gap.end_offset or gap[:4] in self._filled:
                continue
            state = (partition.leader_epoch, partition.log.local_log_start_offset > gap.first_offset)
            try:
                if self._confirmed.get(gap) != state and await has_records_in(self._parts, partition, gap):
                    self._filled.add(gap[:4])
                else:
                    confirmed[gap] = state
            except LOG_ERRORS as error:
                log.debug("a gap was not checked", extra={"partition": str(partition.topic_partition), "reason": reason_of(error)})
        self._confirmed = confirmed
        return list(confirmed)

    def before_registration(self, partition: Partition, leader_id: int) -> None:
        """Only a leader of a primary keeps a gap. Any other replica truncates its log there."""
        self._update_marker(partition, leader_id)
        if self._marked.get(partition) and (self._storing is None or self._storing.done()):
            # The task starts after the registration, which has then settled the gap.
            self._storing = self._parts.tasks.keep(self._store, name="standby")

    def _update_marker(self, partition: Partition, leader_id: int) -> None:
        filesystem, hole_offset = self._parts.logs.filesystem, partition.log.hole_offset
        try:
            if partition.registration is None and filesystem.exists(_path_of(partition)):
                lines = filesystem.read_bytes(_path_of(partition)).splitlines()
                self._marked[partition] = {(int(first), int(end)) for first, end in map(bytes.split, lines)}
            if hole_offset is None or leader_id == NO_LEADER:
                return
            if not partition.is_copy and leader_id == partition.node_id:
                self._mark(partition, {*self._marked.get(partition, ()), *_missing_ranges(partition.log, hole_offset)})
            elif partition in self._marked:
                # It was still the leader from before its restart, and now fetches the missing records.
                self._mark(partition, {(first, end) for first, end in self._marked[partition] if first < hole_offset})
        except (OSError, ValueError, CorruptRecords) as error:
            raise StorageFailure(f"the gap in its log was not recorded in {MARKER}: {error}") from error

    def _mark(self, partition: Partition, ranges: set[_Range]) -> None:
        if self._synced.get(partition) != ranges:
            partition.log.run_offline(partial(self._write_marker, partition, ranges))
            partition.log.require_idle()

    def _write_marker(self, partition: Partition, ranges: set[_Range]) -> DiskSteps:
        filesystem, path = self._parts.logs.filesystem, _path_of(partition)
        content = "".join(f"{first} {end}\n" for first, end in sorted(ranges))
        filesystem.write_bytes(path + TEMPORARY_SUFFIX, content.encode(), sync=False)
        yield partial(filesystem.fsync, path + TEMPORARY_SUFFIX)
        filesystem.rename(path + TEMPORARY_SUFFIX, path)
        yield partial(filesystem.fsync_directory, partition.log.directory)
        self._marked[partition] = self._synced[partition] = ranges

    def on_emptied(self, partition: Partition) -> None:
        if partition in self._marked:
            partition.log.run_offline(partial(self._remove_marker, partition))
            partition.log.require_idle()

    def _remove_marker(self, partition: Partition) -> DiskSteps:
        filesystem = self._parts.logs.filesystem
        filesystem.unlink(_path_of(partition))
        yield partial(filesystem.fsync_directory, partition.log.directory)
        self._marked.pop(partition, None)
        self._synced.pop(partition, None)


def _missing_ranges(held: Log, hole_offset: int) -> Iterator[_Range]:
    """The gaps from the first one on. Each ends where a segment starts, or where the log was truncated."""
    later_bases = [segment.base_offset for segment in held.segments if segment.base_offset > hole_offset]
    for start_offset, end_offset in pairwise([hole_offset, *later_bases, held.log_end_offset]):
        kept_count = bisect_left(range(start_offset, end_offset), True, key=partial(_is_empty_until, held, end_offset))
        if start_offset + kept_count < end_offset:
            yield start_offset + kept_count, end_offset


def _is_empty_until(held: Log, end_offset: int, offset: int) -> bool:
    batch = first_local_batch(held, offset)
    return batch is None or batch.base_offset >= end_offset


def _path_of(partition: Partition) -> str:
    return f"{partition.log.directory}/{MARKER}"
