"""Converts MySQL's binary JSON, as it is in the binlog, to compact text. It does no I/O.

A document can contain SQL values, such as dates and binary strings. They get the text that the server returns for them in a snapshot.
The library's decoder drops bytes from binary strings and the sign from times, and fails on a time of 24 hours or more.
"""

from __future__ import annotations

import base64
import json
import struct
from typing import Final

from pymysqlreplication.constants import FIELD_TYPE
from pymysqlreplication.util.bytes import decode_decimal

_SMALL_OBJECT, _LARGE_OBJECT, _SMALL_ARRAY, _LARGE_ARRAY, _LITERAL, _STRING, _OPAQUE = 0, 1, 2, 3, 4, 12, 15
_LITERALS: Final = ("null", "true", "false")
_NUMBER_FORMATS: Final = {5: "<h", 6: "<H", 7: "<i", 8: "<I", 9: "<q", 10: "<Q", 11: "<d"}
_TEMPORAL_TYPES: Final = (FIELD_TYPE.DATE, FIELD_TYPE.TIME, FIELD_TYPE.DATETIME, FIELD_TYPE.TIMESTAMP)


def document_text(data: bytes) -> str:
    """The text of a document. The server reads an empty one as null. Raises ValueError if it is malformed."""
    try:
        return _value(data[0], data, 1) if data else "null"
    except (struct.error, IndexError) as error:
        raise ValueError(f"a JSON value is malformed: {error}") from error


def _value(kind: int, data: bytes, start: int) -> str:
    if kind <= _LARGE_ARRAY:
        return _container(data, start, is_object=kind in (_SMALL_OBJECT, _LARGE_OBJECT), is_small=kind in (_SMALL_OBJECT, _SMALL_ARRAY))
    if kind == _LITERAL:
        return _LITERALS[data[start]]
    if kind in _NUMBER_FORMATS:
        return repr(struct.unpack_from(_NUMBER_FORMATS[kind], data, start)[0])
    if kind == _STRING:
        return _quoted(_with_length(data, start).decode())
    if kind == _OPAQUE:
        return _sql_value(data[start], _with_length(data, start + 1))
    raise ValueError(f"a JSON value has the unknown type {kind}")


def _container(data: bytes, start: int, *, is_object: bool, is_small: bool) -> str:
    """The count and the size are followed by an entry for each key, and one for each value. Offsets are relative to `start`."""
    code, width = ("H", 2) if is_small else ("I", 4)
    (count,) = struct.unpack_from(f"<{code}", data, start)
    key_entries = start + 2 * width
    value_entries = key_entries + (count * (width + 2) if is_object else 0)
    members = []
    for index in range(count):
        entry = value_entries + index * (1 + width)
        kind, offset = struct.unpack_from(f"<B{code}", data, entry)
        # A value that fits is stored in place of its offset.
        is_inline = kind == _LITERAL or (kind in _NUMBER_FORMATS and struct.calcsize(_NUMBER_FORMATS[kind]) <= width)
        text = _value(kind, data, entry + 1 if is_inline else start + offset)
        if is_object:
            offset, length = struct.unpack_from(f"<{code}H", data, key_entries + index * (width + 2))
            text = f"{_quoted(data[start + offset : start + offset + length].decode())}:{text}"
        members.append(text)
    return ("{%s}" if is_object else "[%s]") % ",".join(members)


def _with_length(data: bytes, position: int) -> bytes:
    """The bytes after a length, which has seven bits in each of its bytes."""
    length = shift = 0
    while True:
        byte, position = data[position], position + 1
        length, shift = length | (byte & 0x7F) << shift, shift + 7
        if not byte & 0x80:
            return data[position : position + length]


def _sql_value(field_type: int, data: bytes) -> str:
    if field_type == FIELD_TYPE.NEWDECIMAL:
        return f"{decode_decimal(data):f}"
    if field_type not in _TEMPORAL_TYPES:
        return _quoted(f"base64:type{field_type}:{base64.encodebytes(data).decode().rstrip()}")
    # From the lowest bit: 24 bits of microseconds, 6 of seconds, 6 of minutes, and then the hours. A date has 5 bits of hours.
    (packed,) = struct.unpack("<q", data)
    whole, microseconds = divmod(abs(packed), 1 << 24)
    rest = f"{whole >> 6 & 63:02}:{whole & 63:02}.{microseconds:06}"
    if field_type == FIELD_TYPE.TIME:
        return f'"{"-" if packed < 0 else ""}{whole >> 12:02}:{rest}"'
    year, month = divmod(whole >> 22, 13)
    day = f"{year:04}-{month:02}-{whole >> 17 & 31:02}"
    return f'"{day}"' if field_type == FIELD_TYPE.DATE else f'"{day} {whole >> 12 & 31:02}:{rest}"'


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
