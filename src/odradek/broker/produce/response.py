"""Encodes Produce responses that carry only offsets and error codes directly as bytes. Compiled by mypyc.

A test compares the output with the generated `ProduceResponse`, which `slow_path` uses for responses with messages or leader hints.
"""

from __future__ import annotations

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64

from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import PRODUCE
from odradek.protocol.field_versions import (
    PRODUCE_FLEXIBLE_SINCE,
    PRODUCE_LOG_START_OFFSET_SINCE,
    PRODUCE_RECORD_ERRORS_SINCE,
    PRODUCE_TOPIC_ID_SINCE,
)
from odradek.wire.frame_writing import finished_frame, write_length, write_string_size


def encode_response_frame(frame: ProduceFrame, out: BytesWriter) -> bytes:
    """Encode the response frame. `out` is a scratch buffer that is reused between calls."""
    version = frame.version
    is_flexible = version >= PRODUCE_FLEXIBLE_SINCE
    out.truncate(0)
    write_i32_be(out, 0)
    write_i32_be(out, i32(frame.correlation_id))
    if is_flexible:
        out.append(0)
    write_length(out, frame.topics_count, is_flexible)
    position: i64 = 0
    number: i64 = 0
    while number < frame.topics_count:
        topic = frame.topic(number, position)
        if version < PRODUCE_TOPIC_ID_SINCE:
            write_string_size(out, len(topic), is_flexible)
        out.write(topic)
        parts_end = frame.parts_end(number, position)
        write_length(out, parts_end - position, is_flexible)
        while position < parts_end:
            write_part(out, frame.parts[position], version, is_flexible)
            position += 1
        if is_flexible:
            out.append(0)
        number += 1
    write_i32_be(out, i32(frame.throttle_ms))
    if is_flexible:
        out.append(0)
    return finished_frame(out)


def report_error(connection: FrameConnection, part: ProducedPart) -> None:
    """Count the error of `part`, if the node serves metrics."""
    on_error = connection.on_error
    if on_error is not None:
        on_error(PRODUCE, int(part.error_code), None if part.partition is None else part.partition.topic)


def write_part(out: BytesWriter, part: ProducedPart, version: i64, is_flexible: bool) -> None:
    """Write one partition, without record errors, error message or tagged fields."""
    write_i32_be(out, i32(part.index))
    write_i16_be(out, i16(part.error_code))
    write_i64_be(out, part.base_offset)
    write_i64_be(out, part.append_time_ms)
    if version >= PRODUCE_LOG_START_OFFSET_SINCE:
        write_i64_be(out, part.log_start_offset)
    if version >= PRODUCE_RECORD_ERRORS_SINCE:
        if is_flexible:
            # No record errors, a null message, no tagged fields.
            out.append(1)
            out.append(0)
            out.append(0)
        else:
            write_i32_be(out, 0)
            write_i16_be(out, -1)
