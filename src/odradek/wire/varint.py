"""Variable-length integers: seven bits per byte, least significant first, with the top bit as the continuation flag.

Kafka has three kinds (`ByteUtils.java`): unsigned 32-bit in flexible protocol versions, and zigzag 32-bit and 64-bit in record batches.
Readers return the value and the next position. They never read past the longest valid encoding, so a run of 0xff bytes cannot produce an
unbounded number.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from odradek.base.errors import Misuse, ProtocolViolation

# Bytes, or a memoryview, which the client passes as bytes to avoid copying a fetch response. Compiled code would enforce `bytes`.
Buffer: TypeAlias = Any

UNSIGNED_VARINT_MAX: Final = 0xFFFF_FFFF


def read_unsigned_varint(data: Buffer, position: int) -> tuple[int, int]:
    """Read an unsigned varint of at most five bytes. Return it and the next position.

    Raises:
        ProtocolViolation: the number is truncated or has more than 32 bits.
    """
    try:
        byte: int = data[position]
        if byte < 0x80:
            return byte, position + 1
        value = byte & 0x7F
        byte = data[position + 1]
        if byte < 0x80:
            return value | byte << 7, position + 2
        value |= (byte & 0x7F) << 7
        byte = data[position + 2]
        if byte < 0x80:
            return value | byte << 14, position + 3
        value |= (byte & 0x7F) << 14
        byte = data[position + 3]
        if byte < 0x80:
            return value | byte << 21, position + 4
        value |= (byte & 0x7F) << 21
        byte = data[position + 4]
    except IndexError:
        raise ProtocolViolation(f"the data ends inside the variable-length number at {position}") from None
    if byte > 0x0F:
        raise ProtocolViolation(f"the variable-length number at {position} has more than 32 bits")
    return value | byte << 28, position + 5


def write_unsigned_varint(out: bytearray, value: int) -> None:
    """Append `value`, which has to fit 32 bits.

    Raises:
        Misuse: it does not.
    """
    if 0 <= value < 0x80:
        out.append(value)
        return
    if value < 0 or value > UNSIGNED_VARINT_MAX:
        raise Misuse(f"{value} is not an unsigned 32-bit number")
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)


def unsigned_varint_size(value: int) -> int:
    """Return the encoded size of `value` in bytes."""
    assert value >= 0
    return max(1, (value.bit_length() + 6) // 7)


def read_varint(data: Buffer, position: int) -> tuple[int, int]:
    """A zigzag number of 32 bits.

    Raises:
        ProtocolViolation: the data ends inside the number, or it has more than 32 bits.
    """
    value, position = read_unsigned_varint(data, position)
    return value >> 1 ^ -(value & 1), position


def write_varint(out: bytearray, value: int) -> None:
    """Append a zigzag number of 32 bits.

    Raises:
        Misuse: `value` does not fit.
    """
    if not -(1 << 31) <= value < 1 << 31:
        raise Misuse(f"{value} is not a signed 32-bit number")
    write_unsigned_varint(out, (value << 1) ^ (value >> 31))


def read_varlong(data: Buffer, position: int) -> tuple[int, int]:
    """A zigzag number of 64 bits, at most ten bytes long.

    Raises:
        ProtocolViolation: the data ends inside the number, or it has more than 64 bits.
    """
    value = 0
    shift = 0
    start = position
    while True:
        if position >= len(data):
            raise ProtocolViolation(f"the data ends inside the variable-length number at {start}")
        byte: int = data[position]
        position += 1
        if shift == 63 and byte > 1:
            raise ProtocolViolation(f"the variable-length number at {start} has more than 64 bits")
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value >> 1 ^ -(value & 1), position
        shift += 7


def write_varlong(out: bytearray, value: int) -> None:
    """Append a zigzag number of 64 bits.

    Raises:
        Misuse: `value` does not fit.
    """
    if not -(1 << 63) <= value < 1 << 63:
        raise Misuse(f"{value} is not a signed 64-bit number")
    rest = (value << 1) ^ (value >> 63)
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)


def varint_size(value: int) -> int:
    """Return the size of `value` in bytes as a 32-bit or 64-bit zigzag varint."""
    return unsigned_varint_size((value << 1) ^ (value >> 63))
