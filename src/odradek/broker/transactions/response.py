"""Encodes EndTxn and AddPartitionsToTxn responses directly as bytes. Compiled by mypyc.

A test compares the output with the generated classes.
"""

from __future__ import annotations

from typing import Final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.shard import Response, code_of
from odradek.coordinator.transaction.ending import ProducerAfterEnd
from odradek.coordinator.transaction.producer_requests import EndRequest, JoinRequest, ProducerRequest
from odradek.protocol.field_versions import END_TXN_FLEXIBLE_SINCE, END_TXN_RESPONSE_PRODUCER_ID_SINCE
from odradek.wire.frame_writing import finished_frame, write_length

# In both APIs, older clients expect INVALID_PRODUCER_EPOCH for a fenced producer.
PRODUCER_FENCED_VERSION_MIN: Final = 2


def code_for(version: int, code: ErrorCode) -> ErrorCode:
    """Map `code` to one that this version of either API supports."""
    return ErrorCode.INVALID_PRODUCER_EPOCH if version < PRODUCER_FENCED_VERSION_MIN and code is ErrorCode.PRODUCER_FENCED else code


def encode_end_response(request: EndRequest, response: Response) -> bytes:
    """Encode the EndTxn response frame, which carries the producer's next id and epoch."""
    version = request.producer.version
    out = _begun(request.producer)
    write_i16_be(out, i16(int(code_for(version, code_of(response)))))
    if version >= END_TXN_RESPONSE_PRODUCER_ID_SINCE:
        write_i64_be(out, response.producer_id if isinstance(response, ProducerAfterEnd) else -1)
        write_i16_be(out, i16(response.epoch if isinstance(response, ProducerAfterEnd) else -1))
    if version >= END_TXN_FLEXIBLE_SINCE:
        out.append(0)
    return finished_frame(out)


def encode_join_response(request: JoinRequest, response: Response) -> bytes:
    """The response frame to AddPartitionsToTxn with the same error for each partition, in the order of the request."""
    error_code = i16(int(code_for(request.producer.version, code_of(response))))
    is_flexible = request.producer.version >= END_TXN_FLEXIBLE_SINCE
    out = _begun(request.producer)
    write_length(out, len(request.topics), is_flexible)
    for topic in request.topics:
        out.write(topic.raw)
        write_length(out, len(topic.indexes), is_flexible)
        for index in topic.indexes:
            write_i32_be(out, i32(index))
            write_i16_be(out, error_code)
            if is_flexible:
                out.append(0)
        if is_flexible:
            out.append(0)
    if is_flexible:
        out.append(0)
    return finished_frame(out)


def _begun(request: ProducerRequest) -> BytesWriter:
    """Start a frame: a size placeholder, the header, and a throttle time of 0."""
    out = BytesWriter()
    write_i32_be(out, 0)
    write_i32_be(out, i32(request.correlation_id))
    if request.version >= END_TXN_FLEXIBLE_SINCE:
        out.append(0)
    write_i32_be(out, 0)
    return out
