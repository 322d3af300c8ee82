"""Encodes the arrays of a large response in steps, for any API. The generated encoder then only has to join the encoded arrays."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any, cast, final

from odradek.base.errors import Misuse
from odradek.base.steps import Steps
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.message_size import is_large, nested_fields
from odradek.broker.requests.response_errors import report_errors
from odradek.protocol.message import Message
from odradek.wire.refusals import UNENCODABLE
from odradek.wire.structure import Structure


@final
class EncodedArray:
    """Replaces a list for a generated encoder, which writes its length and then calls `encode` on what it iterates over."""

    __slots__ = ("_count", "encoded")

    def __init__(self, count: int, encoded: bytearray) -> None:
        self._count = count
        self.encoded = encoded

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[EncodedArray]:
        yield self

    def encode(self, out: bytearray, version: int) -> None:
        out += self.encoded

    @classmethod
    def of(cls, elements: list[Any], version: int) -> EncodedArray:
        """Encode elements that several responses, or several parts of one, share. Their error codes are not counted in the metrics."""
        out = bytearray()
        for element in elements:
            element.encode(out, version)
        return cls(len(elements), out)


def with_encoded_arrays(response: Message, context: RequestContext) -> Steps[Message]:
    """Return a copy of `response` that can only be encoded, in the version of `context`. Errors inside the arrays are reported here."""
    try:
        return cast(Message, (yield from _encode_arrays(response, context)))
    except (Misuse, *UNENCODABLE):
        # The generated encoder either skips that array in this version, or reports the error properly.
        return response


def _encode_arrays(structure: Any, context: RequestContext) -> Steps[Any]:
    structure = copy.copy(structure)
    for name in nested_fields(type(structure)):
        value = getattr(structure, name)
        if isinstance(value, Structure):
            if is_large(value):
                setattr(structure, name, (yield from _encode_arrays(value, context)))
        elif value and type(value) is not EncodedArray and isinstance(value[0], Structure):
            setattr(structure, name, (yield from _encode_array(value, context)))
    return structure


def _encode_array(elements: list[Any], context: RequestContext) -> Steps[EncodedArray]:
    out = bytearray()
    on_error, version = context.on_error, context.api_version
    for element in elements:
        if nested_fields(type(element)) and is_large(element):
            element = yield from _encode_arrays(element, context)
        if on_error is not None:
            report_errors(on_error, context.api_key, element)
        element.encode(out, version)
        yield
    return EncodedArray(len(elements), out)
