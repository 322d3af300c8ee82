"""Encodes a response frame: the size, the header in the version that matches the request, and the body.

mypyc compiles this module.
"""

from __future__ import annotations

from librt.strings import BytesWriter, write_i32_be
from mypy_extensions import i32

from odradek.broker.requests.context import RequestContext
from odradek.protocol import apis
from odradek.protocol.message import Message
from odradek.wire.frame_writing import finished_frame


def encode_response(context: RequestContext, response: Message) -> bytes:
    """The bytes of `response`, ready to be sent.

    Raises:
        Misuse: the version cannot carry what the response holds.
    """
    body = bytearray()
    response.encode(body, context.api_version)
    out = BytesWriter()
    write_i32_be(out, 0)
    write_i32_be(out, i32(context.correlation_id))
    if apis.response_header_version(context.api_key, context.api_version) >= 1:
        out.append(0)
    out.write(body)
    return finished_frame(out)
