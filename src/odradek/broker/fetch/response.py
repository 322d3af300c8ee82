"""Encodes a Fetch response as pieces: encoded fields, interleaved with file ranges that are sent unchanged.

This encoder is hand-written because the generated one needs the records as bytes, and only small, recent ones are in memory.
A test compares the two encoders byte for byte, for every version.
"""

from __future__ import annotations

from typing import NamedTuple, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64

from odradek.broker.fetch.plan import AbortedTransactions, PartitionResult
from odradek.net.output import FileRange
from odradek.protocol.field_versions import (
    FETCH_FLEXIBLE_SINCE,
    FETCH_LOG_START_OFFSET_SINCE,
    FETCH_NODE_ENDPOINTS_SINCE,
    FETCH_PREFERRED_READ_REPLICA_SINCE,
    FETCH_SESSION_ID_SINCE,
    FETCH_TOPIC_ID_SINCE,
)
from odradek.wire.frame_writing import finished_frame, write_length, write_unsigned_varint


class NodeEndpoint(NamedTuple):
    """The endpoint of a leader that the response refers to."""

    node_id: int
    host: str
    port: int
    rack: str | None


@final
class ResponseWriter:
    """Collects the pieces of one response. The size prefix includes the file ranges."""

    __slots__ = ("_is_flexible", "_out", "_pieces", "_size", "_version")

    def __init__(self, version: i64) -> None:
        self._version = version
        self._is_flexible = version >= FETCH_FLEXIBLE_SINCE
        self._out = BytesWriter()
        self._pieces: list[bytes | FileRange] = []
        # The total size of `_pieces`.
        self._size: i64 = 0

    def write(
        self, correlation_id: i64, error: i64, session_id: i64, results: list[PartitionResult], endpoints: list[NodeEndpoint]
    ) -> list[bytes | FileRange]:
        """Return the whole response, including the size prefix. Call only once."""
        out = self._out
        # Placeholder for the size.
        write_i32_be(out, 0)
        write_i32_be(out, i32(correlation_id))
        if self._is_flexible:
            out.append(0)
        # Throttle time.
        write_i32_be(out, 0)
        if self._version >= FETCH_SESSION_ID_SINCE:
            write_i16_be(out, i16(error))
            write_i32_be(out, i32(session_id))
        write_length(out, _count_topics(results), self._is_flexible)
        start: i64 = 0
        while start < len(results):
            end = _topic_end(results, start)
            self._write_topic(results, start, end)
            start = end
        if self._is_flexible:
            self._write_endpoints(endpoints)
        return self._finish()

    def _write_topic(self, results: list[PartitionResult], start: i64, end: i64) -> None:
        fetch = results[start].fetch
        if self._version >= FETCH_TOPIC_ID_SINCE:
            self._out.write(fetch.topic_id)
        else:
            name = fetch.topic.encode()
            if self._is_flexible:
                write_unsigned_varint(self._out, len(name) + 1)
            else:
                write_i16_be(self._out, i16(len(name)))
            self._out.write(name)
        write_length(self._out, end - start, self._is_flexible)
        for position in range(start, end):
            self._write_partition(results[position])
        if self._is_flexible:
            self._out.append(0)

    def _write_partition(self, result: PartitionResult) -> None:
        out = self._out
        write_i32_be(out, i32(result.fetch.index))
        write_i16_be(out, i16(result.error))
        write_i64_be(out, i64(result.high_watermark))
        write_i64_be(out, i64(result.last_stable_offset))
        if self._version >= FETCH_LOG_START_OFFSET_SINCE:
            write_i64_be(out, i64(result.log_start_offset))
        self._write_aborted(result.aborted)
        if self._version >= FETCH_PREFERRED_READ_REPLICA_SINCE:
            write_i32_be(out, i32(result.preferred_replica))
        size = i64(result.size)
        if self._is_flexible:
            write_unsigned_varint(out, size + 1)
        else:
            write_i32_be(out, i32(size))
        records = result.records
        data = result.data
        if data is not None:
            out.write(data)
        elif records is not None:
            self._close_piece()
            self._pieces.append(records)
            self._size += size
        if self._is_flexible:
            self._write_partition_tags(result)

    def _write_aborted(self, aborted: AbortedTransactions | None) -> None:
        out = self._out
        if aborted is None:
            if self._is_flexible:
                out.append(0)
            else:
                write_i32_be(out, -1)
            return
        write_length(out, len(aborted), self._is_flexible)
        for producer_id, first_offset in aborted:
            write_i64_be(out, i64(producer_id))
            write_i64_be(out, i64(first_offset))
            if self._is_flexible:
                out.append(0)

    def _write_partition_tags(self, result: PartitionResult) -> None:
        out = self._out
        has_divergence = result.diverging_epoch >= 0
        has_leader = result.current_leader_id != -1 or result.current_leader_epoch != -1
        out.append((1 if has_divergence else 0) + (1 if has_leader else 0))
        if has_divergence:
            # The tag and size of the field, here and below.
            out.write(b"\x00\x0d")
            write_i32_be(out, i32(result.diverging_epoch))
            write_i64_be(out, i64(result.diverging_end_offset))
            out.append(0)
        if has_leader:
            out.write(b"\x01\x09")
            write_i32_be(out, i32(result.current_leader_id))
            write_i32_be(out, i32(result.current_leader_epoch))
            out.append(0)

    def _write_endpoints(self, endpoints: list[NodeEndpoint]) -> None:
        out = self._out
        if not endpoints or self._version < FETCH_NODE_ENDPOINTS_SINCE:
            out.append(0)
            return
        value = BytesWriter()
        write_unsigned_varint(value, len(endpoints) + 1)
        for endpoint in endpoints:
            host = endpoint.host.encode()
            write_i32_be(value, i32(endpoint.node_id))
            write_unsigned_varint(value, len(host) + 1)
            value.write(host)
            write_i32_be(value, i32(endpoint.port))
            rack = b"" if endpoint.rack is None else endpoint.rack.encode()
            write_unsigned_varint(value, 0 if endpoint.rack is None else len(rack) + 1)
            value.write(rack)
            value.append(0)
        out.write(b"\x01\x00")
        encoded = value.getvalue()
        write_unsigned_varint(out, len(encoded))
        out.write(encoded)

    def _close_piece(self) -> None:
        piece = self._out.getvalue()
        self._pieces.append(piece)
        self._size += len(piece)
        self._out = BytesWriter()

    def _finish(self) -> list[bytes | FileRange]:
        if not self._pieces:
            return [finished_frame(self._out)]
        if len(self._out) > 0:
            self._close_piece()
        pieces = self._pieces
        first = pieces[0]
        assert isinstance(first, bytes)
        size = BytesWriter()
        write_i32_be(size, i32(self._size - 4))
        pieces[0] = size.getvalue() + first[4:]
        return pieces


def _topic_end(results: list[PartitionResult], start: i64) -> i64:
    """Return the end of the adjacent results of one topic. The partition order is preserved, so a topic can appear more than once."""
    first = results[start].fetch
    end = start + 1
    while end < len(results):
        fetch = results[end].fetch
        if fetch.topic != first.topic or (not fetch.topic and fetch.topic_id != first.topic_id):
            break
        end += 1
    return end


def _count_topics(results: list[PartitionResult]) -> i64:
    count: i64 = 0
    start: i64 = 0
    while start < len(results):
        start = _topic_end(results, start)
        count += 1
    return count
