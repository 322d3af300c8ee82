"""Reads the two fields of a Fetch request that quotas need, without creating an object for each partition.

Both functions take a cursor at the start of the body, and raise ProtocolViolation if it is malformed. mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from odradek.protocol.field_versions import FETCH_REPLICA_STATE_SINCE, FETCH_SESSION_ID_SINCE
from odradek.wire.frame_cursor import UUID_SIZE, FrameCursor

REPLICA_STATE_TAG: Final[i64] = 1
# `max_wait_ms`, `min_bytes`, `max_bytes`, `isolation_level` and `session_id`.
SIZE_BEFORE_EPOCH: Final[i64] = 17
# The fixed fields of a partition, in the versions that have a replica state.
PARTITION_SIZE: Final[i64] = 32


def fetch_replica_id(cursor: FrameCursor, version: i64) -> i64:
    """The follower's broker id, or a negative number for a consumer."""
    if version < FETCH_REPLICA_STATE_SINCE:
        return cursor.i32()
    cursor.take(SIZE_BEFORE_EPOCH + 4)
    for _ in range(cursor.array_length(True)):
        cursor.take(UUID_SIZE)
        for _ in range(cursor.array_length(True)):
            cursor.take(PARTITION_SIZE)
            cursor.skip_tagged_fields()
        cursor.skip_tagged_fields()
    # The forgotten topics and the rack id.
    for _ in range(cursor.array_length(True)):
        cursor.take(UUID_SIZE)
        cursor.take(4 * cursor.array_length(True))
        cursor.skip_tagged_fields()
    cursor.take(cursor.string_size(True))
    # If the tag is repeated, the last one counts, as in the fetch path.
    replica_id: i64 = -1
    for _ in range(cursor.unsigned_varint()):
        tag = cursor.unsigned_varint()
        size = cursor.unsigned_varint()
        start = cursor.take(size)
        if tag == REPLICA_STATE_TAG:
            replica_id = FrameCursor(cursor.data, start, start + size).i32()
    return replica_id


def fetch_session_epoch(cursor: FrameCursor, version: i64) -> i64:
    """The session epoch, or -1 in versions without sessions."""
    if version < FETCH_SESSION_ID_SINCE:
        return -1
    if version < FETCH_REPLICA_STATE_SINCE:
        cursor.take(4)
    cursor.take(SIZE_BEFORE_EPOCH)
    return cursor.i32()
