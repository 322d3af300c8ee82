"""The readers that generated decoders use for variable-size fields: strings, bytes, array counts and tagged fields.

Each reader takes the frame and a position, and returns the value and the next position. Lengths are checked against the remaining bytes
before any allocation, so decoding takes at most a small multiple of the frame's size in memory. Invalid UTF-8 raises `UnicodeDecodeError`,
and a truncated fixed-size number raises `struct.error`. A message's `decode` converts both to `ProtocolViolation` (`wire.refusals`).

mypyc compiles this module.
"""

from __future__ import annotations

from struct import Struct, unpack_from
from typing import Final

from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import UUID_SIZE, Uuid
from odradek.wire.limited_frame import LimitedFrame
from odradek.wire.varint import Buffer, read_unsigned_varint

# Kafka rejects longer strings in both encodings, although the compact one could represent them.
STRING_SIZE_MAX: Final = 32_767

_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")


def _truncated(position: int, size: int, length: int) -> ProtocolViolation:
    return ProtocolViolation(f"{size} bytes declared at {position}, {length - position} are left")


def _null_refused(position: int) -> ProtocolViolation:
    return ProtocolViolation(f"null at {position} where a value is needed")


def _string(data: Buffer, position: int, size: int) -> tuple[str, int]:
    if size > STRING_SIZE_MAX:
        raise ProtocolViolation(f"a string of {size} bytes at {position}, at most {STRING_SIZE_MAX} are allowed")
    end = position + size
    if end > len(data):
        raise _truncated(position, size, len(data))
    if isinstance(data, bytes):
        return data[position:end].decode(), end
    # A memoryview has no `decode`.
    return str(data[position:end], "utf-8"), end


def read_string(data: Buffer, position: int) -> tuple[str, int]:
    """Read a string with an int16 length."""
    size: int = _INT16.unpack_from(data, position)[0]
    if size < 0:
        raise _null_refused(position)
    return _string(data, position + 2, size)


def read_nullable_string(data: Buffer, position: int) -> tuple[str | None, int]:
    """Read a string with an int16 length. A negative length is null."""
    size: int = _INT16.unpack_from(data, position)[0]
    if size < 0:
        return None, position + 2
    return _string(data, position + 2, size)


def read_compact_string(data: Buffer, position: int) -> tuple[str, int]:
    """Read a string prefixed with its length plus one as a varint."""
    size, position = read_unsigned_varint(data, position)
    if size == 0:
        raise _null_refused(position)
    return _string(data, position, size - 1)


def read_compact_nullable_string(data: Buffer, position: int) -> tuple[str | None, int]:
    """Read a string prefixed with its length plus one as a varint. Zero is null."""
    size, position = read_unsigned_varint(data, position)
    if size == 0:
        return None, position
    return _string(data, position, size - 1)


def _bytes(data: Buffer, position: int, size: int) -> tuple[Buffer, int]:
    end = position + size
    if end > len(data):
        raise _truncated(position, size, len(data))
    return data[position:end], end


def read_bytes(data: Buffer, position: int) -> tuple[Buffer, int]:
    """Read a copy of bytes with an int32 length."""
    size: int = _INT32.unpack_from(data, position)[0]
    if size < 0:
        raise _null_refused(position)
    return _bytes(data, position + 4, size)


def read_nullable_bytes(data: Buffer, position: int) -> tuple[Buffer | None, int]:
    """Read bytes with an int32 length. A negative length is null."""
    size: int = _INT32.unpack_from(data, position)[0]
    if size < 0:
        return None, position + 4
    return _bytes(data, position + 4, size)


def read_compact_bytes(data: Buffer, position: int) -> tuple[Buffer, int]:
    """Read a copy of bytes prefixed with their length plus one as a varint."""
    size, position = read_unsigned_varint(data, position)
    if size == 0:
        raise _null_refused(position)
    return _bytes(data, position, size - 1)


def read_compact_nullable_bytes(data: Buffer, position: int) -> tuple[Buffer | None, int]:
    """Read bytes prefixed with their length plus one as a varint. Zero is null."""
    size, position = read_unsigned_varint(data, position)
    if size == 0:
        return None, position
    return _bytes(data, position, size - 1)


