"""The metadata of one segment that was or is being copied to the remote store (`RemoteLogSegmentMetadata`, KIP-405).

It is written to `__remote_log_metadata` when the copy starts, and every later state is an update. Each attempt gets a new id, so the
objects of two attempts cannot be confused. `end_offset` is inclusive, as in Kafka's records.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Final

from odradek.base.identifiers import NodeId, TopicPartition, Uuid, uuid_to_text
from odradek.protocol.internal_records.storage import (
    RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataRecordRemoteLogSegmentIdEntry,
    RemoteLogSegmentMetadataRecordSegmentLeaderEpochEntry,
    RemoteLogSegmentMetadataRecordTopicIdPartitionEntry,
    RemoteLogSegmentMetadataUpdateRecord,
    RemoteLogSegmentMetadataUpdateRecordRemoteLogSegmentIdEntry,
    RemoteLogSegmentMetadataUpdateRecordTopicIdPartitionEntry,
)


class SegmentState(IntEnum):
    """The lifecycle of a remote segment. The numbers are those of Kafka's records."""

    COPY_STARTED = 0
    COPY_FINISHED = 1
    DELETE_STARTED = 2
    DELETE_FINISHED = 3


# The valid successors of each state; None is an unknown segment. A state may repeat, because records are reread after a restart.
TRANSITIONS: Final[Mapping[SegmentState | None, frozenset[SegmentState]]] = {
    None: frozenset({SegmentState.COPY_STARTED}),
    SegmentState.COPY_STARTED: frozenset({SegmentState.COPY_STARTED, SegmentState.COPY_FINISHED, SegmentState.DELETE_STARTED}),
    SegmentState.COPY_FINISHED: frozenset({SegmentState.COPY_FINISHED, SegmentState.DELETE_STARTED}),
    SegmentState.DELETE_STARTED: frozenset({SegmentState.DELETE_STARTED, SegmentState.DELETE_FINISHED}),
    SegmentState.DELETE_FINISHED: frozenset({SegmentState.DELETE_FINISHED}),
}


# Kafka's record has no spare field, so the UUID version of the segment's id carries two facts. Kafka's ids have version 4.
# A checked segment's batches all have their maximum timestamp. A timed id starts with the time of the last write, as a UUIDv7 does.
_TIMED_VERSION: Final = 6
_CHECKED_AND_TIMED_VERSION: Final = 7
_CHECKED_VERSION: Final = 8
_VERSION_BYTE: Final = 6


