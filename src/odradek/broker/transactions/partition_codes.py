"""The lists of partitions and of their error codes, which AddPartitionsToTxn and WriteTxnMarkers encode alike in flexible versions.

mypyc compiles this module.
"""

from __future__ import annotations

from librt.strings import BytesWriter, write_i16_be, write_i32_be
from mypy_extensions import i16, i32

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode, error_entry
from odradek.coordinator.transaction.producer_requests import JoinedTopic
from odradek.net.frame_connection import ErrorListener
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import write_compact_string, write_length

CodeByPartition = dict[tuple[str, int], ErrorCode]


def write_partitions(out: BytesWriter, names: list[tuple[str, int]]) -> None:
    """Append the topics of a request, each with its partition indexes."""
    indexes_by_topic: dict[str, list[int]] = {}
    for topic, index in names:
        indexes_by_topic.setdefault(topic, []).append(index)
    write_length(out, len(indexes_by_topic), True)
    for topic, indexes in indexes_by_topic.items():
        write_compact_string(out, topic)
        write_length(out, len(indexes), True)
        for index in indexes:
            write_i32_be(out, i32(index))
        out.append(0)


def read_partition_codes(cursor: FrameCursor, codes: CodeByPartition) -> None:
    """Add the topics of a response to `codes`."""
    for _ in range(cursor.array_length(True)):
        topic = cursor.nullable_string(True) or ""
        for _ in range(cursor.array_length(True)):
            index = int(cursor.i32())
            code = int(cursor.i16())
            codes[topic, index] = NO_ERROR if code == 0 else error_entry(code).code
            cursor.skip_tagged_fields()
        cursor.skip_tagged_fields()


def write_partition_codes(
    out: BytesWriter, topics: list[JoinedTopic], codes: CodeByPartition, api_key: int, on_error: ErrorListener | None
) -> None:
    """Append the topics of a response in the order of the request, and report their errors to the metrics."""
    write_length(out, len(topics), True)
    for topic in topics:
        out.write(topic.raw)
        write_length(out, len(topic.indexes), True)
        for index in topic.indexes:
            code = int(codes[topic.name, index])
            write_i32_be(out, i32(index))
            write_i16_be(out, i16(code))
            out.append(0)
            if code != 0 and on_error is not None:
                on_error(api_key, code, None)
        out.append(0)
