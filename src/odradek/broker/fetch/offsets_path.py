"""Fast path for consumers' ListOffsets requests for the earliest or latest offset, which every lag monitor sends.

The request is parsed in place and the response is written directly as bytes. `handlers.list_offsets` defines the semantics and handles
everything else: timestamp lookups, other special timestamps, followers, denied topics, errors and large requests.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from librt.strings import BytesWriter, read_i64_be, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i32, i64

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.identifiers import CONSUMER_REPLICA_ID, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, NO_LEADER_EPOCH, NO_TIMESTAMP
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import Access
from odradek.broker.fetch.plan import READ_COMMITTED
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN, FramePath
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import (
    LIST_OFFSETS_CURRENT_LEADER_EPOCH_SINCE,
    LIST_OFFSETS_FLEXIBLE_SINCE,
    LIST_OFFSETS_ISOLATION_LEVEL_SINCE,
    LIST_OFFSETS_LEADER_EPOCH_SINCE,
    LIST_OFFSETS_THROTTLE_TIME_MS_SINCE,
    LIST_OFFSETS_TIMEOUT_MS_SINCE,
)
from odradek.security.acl import AclOperation, ResourceKind
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame, write_length, write_string_size


@final
class ListOffsetsPath(FramePath):
    """Serves the simple ListOffsets requests of one node."""

    __slots__ = ("_access", "_partitions")

    def __init__(self, partitions: PartitionRegistry, access: Access | None) -> None:
        self._access = access
        self._partitions = partitions

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Respond to the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        checks = FrameChecks(self._access, connection)
        response = self.response_to(data, start, end, checks) if end - start < LARGE_REQUEST_SIZE_MIN else None
        if response is None:
            return False
        checks.audit(data, start, end)
        connection.send(response)
        return True

    def response_to(self, data: bytes, start: i64, end: i64, checks: FrameChecks) -> bytes | None:
        """Build the response frame while parsing the request. Returns None if the general handler must serve it."""
        cursor = FrameCursor(data, start, end)
        # The API key.
        cursor.take(2)
        version = cursor.i16()
        is_flexible = version >= LIST_OFFSETS_FLEXIBLE_SINCE
        out = BytesWriter()
        write_i32_be(out, 0)
        write_i32_be(out, i32(cursor.i32()))
        cursor.skip_client_id()
        _pass_tags(cursor, out, is_flexible)
        if cursor.i32() != CONSUMER_REPLICA_ID:
            return None
        is_read_committed = version >= LIST_OFFSETS_ISOLATION_LEVEL_SINCE and data[cursor.take(1)] == READ_COMMITTED
        if version >= LIST_OFFSETS_THROTTLE_TIME_MS_SINCE:
            write_i32_be(out, 0)
        count = cursor.array_length(is_flexible)
        write_length(out, count, is_flexible)
        asked: set[Partition] = set()
        while count > 0:
            topic = self._write_topic(cursor, out, version, is_read_committed, asked)
            if topic is None or not checks.allows(AclOperation.DESCRIBE, ResourceKind.TOPIC, topic):
                return None
            count -= 1
        if version >= LIST_OFFSETS_TIMEOUT_MS_SINCE:
            cursor.take(4)
        _pass_tags(cursor, out, is_flexible)
        return finished_frame(out)

    def _write_topic(
        self, cursor: FrameCursor, out: BytesWriter, version: i64, is_read_committed: bool, asked: set[Partition]
    ) -> str | None:
        """Return the topic's name, or None if a partition needs the general handler. Duplicates (those already in `asked`) do."""
        is_flexible = version >= LIST_OFFSETS_FLEXIBLE_SINCE
        size = cursor.string_size(is_flexible)
        position = cursor.take(size)
        name = cursor.data[position : position + size]
        count = cursor.array_length(is_flexible)
        if count == 0:
            # Only a successful partition lookup proves that the name is valid UTF-8.
            return None
        write_string_size(out, size, is_flexible)
        out.write(name)
        write_length(out, count, is_flexible)
        while count > 0:
            partition = self._partitions.by_encoded_name(name, int(cursor.i32()))
            believed_epoch = int(cursor.i32()) if version >= LIST_OFFSETS_CURRENT_LEADER_EPOCH_SINCE else NO_LEADER_EPOCH
            timestamp = read_i64_be(cursor.data, cursor.take(8))
            if partition is None or partition in asked or partition.refusal(believed_epoch, is_leader_required=True) is not NO_ERROR:
                return None
            asked.add(partition)
            if timestamp == EARLIEST_TIMESTAMP:
                found = partition.log.earliest()
                _write_partition(out, version, partition, found.offset, found.leader_epoch)
            elif timestamp == LATEST_TIMESTAMP and partition.is_end_known:
                _write_partition(out, version, partition, partition.consumer_end(is_read_committed), partition.leader_epoch)
            else:
                return None
            _pass_tags(cursor, out, is_flexible)
            count -= 1
        _pass_tags(cursor, out, is_flexible)
        return name.decode()


def _write_partition(out: BytesWriter, version: i64, partition: Partition, offset: int, leader_epoch: int) -> None:
    write_i32_be(out, i32(partition.index))
    # No error.
    write_i16_be(out, 0)
    write_i64_be(out, NO_TIMESTAMP)
    write_i64_be(out, offset)
    if version >= LIST_OFFSETS_LEADER_EPOCH_SINCE:
        write_i32_be(out, i32(leader_epoch))


def _pass_tags(cursor: FrameCursor, out: BytesWriter, is_flexible: bool) -> None:
    """Skip the request's tagged fields and write an empty set to the response."""
    if is_flexible:
        cursor.skip_tagged_fields()
        out.append(0)
