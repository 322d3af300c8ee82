"""Encodes offset commit records, producing the same bytes as the generated `OffsetCommitKey` and `OffsetCommitValue` codecs.

`plain_commits` decodes the same format. Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.record import CoordinatorRecord, name_of_record
from odradek.records.plain_batch import PlainBatch, varint_size, write_varint
from odradek.wire.frame_writing import unsigned_varint_size, write_unsigned_varint

# Duplicated from `coordinator.group.records` as native integers for mypyc.
OFFSET_COMMIT_TYPE: Final[i16] = 1
OFFSET_COMMIT_VERSION: Final[i16] = 4
# One tagged field, number 0, of 16 bytes.
TOPIC_ID_TAG: Final = b"\x01\x00\x10"
NO_TAGS: Final = b"\x00"
NO_EXPIRY: Final[i64] = -1
PARTITION_SIZE: Final[i64] = 4
# The version, the offset, the leader epoch and the timestamp.
VALUE_NUMBERS_SIZE: Final[i64] = 22


@final
class GroupTopic:
    """The data shared by all records of one group and topic. `key_front` is the key without the partition, and `tags` end the value."""

    __slots__ = ("group_id", "key_front", "tags", "topic", "topic_id")

    def __init__(self, group_id: str, topic: str, topic_id: Uuid) -> None:
        self.group_id = group_id
        self.topic = topic
        self.topic_id = topic_id
        group = name_of_record(group_id)
        name = name_of_record(topic)
        out = BytesWriter()
        write_i16_be(out, OFFSET_COMMIT_TYPE)
        write_i16_be(out, i16(len(group)))
        out.write(group)
        write_i16_be(out, i16(len(name)))
        out.write(name)
        self.key_front = out.getvalue()
        self.tags = NO_TAGS if topic_id == ZERO_UUID else TOPIC_ID_TAG + topic_id


@final
class CommitRecord(CoordinatorRecord):
    """An offset commit record without an explicit expiry time."""

    __slots__ = ("leader_epoch", "metadata", "of", "offset", "partition", "timestamp_ms")

    def __init__(self, of: GroupTopic, partition: i64, offset: i64, leader_epoch: i64, metadata: str, timestamp_ms: i64) -> None:
        super().__init__()
        self.of = of
        self.partition = partition
        self.offset = offset
        self.leader_epoch = leader_epoch
        self.metadata = metadata
        self.timestamp_ms = timestamp_ms

    def encoded_key(self) -> bytes:
        out = BytesWriter()
        self._write_key(out)
        return out.getvalue()

    def encoded_value(self) -> bytes | None:
        out = BytesWriter()
        self._write_value(out, self.metadata.encode())
        return out.getvalue()

    def add_to(self, batch: PlainBatch) -> None:
        """Write into the batch directly, without a copy of the key and the value."""
        metadata = self.metadata.encode()
        key_size = PARTITION_SIZE + len(self.of.key_front)
        value_size = VALUE_NUMBERS_SIZE + unsigned_varint_size(len(metadata) + 1) + len(metadata) + len(self.of.tags)
        out = batch.start_record(varint_size(key_size) + key_size + varint_size(value_size) + value_size)
        write_varint(out, key_size)
        self._write_key(out)
        write_varint(out, value_size)
        self._write_value(out, metadata)
        batch.end_record()

    def _write_key(self, out: BytesWriter) -> None:
        out.write(self.of.key_front)
        write_i32_be(out, i32(self.partition))

    def _write_value(self, out: BytesWriter, metadata: bytes) -> None:
        write_i16_be(out, OFFSET_COMMIT_VERSION)
        write_i64_be(out, self.offset)
        write_i32_be(out, i32(self.leader_epoch))
        write_unsigned_varint(out, len(metadata) + 1)
        out.write(metadata)
        write_i64_be(out, self.timestamp_ms)
        out.write(self.of.tags)

    def committed_at(self, record_offset: i64) -> CommittedOffset:
        """Return the committed offset for this record, written at `record_offset`."""
        return CommittedOffset(self.offset, self.leader_epoch, self.metadata, self.timestamp_ms, NO_EXPIRY, self.of.topic_id, record_offset)
