"""Finds the batch at an offset of a replica, for the comparisons between two clusters (`standby/log_comparison.py`).

For example, a log has the batches 20 to 29 and 41 to 45. Its first batch from offset 30 on starts at 41, so it has no record in the gap
from 30 to 41.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.parts import StandbyParts
from odradek.records.header import HEADER_SIZE, BatchHeader, parse_header
from odradek.standby.log_comparison import Gap
from odradek.storage.errors import UnexpectedOffset
from odradek.storage.log.log import Log
from odradek.storage.tiered.reading.log_parts import RemotePart, part_at
from odradek.storage.tiered.store import SegmentStore, StoreError, StoreUnavailable

if TYPE_CHECKING:
    from odradek.broker.tiering.tiered_storage import TieredStorage
    from odradek.storage.tiered.remote_segment import RemoteSegment

# What reading or changing a log can raise.
LOG_ERRORS: Final = (OSError, StorageFailure, StoreError, CorruptRecords, UnexpectedOffset)
READ_BYTES_MAX: Final = 4 << 20


def first_local_batch(held: Log, offset: int) -> BatchHeader | None:
    """The first batch on disk that ends at or after `offset`. Raises one of `LOG_ERRORS`."""
    offset = max(offset, held.log_start_offset, held.local_log_start_offset)
    if offset >= held.log_end_offset:
        return None
    piece = held.read(offset, 1)
    return None if piece.size == 0 else parse_header(piece.file.pread(HEADER_SIZE, piece.position), 0)


async def has_records_in(parts: StandbyParts, partition: Partition, gap: Gap) -> bool:
    """Whether this replica has a batch in the gap's range, on disk or in the remote store. Raises one of `LOG_ERRORS`."""
    held = partition.log
    offset = max(gap.first_offset, held.log_start_offset)
    batch = None
    while batch is None and offset < min(held.local_log_start_offset, gap.end_offset):
        batch, offset = await _search_remote_part(parts, partition, offset)
    if batch is None and offset < gap.end_offset:
        batch = first_local_batch(held, offset)
    return batch is not None and batch.base_offset < gap.end_offset


def remote_part_at(parts: StandbyParts, partition: Partition, offset: int) -> tuple[TieredStorage, RemotePart]:
    """The remote segment with `offset`. If the log was truncated inside it, its records from `upper_bound` on are not the log's.

    Raises:
        StoreUnavailable: this broker knows no such segment.
    """
    tiered = parts.tiered()
    remote_log = None if tiered is None else tiered.remote_log(partition.topic_id, partition.index)
    part = None if remote_log is None else part_at(remote_log, partition.log.leader_epochs, offset)
    if tiered is None or part is None:
        raise StoreUnavailable(f"no remote segment with offset {offset} is known yet")
    return tiered, part


async def _search_remote_part(parts: StandbyParts, partition: Partition, offset: int) -> tuple[BatchHeader | None, int]:
    """The log's first batch from `offset` on in the remote segment with that offset, and the offset at which to continue."""
    tiered, part = remote_part_at(parts, partition, offset)
    batch, _ = await tiered.parts.in_thread(find_remote_batch, tiered.store, part.segment, offset)
    is_of_log = batch is not None and batch.base_offset < part.upper_bound
    return batch if is_of_log else None, part.upper_bound


def find_remote_batch(store: SegmentStore, segment: RemoteSegment, offset: int) -> tuple[BatchHeader | None, int]:
    """The first batch that ends at or after `offset` and its position, or None and the segment's size. Blocks on the store."""
    start = 0
    while start < segment.size:
        data = b"".join(store.stream(segment, start, start + READ_BYTES_MAX))
        position = 0
        while position + HEADER_SIZE <= len(data):
            batch = parse_header(data, position)
            if batch.last_offset() >= offset:
                return batch, start + position
            position += max(batch.size, HEADER_SIZE)
        if position == 0:
            raise CorruptRecords(f"the remote segment with offset {offset} ends in an incomplete batch")
        start += position
    return None, segment.size
