"""Writers for the variable-size parts of hand-written responses. Compiled by mypyc.

They use `BytesWriter`, because `struct` and `bytearray` need a call through Python objects for every number.
"""

from __future__ import annotations

from librt.strings import BytesWriter, write_i16_be, write_i32_be
from mypy_extensions import i16, i32, i64, u8


def write_unsigned_varint(out: BytesWriter, value: i64) -> None:
    """Append the non-negative `value` as an unsigned varint."""
    while value >= 0x80:
        out.append(u8((value & 0x7F) | 0x80))
        value >>= 7
    out.append(u8(value))


def unsigned_varint_size(value: i64) -> i64:
    """Return how many bytes `write_unsigned_varint` appends."""
    size: i64 = 1
    while value >= 0x80:
        value >>= 7
        size += 1
    return size


def write_length(out: BytesWriter, length: i64, is_flexible: bool) -> None:
    """Append an array length, in the compact encoding if `is_flexible`."""
    if is_flexible:
        write_unsigned_varint(out, length + 1)
    else:
        write_i32_be(out, i32(length))


def write_string_size(out: BytesWriter, size: i64, is_flexible: bool) -> None:
    """Append a string's length prefix."""
    if is_flexible:
        write_unsigned_varint(out, size + 1)
    else:
        write_i16_be(out, i16(size))


def write_compact_string(out: BytesWriter, text: str | None) -> None:
    """Append a nullable string of a flexible version."""
    if text is None:
        out.append(0)
        return
    encoded = text.encode()
    write_unsigned_varint(out, len(encoded) + 1)
    out.write(encoded)


def flexible_response(correlation_id: i64) -> BytesWriter:
    """Start a response of a flexible version: a placeholder for the size, and the header."""
    out = BytesWriter()
    write_i32_be(out, 0)
    write_i32_be(out, i32(correlation_id))
    out.append(0)
    return out


def finished_frame(out: BytesWriter) -> bytes:
    """Fill in the frame's size in its first four bytes, and return the frame."""
    size = len(out) - 4
    out[0] = (size >> 24) & 0xFF
    out[1] = (size >> 16) & 0xFF
    out[2] = (size >> 8) & 0xFF
    out[3] = size & 0xFF
    return out.getvalue()
