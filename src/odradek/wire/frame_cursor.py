"""A bounds-checked cursor that parses a request in place. Compiled by mypyc."""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i16_be, read_i32_be, read_i64_be
from mypy_extensions import i64, mypyc_attr

from odradek.base.errors import ProtocolViolation

VARINT_SHIFT_MAX: Final[i64] = 28
# The smallest array element: an index and null records. An array that cannot fit into the frame is rejected before parsing.
ELEMENT_SIZE_MIN: Final[i64] = 2
# Records store names with an int16 length.
NAME_SIZE_MAX: Final[i64] = 0x7FFF
# After the API key, API version and correlation id.
CLIENT_ID_POSITION: Final[i64] = 8
UUID_SIZE: Final[i64] = 16


@final
@mypyc_attr(acyclic=True, free_list_len=1)
class FrameCursor:
    """A position in a frame; every step is checked against the frame's end, because the next frame follows in the same bytes."""

    __slots__ = ("data", "end", "position")

    def __init__(self, data: bytes, position: i64, end: i64) -> None:
        self.data = data
        self.position = position
        self.end = end

    def take(self, size: i64) -> i64:
        """Skip `size` bytes and return their start position."""
        position = self.position
        if size < 0 or size > self.end - position:
            raise ProtocolViolation(f"a field of {size} bytes does not fit into the request")
        self.position = position + size
        return position

    def i8(self) -> i64:
        byte: i64 = self.data[self.take(1)]
        return byte - 0x100 if byte >= 0x80 else byte

    def i16(self) -> i64:
        return i64(read_i16_be(self.data, self.take(2)))

    def i32(self) -> i64:
        return i64(read_i32_be(self.data, self.take(4)))

    def int64(self) -> i64:
        return read_i64_be(self.data, self.take(8))

    def uuid(self) -> bytes:
        position = self.take(UUID_SIZE)
        return self.data[position : position + UUID_SIZE]

    def flexible_header(self) -> tuple[i64, i64]:
        """Read the header of a request in a flexible version, and return its version and correlation id."""
        self.take(2)
        version = self.i16()
        correlation_id = self.i32()
        self.skip_client_id()
        self.skip_tagged_fields()
        return version, correlation_id

    def unsigned_varint(self) -> i64:
        value: i64 = 0
        shift: i64 = 0
        while True:
            byte: i64 = self.data[self.take(1)]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7
            if shift > VARINT_SHIFT_MAX:
                raise ProtocolViolation("a variable-length integer has more than 5 bytes")

    def array_length(self, is_flexible: bool) -> i64:
        """The length of an array that may not be null."""
        length = self.unsigned_varint() - 1 if is_flexible else self.i32()
        if length < 0 or length * ELEMENT_SIZE_MIN > self.end - self.position:
            raise ProtocolViolation(f"an array of {length} elements does not fit into the request")
        return length

    def string_size(self, is_flexible: bool) -> i64:
        """The size of a string in bytes, -1 for null. As in Kafka, the compact encoding has the same limit as the classic one."""
        if not is_flexible:
            return self.i16()
        size = self.unsigned_varint() - 1
        if size > NAME_SIZE_MAX:
            raise ProtocolViolation(f"a string of {size} bytes at {self.position}, at most {NAME_SIZE_MAX} are allowed")
        return size

    def skip_tagged_fields(self) -> None:
        count = self.unsigned_varint()
        while count > 0:
            self.unsigned_varint()
            self.take(self.unsigned_varint())
            count -= 1

    def tagged_integer(self, tag: i64, size: i64) -> i64:
        """Read a section of tagged fields. Return the value of `tag` if it has `size` bytes (1 or 8), and otherwise 0."""
        value: i64 = 0
        count = self.unsigned_varint()
        while count > 0:
            found_tag = self.unsigned_varint()
            found_size = self.unsigned_varint()
            if found_tag != tag or found_size != size:
                self.take(found_size)
            elif size == 1:
                value = self.i8()
            else:
                value = self.int64()
            count -= 1
        return value

    def nullable_string(self, is_flexible: bool) -> str | None:
        size = self.string_size(is_flexible)
        if size < 0:
            return None
        position = self.take(size)
        return text_of(self.data[position : position + size])

    def client_id(self) -> str | None:
        """Read the client id. As in Apache Kafka, invalid UTF-8 is tolerated, because the id identifies no resource."""
        # The client id uses the non-compact encoding in every header version.
        size = self.string_size(False)
        if size < 0:
            return None
        position = self.take(size)
        encoded = self.data[position : position + size]
        try:
            # This is three times faster than decoding with an error handler.
            return encoded.decode()
        except UnicodeDecodeError:
            return encoded.decode("utf-8", "replace")

    def skip_client_id(self) -> None:
        size = self.string_size(False)
        if size > 0:
            self.take(size)

    def name(self, is_flexible: bool) -> str | None:
        """Read a name to be stored in a record. Return None if it is null or, including its length prefix, too long."""
        before = self.position
        name = self.nullable_string(is_flexible)
        return None if self.position - before > NAME_SIZE_MAX else name


def text_of(encoded: bytes) -> str:
    """Decode UTF-8.

    Raises:
        ProtocolViolation: the bytes are not valid UTF-8.
    """
    try:
        return encoded.decode()
    except UnicodeDecodeError:
        raise ProtocolViolation("a string is not UTF-8") from None
