"""The records of `__share_group_state` (`ShareCoordinatorRecordHelpers.java`), and their collection during loading.

A snapshot holds the whole state of a share partition, and an update holds a change since the previous record. A snapshot tombstone deletes
the state. The topic is not compacted, because all updates after the last snapshot are needed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from odradek.coordinator.record import CoordinatorRecord, MessageRecord, RecordTypes
from odradek.coordinator.share.state import ShareKey, SharePartitionState, StateUpdate
from odradek.protocol.internal_records import share as records
from odradek.records.key_values import KeyValue, RecordCursor

# Kafka's coordinator runtime writes this base sequence in every batch.
BASE_SEQUENCE: Final = 0
RECORD_TYPES: Final[RecordTypes] = {
    0: (records.ShareSnapshotKey, records.ShareSnapshotValue),
    1: (records.ShareUpdateKey, records.ShareUpdateValue),
}
_SNAPSHOT_PREFIX: Final = b"\x00\x00"


def snapshot(key: ShareKey, state: SharePartitionState, snapshot_epoch: int, *, created_ms: int, written_ms: int) -> CoordinatorRecord:
    """Build a snapshot. The two timestamps differ only if an unchanged state is rewritten to allow pruning."""
    value = records.ShareSnapshotValue(
        snapshot_epoch=snapshot_epoch,
        state_epoch=state.state_epoch,
        leader_epoch=state.leader_epoch,
        start_offset=state.start_offset,
        delivery_complete_count=state.delivery_complete_count,
        create_timestamp=created_ms,
        write_timestamp=written_ms,
        state_batches=[records.ShareSnapshotValueStateBatch(*batch) for batch in state.batches],
    )
    return MessageRecord(records.ShareSnapshotKey(*key), value)


def update(key: ShareKey, change: StateUpdate, snapshot_epoch: int) -> CoordinatorRecord:
    value = records.ShareUpdateValue(
        snapshot_epoch,
        change.leader_epoch,
        change.start_offset,
        change.delivery_complete_count,
        [records.ShareUpdateValueStateBatch(*batch) for batch in change.batches],
    )
    return MessageRecord(records.ShareUpdateKey(*key), value)


def tombstone(key: ShareKey) -> CoordinatorRecord:
    return MessageRecord(records.ShareSnapshotKey(*key), None)


@final
class LatestSnapshots:
    """Keeps the last snapshot of each share partition and the updates after it. Earlier records are never decoded."""

    __slots__ = ("_by_share_partition",)

    def __init__(self) -> None:
        self._by_share_partition: dict[bytes, list[KeyValue]] = {}

    def take_batch(self, data: bytes, begin: int, end: int, record_count: int, base_offset: int, first_offset: int) -> None:
        """See `Gatherer.take_batch`."""
        cursor = RecordCursor(data, begin, end, record_count, base_offset)
        while cursor.advance():
            if cursor.offset >= first_offset:
                self.take((cursor.offset, cursor.key(), cursor.value()))

    def take(self, record: KeyValue) -> None:
        key = record[1] or b""
        # Snapshot keys and update keys differ only in their record type.
        kept = self._by_share_partition.setdefault(key[len(_SNAPSHOT_PREFIX) :], [])
        if kept and kept[-1][0] >= record[0]:
            # The batch is passed again after the fast path has rejected it.
            return
        if key.startswith(_SNAPSHOT_PREFIX):
            kept.clear()
        kept.append(record)

    def others(self) -> Iterable[KeyValue]:
        """Return the retained records in offset order, and release them."""
        by_share_partition, self._by_share_partition = self._by_share_partition, {}
        return sorted((record for kept in by_share_partition.values() for record in kept), key=lambda record: record[0])