def new_segment_id(random_id: Uuid, *, is_checked: bool, written_ms: int) -> Uuid:
    """The id from which a segment gets its `is_checked` and `written_ms`."""
    marked = bytearray(max(written_ms, 0).to_bytes(_VERSION_BYTE, "big") + random_id[_VERSION_BYTE:])
    version = _CHECKED_AND_TIMED_VERSION if is_checked else _TIMED_VERSION
    marked[_VERSION_BYTE] = version << 4 | marked[_VERSION_BYTE] & 0x0F
    return Uuid(bytes(marked))


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteSegment:
    """One segment in the remote store. `leader_epochs` has the first offset of each leader epoch in it, in order."""

    topic_partition: TopicPartition
    topic_id: Uuid
    segment_id: Uuid
    start_offset: int
    end_offset: int
    max_timestamp_ms: int
    event_timestamp_ms: int
    broker_id: NodeId
    size: int
    leader_epochs: Mapping[int, int]
    is_transaction_index_empty: bool = False
    custom_metadata: bytes | None = None
    state: SegmentState = SegmentState.COPY_STARTED
    # The leader epoch of the metadata topic's batch that introduced the segment. It identifies the uploader (`ownership`).
    recorded_epoch: int = field(default=0, compare=False)

    def __str__(self) -> str:
        return f"{uuid_to_text(self.segment_id)} ({self.topic_partition}, offsets {self.start_offset} to {self.end_offset})"

    @property
    def is_checked(self) -> bool:
        """Whether `max_timestamp_ms` and the time index are known to cover every record (`storage.log.unset_timestamps`)."""
        return self.segment_id[_VERSION_BYTE] >> 4 in (_CHECKED_VERSION, _CHECKED_AND_TIMED_VERSION)

    @property
    def written_ms(self) -> int:
        """When the last record was written to the log. It is -1 if Apache Kafka or a release before 0.8.0 has copied the segment."""
        if self.segment_id[_VERSION_BYTE] >> 4 not in (_TIMED_VERSION, _CHECKED_AND_TIMED_VERSION):
            return -1
        return int.from_bytes(self.segment_id[:_VERSION_BYTE], "big")

    def end_offset_of(self, leader_epoch: int) -> int:
        """The last offset that this epoch has in the segment, if it has any."""
        later = [start for epoch, start in self.leader_epochs.items() if epoch > leader_epoch]
        return min(later) - 1 if later else self.end_offset

    def update_record(
        self, state: SegmentState, *, broker_id: NodeId, now_ms: int, custom_metadata: bytes | None = None
    ) -> RemoteLogSegmentMetadataUpdateRecord:
        """The record that moves the segment to `state`. It keeps the custom metadata unless new metadata is given."""
        partition = RemoteLogSegmentMetadataUpdateRecordTopicIdPartitionEntry(
            self.topic_partition.topic, self.topic_id, self.topic_partition.partition
        )
        identity = RemoteLogSegmentMetadataUpdateRecordRemoteLogSegmentIdEntry(partition, self.segment_id)
        return RemoteLogSegmentMetadataUpdateRecord(identity, broker_id, now_ms, custom_metadata or self.custom_metadata, state)

    def updated(self, record: RemoteLogSegmentMetadataUpdateRecord) -> RemoteSegment:
        """The segment after `record`. As in Kafka, custom metadata comes with the update and is gone after one that has none."""
        return replace(
            self,
            state=SegmentState(record.remote_log_segment_state),
            broker_id=NodeId(record.broker_id),
            event_timestamp_ms=record.event_timestamp_ms,
            custom_metadata=record.custom_metadata,
        )

    def record(self) -> RemoteLogSegmentMetadataRecord:
        """The record that introduces the segment."""
        partition = RemoteLogSegmentMetadataRecordTopicIdPartitionEntry(
            self.topic_partition.topic, self.topic_id, self.topic_partition.partition
        )
        return RemoteLogSegmentMetadataRecord(
            remote_log_segment_id=RemoteLogSegmentMetadataRecordRemoteLogSegmentIdEntry(partition, self.segment_id),
            start_offset=self.start_offset,
            end_offset=self.end_offset,
            broker_id=self.broker_id,
            max_timestamp_ms=self.max_timestamp_ms,
            event_timestamp_ms=self.event_timestamp_ms,
            segment_leader_epochs=[
                RemoteLogSegmentMetadataRecordSegmentLeaderEpochEntry(epoch, offset) for epoch, offset in self.leader_epochs.items()
            ],
            segment_size_in_bytes=self.size,
            custom_metadata=self.custom_metadata,
            remote_log_segment_state=self.state,
            txn_index_empty=self.is_transaction_index_empty,
        )


def segment_of(record: RemoteLogSegmentMetadataRecord, recorded_epoch: int = 0) -> RemoteSegment:
    """The segment that `record` introduces.

    Raises:
        ValueError: the record has an unknown state.
    """
    identity = record.remote_log_segment_id
    partition = identity.topic_id_partition
    return RemoteSegment(
        topic_partition=TopicPartition(partition.name, partition.partition),
        topic_id=partition.id,
        segment_id=identity.id,
        start_offset=record.start_offset,
        end_offset=record.end_offset,
        max_timestamp_ms=record.max_timestamp_ms,
        event_timestamp_ms=record.event_timestamp_ms,
        broker_id=NodeId(record.broker_id),
        size=record.segment_size_in_bytes,
        leader_epochs=dict(sorted((entry.leader_epoch, entry.offset) for entry in record.segment_leader_epochs)),
        is_transaction_index_empty=record.txn_index_empty,
        custom_metadata=record.custom_metadata,
        state=SegmentState(record.remote_log_segment_state),
        recorded_epoch=recorded_epoch,
    )
