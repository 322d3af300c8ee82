"""The records of `__share_group_state` (`ShareCoordinatorRecordHelpers.java`), and their collection during loading.

A snapshot holds the whole state of a share partition, and an update holds a change since the previous record. A snapshot tombstone deletes
the state. The topic is not compacted, because all updates after the last snapshot are needed.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, u8

from odradek.coordinator.record import CoordinatorRecord, MessageRecord, RecordTypes, name_of_record
from odradek.coordinator.share.state import UNSET, ShareKey, SharePartitionState, StateBatch, StateUpdate
from odradek.protocol.extension_tags import GAP_SUMMARY_TAG
from odradek.protocol.internal_records import share as records
from odradek.records.key_values import KeyValue, RecordCursor
from odradek.wire.frame_writing import write_length, write_string_size, write_unsigned_varint

# Kafka's coordinator runtime writes this base sequence in every batch.
BASE_SEQUENCE: Final = 0
RECORD_TYPES: Final[RecordTypes] = {
    0: (records.ShareSnapshotKey, records.ShareSnapshotValue),
    1: (records.ShareUpdateKey, records.ShareUpdateValue),
}
GAP_SUMMARY_SIZE: Final = 8
_SNAPSHOT_PREFIX: Final = b"\x00\x00"
_UPDATE_TYPE: Final = 1
# A tagged field with tag 0 and four bytes.
_COMPLETE_COUNT_TAG: Final = b"\x00\x04"


def snapshot(key: ShareKey, state: SharePartitionState, snapshot_epoch: int, *, created_ms: int, written_ms: int) -> CoordinatorRecord:
    """Build a snapshot. The two timestamps differ only if an unchanged state is rewritten to allow pruning."""
    value = records.ShareSnapshotValue(
        snapshot_epoch=snapshot_epoch,
        state_epoch=state.state_epoch,
        leader_epoch=state.leader_epoch,
        start_offset=state.start_offset,
        delivery_complete_count=state.delivery_complete_count,
        gap_summary=state.gap_summary,
        create_timestamp=created_ms,
        write_timestamp=written_ms,
        state_batches=[records.ShareSnapshotValueStateBatch(*batch) for batch in state.batches],
    )
    return MessageRecord(records.ShareSnapshotKey(*key), value)


@final
class UpdateRecord(CoordinatorRecord):
    """An update, which every acknowledgement writes. A test compares its bytes with those of the generated classes."""

    __slots__ = ("change", "key", "snapshot_epoch")

    def __init__(self, key: ShareKey, change: StateUpdate, snapshot_epoch: int) -> None:
        super().__init__()
        self.key = key
        self.change = change
        self.snapshot_epoch = snapshot_epoch

    def encoded_key(self) -> bytes:
        out = BytesWriter()
        write_i16_be(out, _UPDATE_TYPE)
        group_id = name_of_record(self.key.group_id)
        write_string_size(out, len(group_id), False)
        out.write(group_id)
        out.write(self.key.topic_id)
        write_i32_be(out, i32(self.key.partition))
        return out.getvalue()

    def encoded_value(self) -> bytes | None:
        change = self.change
        out = BytesWriter()
        # The version.
        write_i16_be(out, 0)
        write_i32_be(out, i32(self.snapshot_epoch))
        write_i32_be(out, i32(change.leader_epoch))
        write_i64_be(out, change.start_offset)
        write_state_batches(out, change.batches)
        has_complete_count = change.delivery_complete_count != UNSET
        has_gap_summary = change.gap_summary != 0
        write_unsigned_varint(out, int(has_complete_count) + int(has_gap_summary))
        if has_complete_count:
            out.write(_COMPLETE_COUNT_TAG)
            write_i32_be(out, i32(change.delivery_complete_count))
        if has_gap_summary:
            write_gap_summary(out, change.gap_summary)
        return out.getvalue()


def write_gap_summary(out: BytesWriter, count: int) -> None:
    """Append the tagged field, as both the update record and WriteShareGroupState encode it."""
    write_unsigned_varint(out, GAP_SUMMARY_TAG)
    write_unsigned_varint(out, GAP_SUMMARY_SIZE)
    write_i64_be(out, count)


def write_state_batches(out: BytesWriter, batches: Sequence[StateBatch]) -> None:
    """Append the batches as both the update record and WriteShareGroupState encode them."""
    write_length(out, len(batches), True)
    for batch in batches:
        write_i64_be(out, batch.first_offset)
        write_i64_be(out, batch.last_offset)
        out.append(u8(batch.delivery_state & 0xFF))
        write_i16_be(out, i16(batch.delivery_count))
        out.append(0)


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
