"""Parses a Fetch request in place, and creates objects only for what `sessions` and `plan` need.

The generated class allocates five more objects; a test compares the two for every version. Fields that only KRaft followers send (cluster
id, directory ids, high watermark) are skipped.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i64_be
from mypy_extensions import i64

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import Uuid
from odradek.broker.fetch.plan import PartitionFetch, PartitionKey
from odradek.protocol.field_versions import (
    FETCH_CURRENT_LEADER_EPOCH_SINCE,
    FETCH_FLEXIBLE_SINCE,
    FETCH_LOG_START_OFFSET_SINCE,
    FETCH_RACK_ID_SINCE,
    FETCH_REPLICA_STATE_SINCE,
    FETCH_SESSION_ID_SINCE,
    FETCH_TOPIC_ID_SINCE,
)
from odradek.replication.session_epochs import FINAL_EPOCH
from odradek.wire.frame_cursor import FrameCursor, text_of

REPLICA_STATE_TAG: Final[i64] = 1
UUID_SIZE: Final[i64] = 16

# By topic name or id, and partition index.
KnownFetches = dict[str | bytes, dict[int, PartitionFetch]]


@final
class FetchFrame:
    """A parsed Fetch request. Versions before 7 have no session."""

    __slots__ = (
        "bytes_max",
        "bytes_min",
        "fetches",
        "forgotten",
        "isolation_level",
        "rack",
        "replica_epoch",
        "replica_id",
        "session_epoch",
        "session_id",
        "wait_max_ms",
    )

    def __init__(self) -> None:
        self.replica_id: i64 = -1
        self.replica_epoch: i64 = -1
        self.wait_max_ms: i64 = 0
        self.bytes_min: i64 = 0
        self.bytes_max: i64 = 0
        self.isolation_level: i64 = 0
        self.session_id: i64 = 0
        self.session_epoch: i64 = -1
        self.rack = ""
        self.fetches: list[PartitionFetch] = []
        self.forgotten: list[PartitionKey] = []


def read_fetch(data: bytes, start: i64, end: i64, version: i64, known: KnownFetches | None = None) -> FetchFrame:
    """Parse the body of a Fetch request of version 4 to 18 in `data[start:end]`.

    A request without a session reuses the objects in `known` for the entries that equal them.

    Raises:
        ProtocolViolation: the request is truncated, too long or malformed.
    """
    frame = FetchFrame()
    cursor = FrameCursor(data, start, end)
    is_flexible = version >= FETCH_FLEXIBLE_SINCE
    if version < FETCH_REPLICA_STATE_SINCE:
        frame.replica_id = cursor.i32()
    frame.wait_max_ms = cursor.i32()
    frame.bytes_min = cursor.i32()
    frame.bytes_max = cursor.i32()
    frame.isolation_level = i64(data[cursor.take(1)])
    if version >= FETCH_SESSION_ID_SINCE:
        frame.session_id = cursor.i32()
        frame.session_epoch = cursor.i32()
    count = cursor.array_length(is_flexible)
    while count > 0:
        _read_topic(frame, cursor, version, known if frame.session_epoch == FINAL_EPOCH else None)
        count -= 1
    if version >= FETCH_SESSION_ID_SINCE:
        _read_forgotten(frame, cursor, version)
    if version >= FETCH_RACK_ID_SINCE:
        size = cursor.string_size(is_flexible)
        position = cursor.take(size)
        if size > 0:
            frame.rack = text_of(data[position : position + size])
    if is_flexible:
        _read_tags(frame, cursor, version)
    # Trailing bytes are ignored, as in Kafka.
    return frame


def _read_topic(frame: FetchFrame, cursor: FrameCursor, version: i64, known: KnownFetches | None) -> None:
    is_flexible = version >= FETCH_FLEXIBLE_SINCE
    topic = ""
    topic_id = ZERO_UUID
    if version >= FETCH_TOPIC_ID_SINCE:
        topic_id = _uuid(cursor)
    else:
        topic = _name(cursor, is_flexible)
    by_index = None if known is None else known.get(topic or topic_id)
    count = cursor.array_length(is_flexible)
    while count > 0:
        index = cursor.i32()
        current_leader_epoch: i64 = cursor.i32() if version >= FETCH_CURRENT_LEADER_EPOCH_SINCE else -1
        offset = _offset(cursor)
        last_fetched_epoch: i64 = cursor.i32() if is_flexible else -1
        log_start_offset: i64 = _offset(cursor) if version >= FETCH_LOG_START_OFFSET_SINCE else -1
        bytes_max = cursor.i32()
        if is_flexible:
            cursor.skip_tagged_fields()
        fetch = None if by_index is None else by_index.get(int(index))
        if (
            fetch is None
            or fetch.offset != offset
            or fetch.bytes_max != bytes_max
            or fetch.current_leader_epoch != current_leader_epoch
            or fetch.last_fetched_epoch != last_fetched_epoch
            or fetch.log_start_offset != log_start_offset
        ):
            fetch = PartitionFetch(topic, topic_id, index, offset, bytes_max, current_leader_epoch, last_fetched_epoch, log_start_offset)
        frame.fetches.append(fetch)
        count -= 1
    if is_flexible:
        cursor.skip_tagged_fields()


def _read_forgotten(frame: FetchFrame, cursor: FrameCursor, version: i64) -> None:
    is_flexible = version >= FETCH_FLEXIBLE_SINCE
    topics_count = cursor.array_length(is_flexible)
    while topics_count > 0:
        topic: str | bytes = _uuid(cursor) if version >= FETCH_TOPIC_ID_SINCE else _name(cursor, is_flexible)
        count = cursor.array_length(is_flexible)
        while count > 0:
            frame.forgotten.append((topic, cursor.i32()))
            count -= 1
        if is_flexible:
            cursor.skip_tagged_fields()
        topics_count -= 1


def _read_tags(frame: FetchFrame, cursor: FrameCursor, version: i64) -> None:
    count = cursor.unsigned_varint()
    while count > 0:
        tag = cursor.unsigned_varint()
        size = cursor.unsigned_varint()
        value_end = cursor.take(size) + size
        if tag == REPLICA_STATE_TAG and version >= FETCH_REPLICA_STATE_SINCE:
            state = FrameCursor(cursor.data, value_end - size, value_end)
            frame.replica_id = state.i32()
            frame.replica_epoch = _offset(state)
            state.skip_tagged_fields()
            if state.position != value_end:
                raise ProtocolViolation("the replica state has trailing bytes")
        count -= 1


def _offset(cursor: FrameCursor) -> i64:
    return read_i64_be(cursor.data, cursor.take(8))


def _uuid(cursor: FrameCursor) -> Uuid:
    position = cursor.take(UUID_SIZE)
    return Uuid(cursor.data[position : position + UUID_SIZE])


def _name(cursor: FrameCursor, is_flexible: bool) -> str:
    size = cursor.string_size(is_flexible)
    position = cursor.take(size)
    return text_of(cursor.data[position : position + size])
