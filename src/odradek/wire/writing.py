"""The writers that generated encoders use for variable-size fields; the counterpart of `wire.reading`.

All writers append to a `bytearray`. They raise `Misuse` for a value that is too long, and for `None` in a field that is not nullable in
this version.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Sequence, Sized
from struct import Struct, pack
from typing import Any, Final, TypeAlias

from odradek.base.errors import Misuse
from odradek.base.identifiers import UUID_SIZE
from odradek.wire.reading import STRING_SIZE_MAX
from odradek.wire.varint import Buffer, write_unsigned_varint

# A `str`, or another object with `encode`, such as a `UserString` that an application passes as a name. Compiled code would enforce `str`.
Text: TypeAlias = Any

_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")
_INT16_NULL: Final = b"\xff\xff"
_INT32_NULL: Final = b"\xff\xff\xff\xff"


def _null_refused() -> Misuse:
    return Misuse("null in a field that cannot be null in this version")


def _encoded(value: Text) -> bytes:
    # Compiled code encodes a `str` without a method call.
    encoded = value.encode() if isinstance(value, str) else bytes(value.encode())
    if len(encoded) > STRING_SIZE_MAX:
        raise Misuse(f"a string of {len(encoded)} bytes, at most {STRING_SIZE_MAX} are allowed")
    return encoded


def write_string(out: bytearray, value: Text | None) -> None:
    """Append a string with an int16 length."""
    if value is None:
        raise _null_refused()
    encoded = _encoded(value)
    out += _INT16.pack(len(encoded))
    out += encoded


def write_nullable_string(out: bytearray, value: Text | None) -> None:
    """Append a string with an int16 length, or -1 for null."""
    if value is None:
        out += _INT16_NULL
    else:
        write_string(out, value)


def write_compact_string(out: bytearray, value: Text | None) -> None:
    """Append a string prefixed with its length plus one as a varint."""
    if value is None:
        raise _null_refused()
    encoded = _encoded(value)
    write_unsigned_varint(out, len(encoded) + 1)
    out += encoded


def write_compact_nullable_string(out: bytearray, value: Text | None) -> None:
    """Append a string prefixed with its length plus one as a varint, or 0 for null."""
    if value is None:
        out.append(0)
    else:
        write_compact_string(out, value)


def write_bytes(out: bytearray, value: Buffer | None) -> None:
    """Append bytes with an int32 length."""
    if value is None:
        raise _null_refused()
    out += _INT32.pack(len(value))
    out += value


def write_nullable_bytes(out: bytearray, value: Buffer | None) -> None:
    """Append bytes with an int32 length, or -1 for null."""
    if value is None:
        out += _INT32_NULL
    else:
        write_bytes(out, value)


def write_compact_bytes(out: bytearray, value: Buffer | None) -> None:
    """Append bytes prefixed with their length plus one as a varint."""
    if value is None:
        raise _null_refused()
    write_unsigned_varint(out, len(value) + 1)
    out += value


def write_compact_nullable_bytes(out: bytearray, value: Buffer | None) -> None:
    """Append bytes prefixed with their length plus one as a varint, or 0 for null."""
    if value is None:
        out.append(0)
    else:
        write_compact_bytes(out, value)


def write_count(out: bytearray, elements: Sized | None) -> None:
    """The int32 count of an array."""
    if elements is None:
        raise _null_refused()
    out += _INT32.pack(len(elements))


def write_nullable_count(out: bytearray, elements: Sized | None) -> None:
    """The int32 count of an array, -1 for null."""
    if elements is None:
        out += _INT32_NULL
    else:
        out += _INT32.pack(len(elements))


def write_compact_count(out: bytearray, elements: Sized | None) -> None:
    """The count of an array, plus one, as a varint."""
    if elements is None:
        raise _null_refused()
    write_unsigned_varint(out, len(elements) + 1)


def write_compact_nullable_count(out: bytearray, elements: Sized | None) -> None:
    """The count of an array, plus one, as a varint, 0 for null."""
    if elements is None:
        out.append(0)
    else:
        write_unsigned_varint(out, len(elements) + 1)


def write_int8_elements(out: bytearray, elements: Sequence[int]) -> None:
    """Append int8 values. For all element writers, the caller has already written the count."""
    out += pack(f">{len(elements)}b", *elements)


def write_int16_elements(out: bytearray, elements: Sequence[int]) -> None:
    out += pack(f">{len(elements)}h", *elements)


def write_int32_elements(out: bytearray, elements: Sequence[int]) -> None:
    out += pack(f">{len(elements)}i", *elements)


def write_int64_elements(out: bytearray, elements: Sequence[int]) -> None:
    out += pack(f">{len(elements)}q", *elements)


def write_uuid_elements(out: bytearray, elements: Sequence[Buffer]) -> None:
    for element in elements:
        if len(element) != UUID_SIZE:
            raise Misuse(f"a UUID of {len(element)} bytes")
        out += element


def write_string_elements(out: bytearray, elements: Sequence[Text]) -> None:
    """Strings with int16 lengths."""
    for element in elements:
        write_string(out, element)


def write_compact_string_elements(out: bytearray, elements: Sequence[Text]) -> None:
    """Strings with varint lengths."""
    for element in elements:
        write_compact_string(out, element)


def write_tagged_field(out: bytearray, tag: int, value: bytes | bytearray) -> None:
    """One tagged field: its number, its size, its value (KIP-482)."""
    write_unsigned_varint(out, tag)
    write_unsigned_varint(out, len(value))
    out += value
