"""Encodes a response frame: the size, the header in the version that matches the request, and the body."""

from __future__ import annotations

from odradek.broker.requests.context import RequestContext
from odradek.protocol import apis
from odradek.protocol.headers import encode_response_header
from odradek.protocol.message import Message


def encode_response(context: RequestContext, response: Message) -> bytes:
    """The bytes of `response`, ready to be sent.

    Raises:
        Misuse: the version cannot carry what the response holds.
    """
    out = bytearray(4)
    encode_response_header(out, context.correlation_id, apis.response_header_version(context.api_key, context.api_version))
    response.encode(out, context.api_version)
    out[0:4] = (len(out) - 4).to_bytes(4, "big")
    return bytes(out)
