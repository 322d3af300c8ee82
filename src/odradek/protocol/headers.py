"""Request and response headers.

A request header must be parsed before its version is known. The API key, API version, correlation id and client id have the same positions
in header versions 1 and 2, and version 2 only adds tagged fields. The client id keeps its non-compact encoding even there (KIP-482). A
response header is the correlation id plus, in version 1, tagged fields; Kafka defines none.
"""

from __future__ import annotations

from dataclasses import dataclass
from struct import Struct

from odradek.protocol.apis import request_header_version
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.writing import write_nullable_string

_REQUEST = Struct(">hhi")
_RESPONSE = Struct(">i")


@dataclass(slots=True)
class RequestHeader:
    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None = None


def decode_request_header(data: bytes, position: int) -> tuple[RequestHeader, int]:
    """Decode the header at `position` in the version that its API key and version imply. Also return the body's position.

    Raises:
        ProtocolViolation: the header is truncated or malformed. Unknown keys and versions are not rejected here.
    """
    cursor = FrameCursor(data, position, len(data))
    api_key, api_version, correlation_id = cursor.i16(), cursor.i16(), cursor.i32()
    client_id = cursor.client_id()
    if request_header_version(api_key, api_version) == 2:
        cursor.skip_tagged_fields()
    return RequestHeader(api_key, api_version, correlation_id, client_id), cursor.position


def encode_request_header(out: bytearray, header: RequestHeader) -> None:
    """Append the header in the version that its key and version imply.

    Raises:
        Misuse: the client id is too long.
    """
    out += _REQUEST.pack(header.api_key, header.api_version, header.correlation_id)
    write_nullable_string(out, header.client_id)
    if request_header_version(header.api_key, header.api_version) == 2:
        out.append(0)


def decode_response_header(data: bytes, position: int, header_version: int) -> tuple[int, int]:
    """Return the correlation id at `position` and the position of the body.

    Raises:
        ProtocolViolation: the header is truncated.
    """
    cursor = FrameCursor(data, position, len(data))
    correlation_id = cursor.i32()
    if header_version >= 1:
        cursor.skip_tagged_fields()
    return correlation_id, cursor.position


def encode_response_header(out: bytearray, correlation_id: int, header_version: int) -> None:
    """Append a response header."""
    out += _RESPONSE.pack(correlation_id)
    if header_version >= 1:
        out.append(0)
