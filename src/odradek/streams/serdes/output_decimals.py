"""Makes the header that names a JSON value's decimals describe the output, and not the input record from which it was inherited."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from odradek.client import Header
from odradek.client.formats.decimal_fields import decimals_header
from odradek.streams.context import TaskContext
from odradek.values.decimal_header import DECIMALS_HEADER, fitted, parse_headers


def with_decimals_header(
    encode: Callable[[Any], bytes], kind: Any, context: TaskContext, *, declares_fields: bool
) -> Callable[[Any], bytes]:
    """A class determines the header. A value without declared fields keeps the inherited entries that still name numbers."""
    declared = decimals_header(kind)

    def encode_with_header(value: Any) -> bytes:
        data = encode(value)
        if declared is None and not context.headers:
            return data
        headers = [header for header in context.headers if header[0] != DECIMALS_HEADER]
        if declared is not None:
            context.headers = [*headers, declared]
        elif len(headers) < len(context.headers):
            kept = [] if declares_fields else _fitted_headers(context, data)
            context.headers = [*headers, *kept]
        return data

    return encode_with_header


def _fitted_headers(context: TaskContext, data: bytes) -> list[Header]:
    inherited = [value for name, value in context.headers if name == DECIMALS_HEADER]
    document = json.loads(data, parse_float=str)
    entries = [fitted(scales, document) for scales in parse_headers(inherited[-1:])]
    return [Header(DECIMALS_HEADER, json.dumps(scales, separators=(",", ":")).encode()) for scales in entries if scales]
