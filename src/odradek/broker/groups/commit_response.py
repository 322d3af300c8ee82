"""Encodes OffsetCommit responses directly as bytes. Compiled by mypyc.

A test compares the output with the generated `OffsetCommitResponse`.
"""

from __future__ import annotations

from librt.strings import BytesWriter, write_i16_be, write_i32_be
from mypy_extensions import i16, i32

from odradek.coordinator.group.offsets.commit_request import CommitRequest, NotedOffsets
from odradek.coordinator.shard import Response, code_of
from odradek.protocol.field_versions import OFFSET_COMMIT_FLEXIBLE_SINCE, OFFSET_COMMIT_THROTTLE_TIME_MS_SINCE
from odradek.wire.frame_writing import finished_frame, write_length


def encode_commit_response(request: CommitRequest, response: Response) -> bytes:
    """The response frame with a code for each partition, in the order of the request."""
    codes = response.codes if isinstance(response, NotedOffsets) else None
    error_code = i16(int(code_of(response)))
    position = 0
    is_flexible = request.version >= OFFSET_COMMIT_FLEXIBLE_SINCE
    out = BytesWriter()
    write_i32_be(out, 0)
    write_i32_be(out, i32(request.correlation_id))
    if is_flexible:
        out.append(0)
    if request.version >= OFFSET_COMMIT_THROTTLE_TIME_MS_SINCE:
        write_i32_be(out, 0)
    write_length(out, len(request.topics), is_flexible)
    for topic in request.topics:
        out.write(topic.raw)
        write_length(out, len(topic.partitions), is_flexible)
        for partition in topic.partitions:
            write_i32_be(out, i32(partition.partition_index))
            if codes is not None:
                code: int = codes[position]
                error_code = i16(code)
                position += 1
            write_i16_be(out, error_code)
            if is_flexible:
                out.append(0)
        if is_flexible:
            out.append(0)
    if is_flexible:
        out.append(0)
    return finished_frame(out)
