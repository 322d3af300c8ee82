"""A fast OffsetCommit parser that reads the frame directly, without the generated codec's objects. Compiled by mypyc.

OffsetCommit is the coordinator's most frequent request. `read_commit_request` handles the common form and leaves the rest to the codec,
such as duplicate topics and strings that are too long for a record. The field names match `OffsetCommitRequest`, so the coordinator accepts
either type.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i16_be, read_i32_be, read_i64_be
from mypy_extensions import i64, mypyc_attr

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.coordinator.shard import Result
from odradek.protocol.field_versions import (
    OFFSET_COMMIT_COMMITTED_LEADER_EPOCH_SINCE,
    OFFSET_COMMIT_FLEXIBLE_SINCE,
    OFFSET_COMMIT_GROUP_INSTANCE_ID_SINCE,
    OFFSET_COMMIT_RETENTION_TIME_MS_UNTIL,
    OFFSET_COMMIT_TOPIC_ID_SINCE,
)
from odradek.wire.frame_cursor import CLIENT_ID_POSITION, FrameCursor

UUID_SIZE: Final[i64] = 16


@final
@mypyc_attr(acyclic=True)
class CommitPartition:
    """The offset to commit for one partition."""

    __slots__ = ("committed_leader_epoch", "committed_metadata", "committed_offset", "partition_index")

    def __init__(self, partition_index: i64, committed_offset: i64, committed_leader_epoch: i64, committed_metadata: str) -> None:
        self.partition_index = partition_index
        self.committed_offset = committed_offset
        self.committed_leader_epoch = committed_leader_epoch
        self.committed_metadata = committed_metadata


@final
class CommitTopic:
    """The partitions of one topic. The frame has either the name or the id; the other is set by a later lookup."""

    __slots__ = ("name", "partitions", "raw", "topic_id")

    def __init__(self, name: str, topic_id: Uuid, raw: bytes) -> None:
        self.name = name
        self.topic_id = topic_id
        # The length-prefixed name or the id, as the response echoes it.
        self.raw = raw
        self.partitions: list[CommitPartition] = []


@final
class CommitRequest:
    """A parsed OffsetCommit request."""

    __slots__ = (
        "correlation_id",
        "generation_id_or_member_epoch",
        "group_id",
        "group_instance_id",
        "member_id",
        "retention_time_ms",
        "topics",
        "version",
    )

    def __init__(self, version: i64, correlation_id: i64, group_id: str) -> None:
        self.version = version
        self.correlation_id = correlation_id
        self.group_id = group_id
        self.generation_id_or_member_epoch: i64 = -1
        self.member_id = ""
        self.group_instance_id: str | None = None
        self.retention_time_ms: i64 = -1
        self.topics: list[CommitTopic] = []


@final
class NotedOffsets(Result):
    """The result of a commit: one error code per partition, in request order."""

    __slots__ = ("codes",)

    def __init__(self, codes: list[ErrorCode]) -> None:
        self.codes = codes


def read_commit_request(data: bytes, start: i64, end: i64) -> CommitRequest | None:
    """Parse the request (version 2 to 10) in `data[start:end]`. Return None if the generated codec must parse it.

    Raises:
        ProtocolViolation: the request is truncated, too long or malformed.
    """
    version = i64(read_i16_be(data, start + 2))
    is_flexible = version >= OFFSET_COMMIT_FLEXIBLE_SINCE
    cursor = FrameCursor(data, start + CLIENT_ID_POSITION, end)
    cursor.skip_client_id()
    if is_flexible:
        cursor.skip_tagged_fields()
    group_id = cursor.name(is_flexible)
    if group_id is None:
        return None
    request = CommitRequest(version, i64(read_i32_be(data, start + 4)), group_id)
    request.generation_id_or_member_epoch = cursor.i32()
    member_id = cursor.nullable_string(is_flexible)
    if member_id is None:
        return None
    request.member_id = member_id
    if version >= OFFSET_COMMIT_GROUP_INSTANCE_ID_SINCE:
        request.group_instance_id = cursor.nullable_string(is_flexible)
    if version <= OFFSET_COMMIT_RETENTION_TIME_MS_UNTIL:
        request.retention_time_ms = read_i64_be(data, cursor.take(8))
    count = cursor.array_length(is_flexible)
    if count == 0:
        return None
    while count > 0:
        topic = read_topic(request, cursor, is_flexible)
        if topic is None:
            return None
        request.topics.append(topic)
        count -= 1
    # Trailing bytes are ignored, as in Kafka.
    if is_flexible:
        cursor.skip_tagged_fields()
    return None if is_a_topic_repeated(request.topics) else request


def read_topic(request: CommitRequest, cursor: FrameCursor, is_flexible: bool) -> CommitTopic | None:
    """Parse a topic with at least one partition. Return None if the generated codec must parse the request."""
    name: str | None = ""
    topic_id = ZERO_UUID
    raw_start = cursor.position
    if request.version >= OFFSET_COMMIT_TOPIC_ID_SINCE:
        position = cursor.take(UUID_SIZE)
        topic_id = Uuid(cursor.data[position : position + UUID_SIZE])
    else:
        name = cursor.name(is_flexible)
    if name is None:
        return None
    topic = CommitTopic(name, topic_id, cursor.data[raw_start : cursor.position])
    count = cursor.array_length(is_flexible)
    if count == 0:
        return None
    while count > 0:
        topic.partitions.append(read_partition(request, cursor, is_flexible))
        count -= 1
    if is_flexible:
        cursor.skip_tagged_fields()
    return topic


def read_partition(request: CommitRequest, cursor: FrameCursor, is_flexible: bool) -> CommitPartition:
    """Parse a partition. Null metadata becomes an empty string."""
    index = cursor.i32()
    offset = read_i64_be(cursor.data, cursor.take(8))
    leader_epoch: i64 = -1
    if request.version >= OFFSET_COMMIT_COMMITTED_LEADER_EPOCH_SINCE:
        leader_epoch = cursor.i32()
    metadata = cursor.nullable_string(is_flexible)
    if is_flexible:
        cursor.skip_tagged_fields()
    return CommitPartition(index, offset, leader_epoch, "" if metadata is None else metadata)


def is_a_topic_repeated(topics: list[CommitTopic]) -> bool:
    """Whether a topic appears twice. The response must then merge its partitions, which is left to the codec."""
    return len(topics) > 1 and len({topic.raw for topic in topics}) < len(topics)
