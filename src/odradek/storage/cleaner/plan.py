"""A snapshot of the log state that a compaction thread needs, so that the log can keep changing while the thread runs."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.quick_dataclass import dataclass
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.cleaner.batch_filter import LastBatch
from odradek.storage.cleaner.cleanable import DirtyLog
from odradek.storage.cleaner.removal_bounds import UNBOUNDED, RemovalBounds
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.segment.transaction_index import AbortedTransaction


@dataclass(frozen=True, slots=True, kw_only=True)
class CleaningPlan:
    """One compaction, which scans keys from `first_dirty_offset` to `end_offset` and rewrites everything before `end_offset`.

    `size_by_segment` is ordered by base offset. The plan is valid until the cleaner's lease is revoked.
    """

    filesystem: FileSystem
    directory: str
    configuration: LogConfiguration
    first_dirty_offset: int
    end_offset: int
    size_by_segment: Mapping[int, int]
    aborted: tuple[AbortedTransaction, ...]
    last_batches: Mapping[int, LastBatch]
    now_ms: int
    bounds: RemovalBounds


def plan_cleaning(dirty: DirtyLog, now_ms: int, bounds: RemovalBounds = UNBOUNDED) -> CleaningPlan:
    """Build the compaction plan from the log's current state.

    Raises:
        StorageFailure: the disk could not be read.
        CorruptIndex: a transaction index is damaged.
    """
    log = dirty.log
    segments = log.segments.between(0, dirty.end_offset)
    return CleaningPlan(
        filesystem=log.location.filesystem,
        directory=log.directory,
        configuration=log.configuration,
        first_dirty_offset=dirty.first_dirty_offset,
        end_offset=dirty.end_offset,
        size_by_segment={segment.base_offset: segment.size for segment in segments},
        aborted=tuple(log.aborted_transactions(0, dirty.end_offset)),
        last_batches={
            producer_id: LastBatch(entry.last_data_offset(), entry.epoch)
            for producer_id, entry in log.producers.entries.items()
            if entry.last_data_offset() < dirty.end_offset
        },
        now_ms=now_ms,
        bounds=bounds,
    )
