"""Protobuf's untyped wire format: fields with a number and a wire type, here called a shape."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

from odradek.schema.parsed_schema import InvalidSchema

VARINT: Final = 0
FIXED_64: Final = 1
SIZED: Final = 2
GROUP_START: Final = 3
GROUP_END: Final = 4
FIXED_32: Final = 5

_NUMBER_BYTES_MAX: Final = 10


def read_fields(data: bytes) -> Iterator[tuple[int, int, int | bytes]]:
    """Yields the number, wire type and value of each field in order. A group's value is the bytes inside it.

    Raises:
        InvalidSchema: the bytes are not a valid message.
    """
    position = 0
    while position < len(data):
        tag, position = _read_number(data, position)
        number, shape = tag >> 3, tag & 7
        if number == 0:
            raise InvalidSchema(f"the descriptor has a field without number before byte {position}")
        value, position = _read_value(data, position, number, shape)
        yield number, shape, value


def _read_value(data: bytes, position: int, number: int, shape: int) -> tuple[int | bytes, int]:
    if shape == VARINT:
        return _read_number(data, position)
    if shape == GROUP_START:
        return _read_group(data, position, number)
    if shape == SIZED:
        size, position = _read_number(data, position)
    elif shape in (FIXED_32, FIXED_64):
        size = 4 if shape == FIXED_32 else 8
    else:
        raise InvalidSchema(f"the descriptor has no field at byte {position}")
    if position + size > len(data):
        raise InvalidSchema(f"the descriptor ends inside field {number} at byte {position}")
    return data[position : position + size], position + size


def _read_group(data: bytes, start: int, number: int) -> tuple[bytes, int]:
    """Returns the content of a group after its start tag. Nested groups are tracked without recursion."""
    open_groups = [number]
    position = start
    while open_groups:
        end = position
        tag, position = _read_number(data, position)
        if tag & 7 == GROUP_START:
            open_groups.append(tag >> 3)
        elif tag & 7 == GROUP_END:
            if open_groups.pop() != tag >> 3:
                raise InvalidSchema(f"the descriptor has an unmatched end of group at byte {end}")
        else:
            _, position = _read_value(data, position, tag >> 3, tag & 7)
    return data[start:end], position


def _read_number(data: bytes, position: int) -> tuple[int, int]:
    value = 0
    for index in range(_NUMBER_BYTES_MAX):
        if position + index >= len(data):
            break
        byte = data[position + index]
        value |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return value & 0xFFFF_FFFF_FFFF_FFFF, position + index + 1
    raise InvalidSchema(f"the descriptor has no number at byte {position}")


def write_number(value: int) -> bytes:
    """Encodes a 64-bit varint. A negative number takes all ten bytes."""
    value &= 0xFFFF_FFFF_FFFF_FFFF
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def write_sized(number: int, content: bytes) -> bytes:
    """Encodes a length-delimited field: a string, bytes or a message."""
    return write_number(number << 3 | SIZED) + write_number(len(content)) + content


def write_scalar(number: int, type_name: str, value: int | float) -> bytes:
    """Encodes a numeric, boolean or enum field.

    Raises:
        ValueError: `value` is out of range for its type.
    """
    if type_name in PACKED_AS:
        shape, form = PACKED_AS[type_name]
        try:
            return write_number(number << 3 | shape) + struct.pack(form, value)
        except struct.error, OverflowError:
            raise ValueError(f"{value} is not a valid {type_name}") from None
    assert isinstance(value, int)
    if not INTEGER_RANGES[type_name][0] <= value <= INTEGER_RANGES[type_name][1]:
        raise ValueError(f"{value} is not a valid {type_name}")
    if type_name.startswith("sint"):
        value = value << 1 ^ value >> 63
    return write_number(number << 3 | VARINT) + write_number(value)


# How `struct` packs scalars of a fixed size.
PACKED_AS: Final = {
    "double": (FIXED_64, "<d"),
    "float": (FIXED_32, "<f"),
    "fixed64": (FIXED_64, "<Q"),
    "sfixed64": (FIXED_64, "<q"),
    "fixed32": (FIXED_32, "<I"),
    "sfixed32": (FIXED_32, "<i"),
}
_SIGNED_32: Final = (-(1 << 31), (1 << 31) - 1)
_SIGNED_64: Final = (-(1 << 63), (1 << 63) - 1)
INTEGER_RANGES: Final = {
    "int32": _SIGNED_32,
    "sint32": _SIGNED_32,
    "sfixed32": _SIGNED_32,
    "enum": _SIGNED_32,
    "int64": _SIGNED_64,
    "sint64": _SIGNED_64,
    "sfixed64": _SIGNED_64,
    "uint32": (0, (1 << 32) - 1),
    "fixed32": (0, (1 << 32) - 1),
    "uint64": (0, (1 << 64) - 1),
    "fixed64": (0, (1 << 64) - 1),
    "bool": (0, 1),
}
