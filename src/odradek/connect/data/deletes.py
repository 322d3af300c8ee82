"""Distinguishes a tombstone that repeats a delete event from one that is the only trace of its delete.

A CDC source writes a delete event and then a tombstone. Compaction removes the event, and a view writes only tombstones.
"""

from __future__ import annotations

from typing import Final, final

from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.target_differences import Difference, report_difference

# The field with which ExtractNewRecordState marks the row of a delete event.
DELETED: Final = "__deleted"
DELETE_REMEDY: Final = "Set behavior.on.null.values=delete, or drop tombstones with the Filter transformation."


def is_delete_event(value: object) -> bool:
    """Whether this is Debezium's delete event, or the row that ExtractNewRecordState makes of it."""
    return isinstance(value, dict) and ((value.get("op") == "d" and "before" in value) or value.get(DELETED) in ("true", True))


def report_skipped_delete(tombstone: ConnectRecord, remedy: str) -> None:
    """A tombstone without a key identifies no row, so the target does not differ."""
    count_loss(Loss.DELETE)
    if tombstone.key is not None:
        report_difference(Difference.SKIPPED_DELETE, tombstone.original_topic, remedy)


@final
class RecentDeletes:
    """Remembers the last delete event of each partition until another row follows it."""

    def __init__(self) -> None:
        self._last: dict[tuple[str, int | None], ConnectRecord] = {}

    def is_repeat(self, record: ConnectRecord) -> bool:
        """Whether the record is the tombstone of the preceding delete event. Call it for every record, in order."""
        partition = record.original_topic, record.original_partition
        if record.value is None:
            delete = self._last.get(partition)
            # After a rewind, the remembered event may be a later one.
            return delete is not None and delete.key == record.key and (delete.offset or 0) <= (record.offset or 0)
        if is_delete_event(record.value):
            self._last[partition] = record
        elif self._last:
            self._last.pop(partition, None)
        return False