def _check_count(data: Buffer, position: int, count: int, element_size_min: int) -> None:
    if count * element_size_min > len(data) - position:
        raise ProtocolViolation(
            f"{count} elements of at least {element_size_min} bytes declared at {position}, {len(data) - position} bytes are left"
        )
    if type(data) is LimitedFrame:
        data.spend(count)


def read_count(data: Buffer, position: int, element_size_min: int) -> tuple[int, int]:
    """The int32 count of an array whose elements take at least `element_size_min` bytes each."""
    count: int = _INT32.unpack_from(data, position)[0]
    if count < 0:
        raise _null_refused(position)
    position += 4
    _check_count(data, position, count, element_size_min)
    return count, position


def read_nullable_count(data: Buffer, position: int, element_size_min: int) -> tuple[int, int]:
    """The int32 count of an array; -1 stands for null."""
    count: int = _INT32.unpack_from(data, position)[0]
    position += 4
    if count < 0:
        return -1, position
    _check_count(data, position, count, element_size_min)
    return count, position


def read_compact_count(data: Buffer, position: int, element_size_min: int) -> tuple[int, int]:
    """The count of an array, plus one, as a varint."""
    count, position = read_unsigned_varint(data, position)
    if count == 0:
        raise _null_refused(position)
    _check_count(data, position, count - 1, element_size_min)
    return count - 1, position


def read_compact_nullable_count(data: Buffer, position: int, element_size_min: int) -> tuple[int, int]:
    """The count of an array, plus one, as a varint; -1 is returned for null."""
    count, position = read_unsigned_varint(data, position)
    if count == 0:
        return -1, position
    _check_count(data, position, count - 1, element_size_min)
    return count - 1, position


def read_int8_elements(data: Buffer, position: int, count: int) -> tuple[list[int], int]:
    """Read `count` int8 values. For all element readers, the caller has checked `count` against the remaining bytes."""
    return list(unpack_from(f">{count}b", data, position)), position + count


def read_int16_elements(data: Buffer, position: int, count: int) -> tuple[list[int], int]:
    return list(unpack_from(f">{count}h", data, position)), position + 2 * count


def read_int32_elements(data: Buffer, position: int, count: int) -> tuple[list[int], int]:
    return list(unpack_from(f">{count}i", data, position)), position + 4 * count


def read_int64_elements(data: Buffer, position: int, count: int) -> tuple[list[int], int]:
    return list(unpack_from(f">{count}q", data, position)), position + 8 * count


def read_uuid_elements(data: Buffer, position: int, count: int) -> tuple[list[Uuid], int]:
    end = position + UUID_SIZE * count
    return [Uuid(bytes(data[start : start + UUID_SIZE])) for start in range(position, end, UUID_SIZE)], end


def read_string_elements(data: Buffer, position: int, count: int) -> tuple[list[str], int]:
    """`count` strings with int16 lengths."""
    elements = []
    for _ in range(count):
        element, position = read_string(data, position)
        elements.append(element)
    return elements, position


def read_compact_string_elements(data: Buffer, position: int, count: int) -> tuple[list[str], int]:
    """`count` strings with varint lengths."""
    elements = []
    for _ in range(count):
        element, position = read_compact_string(data, position)
        elements.append(element)
    return elements, position


def read_tag(data: Buffer, position: int) -> tuple[int, int, int]:
    """Read a tagged field's header. Return its tag and the start and end of its value, which is within the data."""
    if type(data) is LimitedFrame:
        data.spend(1)
    tag, position = read_unsigned_varint(data, position)
    size, position = read_unsigned_varint(data, position)
    end = position + size
    if end > len(data):
        raise _truncated(position, size, len(data))
    return tag, position, end


def skip_tagged_fields(data: Buffer, position: int) -> int:
    """Skip a section of unknown tagged fields (KIP-482) and return the position after it."""
    count, position = read_unsigned_varint(data, position)
    for _ in range(count):
        _, _, position = read_tag(data, position)
    return position
