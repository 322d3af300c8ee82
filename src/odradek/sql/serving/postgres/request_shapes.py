"""Splits a client's request into its values and its *shape*, which is everything else.

A request is one Query message, or the messages that run one statement in the unnamed portal, up to Sync. Its values are the parameters,
and then the integers and strings in the text. This split is only lexical. `request_values` lets the parser confirm it.
"""

from __future__ import annotations

import re
import struct
from typing import Final, NamedTuple

from odradek.sql.serving.postgres.wire.messages import INT32

# The event loop can afford to parse this much text.
REQUEST_BYTES_MAX: Final = 2_000
# A backslash or a dollar sign can start an escape or a variable.
LITERAL: Final = re.compile(rb"(?=[-0-9'])(?<![\w.$@])(-?[0-9]{1,18}+(?![\w.@])|'(?:[^'\\$\0]|'')*+')")
_QUERY: Final = ord("Q")
_PARSE: Final = ord("P")
_BIND: Final = ord("B")
_HEADER_BYTES: Final = 5
_read_int32: Final = INT32.unpack_from


class Request(NamedTuple):
    """`text` is None for a statement that was prepared earlier. `bind` is the body of the Bind message, and `ending` what follows it."""

    shape: tuple[bytes, ...]
    values: list[bytes]
    text: bytes | None
    bind: bytes | None = None
    ending: bytes = b""


def split_request(data: bytes) -> Request | None:
    """Return None for any other input, including a request with a NULL parameter."""
    if len(data) > REQUEST_BYTES_MAX:
        return None
    try:
        if data[0] == _BIND:
            return _split_bind(data)
        end = 1 + _read_int32(data, 1)[0]
        if data[0] == _QUERY and end == len(data) and not data[-1]:
            text = data[_HEADER_BYTES:-1]
            parts = LITERAL.split(text)
            return Request((b"Q", *parts[::2]), parts[1::2], text)
        if data[0] == _PARSE and end > _HEADER_BYTES and not data[_HEADER_BYTES] and data[end] == _BIND:
            return _split_parse(data[_HEADER_BYTES + 1 : end], data[end:])
    except IndexError, ValueError, struct.error:
        pass
    return None


def _split_parse(body: bytes, rest: bytes) -> Request | None:
    text, _, types = body.partition(b"\0")
    bound = _split_bind(rest)
    if bound is None:
        return None
    parts = LITERAL.split(text)
    return Request((b"P", types, *bound.shape, *parts[::2]), bound.values + parts[1::2], text, bound.bind, bound.ending)


def _split_bind(data: bytes) -> Request | None:
    end = 1 + _read_int32(data, 1)[0]
    if data[_HEADER_BYTES]:
        return None
    formats_start = data.index(0, _HEADER_BYTES + 1) + 1
    format_count = data[formats_start] << 8 | data[formats_start + 1]
    values_start = position = formats_start + 2 + 2 * format_count + 2
    values = []
    for _ in range(data[position - 2] << 8 | data[position - 1]):
        size = _read_int32(data, position)[0]
        if size < 0:
            return None
        position += 4 + size
        values.append(data[position - size : position])
    if position > end:
        return None
    ending = data[end:]
    return Request((b"B", data[_HEADER_BYTES:values_start], data[position:end], ending), values, None, data[_HEADER_BYTES:end], ending)
