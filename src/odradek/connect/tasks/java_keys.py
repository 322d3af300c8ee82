"""Gives JSON keys the exact bytes of Java's JsonConverter, which spells control characters, emoji and some floats differently."""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from typing import Any, Final, final

from odradek.base.java.numbers import format_double
from odradek.connect.converters.converter import Converter
from odradek.connect.data.schema import Schema
from odradek.records.record import Header

_BACKSLASH: Final = ord("\\")
_ESCAPE: Final = re.compile(rb"\\(?:u(00[01][a-f])|.)")
_SUPPLEMENTARY: Final = re.compile(rb"[\xf0-\xf4]...")
_STRING_OR_FLOAT: Final = re.compile(rb'"(?:[^"\\]|\\.)*+"|(-?\d+[.e][\de+-]+)')


@final
class JavaKeys:
    """A `Converter` that wraps a JsonConverter."""

    def __init__(self, converter: Converter) -> None:
        self._converter = converter
        self._schema: Schema | None = None
        self._has_floats = False

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        return self._converter.read(topic, data, headers)

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        data = self._converter.write(topic, value, schema, headers)
        if data is None or schema is None:
            return data
        if schema is not self._schema:
            self._schema, self._has_floats = schema, any(one.type.startswith("float") for one in (schema, *schema.by_name.values()))
        if self._has_floats:
            data = _STRING_OR_FLOAT.sub(lambda found: format_double(float(found[1])).encode() if found[1] else found[0], data)
        if not data.isascii():
            data = _SUPPLEMENTARY.sub(_surrogate_escapes, data)
        return _ESCAPE.sub(lambda found: b"\\u" + found[1].upper() if found[1] else found[0], data) if _BACKSLASH in data else data


def _surrogate_escapes(character: re.Match[bytes]) -> bytes:
    return rb"\u%04X\u%04X" % struct.unpack(">HH", character[0].decode().encode("utf-16-be"))
