"""Parses ShareFetch and ShareAcknowledge requests in place. A test compares the result with the generated codec's, for every version.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from odradek.base.identifiers import Uuid
from odradek.broker.share.acknowledgements import AcknowledgementBatch
from odradek.broker.share.sessions import TopicIdPartition
from odradek.protocol.extension_tags import (
    CACHED_END_OFFSET_TAG,
    CACHED_FIRST_OFFSET_TAG,
    CACHED_LEADER_EPOCH_TAG,
    HAS_EXTENSIONS_TAG,
    IS_UNSEEN_TAG,
)
from odradek.protocol.field_versions import (
    SHARE_ACKNOWLEDGE_IS_RENEW_ACK_SINCE,
    SHARE_FETCH_IS_RENEW_ACK_SINCE,
    SHARE_FETCH_SHARE_ACQUIRE_MODE_SINCE,
)
from odradek.wire.frame_cursor import FrameCursor


@final
class ParsedBatch:
    """An `AcknowledgementBatch`."""

    __slots__ = ("acknowledge_types", "first_offset", "is_unseen", "last_offset")

    def __init__(self, first_offset: int, last_offset: int) -> None:
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.acknowledge_types: list[int] = []
        self.is_unseen = False


@final
class CachedOffsets:
    """The records of a partition that the client has kept from an earlier response. `end_offset` is exclusive."""

    __slots__ = ("end_offset", "first_offset", "leader_epoch")

    def __init__(self, first_offset: int, end_offset: int, leader_epoch: int) -> None:
        self.first_offset = first_offset
        self.end_offset = end_offset
        self.leader_epoch = leader_epoch

    def first_missing(self, offset: int, leader_epoch: int) -> int:
        """Return the first offset from `offset` on that the client lacks. In another leader epoch, the log may have other records."""
        return self.end_offset if leader_epoch == self.leader_epoch and self.first_offset <= offset < self.end_offset else offset


@final
class ShareRequest:
    """Either request, with the field names of `ShareFetchRequest`. Of a repeated partition, `listed` has the last entry."""

    __slots__ = (
        "batch_size",
        "cached",
        "forgotten",
        "group_id",
        "has_extensions",
        "is_renew_ack",
        "listed",
        "max_bytes",
        "max_records",
        "max_wait_ms",
        "member_id",
        "min_bytes",
        "share_acquire_mode",
        "share_session_epoch",
    )

    def __init__(self, group_id: str | None, member_id: str | None, share_session_epoch: int) -> None:
        self.group_id = group_id
        self.member_id = member_id
        self.share_session_epoch = share_session_epoch
        self.max_wait_ms = 0
        self.min_bytes = 0
        self.max_bytes = 0
        self.max_records = 0
        self.batch_size = 0
        self.share_acquire_mode = 0
        self.is_renew_ack = False
        self.has_extensions = False
        self.listed: dict[TopicIdPartition, list[AcknowledgementBatch]] = {}
        self.cached: dict[TopicIdPartition, CachedOffsets] = {}
        self.forgotten: list[TopicIdPartition] = []


def read_share_fetch(cursor: FrameCursor, version: i64) -> ShareRequest:
    """Parse the body of a ShareFetch request.

    Raises:
        ProtocolViolation: the request is truncated or malformed.
    """
    request = _read_member(cursor)
    request.max_wait_ms = int(cursor.i32())
    request.min_bytes = int(cursor.i32())
    request.max_bytes = int(cursor.i32())
    request.max_records = int(cursor.i32())
    request.batch_size = int(cursor.i32())
    if version >= SHARE_FETCH_SHARE_ACQUIRE_MODE_SINCE:
        request.share_acquire_mode = int(cursor.i8())
    if version >= SHARE_FETCH_IS_RENEW_ACK_SINCE:
        request.is_renew_ack = cursor.i8() != 0
    _read_topics(cursor, request)
    for _ in range(cursor.array_length(True)):
        topic_id = Uuid(cursor.uuid())
        for _ in range(cursor.array_length(True)):
            request.forgotten.append((topic_id, int(cursor.i32())))
        cursor.skip_tagged_fields()
    request.has_extensions = cursor.tagged_integer(HAS_EXTENSIONS_TAG, 1) != 0
    return request


def read_share_acknowledge(cursor: FrameCursor, version: i64) -> ShareRequest:
    """Parse the body of a ShareAcknowledge request. Raises like `read_share_fetch`."""
    request = _read_member(cursor)
    if version >= SHARE_ACKNOWLEDGE_IS_RENEW_ACK_SINCE:
        request.is_renew_ack = cursor.i8() != 0
    _read_topics(cursor, request)
    cursor.skip_tagged_fields()
    return request


def _read_member(cursor: FrameCursor) -> ShareRequest:
    group_id = cursor.nullable_string(True)
    member_id = cursor.nullable_string(True)
    return ShareRequest(group_id, member_id, int(cursor.i32()))


def _read_topics(cursor: FrameCursor, request: ShareRequest) -> None:
    for _ in range(cursor.array_length(True)):
        topic_id = Uuid(cursor.uuid())
        for _ in range(cursor.array_length(True)):
            index = int(cursor.i32())
            batches: list[AcknowledgementBatch] = [_read_batch(cursor) for _ in range(cursor.array_length(True))]
            request.listed[topic_id, index] = batches
            if (cached := _read_cached(cursor)) is not None:
                request.cached[topic_id, index] = cached
        cursor.skip_tagged_fields()


def _read_cached(cursor: FrameCursor) -> CachedOffsets | None:
    """Read the tagged fields of a partition, once for each value."""
    position = cursor.position
    end_offset = int(cursor.tagged_integer(CACHED_END_OFFSET_TAG, 8))
    if end_offset == 0:
        return None
    cursor.position = position
    first_offset = int(cursor.tagged_integer(CACHED_FIRST_OFFSET_TAG, 8))
    cursor.position = position
    return CachedOffsets(first_offset, end_offset, int(cursor.tagged_integer(CACHED_LEADER_EPOCH_TAG, 8)))


def _read_batch(cursor: FrameCursor) -> ParsedBatch:
    batch = ParsedBatch(int(cursor.int64()), int(cursor.int64()))
    # The elements are smaller than `array_length` allows.
    count = cursor.unsigned_varint() - 1
    start = cursor.take(count)
    types = FrameCursor(cursor.data, start, start + count)
    for _ in range(count):
        batch.acknowledge_types.append(int(types.i8()))
    batch.is_unseen = cursor.tagged_integer(IS_UNSEEN_TAG, 1) != 0
    return batch
