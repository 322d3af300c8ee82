"""ListOffsets of consumers who ask where partitions begin or end, as every monitor of lag does: read in place and written in bytes.

`handlers.list_offsets` says what the request means, and has all that is more: a time, another name, a follower, any error.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from typing import final

from librt.strings import BytesWriter, read_i64_be, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i32, i64

from odradek.base.error_codes import NO_ERROR
from odradek.base.identifiers import CONSUMER_REPLICA_ID, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, NO_LEADER_EPOCH, NO_TIMESTAMP
from odradek.broker.fetch.plan import READ_COMMITTED
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.frame_path import FramePath
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import (
    LIST_OFFSETS_CURRENT_LEADER_EPOCH_SINCE,
    LIST_OFFSETS_FLEXIBLE_SINCE,
    LIST_OFFSETS_ISOLATION_LEVEL_SINCE,
    LIST_OFFSETS_LEADER_EPOCH_SINCE,
    LIST_OFFSETS_THROTTLE_TIME_MS_SINCE,
    LIST_OFFSETS_TIMEOUT_MS_SINCE,
)
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame, write_length, write_string_size


@final
class ListOffsetsPath(FramePath):
    """Serves the plain ListOffsets requests of one node."""

    __slots__ = ("_partitions",)

    def __init__(self, partitions: PartitionRegistry) -> None:
        self._partitions = partitions

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Respond to the frame `data[start:end]`; False, and nothing is done, where that is for the handler.

        Raises:
            ProtocolViolation: the frame cannot be read.
        """
        response = self.response_to(data, start, end)
        if response is None:
            return False
        connection.send(response)
        return True

    def response_to(self, data: bytes, start: i64, end: i64) -> bytes | None:
        """The frame of the response, which is written while the request is read; otherwise as `handle`."""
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
            if not self._write_topic(cursor, out, version, is_read_committed, asked):
                return None
            count -= 1
        if version >= LIST_OFFSETS_TIMEOUT_MS_SINCE:
            cursor.take(4)
        _pass_tags(cursor, out, is_flexible)
        return finished_frame(out)

    def _write_topic(self, cursor: FrameCursor, out: BytesWriter, version: i64, is_read_committed: bool, asked: set[Partition]) -> bool:
        """False if one of its partitions is for the handler, as is one that was `asked` for before."""
        is_flexible = version >= LIST_OFFSETS_FLEXIBLE_SINCE
        size = cursor.string_size(is_flexible)
        position = cursor.take(size)
        name = cursor.data[position : position + size]
        count = cursor.array_length(is_flexible)
        if count == 0:
            # Only a partition that is found shows that the name is text.
            return False
        write_string_size(out, size, is_flexible)
        out.write(name)
        write_length(out, count, is_flexible)
        while count > 0:
            partition = self._partitions.by_encoded_name(name, int(cursor.i32()))
            believed_epoch = int(cursor.i32()) if version >= LIST_OFFSETS_CURRENT_LEADER_EPOCH_SINCE else NO_LEADER_EPOCH
            timestamp = read_i64_be(cursor.data, cursor.take(8))
            if partition is None or partition in asked or partition.refusal(believed_epoch, is_leader_required=True) is not NO_ERROR:
                return False
            asked.add(partition)
            if timestamp == EARLIEST_TIMESTAMP:
                found = partition.log.earliest()
                _write_partition(out, version, partition, found.offset, found.leader_epoch)
            elif timestamp == LATEST_TIMESTAMP and partition.is_end_known:
                _write_partition(out, version, partition, partition.consumer_end(is_read_committed), partition.leader_epoch)
            else:
                return False
            _pass_tags(cursor, out, is_flexible)
            count -= 1
        _pass_tags(cursor, out, is_flexible)
        return True


def _write_partition(out: BytesWriter, version: i64, partition: Partition, offset: int, leader_epoch: int) -> None:
    write_i32_be(out, i32(partition.index))
    # No error.
    write_i16_be(out, 0)
    write_i64_be(out, NO_TIMESTAMP)
    write_i64_be(out, offset)
    if version >= LIST_OFFSETS_LEADER_EPOCH_SINCE:
        write_i32_be(out, i32(leader_epoch))


def _pass_tags(cursor: FrameCursor, out: BytesWriter, is_flexible: bool) -> None:
    """Where the request has tagged fields, the response has its own: none."""
    if is_flexible:
        cursor.skip_tagged_fields()
        out.append(0)
