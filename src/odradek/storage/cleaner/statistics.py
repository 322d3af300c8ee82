"""Compaction statistics."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass


@dataclass(slots=True)
class CleaningStatistics:
    """The progress of one compaction."""

    read_bytes: int = 0
    # The size of the rewritten segments before and after compaction.
    cleaned_bytes: int = 0
    written_bytes: int = 0
    read_records: int = 0
    kept_records: int = 0
    # The expired tombstones and markers that were kept for other replicas, standbys or backups.
    withheld_records: int = 0
    # The expired tombstones that were kept for consumer groups.
    awaited_records: int = 0
    # The size of the batches that got their delete horizon, so that a later compaction can remove their tombstones or markers.
    expiring_bytes: int = 0
    # The utilization of the offset map, from 0 to 1.
    keys_ratio: float = 0.0

    @property
    def held_bytes(self) -> int:
        """The size of the withheld and awaited records, estimated from the average size of a kept record."""
        held_records = self.withheld_records + self.awaited_records
        return self.written_bytes * held_records // max(self.kept_records, 1)
